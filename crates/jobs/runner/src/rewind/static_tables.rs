//! The tables that each batch of a query reads as a whole. After a rewind they are read as they are then.

use std::collections::BTreeSet;

use andiron_catalog::bindings::{StaticRead, static_reads};
use andiron_connector_api::connector::rewind::{Drift, RewindableFormat, obstacle};
use andiron_engine::Session;
use andiron_jobs::job::RewindMode;
use andiron_planner::Resolved;
use andiron_store::Location;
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
    pub fn all_of(session: &Session, rows: &Resolved) -> Result<BTreeSet<Self>, SparkError> {
        let of_once = andiron_engine::query::reads_of_once(rows);
        Ok(static_reads(rows)?
            .iter()
            .chain(&*of_once)
            .filter(|read| !read.is_fixed)
            .map(|read| Self::new(session, read))
            .collect())
    }

    fn new(session: &Session, read: &StaticRead) -> Self {
        let has_catalogs = session.connectors().table_format(read.format).is_some_and(|it| it.catalogs().is_some());
        let path = read.paths.iter().find(|path| !path.is_empty()).map(|path| {
            let is_name = has_catalogs && !path.contains('/');
            if is_name { path.clone() } else { Location::for_node(path, session.conf()) }
        });
        Self { format: read.format.to_owned(), path }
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
        let found = self.find(session, undone).await;
        let drift = match found {
            _ if mode.is_full_refresh() => Drift::Unchanged,
            Some((format, path, versions)) => format.drift(session.for_connectors(), path, since_ms, versions).await?,
            None => Drift::Possible,
        };
        match drift {
            Drift::Deleted(version) if *mode == RewindMode::Lossless => Err(obstacle(format!(
                "the static table {name} has lost rows in version {version}, so what was joined with them cannot be \
                 computed again; --allow-deleted-rows reads the table as it is now"
            ))),
            _ if found.is_some_and(|(_, _, versions)| !versions.is_empty()) => Ok(Some(format!(
                "The static table {name} goes back too, and a join misses the rows that it has not regained yet"
            ))),
            Drift::Unchanged => Ok(None),
            Drift::Deleted(_) | Drift::Possible => {
                Ok(Some(format!("The static table {name} may have changed, and will be read as it is now")))
            }
        }
    }

    /// Its format, its path, and its versions that are undone.
    async fn find<'a>(
        &'a self,
        session: &Session,
        undone: &'a Undone,
    ) -> Option<(&'static dyn RewindableFormat, &'a str, &'a [u64])> {
        let path = self.path.as_deref()?;
        let format = rewindable_format(session, &self.format)?;
        // The script may have opened the table with credentials that the job's settings lack.
        let found = format.find(session.for_connectors(), path).await.ok()??;
        Some((format, path, undone.get(&found.url).map_or(&[][..], Vec::as_slice)))
    }
}
