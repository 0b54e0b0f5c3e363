//! The rows in which a statement reports what it has done.

use andiron_plan::spec::{LocalRelation, Relation, RelationNode};
use andiron_plan::types::schema_from_ddl;
use andiron_values::{SparkError, types};
use arrow::ipc::writer::StreamWriter;
use serde_json::Value;

/// A relation of JSON objects, in which timestamps are microseconds. The schema is in DDL.
pub fn relation(schema: &str, rows: &[Value]) -> Result<Relation, SparkError> {
    let schema = schema_from_ddl(schema)?;
    let arrow = types::client_schema(&*types::arrow_schema(&schema)?, "+00:00");
    let mut decoder = arrow::json::ReaderBuilder::new(arrow.clone()).build_decoder()?;
    decoder.serialize(rows)?;

    let mut writer = StreamWriter::try_new(Vec::new(), &arrow)?;
    decoder.flush()?.iter().try_for_each(|batch| writer.write(batch))?;
    let data = Some(writer.into_inner()?.into());
    Ok(RelationNode::LocalRelation(LocalRelation { data, schema: Some(schema) }).into())
}

/// One row, from the names, types and values of its columns.
pub fn row(columns: &[(&str, &str, Value)]) -> Result<Relation, SparkError> {
    let schema = Vec::from_iter(columns.iter().map(|(name, of, _)| format!("{name} {of}"))).join(", ");
    relation(&schema, &[columns.iter().map(|(name, _, value)| (*name, value.clone())).collect()])
}
