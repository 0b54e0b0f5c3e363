//! Tables that a connector finds by name, without entries in the catalog.

use andiron_plan::spec::Relation;
use andiron_values::Options;

use super::{ConnectorSession, Pending};

/// A read of one table of a [`Namespace`].
pub struct NamedRead<'a> {
    pub table: &'a str,
    pub options: Options,
    pub is_streaming: bool,
}

/// A read-only database with the name of its connector. `defaults` are the server's options for its tables.
pub trait Namespace: Send + Sync {
    fn table_names<'a>(&'a self, session: &'a dyn ConnectorSession, defaults: &'a Options) -> Pending<'a, Vec<String>>;

    /// The query that a table stands for.
    fn query<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        defaults: &'a Options,
        read: NamedRead<'a>,
    ) -> Pending<'a, Relation>;
}
