//! Iceberg's types and values as Spark's and Arrow's.

use andiron_iceberg_metadata::schema::Schema;
use andiron_plan::spec::StructType;
use andiron_values::SparkError;
use arrow::datatypes::SchemaRef;

/// OWNER: ddl. The columns as Spark shows them.
pub(crate) fn to_spark(schema: &Schema) -> Result<StructType, SparkError> {
    Err(SparkError::unsupported("types"))
}

/// OWNER: ddl. The columns as the engine computes with them.
pub(crate) fn to_arrow(schema: &Schema) -> Result<SchemaRef, SparkError> {
    Err(SparkError::unsupported("types"))
}

/// OWNER: ddl. The columns as a Parquet file has them, with field ids.
pub(crate) fn to_file_schema(schema: &Schema) -> Result<SchemaRef, SparkError> {
    Err(SparkError::unsupported("types"))
}
