//! Finds a table by its name or path.

use andiron_iceberg_metadata::catalog::Catalog;
use andiron_iceberg_metadata::catalog::Identifier;
use andiron_iceberg_metadata::catalog::Table;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use std::sync::Arc;

/// OWNER: names. The catalog of a name or path.
pub(crate) fn locate(conf: &Conf, reference: &str) -> Result<(Arc<dyn Catalog>, Identifier), SparkError> {
    Err(SparkError::unsupported("reference"))
}

/// OWNER: names. None if the table does not exist.
pub(crate) async fn find(conf: &Conf, reference: &str) -> Result<Option<Table>, SparkError> {
    Err(SparkError::unsupported("reference"))
}

/// OWNER: names. Fails with Spark's error if the table does not exist.
pub(crate) async fn open(conf: &Conf, reference: &str) -> Result<Table, SparkError> {
    Err(SparkError::unsupported("reference"))
}
