//! A table as a streaming source: first all its files, then those of each commit. Offsets and batches are those of Delta's
//! `DeltaSource`, so that either continues from the other's checkpoint.

mod changes;
mod offset;
mod options;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_connectors::checkpoint::CheckpointStore;
use andiron_connectors::connector::{
    BoundedRows, ConnectorSession, MicroBatchSource, Pending, SourceRead, StreamingSource, path_missing,
};
use andiron_values::limits::DELTA_STREAM_RELOAD_MS;
use andiron_values::{Exception, Options, SparkError, types};
use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use datafusion::catalog::TableProvider;
use tokio::sync::broadcast;

use self::changes::{Changes, DataFile, Expected, check_supported};
use self::offset::{Offset, check_table};
use self::options::{Limit, StreamOptions};
use crate::commit::TableState;
use crate::history::{History, parse_timestamp_ms};
use crate::log::{CommitDigest, Log, Table};
use crate::transaction::COMMITS;
use crate::{change_feed, failed, not_a_table, scan};

const IDLE_POLLING_DELAY_MAX: Duration = Duration::from_secs(1);

/// The columns of a stream.
pub(super) async fn schema(session: &dyn ConnectorSession, read: &SourceRead) -> Result<SchemaRef, SparkError> {
    let options = StreamOptions::parse(&read.options)?;
    if read.schema.is_some() {
        let message = "Delta does not support specifying the schema at read time.";
        return Err(SparkError::analysis("DELTA_UNSUPPORTED_SCHEMA_DURING_READ", "0AKDC", message));
    }
    let state = TableState::of(&open(session, read).await?)?;
    check_supported(&state)?;
    let mut schema = types::nullable_schema(&state.schema()?);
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
    log: Log,
    /// The newest version at the start of the query, until the stream has passed it.
    initial: Option<Table>,
    /// The newest commit when the table was last loaded, if the log had its file.
    loaded_commit: Option<CommitDigest>,
    /// A version that the table has reached, and when that was last checked.
    known_version: u64,
    checked_ms: Option<i64>,
    /// The end of the last batch and the table's definition there, if it is known.
    definition: Option<(Offset, TableState)>,
    /// The commits of this process since the log was last read.
    commits: broadcast::Receiver<Arc<str>>,
    last_batch: Instant,
    /// Where a new query starts. An error counts only for such a query.
    start: Result<Offset, SparkError>,
    /// Until the first batch is planned: where to store a start that a restart would find elsewhere.
    start_log: Option<(CheckpointStore, usize)>,
    is_available_now: bool,
    /// The version before which an `availableNow` query ends.
    end_version: Option<u64>,
    /// The versions that were read and that no batch has passed yet.
    versions: BTreeMap<(u64, bool), Arc<Changes>>,
}

impl DeltaSource {
    pub(super) async fn new(session: &dyn ConnectorSession, stream: &StreamingSource) -> Result<Self, SparkError> {
        let newest = open(session, &stream.read).await?;
        let state = TableState::of(&newest)?;
        let schema = types::struct_from_arrow(&stream.stored_fields().into())?;
        Ok(Self {
            stream: stream.clone(),
            options: StreamOptions::parse(&stream.read.options)?,
            expected: Expected { id: state.id().to_owned(), schema, partition_by: state.partition_by() },
            start: start(session, &newest, &stream.read.options).await,
            log: newest.log.clone(),
            loaded_commit: newest_commit(&newest).await?,
            known_version: newest.version().unwrap_or(0),
            initial: Some(newest),
            checked_ms: None,
            definition: None,
            commits: COMMITS.subscribe(),
            last_batch: Instant::now(),
            start_log: None,
            is_available_now: false,
            end_version: None,
            versions: BTreeMap::new(),
        })
    }

    fn offset(&self, text: &str) -> Result<Offset, SparkError> {
        Offset::parse(text, &self.expected.id)
    }

    /// The files of the offset's version; none if that is not committed yet.
    async fn changes(&mut self, at: Offset) -> Result<Option<Arc<Changes>>, SparkError> {
        let Offset { version, is_snapshot, .. } = at;
        if let Some(known) = self.versions.get(&(version, is_snapshot)) {
            return Ok(Some(Arc::clone(known)));
        }
        let changes = if is_snapshot {
            Changes::of_snapshot(&self.table_at(version).await?)?
        } else if let Some(actions) = self.log.read_commit(version).await? {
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

    async fn table_at(&self, version: u64) -> Result<Table, SparkError> {
        let table = match &self.initial {
            Some(table) => table.at_version(version).await?,
            None => self.log.open_at(version).await?,
        };
        self.expected.check(&TableState::of(&table)?, version)?;
        Ok(table)
    }

    /// The end of a batch that begins after `from`; none if there is nothing new.
    async fn end_of_batch(&mut self, from: Offset, mut limit: Limit) -> Result<Option<Offset>, SparkError> {
        let (mut at, mut end, mut is_empty) = (from, None, true);
        while self.end_version.is_none_or(|end_version| at.version < end_version)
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
                limit.bytes -= files.iter().map(|file| file.size).sum::<i64>();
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
    async fn reload(&mut self, now: i64) -> Result<(), SparkError> {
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

        let newest = self.log.open().await?.ok_or_else(|| not_a_table(&self.log.root().plain()))?;
        (self.loaded_commit, self.known_version) = (newest_commit(&newest).await?, newest.version().unwrap_or(0));
        check_table(&self.expected.id, TableState::of(&newest)?.id())
    }

    async fn batch(
        &mut self,
        session: &dyn ConnectorSession,
        start: Offset,
        end: Offset,
    ) -> Result<BoundedRows, SparkError> {
        let (mut at, mut versions) = (start, Vec::new());
        while at.version < end.version || (at.version == end.version && at.index < end.index) {
            let changes = self.changes(at).await?;
            let changes = changes.ok_or_else(|| SparkError::internal(format!("version {} is gone", at.version)))?;
            let until = if at.version == end.version { end.files_read() } else { changes.files.len() };
            versions.push((at, changes, until));
            at = Offset::before(at.version + 1, false);
        }
        let parts: Vec<Part<'_>> = versions
            .iter()
            .map(|(at, changes, until)| Part {
                at: *at,
                changes,
                files: changes.files.get(at.files_read()..*until).unwrap_or_default(),
            })
            .collect();

        let keeps_definition = parts.iter().all(|part| part.changes.keeps_definition);
        let mut definition =
            self.definition.take().filter(|(at, _)| keeps_definition && *at == start).map(|(_, state)| state);
        let mut tables = match self.options.change_feed {
            true => self.changed_rows(session, &parts).await?,
            false => self.added_rows(session, &parts, &mut definition).await?,
        };
        self.definition = definition.filter(|_| keeps_definition).map(|state| (end, state));

        for table in &mut tables {
            for (property, name) in self.stream.property_columns() {
                *table = scan::with_named_property(table, property, name).await?;
            }
        }
        BoundedRows::of_tables(tables, &self.stream.schema)
    }

    /// Loading a version costs as much as its log, so files are read from the last version that still has them unchanged.
    /// With the `definition` of all parts nothing is loaded; otherwise it is set to that of a loaded version.
    fn added_rows<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        parts: &'a [Part<'a>],
        definition: &'a mut Option<TableState>,
    ) -> Pending<'a, Vec<Arc<dyn TableProvider>>> {
        let (mut groups, mut touched) = (Vec::<(u64, Vec<&DataFile>)>::new(), HashSet::new());
        for part in parts.iter().rev() {
            match groups.last_mut() {
                Some((_, group)) if part.files.iter().all(|file| !touched.contains(&file.path)) => {
                    group.extend(part.files)
                }
                _ if part.files.is_empty() => {}
                _ => {
                    groups.push((part.at.version, part.files.iter().collect()));
                    touched.clear();
                }
            }
            touched.extend(&part.changes.touched);
        }

        Box::pin(async move {
            let is_known = match self.loaded_commit {
                Some(commit) if definition.is_some() => self.log.has_commit(commit).await?,
                _ => false,
            };

            let mut tables = Vec::new();
            for (version, files) in groups.into_iter().rev() {
                if let Some(state) = definition.as_ref().filter(|_| is_known) {
                    let actions = state.with_files(files.iter().map(|file| &*file.line));
                    let table = self.log.assemble(version, actions).await?;
                    tables.push(scan::table(session, &table, scan::Scan::default()).await?);
                } else {
                    let paths = files.iter().map(|file| &*file.path).collect();
                    let table = self.table_at(version).await?;
                    *definition = Some(TableState::of(&table)?);
                    tables.push(rows_of(session, &table, &paths).await?);
                }
            }
            Ok(tables)
        })
    }

    async fn changed_rows(
        &self,
        session: &dyn ConnectorSession,
        parts: &[Part<'_>],
    ) -> Result<Vec<Arc<dyn TableProvider>>, SparkError> {
        let is_commit = |part: &Part<'_>| !part.at.is_snapshot && part.files.len() == part.changes.files.len();
        let parts: Vec<_> = parts.iter().filter(|part| !part.files.is_empty()).collect();
        let mut tables = Vec::new();
        for run in parts.chunk_by(|one, next| is_commit(one) && is_commit(next)) {
            let (first, version) = (run[0], run[run.len() - 1].at.version);
            let table = self.table_at(version).await?;
            if is_commit(first) {
                let range = [("startingVersion", first.at.version.to_string()), ("endingVersion", version.to_string())];
                tables.push(change_feed::table(session, table, &Options::new(range)).await?);
                continue;
            }

            // The table at the start of the stream, or a part of a commit that adds and removes whole files.
            for (is_removed, change) in [(false, "insert"), (true, "delete")] {
                let files = first.files.iter().filter(|file| file.is_removed == is_removed);
                let paths: HashSet<&str> = files.map(|file| &*file.path).collect();
                if !paths.is_empty() {
                    let with_files = table.at_version(version.saturating_sub(is_removed.into())).await?;
                    let rows = rows_of(session, &with_files, &paths).await?;
                    tables.push(change_feed::as_changes(session, &table, rows, change).await?);
                }
            }
        }
        Ok(tables)
    }
}

async fn newest_commit(table: &Table) -> Result<Option<CommitDigest>, SparkError> {
    Ok(table.log.read_with_digest(table.version().unwrap_or(0)).await?.map(|(commit, _)| commit))
}

/// The rows of some files of a version.
async fn rows_of(
    session: &dyn ConnectorSession,
    table: &Table,
    paths: &HashSet<&str>,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    let files = table.snapshot().map_err(failed)?.log_data();
    let only: Vec<_> =
        files.iter().filter(|file| paths.contains(&*file.path())).map(|file| scan::selected(&file)).collect();
    if only.len() != paths.len() {
        return Err(SparkError::internal("a version of a Delta table lacks files that its log names"));
    }
    scan::table(session, table, scan::Scan { only: Some(only), with_file: false }).await
}

/// The files of one version that are in a batch.
struct Part<'a> {
    at: Offset,
    changes: &'a Changes,
    files: &'a [DataFile],
}

fn starts_at_latest(options: &Options) -> bool {
    options.get("startingVersion").is_some_and(|text| text.eq_ignore_ascii_case("latest"))
}

async fn start(session: &dyn ConnectorSession, newest: &Table, options: &Options) -> Result<Offset, SparkError> {
    let latest = newest.version().unwrap_or(0);
    let version = match (options.get("startingVersion"), options.get("startingTimestamp")) {
        (None, None) => return Ok(Offset::before(latest, true)),
        _ if starts_at_latest(options) => latest + 1,
        (Some(text), _) => {
            let illegal = || crate::options::illegal("startingVersion", text, "must be greater than or equal to zero");
            let version = text.parse().ok().filter(|version| *version >= 0).ok_or_else(illegal)?;
            History::read(session, newest, false).await?.check_version(version)?
        }
        (_, Some(text)) => {
            History::read(session, newest, true).await?.version_from(parse_timestamp_ms(session, text)?)?
        }
    };
    Ok(Offset::before(version, false))
}

#[async_trait]
impl MicroBatchSource for DeltaSource {
    fn description(&self) -> String {
        format!("DeltaSource[{}]", self.log.root().absolute())
    }

    async fn initialize(&mut self, checkpoint: &CheckpointStore, index: usize) -> Result<(), SparkError> {
        match checkpoint.initial_offset(index).await? {
            Some(text) => self.start = self.offset(&text),
            None => self.start_log = starts_at_latest(&self.stream.read.options).then(|| (checkpoint.clone(), index)),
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
        let start = from.map_or_else(|| self.start.clone(), |text| self.offset(text))?;
        self.versions = self.versions.split_off(&(start.version, false));
        self.initial.take_if(|table| table.version() < Some(start.version));
        self.commits = COMMITS.subscribe();
        self.reload(now).await?;
        if self.is_available_now && self.end_version.is_none() {
            let end = self.end_of_batch(start, Limit::NONE).await?.unwrap_or(start);
            self.end_version = Some(end.version + u64::from(end.files_read() > 0));
        }

        let end = self.end_of_batch(start, self.options.limit).await?;
        if let Some((checkpoint, index)) = self.start_log.take_if(|_| from.is_none() && end.is_some()) {
            checkpoint
                .write_initial_offset(index, format!("v1\n{}", start.text(&self.expected.id)).into_bytes())
                .await?;
        }
        Ok(end.map(|end| end.text(&self.expected.id)))
    }

    /// The commits of other processes are found by polling, which slows down while there are none.
    async fn wait_for_data(&mut self, polling_delay: Duration) {
        let delay = (self.last_batch.elapsed() / 10).min(IDLE_POLLING_DELAY_MAX).max(polling_delay);
        let committed = async { while self.commits.recv().await.is_ok_and(|id| *id != *self.expected.id) {} };
        let _ = tokio::time::timeout(delay, committed).await;
    }

    fn reported_latest(&self) -> Option<String> {
        None
    }

    async fn rows(
        &mut self,
        session: &dyn ConnectorSession,
        start: Option<&str>,
        end: &str,
    ) -> Result<BoundedRows, SparkError> {
        self.last_batch = Instant::now();
        let end = self.offset(end)?;
        let start = match start.map_or_else(|| self.start.clone(), |text| self.offset(text))? {
            // The first batch may run again when the table is newer, so its end tells which version it reads whole.
            Offset { is_snapshot: true, .. } if start.is_none() => {
                Offset::before(if end.is_snapshot { end.version } else { end.version.saturating_sub(1) }, true)
            }
            start => start,
        };
        let batch: Pending<'_, BoundedRows> = Box::pin(self.batch(session, start, end));
        batch.await
    }

    fn normalize(&self, offset: &str) -> Result<String, SparkError> {
        Ok(self.offset(offset)?.text(&self.expected.id))
    }
}
