//! The tables that the queries of a job write and read.

use std::collections::BTreeMap;

use andiron_connector_api::connector::WrittenTable;
use andiron_connector_api::connector::rewind::{Cut, FoundTable, TableChange, TableRewind, counted, obstacle};
use andiron_jobs::endpoint::Endpoint;
use andiron_jobs::job::RewindMode;
use andiron_values::SparkError;

use super::history::{CheckpointHistory, Target};
use super::{rewindable_format, stored_format};
use andiron_engine::Session;

/// A table that goes back.
pub(super) struct Table {
    /// The name of its connector.
    pub format: String,
    /// None if its first commit is under way.
    pub found: Option<FoundTable>,
    pub path: String,
    definition: Option<serde_json::Value>,
    /// Whether a full refresh names it.
    pub is_named: bool,
    pub writers: Vec<Writer>,
    /// The indexes of each query and source that streams from it.
    pub readers: Vec<(usize, usize)>,
}

pub(super) struct Writer {
    pub query: usize,
    /// The version of its first commit as part of a job.
    first_version: Option<u64>,
}

/// The tables of all queries, and those of each query that stay as they are.
#[derive(Default)]
pub(super) struct Tables {
    pub all: Vec<Table>,
    pub left: Vec<(usize, String)>,
    /// The table of each source that has one, by the indexes of its query and itself.
    pub streamed: BTreeMap<(usize, usize), FoundTable>,
    /// A sink's table that was deleted or replaced, with the query and the first batch that it had.
    lost: Vec<(usize, i64, String)>,
}

impl Tables {
    pub async fn find(session: &Session, histories: &[CheckpointHistory<'_>]) -> Result<Self, SparkError> {
        let mut tables = Self::default();
        for (query, history) in histories.iter().enumerate() {
            tables.add_written(session, query, history).await?;
        }
        for (query, history) in histories.iter().enumerate() {
            for (index, source) in history.description.sources.iter().enumerate() {
                let read = Table::of_endpoint(session, &source.endpoint()).await?;
                let Some(found) = read.and_then(|table| table.found) else { continue };
                let is_read = |table: &&mut Table| table.url() == Some(&found.url);
                tables.all.iter_mut().filter(is_read).for_each(|table| table.readers.push((query, index)));
                tables.streamed.insert((query, index), found);
            }
        }
        Ok(tables)
    }

    /// Adds the table of the query's sink, and those that it has noted before its commits.
    async fn add_written(
        &mut self,
        session: &Session,
        query: usize,
        history: &CheckpointHistory<'_>,
    ) -> Result<(), SparkError> {
        let sink = Table::of_endpoint(session, &history.sink).await?;
        for records in history.tables.chunk_by(|one, other| one.path == other.path) {
            let [first, ..] = records else { continue };
            // A sink that was noted by its name may be found only by its location.
            let names_sink = matches!(&history.sink, Endpoint::Table { name: Some(name), .. } if *name == first.path);
            let path = sink.as_ref().filter(|_| names_sink).map_or(&first.path, |sink| &sink.path);
            let table = Table::find(session, &first.format, path).await?;
            // A path has a record for each table that has been there.
            let own = table.found.as_ref().and_then(|found| records.iter().find(|record| record.id == found.id));

            if let Some(own) = own {
                // A mirror has a second table in the directory of the first.
                let is_of_sink = sink.as_ref().is_some_and(|sink| sink.contains(&table));
                if is_of_sink || history.sink == Endpoint::Function {
                    self.add(table, Writer { query, first_version: Some(own.version) });
                } else {
                    self.left.push((query, table.path));
                }
                continue;
            }

            if sink.as_ref().is_some_and(|sink| sink.url() == table.url()) {
                self.lost.push((query, first.batch, table.path.clone()));
            }
            let definition = pending_definition(history, records);
            if table.found.is_none() && definition.is_some() {
                self.add(Table { definition, ..table }, Writer { query, first_version: Some(0) });
            }
        }
        if let Some(sink) = sink.filter(|sink| sink.found.is_some()) {
            self.add(sink, Writer { query, first_version: None });
        }
        Ok(())
    }

    fn add(&mut self, table: Table, writer: Writer) {
        let Some(known) = self.all.iter_mut().find(|known| known.is_same(&table)) else {
            return self.all.push(Table { writers: vec![writer], ..table });
        };
        match known.writers.iter_mut().find(|known| known.query == writer.query) {
            // The query has written the table under another spelling of its path.
            Some(known) => known.first_version = known.first_version.into_iter().chain(writer.first_version).min(),
            None => known.writers.push(writer),
        }
    }

    /// Fails if a table is gone that had rows which are to stay.
    pub fn check_present(&self, targets: &[Target]) -> Result<(), SparkError> {
        let lost = self.lost.iter().find(|(query, batch, _)| *batch < targets[*query].first_undone());
        lost.map_or(Ok(()), |(_, _, path)| Err(obstacle(format!("the table {path} was deleted or replaced"))))
    }
}

/// The definition of a table that the query's unfinished batch has begun to create.
fn pending_definition(history: &CheckpointHistory<'_>, records: &[WrittenTable]) -> Option<serde_json::Value> {
    if !history.is_unfinished {
        return None;
    }
    let last_batch = history.last_batch?;
    records.iter().filter(|record| record.batch == last_batch).find_map(|record| record.definition.clone())
}

fn last_name(path: &str) -> &str {
    path.rsplit(['/', '.', '`']).find(|part| !part.is_empty()).unwrap_or(path)
}

impl Table {
    async fn find(session: &Session, format: &str, path: &str) -> Result<Self, SparkError> {
        Ok(Self {
            found: stored_format(session, format)?.find(session.for_connectors(), path).await?,
            format: format.to_owned(),
            path: path.to_owned(),
            definition: None,
            is_named: false,
            writers: Vec::new(),
            readers: Vec::new(),
        })
    }

    /// None unless the endpoint is a table that can go back.
    async fn of_endpoint(session: &Session, endpoint: &Endpoint) -> Result<Option<Self>, SparkError> {
        if let Endpoint::Table { format, .. } = endpoint
            && let Some(rewindable) = rewindable_format(session, format)
            && let Some(path) = rewindable.path_of(session.for_connectors(), endpoint).await?
        {
            return Self::find(session, format, &path).await.map(Some);
        }
        Ok(None)
    }

    fn url(&self) -> Option<&str> {
        self.found.as_ref().map(|found| found.url.as_str())
    }

    fn is_same(&self, other: &Self) -> bool {
        self.url().zip(other.url()).map_or(self.path == other.path, |(own, other)| own == other)
    }

    /// Whether an endpoint of another job is this table. Only one whose last name is the same is opened.
    pub async fn is_at(&self, session: &Session, endpoint: &Endpoint) -> bool {
        let Endpoint::Table { name, locations, .. } = endpoint else { return false };
        let own = last_name(&self.path);
        if !name.iter().chain(locations).any(|other| last_name(other) == own) {
            return false;
        }
        matches!(Self::of_endpoint(session, endpoint).await, Ok(Some(other)) if self.is_same(&other))
    }

    /// Whether a path leads to this table.
    pub async fn has_path(&self, session: &Session, path: &str) -> bool {
        Self::find(session, &self.format, path).await.is_ok_and(|other| self.is_same(&other))
    }

    pub fn is_written_by(&self, query: usize) -> bool {
        self.writers.iter().any(|writer| writer.query == query)
    }

    /// Whether it is a sink, or a function has created it. A function may also write a few rows to a table of others.
    fn is_owned(&self, histories: &[CheckpointHistory<'_>]) -> bool {
        let owns = |writer: &Writer| {
            histories[writer.query].sink != Endpoint::Function || writer.first_version.is_some_and(|first| first == 0)
        };
        self.writers.iter().any(owns)
    }

    /// Whether both exist, and the other is this one or in its directory.
    fn contains(&self, other: &Self) -> bool {
        self.url().zip(other.url()).is_some_and(|(own, other)| other.starts_with(own))
    }

    pub fn rewind(&self, histories: &[CheckpointHistory<'_>], targets: &[Target], mode: &RewindMode) -> TableRewind {
        let cut = |writer: &Writer| {
            let history = &histories[writer.query];
            let target = &targets[writer.query];
            let is_tracked = target.first_undone() >= history.description.tracked_from;
            let first_version = if is_tracked { writer.first_version.unwrap_or(0) } else { 0 };
            Cut {
                query_id: history.query.id.clone(),
                batch: target.batch(),
                first_version: history.is_beyond(target).then_some(first_version),
            }
        };
        TableRewind {
            format: self.format.clone(),
            path: self.path.clone(),
            version: self.found.as_ref().map(|found| found.version),
            definition: self.definition.clone(),
            cuts: self.writers.iter().map(cut).collect(),
            empties: self.is_named || mode.is_full_refresh() && self.is_owned(histories),
        }
    }

    /// None if no row or column changes.
    pub fn describe(&self, change: &TableChange) -> Option<String> {
        let TableChange { undone, kept_commits, removed_files, restored_files, changes_columns, is_emptied } = change;
        let path = &self.path;
        let first = undone.first()?;
        let commits = counted(undone.len(), "commit");
        let removed = counted(*removed_files, "file");
        if *is_emptied {
            return Some(format!(
                "The table {path} loses all its rows, also those of other writers: {removed} removed"
            ));
        }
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
