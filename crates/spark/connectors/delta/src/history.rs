//! Time travel: which versions of a table can be read, and when each was committed; Delta's `DeltaHistoryManager`.

use andiron_connector_api::connector::ConnectorSession;
use andiron_connector_api::options::time_travel;
use andiron_store::{Location, exists};
use andiron_values::datetime::{Zone, parse_timestamp, write_local_timestamp};
use andiron_values::settings::DELTA_FEED_TIMESTAMP_OUT_OF_RANGE;
use andiron_values::{Exception, Options, SparkError, settings};
use serde_json::Value;

use super::commit::TableState;
use super::commit_times::{self, Commit, FileTimes, in_commit_from, in_commit_timestamp};
use super::log::{self, CommitReader, Log, LogFile, Table};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeTravel {
    Version(i64),
    TimestampMs(i64),
}

impl TimeTravel {
    /// Parses the time travel options or the path's suffix. Also returns the table's path without the suffix.
    pub async fn of<'p>(
        session: &dyn ConnectorSession,
        path: &'p str,
        options: &Options,
    ) -> Result<(&'p str, Option<Self>), SparkError> {
        let illegal = |class, state, message: &str| SparkError::new(Exception::IllegalArgument, class, state, message);
        let from_options =
            match (options.value(time_travel::VERSION_AS_OF), options.value(time_travel::TIMESTAMP_AS_OF)) {
                (Some(_), Some(_)) => {
                    let message = "Please either provide 'timestampAsOf' or 'versionAsOf' for time travel.";
                    return Err(illegal("DELTA_ONEOF_IN_TIMETRAVEL", "42601", message));
                }
                (Some(text), None) => Some(Self::Version(text.trim().parse().map_err(|_| {
                    illegal(
                        "DELTA_TIME_TRAVEL_INVALID_BEGIN_VALUE",
                        "42604",
                        "versionAsOf needs to be a valid begin value.",
                    )
                })?)),
                (None, Some(text)) => Some(Self::TimestampMs(parse_timestamp_ms(session, text)?)),
                (None, None) => None,
            };

        match (Self::from_path(session, path).await?, from_options) {
            (Some(_), Some(_)) => Err(SparkError::analysis(
                "DELTA_UNSUPPORTED_TIME_TRAVEL_MULTIPLE_FORMATS",
                "42613",
                "Cannot specify time travel in multiple formats.",
            )),
            (Some((table, travel)), None) => Ok((table, Some(travel))),
            (None, travel) => Ok((path, travel)),
        }
    }

    /// `path@v3` or `path@yyyyMMddHHmmssSSS`, unless a directory has that name.
    async fn from_path<'p>(
        session: &dyn ConnectorSession,
        path: &'p str,
    ) -> Result<Option<(&'p str, Self)>, SparkError> {
        let Some((table, suffix)) = path.rsplit_once('@') else { return Ok(None) };
        let is_enabled = session.conf().value(settings::DELTA_TIME_TRAVEL_IN_NAMES);
        let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let version = suffix.strip_prefix(['v', 'V']).filter(|version| is_number(version));
        let is_travel = version.is_some() || (suffix.len() == 17 && is_number(suffix));
        if !is_enabled || !is_travel || exists(&Location::parse(path, session.conf())?).await? {
            return Ok(None);
        }

        if let Some(version) = version {
            return Ok(version.parse().ok().map(|version| (table, Self::Version(version))));
        }
        let local = chrono::NaiveDateTime::parse_from_str(suffix, "%Y%m%d%H%M%S%3f").map_err(|_| {
            let message =
                format!("The provided timestamp {suffix} does not match the expected syntax yyyyMMddHHmmssSSS.");
            SparkError::analysis("DELTA_INVALID_TIMESTAMP_FORMAT", "22007", message)
        })?;
        let utc_us = zone(session)?.to_utc(local.and_utc().timestamp_micros());
        Ok(Some((table, Self::TimestampMs(utc_us.div_euclid(1000)))))
    }

    /// Loads the requested version of a table.
    pub async fn load(self, session: &dyn ConnectorSession, newest: &Table) -> Result<Table, SparkError> {
        let history = CommitHistory::list(session, newest).await?;
        let version = match self {
            Self::Version(version) => history.check_version(version)?,
            Self::TimestampMs(time_ms) => history.version_at(time_ms, false).await?,
        };
        newest.at_version(version).await
    }
}

fn zone(session: &dyn ConnectorSession) -> Result<Zone, SparkError> {
    Zone::of_session(&session.conf().time_zone_name())
}

pub fn parse_timestamp_ms(session: &dyn ConnectorSession, text: &str) -> Result<i64, SparkError> {
    parse_timestamp(text, zone(session)?).map(|us| us.div_euclid(1000)).ok_or_else(|| {
        let message = format!("The provided timestamp ('{text}') cannot be converted to a valid timestamp.");
        SparkError::analysis("DELTA_TIMESTAMP_INVALID", "42816", message)
    })
}

/// Whether the bounds of a change feed or a stream may be after the last commit.
pub fn allows_late_start(session: &dyn ConnectorSession) -> bool {
    session.conf().value(DELTA_FEED_TIMESTAMP_OUT_OF_RANGE)
}

/// The oldest version that can be loaded from these files of a log.
fn earliest_loadable(files: &[LogFile]) -> Option<u64> {
    match files.iter().find(|file| file.is_commit())?.version {
        0 => Some(0),
        first => log::checkpoints(files).into_iter().find(|version| version + 1 >= first),
    }
}

/// The definition of a table at a version. One before the oldest checkpoint has that checkpoint's, unless a commit
/// between them changes it; then it is known only if its own commit sets it.
pub async fn definition_at(log: &Log, version: u64) -> Result<Option<TableState>, SparkError> {
    let loadable = earliest_loadable(&log.list("").await?).unwrap_or(0).max(version);
    let mut commits = CommitReader::new(log);
    for later in version + 1..=loadable {
        if commits.read(later, loadable).await?.is_none_or(|actions| TableState::set_by(&actions).is_some()) {
            return Ok(log.read_commit(version).await?.and_then(|actions| TableState::set_by(&actions)));
        }
    }
    Ok(Some(log.open_at(loadable).await?.state()?.clone()))
}

/// The newest commits that the log of a table still has, ascending, each with its first action. No other commit is read.
pub async fn newest_commits(table: &Table, count: usize) -> Result<Vec<(Commit, Value)>, SparkError> {
    let latest = table.version().unwrap_or(0);
    let first = (latest + 1).saturating_sub(count as u64);
    let in_commit_from = in_commit_from(table.state()?);

    // A file's time is raised above the times of all earlier files.
    let first_listed = if first >= in_commit_from { first } else { 0 };
    let file_times = FileTimes::of(&table.log.commit_files(first_listed..=latest).await?);
    let wanted = Vec::from_iter(file_times.commits().iter().filter(|commit| commit.version >= first));
    let first_actions = table.log.first_actions(wanted.iter().map(|commit| commit.version).collect()).await?;

    let mut commits = Vec::new();
    for (&by_file, action) in wanted.into_iter().zip(first_actions) {
        let commit = if by_file.version >= in_commit_from {
            Commit::with_in_commit_timestamp(by_file.version, in_commit_timestamp(std::slice::from_ref(&action)))?
        } else {
            by_file
        };
        commits.push((commit, action));
    }
    Ok(commits)
}

/// The commits that a table's log still has. Their in-commit timestamps are read on demand.
pub struct CommitHistory {
    log: Log,
    /// All commits, also those whose in-commit timestamps take precedence.
    file_times: FileTimes,
    in_commit_from: u64,
    /// The oldest version that can be loaded.
    earliest: u64,
    pub latest: u64,
    zone: Zone,
}

impl CommitHistory {
    /// The history up to the table's version, from one listing of the log.
    pub async fn list(session: &dyn ConnectorSession, table: &Table) -> Result<Self, SparkError> {
        let latest = table.version().unwrap_or(0);
        let mut files = table.log.list("").await?;
        let earliest = earliest_loadable(&files).unwrap_or(latest);
        files.retain(|file| file.version <= latest);

        Ok(Self {
            log: table.log.clone(),
            file_times: FileTimes::of(&files),
            in_commit_from: in_commit_from(table.state()?),
            earliest,
            latest,
            zone: zone(session)?,
        })
    }

    /// The version of the oldest commit in the log.
    pub fn oldest(&self) -> Option<u64> {
        self.file_times.commits().first().map(|commit| commit.version)
    }

    /// Fails unless the version can be loaded.
    pub fn check_version(&self, version: i64) -> Result<u64, SparkError> {
        let found = u64::try_from(version).ok().filter(|version| (self.earliest..=self.latest).contains(version));
        found.ok_or_else(|| self.unavailable(version))
    }

    /// Fails unless the log has the commit, or it is yet to come and that is allowed.
    pub fn check_commit(&self, version: u64, may_be_late: bool) -> Result<u64, SparkError> {
        let is_accepted = self.file_times.get(version).is_some() || (may_be_late && version > self.latest);
        if is_accepted { Ok(version) } else { Err(self.unavailable(version)) }
    }

    /// The commit of a version whose actions the caller has read.
    pub fn commit(&self, version: u64, actions: &[Value]) -> Result<Commit, SparkError> {
        if let Some(commit) = Commit::in_change_feed(version, in_commit_timestamp(actions), self.in_commit_from)? {
            return Ok(commit);
        }
        self.file_times.get(version).ok_or_else(|| self.unavailable(version))
    }

    /// The first version from this one on that can be loaded.
    pub fn loadable_from(&self, version: u64) -> u64 {
        version.max(self.earliest)
    }

    pub fn unavailable(&self, version: impl std::fmt::Display) -> SparkError {
        let Self { earliest, latest, .. } = self;
        let message =
            format!("Cannot time travel Delta table to version {version}. Available versions: [{earliest}, {latest}].");
        SparkError::plain(Exception::Analysis, message)
    }

    fn listed_from(&self, version: u64) -> &[Commit] {
        let commits = self.file_times.commits();
        &commits[commits.partition_point(|commit| commit.version < version)..]
    }

    /// The last commit at or before a time. Versions before `from` are ignored.
    pub async fn last_commit_at(&self, time_ms: i64, from: u64) -> Result<Option<Commit>, SparkError> {
        let listed = self.listed_from(from);
        let (by_file, in_commit) = listed.split_at(listed.partition_point(|it| it.version < self.in_commit_from));

        let versions = Vec::from_iter(in_commit.iter().map(|commit| commit.version));
        let found = commit_times::search(&self.log, &versions, time_ms).await?;
        Ok(found.or_else(|| by_file.iter().rfind(|commit| commit.timestamp_ms <= time_ms).copied()))
    }

    /// [`Self::last_commit_at`], or else the first commit.
    async fn commit_at(&self, time_ms: i64, from: u64) -> Result<Commit, SparkError> {
        if let Some(commit) = self.last_commit_at(time_ms, from).await? {
            return Ok(commit);
        }
        match self.listed_from(from).first() {
            Some(first) if first.version >= self.in_commit_from => Commit::read(&self.log, first.version).await,
            Some(first) => Ok(*first),
            None => Err(SparkError::analysis("DELTA_NO_COMMITS_FOUND", "KD006", "No commits found")),
        }
    }

    /// The last commit at or before a time whose version can be loaded, or else the first that can.
    pub async fn loadable_at(&self, time_ms: i64) -> Result<Commit, SparkError> {
        self.commit_at(time_ms, self.earliest).await
    }

    /// The version that was the newest at a time, which must not be before the first commit.
    pub async fn version_at(&self, time_ms: i64, may_be_late: bool) -> Result<u64, SparkError> {
        let commit = self.loadable_at(time_ms).await?;
        self.check_time(commit, time_ms, may_be_late)
    }

    /// Fails if the time for which [`Self::loadable_at`] has found a commit is outside the history. Returns the commit's version.
    pub fn check_time(&self, commit: Commit, time_ms: i64, may_be_late: bool) -> Result<u64, SparkError> {
        let Commit { version, timestamp_ms } = commit;
        let requested = self.java_text(time_ms);
        let found = self.java_text(timestamp_ms);
        let text = self.text(timestamp_ms);
        let message = if timestamp_ms > time_ms {
            format!(
                "The provided timestamp ({requested}) is before the earliest version available to this\ntable ({found}). \
                 Please use a timestamp after {text}."
            )
        } else if version == self.latest && timestamp_ms < time_ms && !may_be_late {
            format!(
                "The provided timestamp: {requested} is after the latest commit timestamp of\n{found}. If you wish to query \
                 this version of the table, please either provide\nthe version with \"VERSION AS OF {version}\" or use \
                 the exact timestamp\nof the last commit: \"TIMESTAMP AS OF '{text}'\"."
            )
        } else {
            return Ok(version);
        };
        Err(SparkError::plain(Exception::Analysis, message))
    }

    /// The first version that was committed at or after a time.
    pub async fn version_from(&self, time_ms: i64, may_be_late: bool) -> Result<u64, SparkError> {
        let Commit { version, timestamp_ms } = self.commit_at(time_ms, 0).await?;
        if timestamp_ms >= time_ms {
            return Ok(version);
        }
        if version < self.latest || may_be_late {
            return Ok(version + 1);
        }
        let requested = self.java_text(time_ms);
        let found = self.java_text(timestamp_ms);
        let text = self.text(timestamp_ms);
        let message = format!(
            "The provided timestamp ({requested}) is after the latest version available to this\ntable ({found}). Please use \
             a timestamp before or at {text}."
        );
        Err(SparkError::analysis("DELTA_TIMESTAMP_GREATER_THAN_COMMIT", "42816", message))
    }

    fn text(&self, time_ms: i64) -> String {
        let mut text = String::new();
        write_local_timestamp(&mut text, self.zone.to_local(time_ms.saturating_mul(1000)));
        text
    }

    /// Formats a time as `java.sql.Timestamp` does.
    pub fn java_text(&self, time_ms: i64) -> String {
        self.text(time_ms) + if time_ms % 1000 == 0 { ".0" } else { "" }
    }
}
