//! MERGE INTO: joins a source with the table, and updates, deletes or inserts rows.

mod analysis;
mod queries;
mod source;

pub use self::analysis::{Analyzer, Forbidden, When, WhenClause, check_clauses};
pub use self::queries::{Matches, Queries, first_clause};
pub use self::source::{StoredSource, store as store_source, without_rows};
