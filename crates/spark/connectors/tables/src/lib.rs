//! What DELETE, UPDATE and MERGE have in common in all table formats: their analysis, and the queries that find the
//! files to rewrite and compute the new rows. A format scans its files, casts and writes the values, and commits.
//! The sink of mirrors and the rewrites of files are built from the same parts. The changes of a database table and the
//! growth of a schema are here too.

pub mod assignments;
pub mod auto_cdc;
pub mod debezium;
pub mod latest_per_key;
pub mod merge;
pub mod mirror;
pub mod relations;
pub mod results;
pub mod rewrite;
pub mod schema_merge;
mod spilled;
pub mod stored_condition;
pub mod target;
pub mod widening;

use andiron_planner::Resolved;
use andiron_values::SparkError;
pub use andiron_values::types::same_name;

use self::assignments::SetItem;
use self::merge::Forbidden;

/// The rules and errors in which the analysis differs between table formats.
pub trait Dialect: Sync {
    /// The error for an assignment to a field of `name`, which is no struct.
    fn not_a_struct(&self, name: &str) -> SparkError;

    /// The error for several assignments to one column or field, or to a struct and to one of its fields.
    fn conflict(&self, items: &[&SetItem]) -> SparkError;

    /// The error to report for one in a part of a MERGE, such as `UPDATE clause`, that sees the columns of `scope`.
    fn in_clause(&self, error: SparkError, part: &str, scope: &Resolved) -> SparkError;

    /// The error for a condition of a MERGE; none if it is allowed. `name` is `search` or the action of its clause.
    fn refusal(&self, found: Forbidden, name: &str, condition: &str) -> Option<SparkError>;

    /// Checks the list of an INSERT clause.
    fn insert_items(&self, items: Vec<SetItem>) -> Result<Vec<SetItem>, SparkError>;
}
