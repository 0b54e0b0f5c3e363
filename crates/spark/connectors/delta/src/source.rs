//! A table as a streaming source: first all its files, then those of each commit. Offsets and batches are those of Delta's
//! `DeltaSource`, so that either continues from the other's checkpoint.

mod changes;
mod expected;
mod lookahead;
mod offset;
mod options;
mod restart;
mod rewound;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::rewind::{Versions, restart_offset, skipped_versions};
use andiron_connector_api::connector::{
    BoundedRows, ConnectorSession, Endpoint, FileProperty, MicroBatchSource, Pending, SourceRead, StreamingSource,
    path_missing,
};
use andiron_connector_api::options::feed_read;
use andiron_files::{IgnoredFiles, RebaseModes};
use andiron_values::datetime::Zone;
use andiron_values::limits::DELTA_STREAM_RELOAD_MS;
use andiron_values::{Exception, Options, SparkError, types};
use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use serde_json::Value;
use tokio::sync::broadcast;

use self::changes::Changes;
use self::expected::Expected;
use self::lookahead::Lookahead;
use self::offset::{Offset, check_table};
use self::options::{Limit, StreamOptions};
use crate::commit::TableState;
use crate::commit_times::{Commit, FileTimes, in_commit_from};
use crate::history::{CommitHistory, allows_late_start, definition_at, parse_timestamp_ms};
use crate::log::{CommitDigest, CommitReader, Log, Table};
use crate::rewind::summary::contains;
use crate::scan::{self, FileRows, FileScan, Reader};
use crate::transaction::COMMITS;
use crate::{change_feed, feed_reader, not_a_table};

const IDLE_POLLING_DELAY_MAX: Duration = Duration::from_secs(1);

/// The columns of a stream.
pub(super) async fn schema(session: &dyn ConnectorSession, read: &SourceRead) -> Result<SchemaRef, SparkError> {
    let options = StreamOptions::parse(&read.options)?;
    if read.schema.is_some() {
        let message = "Delta does not support specifying the schema at read time.";
        return Err(SparkError::analysis("DELTA_UNSUPPORTED_SCHEMA_DURING_READ", "0AKDC", message));
    }
    let mut schema = types::nullable_schema(&open(session, read).await?.state()?.schema()?);
    if options.change_feed {
        schema.fields.extend(change_feed::fields());
    }
    types::arrow_schema(&schema)
}

async fn open(session: &dyn ConnectorSession, read: &SourceRead) -> Result<Table, SparkError> {
    let [path] = read.all_paths().try_into().map_err(|_| path_missing())?;
    Log::with_options(&path, session.conf(), &read.options)?.open().await?.ok_or_else(|| {
        let message =
            format!("Table schema is not set: {path} is no Delta table yet. Write data into it or create it first.");
        SparkError::analysis("DELTA_SCHEMA_NOT_SET", "KD008", message)
    })
}

pub(super) struct DeltaSource {
    stream: StreamingSource,
    options: StreamOptions,
    expected: Expected,
    reader: Arc<Reader>,
    log: Log,
    commit_reader: CommitReader,
    /// For a change feed: the times of the next commits without in-commit timestamps.
    file_times: FileTimes,
    /// The newest version at the start of the query, until the stream has passed it.
    initial: Option<Table>,
    /// While the log has this commit, its history is the same. It is the newest when the table was loaded, if the log had its
    /// file, or the last that was read for a batch.
    loaded_commit: Option<CommitDigest>,
    last_read: Option<CommitDigest>,
    /// A version that the table has reached, and when that was last checked.
    known_version: u64,
    checked_ms: Option<i64>,
    /// The end of the last batch and the table's definition there, if it is known.
    definition: Option<(Offset, TableState)>,
    /// The commits of this process since the log was last read.
    commits: broadcast::Receiver<Arc<str>>,
    last_batch: Instant,
    /// Whether a batch has run since the start of the query.
    has_run: bool,
    /// Where a new query starts. An error counts only for such a query.
    start: Result<Offset, SparkError>,
    /// Until the first batch is planned: where to store a start that a restart would find elsewhere.
    start_log: Option<(CheckpointStore, usize)>,
    is_available_now: bool,
    /// The version before which an `availableNow` query ends.
    end_version: Option<u64>,
    /// The versions that were read and that no batch has passed yet.
    versions: BTreeMap<(u64, bool), Arc<Changes>>,
    /// The commits that rewinds have undone or made, and that the stream passes over.
    skipped: Versions,
    /// Only a job can go back, so only its streams look for the rewinds of other jobs.
    is_of_job: bool,
    lookahead: Option<Lookahead>,
    /// After a rewind to the start: a version that has all rows which the stream had read until then.
    restart_version: Option<u64>,
}

impl DeltaSource {
    pub(super) async fn new(session: &dyn ConnectorSession, stream: &StreamingSource) -> Result<Self, SparkError> {
        let newest = open(session, &stream.read).await?;
        let options = StreamOptions::parse(&stream.read.options)?;
        let mut columns = types::struct_from_arrow(&stream.stored_fields().into())?;
        if options.change_feed {
            columns.fields.truncate(columns.fields.len().saturating_sub(change_feed::fields().len()));
        }
        let zone = Zone::of_session(&session.conf().time_zone_name())?;
        let rebase = RebaseModes::of_parquet(session.conf(), &stream.read.options)?;
        Ok(Self {
            stream: stream.clone(),
            options,
            expected: Expected::new(session, &newest, columns, &stream.read.options)?,
            reader: Reader::new(&newest, zone, IgnoredFiles::parse(session.conf(), &stream.read.options)?, rebase)?,
            start: start(session, &newest, &stream.read.options).await,
            log: newest.log.clone(),
            commit_reader: CommitReader::new(&newest.log),
            file_times: FileTimes::default(),
            loaded_commit: newest_commit(&newest).await?,
            last_read: None,
            known_version: newest.version().unwrap_or(0),
            initial: Some(newest),
            checked_ms: None,
            definition: None,
            commits: COMMITS.subscribe(),
            last_batch: Instant::now(),
            has_run: false,
            start_log: None,
            is_available_now: false,
            end_version: None,
            versions: BTreeMap::new(),
            skipped: Versions::new(),
            is_of_job: session.conf().job().is_some(),
            lookahead: None,
            restart_version: None,
        })
    }

    fn offset(&self, text: &str) -> Result<Offset, SparkError> {
        Offset::parse(text, self.expected.id())
    }

    /// The files of the offset's version; none if that is not committed yet.
    async fn changes(&mut self, at: Offset) -> Result<Option<Arc<Changes>>, SparkError> {
        let Offset { version, is_snapshot, .. } = at;
        if !is_snapshot && contains(&self.skipped, version) {
            return Ok(Some(Arc::default()));
        }
        if let Some(known) = self.versions.get(&(version, is_snapshot)) {
            return Ok(Some(Arc::clone(known)));
        }
        let changes = if is_snapshot {
            self.snapshot(version).await?
        } else if let Some(actions) = self.read_commit(version).await? {
            let table = self.log.root().plain();
            self.expected.check_commit(&actions, version, &table)?;
            Changes::of_commit(&actions, version, &table, &self.options)?
        } else if version > self.known_version {
            return Ok(None);
        } else if self.options.fails_on_data_loss {
            let message = format!(
                "The stream needs version {version} of its Delta table, which has been removed from the log. To skip what is \
                 missing, set the option failOnDataLoss to false; to read the table again, use a new checkpoint."
            );
            return Err(SparkError::new(Exception::Spark, "DELTA_MISSING_FILES_UNEXPECTED_VERSION", "42K03", message));
        } else {
            Changes::default()
        };
        Ok(Some(Arc::clone(self.versions.entry((version, is_snapshot)).or_insert(Arc::new(changes)))))
    }

    async fn read_commit(&mut self, version: u64) -> Result<Option<Vec<Value>>, SparkError> {
        let (commit, actions) = match self.lookahead.as_mut().and_then(|lookahead| lookahead.fetched.remove(&version)) {
            None => self.commit_reader.read_with_digest(version, self.known_version).await?.unzip(),
            fetched => fetched.unzip(),
        };
        self.last_read = commit.or(self.last_read);
        Ok(actions)
    }

    /// Where the first batch begins.
    async fn first_offset(&mut self) -> Result<Offset, SparkError> {
        let mut start = self.start.clone()?;
        if let Some(stored) = self.restart_version {
            let found = restart::snapshot_version(&self.log, stored, start.version, &self.skipped, &self.options);
            start.version = Box::pin(found).await?;
        }
        Ok(start)
    }

    async fn snapshot(&self, version: u64) -> Result<Changes, SparkError> {
        let table = match &self.initial {
            Some(table) => table.at_version(version).await?,
            None => self.log.open_at(version).await?,
        };
        let mut changes = Changes::of_snapshot(&table)?;
        // The columns of a version without files do not matter. A batch checks those of the first version that has some.
        if changes.files.is_empty() {
            check_table(self.expected.id(), table.state()?.id())?;
            return Ok(Changes::default());
        }
        self.expected.check(table.state()?, version)?;
        if self.options.change_feed && version >= in_commit_from(table.state()?) {
            changes.timestamp_ms = Some(Commit::read(&self.log, version).await?.timestamp_ms);
        }
        Ok(changes)
    }

    /// The end of a batch that begins after `from`; none if there is nothing new.
    async fn end_of_batch(&mut self, from: Offset, mut limit: Limit) -> Result<Option<Offset>, SparkError> {
        let mut at = from;
        let mut end = None;
        let mut is_empty = true;
        while self.end_version.is_none_or(|end_version| at.version < end_version)
            && self.lookahead.as_ref().is_none_or(|lookahead| at.version < lookahead.next)
            && let Some(changes) = self.changes(at).await?
        {
            // Only a stream of added rows passes commits without files when its batch is full.
            if self.options.change_feed && !limit.has_room() {
                break;
            }
            let is_whole = changes.is_whole;
            let files = changes.files.get(at.files_read()..).unwrap_or_default();
            for files in files.chunks(if is_whole { usize::MAX } else { 1 }) {
                let had_room = limit.has_room();
                limit.files -= files.len() as i64;
                limit.bytes -= files.iter().map(|(_, file)| file.size).sum::<u64>() as i64;
                if !is_empty && (!had_room || (is_whole && (limit.files < 0 || limit.bytes < 0))) {
                    return Ok(end);
                }
                at.index += files.len() as i64;
                (end, is_empty) = (Some(at), false);
            }
            at = Offset::before(at.version + 1, false);
            // Delta's offset stays at the last file of change data.
            end = if is_whole { end } else { Some(at) };
        }
        Ok(end)
    }

    /// Polling for the next commit alone would miss that the table was replaced, or that this commit has expired.
    async fn reload(&mut self, now: i64, next_version: u64) -> Result<(), SparkError> {
        if now - *self.checked_ms.get_or_insert(now) < DELTA_STREAM_RELOAD_MS {
            return Ok(());
        }
        self.checked_ms = Some(now);
        if let Some(commit) = self.loaded_commit
            && self.log.has_commit(commit).await?
        {
            let checkpoint = self.log.last_checkpoint().await?;
            self.known_version = self.known_version.max(checkpoint.map_or(0, |last| last.version));
            return Ok(());
        }
        self.load_again(next_version).await
    }

    /// Fails if the table was replaced, or if it has lost versions before `next_version`, as when a backup is put back.
    async fn load_again(&mut self, next_version: u64) -> Result<(), SparkError> {
        let table = self.log.root().plain();
        let newest = self.log.open().await?.ok_or_else(|| not_a_table(&table))?;
        check_table(self.expected.id(), newest.state()?.id())?;
        self.known_version = newest.version().unwrap_or(0);
        let mut is_lost = self.known_version + 1 < next_version;
        if let Some(read) = self.loaded_commit.filter(|commit| commit.version < next_version) {
            is_lost |= self.log.read_with_digest(read.version).await?.is_some_and(|(commit, _)| commit != read);
        }
        if is_lost && self.options.fails_on_data_loss {
            let message = format!(
                "The stream has read the Delta table {table} up to version {}, but the table has gone back to an earlier one. To \
                 skip what was written instead, set the option failOnDataLoss to false; to read the table again, use a new checkpoint.",
                next_version - 1
            );
            return Err(SparkError::new(Exception::Spark, "DELTA_MISSING_FILES_UNEXPECTED_VERSION", "42K03", message));
        }
        (self.loaded_commit, self.last_read) = (newest_commit(&newest).await?, None);
        self.file_times = FileTimes::default();
        Ok(())
    }

    /// The rows between two offsets.
    async fn batch(&mut self, start: Offset, end: Offset) -> Result<Vec<FileRows>, SparkError> {
        // The definition is loaded again if the table may have been replaced.
        let mut definition = self.definition.take().filter(|(at, _)| *at == start).map(|(_, state)| state);
        if let Some(commit) = self.loaded_commit {
            let later = self.last_read.filter(|read| read.version > commit.version);
            if definition.is_none() && later.is_none() || self.log.has_commit(commit).await? {
                self.loaded_commit = later.or(self.loaded_commit);
            } else {
                definition = None;
                Box::pin(self.load_again(start.next_version())).await?;
            }
        }

        let mut at = start;
        let mut parts = Vec::new();
        while at.version < end.version || (at.version == end.version && at.index < end.index) {
            let changes = self.changes(at).await?;
            let changes = changes.ok_or_else(|| SparkError::internal(format!("version {} is gone", at.version)))?;
            let until = if at.version == end.version { end.files_read() } else { changes.files.len() };
            let files = changes.files.get(at.files_read()..until).unwrap_or_default();

            definition = changes.definition.clone().or(definition);
            if !files.is_empty() {
                let state = match definition.take() {
                    Some(state) => state,
                    None => self.checked_definition(at.version).await?,
                };
                if self.options.change_feed {
                    change_feed::check_recorded(&state, at.version, [start.version, end.version])?;
                }
                parts.push((at.version, changes.timestamp_ms, files.to_vec()));
                definition = Some(state);
            }
            at = Offset::before(at.version + 1, false);
        }

        let mut rows = Vec::new();
        if self.options.change_feed
            && let Some(state) = &definition
        {
            let in_commit_from = in_commit_from(state);
            let last_version = parts.last().map_or(0, |(version, ..)| *version);
            for (version, timestamp_ms, files) in parts {
                let commit = match Commit::in_change_feed(version, timestamp_ms, in_commit_from)? {
                    Some(commit) => commit,
                    None => self.commit_by_file(version, last_version).await?,
                };
                rows.extend(feed_reader::changed_rows(&files, commit, state)?);
            }
        } else {
            rows.extend(parts.into_iter().flat_map(|(.., files)| files).map(|(_, file)| FileRows::from(file)));
        }
        self.definition = definition.map(|state| (end, state));
        Ok(rows)
    }

    /// A commit with the time of its file. One listing serves a whole batch, which ends at `last_version`.
    async fn commit_by_file(&mut self, version: u64, last_version: u64) -> Result<Commit, SparkError> {
        let commit = self.file_times.advance(&self.log, version, self.known_version.max(last_version)).await?;
        commit.ok_or_else(|| {
            let message = format!(
                "The change feed needs the time of version {version} of its Delta table, which has been removed from the log. To \
                 read the table again, use a new checkpoint."
            );
            SparkError::new(Exception::Spark, "DELTA_MISSING_FILES_UNEXPECTED_VERSION", "42K03", message)
        })
    }

    /// Loads the definition of a version, and fails unless the stream can read its files.
    async fn checked_definition(&self, version: u64) -> Result<TableState, SparkError> {
        let found = match self.initial.as_ref().filter(|table| table.version() == Some(version)) {
            Some(table) => Some(table.state()?.clone()),
            None => definition_at(&self.log, version).await?,
        };
        match found {
            Some(state) => self.expected.check(&state, version).map(|()| state),
            None if self.options.change_feed => {
                let message =
                    format!("The log no longer tells whether change data was recorded for version {version}.");
                Err(SparkError::analysis("DELTA_MISSING_CHANGE_DATA", "KD002", message))
            }
            None => self.expected.check_unknown(version).map(|()| self.expected.state.clone()),
        }
    }
}

async fn newest_commit(table: &Table) -> Result<Option<CommitDigest>, SparkError> {
    table.log.listed_digest(table.version().unwrap_or(0)).await
}

fn starts_at_latest(options: &Options) -> bool {
    options.value(feed_read::STARTING_VERSION).is_some_and(|text| text.eq_ignore_ascii_case("latest"))
}

async fn start(session: &dyn ConnectorSession, newest: &Table, options: &Options) -> Result<Offset, SparkError> {
    let latest = newest.version().unwrap_or(0);
    let version = match (options.value(feed_read::STARTING_VERSION), options.value(feed_read::STARTING_TIMESTAMP)) {
        (None, None) => return Ok(Offset::before(latest, true)),
        _ if starts_at_latest(options) => latest + 1,
        (Some(text), _) => {
            let illegal = || {
                crate::options::illegal(feed_read::STARTING_VERSION.key, text, "must be greater than or equal to zero")
            };
            let version = text.parse().map_err(|_| illegal())?;
            CommitHistory::list(session, newest).await?.check_commit(version, allows_late_start(session))?
        }
        (_, Some(text)) => {
            let history = CommitHistory::list(session, newest).await?;
            history.version_from(parse_timestamp_ms(session, text)?, allows_late_start(session)).await?
        }
    };
    Ok(Offset::before(version, false))
}

#[async_trait]
impl MicroBatchSource for DeltaSource {
    fn description(&self) -> String {
        format!("DeltaSource[{}]", self.log.root().absolute())
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::table_at(crate::NAME, &self.log.root().absolute().to_string())
    }

    async fn initialize(&mut self, checkpoint: &CheckpointStore, index: usize) -> Result<(), SparkError> {
        let (skipped, initial) =
            futures::try_join!(skipped_versions(checkpoint, index), checkpoint.initial_offset(index))?;
        self.skipped = skipped;
        match initial {
            Some(text) => self.start = self.offset(&text),
            None => self.start_log = starts_at_latest(&self.stream.read.options).then(|| (checkpoint.clone(), index)),
        }
        if self.is_of_job && self.options.follows_rewinds {
            self.lookahead = Some(Lookahead::new(checkpoint, index));
        }
        // The query may have got a starting version or another table since its rewind.
        if self.start.as_ref().is_ok_and(|start| start.is_snapshot)
            && let Some(text) = restart_offset(checkpoint, index).await?
        {
            self.restart_version = self.offset(&text).ok().map(|offset| offset.version);
        }
        Ok(())
    }

    async fn prepare_available_now(&mut self) -> Result<(), SparkError> {
        self.is_available_now = true;
        Ok(())
    }

    fn ignore_limits(&mut self) {
        self.options.limit = Limit::NONE;
    }

    async fn latest(&mut self, from: Option<&str>, now: i64) -> Result<Option<String>, SparkError> {
        let start = match from {
            Some(text) => self.offset(text)?,
            None => self.first_offset().await?,
        };
        self.versions = self.versions.split_off(&(start.version, false));
        self.initial.take_if(|table| table.version() < Some(start.version));
        self.commits = COMMITS.subscribe();
        let next_version = if from.is_some() { start.next_version() } else { 0 };
        if self.checked_ms.is_none() && next_version > self.known_version + 1 {
            Box::pin(self.load_again(next_version)).await?;
        }
        self.reload(now, next_version).await?;
        if let Some(lookahead) = &mut self.lookahead {
            let read = self.start.as_ref().map_or(0, |first| first.first_included())..start.first_unread();
            Box::pin(lookahead.advance(&self.log, read, self.known_version, &mut self.skipped)).await?;
        }
        if self.is_available_now && self.end_version.is_none() {
            let end = self.end_of_batch(start, Limit::NONE).await?.unwrap_or(start);
            self.end_version = Some(end.next_version());
        }

        let mut end = self.end_of_batch(start, self.options.limit).await?;
        // A first batch reads the version before its end as a whole, and a later version may lack rows.
        if from.is_none() && self.restart_version.is_some() && end.is_some_and(|end| !end.is_snapshot) {
            end = Some(Offset::before(start.version + 1, false));
        }
        if let Some((checkpoint, index)) = self.start_log.take_if(|_| from.is_none() && end.is_some()) {
            checkpoint
                .write_initial_offset(index, format!("v1\n{}", start.text(self.expected.id())).into_bytes())
                .await?;
        }
        Ok(end.map(|end| end.text(self.expected.id())))
    }

    /// The commits of other processes are found by polling, which slows down while there are none.
    async fn wait_for_data(&mut self, polling_delay: Duration) {
        let delay = (self.last_batch.elapsed() / 10).min(IDLE_POLLING_DELAY_MAX).max(polling_delay);
        let committed = async { while self.commits.recv().await.is_ok_and(|id| *id != *self.expected.id()) {} };
        let _ = tokio::time::timeout(delay, committed).await;
    }

    fn reported_latest(&self) -> Option<String> {
        None
    }

    async fn rows(
        &mut self,
        _session: &dyn ConnectorSession,
        start: Option<&str>,
        end: &str,
    ) -> Result<BoundedRows, SparkError> {
        self.last_batch = Instant::now();
        let end = self.offset(end)?;
        let is_first = start.is_none();
        let start = match start.map_or_else(|| self.start.clone(), |text| self.offset(text))? {
            // The first batch may run again when the table is newer, so its end tells which version it reads whole.
            Offset { is_snapshot: true, .. } if is_first => Offset::before(end.snapshot_version(), true),
            start => start,
        };
        // A column may have been renamed or dropped right after the last version that an earlier run has read.
        if !is_first && !self.has_run && self.expected.guards_mapping() {
            self.checked_definition(start.version.saturating_sub((start.files_read() == 0).into())).await?;
        }
        self.has_run = true;

        let mut file_column = None;
        for (property, name) in self.stream.property_columns() {
            if property != FileProperty::Name {
                return Err(scan::unsupported_property(property));
            }
            file_column = Some(name.to_owned());
        }
        let batch: Pending<'_, _> = Box::pin(self.batch(start, end));
        let files = batch.await?.into();
        let schema = Arc::clone(&self.stream.schema);
        let scan = FileScan { reader: Arc::clone(&self.reader), files, schema, file_column };
        BoundedRows::of_tables(vec![Arc::new(scan)], &self.stream.schema)
    }

    fn normalize(&self, offset: &str) -> Result<String, SparkError> {
        Ok(self.offset(offset)?.text(self.expected.id()))
    }
}
