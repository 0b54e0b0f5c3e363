//! A stream that the rewind of a job moves back, and whether its table still has what it must read again.

use andiron_connector_api::connector::rewind::{
    REFRESH_ADVICE, RewindableSource, SourceChange, SourceRewind, StartedSource, Versions, obstacle, skipped_versions,
};
use andiron_connector_api::connector::{ConnectorSession, Pending};
use andiron_connector_api::options::feed_read;
use andiron_values::{Options, SparkError, types};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::changes::Changes;
use super::expected::Expected;
use super::offset::Offset;
use super::options::{StreamOptions, streaming};
use super::restart::{last_complete, void_versions};
use crate::history::CommitHistory;
use crate::log::{self, Table};
use crate::operations::restore::missing_file;
use crate::rewind::ranges;
use crate::rewind::summary::{Summary, contains};
use crate::{Delta, NAME, not_a_table};

/// The options that decide which files a stream reads.
const OPTIONS: [&str; 9] = [
    feed_read::STARTING_VERSION.key,
    feed_read::STARTING_TIMESTAMP.key,
    feed_read::READ_CHANGE_FEED.key,
    feed_read::READ_CHANGE_DATA.key,
    streaming::SKIP_CHANGE_COMMITS.key,
    streaming::IGNORE_CHANGES.key,
    streaming::IGNORE_FILE_DELETION.key,
    streaming::IGNORE_DELETES.key,
    streaming::IGNORE_REWINDS.key,
];

/// How a source reads its table. It is stored as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct StreamRead {
    path: String,
    options: Vec<(String, String)>,
}

impl RewindableSource for Delta {
    fn describe(&self, _session: &dyn ConnectorSession, source: &StartedSource<'_>) -> Value {
        let path = source.endpoint.table_location(NAME).unwrap_or_default().to_owned();
        let options = source.options;
        let given = OPTIONS.iter().filter_map(|name| Some(((*name).to_owned(), options.get(name)?.to_owned())));
        json!(StreamRead { path, options: given.collect() })
    }

    fn plan<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rewind: &'a SourceRewind<'a>,
    ) -> Pending<'a, SourceChange> {
        Box::pin(async move {
            if rewind.from == rewind.until && !rewind.is_full_refresh {
                return Ok(SourceChange::default());
            }
            RewoundStream::open(session, rewind).await?.plan().await
        })
    }

    fn has_read(&self, offset: &str, table_id: &str, version: u64) -> Result<bool, SparkError> {
        Ok(Offset::parse(offset, table_id)?.first_unread() > version)
    }

    fn first_revoked<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rewind: &'a SourceRewind<'a>,
    ) -> Pending<'a, Option<u64>> {
        Box::pin(async move {
            let Some(from) = rewind.from else { return Ok(None) };
            let stream = RewoundStream::open(session, rewind).await?;
            if !stream.options.follows_rewinds {
                return Ok(None);
            }
            let read = stream.start().await.map_or(0, Offset::first_included)..stream.offset(from)?.first_unread();
            let removals = stream.removals_from(read.end).await?;
            let rewinds = removals.iter().filter(|it| it.changes_rows && !contains(&stream.skipped, it.version));
            let planned = rewind.undone_by_others.iter().copied().find(|version| read.contains(version));
            Ok(rewinds.filter_map(|commit| commit.first_undone_of(&read)).chain(planned).min())
        })
    }
}

struct RewoundStream<'a> {
    session: &'a dyn ConnectorSession,
    rewind: &'a SourceRewind<'a>,
    path: String,
    table: Table,
    given: Options,
    options: StreamOptions,
    /// The versions that it has passed over, and those that are about to be undone.
    skipped: Versions,
}

impl<'a> RewoundStream<'a> {
    async fn open(session: &'a dyn ConnectorSession, rewind: &'a SourceRewind<'a>) -> Result<Self, SparkError> {
        let StreamRead { path, options } = rewind.described()?;
        let table = log::open(&path, session.conf()).await?.ok_or_else(|| not_a_table(&path))?;
        let given = Options::new(options);
        let options = StreamOptions::parse(&given)?;
        let mut skipped = skipped_versions(rewind.checkpoint, rewind.index).await?;
        skipped.extend(ranges(rewind.undone));
        if options.follows_rewinds {
            skipped.extend(ranges(rewind.undone_by_others));
        }
        Ok(Self { session, rewind, path, table, given, options, skipped })
    }

    fn offset(&self, text: &str) -> Result<Offset, SparkError> {
        Offset::parse(text, self.table.state()?.id()).map_err(|_| self.refusal("it was deleted and created again"))
    }

    async fn removals_from(&self, version: u64) -> Result<Vec<Summary>, SparkError> {
        Summary::removals(&self.table.log, version..self.table.version().unwrap_or(0) + 1).await
    }

    async fn plan(&self) -> Result<SourceChange, SparkError> {
        let SourceRewind { from, until, is_full_refresh, .. } = *self.rewind;
        let change = |how: &str, restart_offset| SourceChange {
            changes: vec![format!("The table {} is read {how}", self.path)],
            restart_offset,
            ..SourceChange::default()
        };
        let at = match from {
            Some(text) => self.offset(text)?,
            None => self.start().await?,
        };
        if is_full_refresh && at.is_snapshot {
            return Ok(change("with the rows that it has when the job starts", Some(String::new())));
        }
        let Some(until) = until else { return Ok(SourceChange::default()) };
        let mut end = self.offset(until)?.first_unread();
        // The table may have been put back to a backup.
        if is_full_refresh {
            end = end.min(self.table.version().unwrap_or(0) + 1);
        }
        if from.is_none() && at.is_snapshot {
            let restart = Offset::before(self.restart_version(end).await?, true);
            return Ok(change("again from its start", Some(restart.text(self.table.state()?.id()))));
        }

        let void = self.void(&self.removals_from(at.first_unread()).await?)?;
        self.check(at, end, &void).await?;
        let place = if from.is_some() { format!("version {}", at.version) } else { "its start".to_owned() };
        Ok(change(&format!("again from {place}"), None))
    }

    /// The versions that it will pass over. Fails if their rows may never be computed again.
    fn void(&self, removals: &[Summary]) -> Result<Versions, SparkError> {
        let refresh = removals.iter().find(|it| it.is_full_refresh && !contains(&self.skipped, it.version));
        if let Some(refresh) = refresh
            && self.options.follows_rewinds
            && !self.rewind.is_full_refresh
        {
            return Err(self.refusal(&format!("it got a full refresh in version {}", refresh.version)));
        }
        Ok(void_versions(removals, &self.skipped, &self.options))
    }

    /// See [`super::restart`]. The stream has read the versions before `end`.
    async fn restart_version(&self, end: u64) -> Result<u64, SparkError> {
        // Any other stream would have failed at a commit that removes rows.
        let passes_removals = self.options.allows_deletes || self.options.change_feed;
        let first = self.first_snapshot().await?;
        let assumed = if passes_removals { 0 } else { end.saturating_sub(1) };
        let removals = self.removals_from(first.unwrap_or(assumed) + 1).await?;
        if let Some(expired) = removals.first().filter(|commit| commit.is_expired)
            && (passes_removals || expired.version >= end)
        {
            let version = expired.version;
            return Err(self.refusal(&format!("version {version} has expired from its log, and may have removed rows")));
        }

        let void = self.void(&removals)?;
        let Some(version) = last_complete(&removals, &void) else { return Ok(self.table.version().unwrap_or(0)) };
        if first.is_none() && version + 1 < end {
            return Err(self.refusal("it has lost rows, and the version with which the query began is not known"));
        }
        self.check(Offset::before(version, true), end.max(version + 1), &void).await?;
        Ok(version)
    }

    /// The version that the first batch has read as a whole. Earlier releases have kept only the time of that batch.
    async fn first_snapshot(&self) -> Result<Option<u64>, SparkError> {
        if let Some(text) = self.rewind.first_end {
            return Ok(Some(self.offset(text)?.snapshot_version()));
        }
        let Some(time_ms) = self.rewind.first_batch_ms else { return Ok(None) };
        let history = CommitHistory::list(self.session, &self.table).await?;
        Ok(history.last_commit_at(time_ms, 0).await?.map(|commit| commit.version))
    }

    async fn start(&self) -> Result<Offset, SparkError> {
        if let Some(text) = self.rewind.checkpoint.initial_offset(self.rewind.index).await? {
            return self.offset(&text);
        }
        let start = super::start(self.session, &self.table, &self.given).await;
        let start = start.map_err(|error| self.refusal(error.message()))?;
        if self.given.has(feed_read::STARTING_TIMESTAMP) && start.version > 0 && !self.rewind.is_full_refresh {
            let history = CommitHistory::list(self.session, &self.table).await?;
            if history.oldest() == Some(start.version) {
                return Err(self.refusal("its log no longer reaches back to startingTimestamp"));
            }
        }
        Ok(start)
    }

    /// Fails unless the commits and files from an offset to the version before `end` exist.
    async fn check(&self, mut at: Offset, end: u64, void: &Versions) -> Result<(), SparkError> {
        let columns = types::nullable_schema(&self.table.state()?.schema()?);
        let expected = Expected::new(self.session, &self.table, columns, &self.given)?;
        while at.version < end {
            if at.is_snapshot || !contains(void, at.version) {
                self.check_version(at, &expected).await?;
            }
            at = Offset::before(at.version + 1, false);
        }
        Ok(())
    }

    async fn check_version(&self, at: Offset, expected: &Expected) -> Result<(), SparkError> {
        let gone = || self.refusal(&format!("version {} has expired from its log", at.version));
        let changes = if at.is_snapshot {
            let earlier = self.table.at_version(at.version).await.map_err(|_| gone())?;
            let unfit = |_| self.refusal(&format!("version {} has other columns or partitions", at.version));
            // An undone version may have changed the columns, and the rewind then restores them.
            if self.rewind.undone.is_empty() && self.rewind.undone_by_others.is_empty() {
                expected.check(earlier.state()?, at.version).map_err(unfit)?;
            }
            Changes::of_snapshot(&earlier)?
        } else {
            let actions = self.table.log.read_commit(at.version).await?.ok_or_else(gone)?;
            Changes::of_commit(&actions, at.version, &self.path, &self.options)?
        };
        let files = Vec::from_iter(changes.files.into_iter().skip(at.files_read()).map(|(_, file)| file));
        let missing = missing_file(self.session, &self.table, &files).await?;
        missing.map_or(Ok(()), |path| Err(self.refusal(&format!("its file {path} is gone, as after VACUUM"))))
    }

    fn refusal(&self, reason: &str) -> SparkError {
        let has_start = self.given.has(feed_read::STARTING_VERSION) || self.given.has(feed_read::STARTING_TIMESTAMP);
        let advice = if has_start && self.rewind.is_full_refresh {
            "a full refresh keeps the stream's starting version or time"
        } else {
            REFRESH_ADVICE
        };
        obstacle(format!("the table {} cannot be read again: {reason}; {advice}", self.path))
    }
}
