//! The tables that each batch of a query reads as a whole. After a rewind they are read as they are then.

use std::collections::BTreeSet;

use andiron_catalog::bindings::{StaticRead, static_reads};
use andiron_connector_api::connector::rewind::{Drift, obstacle};
use andiron_engine::Session;
use andiron_jobs::job::RewindMode;
use andiron_planner::Resolved;
use andiron_values::SparkError;
use serde::{Deserialize, Serialize};

use super::decide::Undone;
use super::rewindable_format;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct StaticTable {
    /// The name of its connector.
    format: String,
    /// Its first path. The options that name any other table may hold secrets, and are not stored.
    path: Option<String>,
}

impl StaticTable {
    pub fn all_of(rows: &Resolved) -> Result<BTreeSet<Self>, SparkError> {
        let table = |read: StaticRead| Self {
            format: read.format.to_owned(),
            path: read.paths.into_iter().find(|path| !path.is_empty()),
        };
        Ok(static_reads(rows)?.into_iter().map(table).collect())
    }

    /// Fails if it has lost rows since a time. Any other change only gives a warning, because the correction of such a
    /// table is a reason to rewind.
    pub async fn check(
        &self,
        session: &Session,
        since_ms: i64,
        mode: &RewindMode,
        undone: &Undone,
    ) -> Result<Option<String>, SparkError> {
        let name = self.path.clone().unwrap_or_else(|| format!("of the format {}", self.format));
        match self.drift(session, since_ms, undone).await? {
            Drift::Unchanged => Ok(None),
            Drift::Deleted(version) if *mode == RewindMode::Lossless => Err(obstacle(format!(
                "the static table {name} has lost rows in version {version}, so what was joined with them cannot be \
                 computed again; --allow-deleted-rows reads the table as it is now"
            ))),
            Drift::Deleted(_) | Drift::Possible => {
                Ok(Some(format!("The static table {name} may have changed, and will be read as it is now")))
            }
        }
    }

    async fn drift(&self, session: &Session, since_ms: i64, undone: &Undone) -> Result<Drift, SparkError> {
        // The script may have opened the table with credentials that the job's settings lack.
        if let Some(path) = &self.path
            && let Some(format) = rewindable_format(session, &self.format)
            && let Ok(Some(found)) = format.find(session.for_connectors(), path).await
        {
            let undone = undone.get(&found.url).map_or(&[][..], Vec::as_slice);
            return format.drift(session.for_connectors(), path, since_ms, undone).await;
        }
        Ok(Drift::Possible)
    }
}
