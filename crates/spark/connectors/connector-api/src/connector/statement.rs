//! What the commits of one command or micro-batch must know about it.

use std::sync::Arc;

use andiron_planner::read_set::ReadSet;

use super::QueryWrites;

/// The default is that of a session between its statements. Clones belong to the same statement.
#[derive(Clone)]
pub struct StatementContext {
    reads: ReadSet,
    writes: Option<Arc<QueryWrites>>,
}

impl Default for StatementContext {
    fn default() -> Self {
        Self { reads: ReadSet::discarding(), writes: None }
    }
}

impl StatementContext {
    /// A new statement of the same session, which has read nothing.
    pub fn begin(&self) -> Self {
        Self { reads: ReadSet::recording(), ..self.clone() }
    }

    /// Counts its commits as those of a query's current batch.
    pub fn with_writes(self, writes: Option<Arc<QueryWrites>>) -> Self {
        Self { writes, ..self }
    }

    /// A streaming query keeps its plans, and with them one context for all its batches.
    pub fn begin_batch(&self, batch: i64) {
        self.reads.clear();
        if let Some(writes) = &self.writes {
            writes.set_batch(batch);
        }
    }

    pub fn reads(&self) -> &ReadSet {
        &self.reads
    }

    /// None unless the statement is part of a query that can be rewound.
    pub fn writes(&self) -> Option<&Arc<QueryWrites>> {
        self.writes.as_ref()
    }
}
