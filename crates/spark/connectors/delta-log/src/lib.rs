//! A Delta table without its data: the log, its actions, and the schema, features, properties and constraints that it defines.
//! Delta's kernel replays the log and writes checkpoints.

pub mod assign;
pub mod cached;
pub mod checkpoint;
pub mod commit;
pub mod data_file;
pub mod evolution;
pub mod features;
pub mod history;
pub mod log;
pub mod mapping;
pub mod partition_values;
pub mod properties;
pub mod rules;
pub mod schema;

use andiron_values::SparkError;

pub fn not_a_table(path: &str) -> SparkError {
    SparkError::analysis("DELTA_MISSING_DELTA_TABLE", "42P01", format!("`{path}` is not a Delta table."))
        .with("tableName", format!("`{path}`"))
}
