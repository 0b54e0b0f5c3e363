//! The Delta tables that the queries of a job write and read.

use andiron_connector_api::connector::WrittenTable;
use andiron_delta::rewind::{self as delta, Cut, FoundTable, TableChange, TableRewind};
use andiron_jobs::endpoint::Endpoint;
use andiron_values::SparkError;

use super::history::{History, Target};
use super::{counted, obstacle};
use crate::Session;

/// A table that goes back.
pub(super) struct Table {
    /// None if its first commit is under way.
    pub found: Option<FoundTable>,
    path: String,
    definition: Option<serde_json::Value>,
    pub writers: Vec<Writer>,
    /// The indexes of each query and source that streams from it.
    pub readers: Vec<(usize, usize)>,
}

pub(super) struct Writer {
    pub query: usize,
    /// That of its first commit as part of a job.
    first_version: Option<u64>,
}

/// The tables of all queries, and those of each query that stay as they are.
#[derive(Default)]
pub(super) struct Tables {
    pub all: Vec<Table>,
    pub left: Vec<(usize, String)>,
    /// A sink's table that was deleted or replaced, with the query and the first batch that it had.
    lost: Vec<(usize, i64, String)>,
}

impl Tables {
    pub async fn find(session: &Session, histories: &[History<'_>]) -> Result<Self, SparkError> {
        let mut tables = Self::default();
        for (query, history) in histories.iter().enumerate() {
            tables.add_written(session, query, history).await?;
        }
        for (query, history) in histories.iter().enumerate() {
            for (index, source) in history.description.sources.iter().enumerate() {
                let Some(read) = &source.delta else { continue };
                let Some(found) = delta::find(session.for_connectors(), &read.path).await? else { continue };
                let is_read = |table: &&mut Table| table.found.as_ref().is_some_and(|own| own.url == found.url);
                tables.all.iter_mut().filter(is_read).for_each(|table| table.readers.push((query, index)));
            }
        }
        Ok(tables)
    }

    async fn add_written(&mut self, session: &Session, query: usize, history: &History<'_>) -> Result<(), SparkError> {
        let sink_path = history.sink.table_location(andiron_delta::NAME);
        let is_function = history.sink == Endpoint::Function;
        let sink = match sink_path {
            Some(path) => delta::find(session.for_connectors(), path).await?,
            None => None,
        };
        for records in history.tables.chunk_by(|one, other| one.path == other.path) {
            let [first, ..] = records else { continue };
            let path = &first.path;
            let found = delta::find(session.for_connectors(), &first.path).await?;
            let own = records.iter().find(|record| found.as_ref().is_some_and(|found| found.id == record.id));
            let is_under_way =
                |record: &&WrittenTable| history.is_unfinished && history.last_batch == Some(record.batch);
            let pending = records.iter().filter(is_under_way).find_map(|record| record.definition.clone());
            let is_sink = sink_path.is_some() && found.as_ref().map(|it| &it.url) == sink.as_ref().map(|it| &it.url);
            // A mirror has a second table in the directory of the first.
            let is_inside =
                found.as_ref().zip(sink.as_ref()).is_some_and(|(found, sink)| found.url.starts_with(&sink.url));

            if is_sink && own.is_none() {
                self.lost.push((query, first.batch, path.clone()));
            }
            match (found, own) {
                (Some(found), Some(own)) if is_inside || is_function => {
                    self.add(Some(found), path, None, Writer { query, first_version: Some(own.version) });
                }
                (Some(_), Some(_)) => self.left.push((query, path.clone())),
                (None, _) if pending.is_some() => {
                    self.add(None, path, pending, Writer { query, first_version: Some(0) })
                }
                _ => {}
            }
        }
        if let Some((found, path)) = sink.zip(sink_path) {
            self.add(Some(found), path, None, Writer { query, first_version: None });
        }
        Ok(())
    }

    fn add(&mut self, found: Option<FoundTable>, path: &str, definition: Option<serde_json::Value>, writer: Writer) {
        let is_same = |table: &&mut Table| match (&table.found, &found) {
            (Some(one), Some(other)) => one.url == other.url,
            _ => table.path == path,
        };
        match self.all.iter_mut().find(is_same) {
            Some(table) => match table.writers.iter_mut().find(|known| known.query == writer.query) {
                // The query has written the table under another spelling of its path.
                Some(known) => known.first_version = known.first_version.into_iter().chain(writer.first_version).min(),
                None => table.writers.push(writer),
            },
            None => {
                self.all.push(Table {
                    found,
                    path: path.to_owned(),
                    definition,
                    writers: vec![writer],
                    readers: Vec::new(),
                });
            }
        }
    }

    /// Fails if a table is gone that had rows which are to stay.
    pub fn check_present(&self, targets: &[Target]) -> Result<(), SparkError> {
        let lost = self.lost.iter().find(|(query, batch, _)| Some(*batch) <= targets[*query].batch());
        lost.map_or(Ok(()), |(_, _, path)| Err(obstacle(format!("the table {path} was deleted or replaced"))))
    }
}

impl Table {
    pub fn rewind(&self, histories: &[History<'_>], targets: &[Target]) -> TableRewind {
        let cut = |writer: &Writer| {
            let history = &histories[writer.query];
            let batch = targets[writer.query].batch();
            let is_tracked = batch.map_or(0, |batch| batch + 1) >= history.description.tracked_from;
            let first_version = if is_tracked { writer.first_version.unwrap_or(0) } else { 0 };
            Cut {
                query_id: history.query.id.clone(),
                batch,
                first_version: (history.last_batch > batch).then_some(first_version),
            }
        };
        TableRewind {
            path: self.path.clone(),
            version: self.found.as_ref().map(|found| found.version),
            definition: self.definition.clone(),
            cuts: self.writers.iter().map(cut).collect(),
        }
    }

    /// None if no row or column changes.
    pub fn describe(&self, change: &TableChange) -> Option<String> {
        let TableChange { undone, kept_commits, removed_files, restored_files, changes_columns } = change;
        let path = &self.path;
        let first = undone.first()?;
        let commits = counted(undone.len(), "commit");
        let removed = counted(*removed_files, "file");
        let restored = counted(*restored_files, "file");
        let mut text =
            format!("The table {path} loses {commits} from version {first} on: {removed} removed, {restored} restored");
        if *changes_columns {
            text += "; it gets its earlier columns";
        }
        if *kept_commits > 0 {
            text += &format!("; the rows of {} stay", counted(*kept_commits, "later commit"));
        }
        Some(text)
    }
}
