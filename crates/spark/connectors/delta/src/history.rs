//! Time travel: which versions of a table can be read, and when each was committed; Delta's `DeltaHistoryManager`.

use andiron_connector_api::connector::ConnectorSession;
use andiron_connector_api::options::time_travel;
use andiron_store::{Location, exists};
use andiron_values::datetime::{Zone, parse_timestamp, write_local_timestamp};
use andiron_values::settings::DELTA_FEED_TIMESTAMP_OUT_OF_RANGE;
use andiron_values::{Exception, Options, SparkError, settings};
use serde_json::Value;

use super::commit::TableState;
use super::features;
use super::log::{self, CommitReader, Log, LogFile, Table};
use super::properties::{IN_COMMIT_TIMESTAMPS, IN_COMMIT_TIMESTAMPS_VERSION, Properties};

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
        let version = match self {
            Self::Version(version) => CommitHistory::read(session, newest, false).await?.check_version(version)?,
            Self::TimestampMs(time_ms) => {
                CommitHistory::read(session, newest, true).await?.version_at(time_ms, false)?
            }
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

/// A version and the time of its commit.
#[derive(Debug, Clone, Copy)]
pub struct Commit {
    pub version: u64,
    pub timestamp_ms: i64,
}

/// The commits that a table's log still has.
pub struct CommitHistory {
    pub commits: Vec<Commit>,
    /// The oldest version that can be loaded.
    earliest: u64,
    pub latest: u64,
    zone: Zone,
}

impl CommitHistory {
    /// The history up to the table's version. `with_timestamps` also reads in-commit timestamps, one file for each.
    pub async fn read(
        session: &dyn ConnectorSession,
        table: &Table,
        with_timestamps: bool,
    ) -> Result<Self, SparkError> {
        let state = with_timestamps.then(|| table.state()).transpose()?;
        Self::of_log(session, &table.log, table.version().unwrap_or(0), state).await
    }

    /// The history up to a version. In-commit timestamps are read if its definition is given.
    pub async fn of_log(
        session: &dyn ConnectorSession,
        log: &Log,
        latest: u64,
        state: Option<&TableState>,
    ) -> Result<Self, SparkError> {
        let state = state.filter(|state| features::is_on(&state.configuration(), IN_COMMIT_TIMESTAMPS));
        let in_commit_from = state.map_or(u64::MAX, |state| {
            Properties::of(state).get(IN_COMMIT_TIMESTAMPS_VERSION).and_then(|v| v.parse().ok()).unwrap_or(0)
        });

        let files = log.list("").await?;
        let listed = files.iter().filter(|file| file.is_commit() && file.version <= latest);
        let (in_commit, by_file): (Vec<_>, Vec<_>) = listed.partition(|file| file.version >= in_commit_from);
        let mut commits: Vec<Commit> = Vec::new();
        for file in by_file {
            // Modification times need not increase with the versions.
            let timestamp_ms =
                commits.last().map_or(file.modified_ms, |last| file.modified_ms.max(last.timestamp_ms + 1));
            commits.push(Commit { version: file.version, timestamp_ms });
        }
        let versions: Vec<u64> = in_commit.iter().map(|file| file.version).collect();
        for (action, version) in log.first_actions(versions.clone()).await?.iter().zip(versions) {
            commits.push(Commit { version, timestamp_ms: in_commit_timestamp(action, version)? });
        }

        Ok(Self { commits, earliest: earliest_loadable(&files).unwrap_or(latest), latest, zone: zone(session)? })
    }

    /// Fails unless the version can be loaded.
    pub fn check_version(&self, version: i64) -> Result<u64, SparkError> {
        let found = u64::try_from(version).ok().filter(|version| (self.earliest..=self.latest).contains(version));
        found.ok_or_else(|| self.unavailable(version))
    }

    /// Fails unless the log has the commit, or it is yet to come and that is allowed.
    pub fn check_commit(&self, version: u64, may_be_late: bool) -> Result<u64, SparkError> {
        if may_be_late && version > self.latest { Ok(version) } else { Ok(self.commit(version)?.version) }
    }

    pub fn commit(&self, version: u64) -> Result<Commit, SparkError> {
        let index = self.commits.binary_search_by_key(&version, |commit| commit.version);
        index.map(|index| self.commits[index]).map_err(|_| self.unavailable(version))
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

    /// The last commit at or before a time, or else the first commit. Versions before `from` are ignored.
    fn commit_at(&self, time_ms: i64, from: u64) -> Result<Commit, SparkError> {
        let commits = &self.commits[self.commits.partition_point(|commit| commit.version < from)..];
        let found = commits.iter().rfind(|commit| commit.timestamp_ms <= time_ms).or(commits.first());
        found.copied().ok_or_else(|| SparkError::analysis("DELTA_NO_COMMITS_FOUND", "KD006", "No commits found"))
    }

    /// The version that was the newest at a time, which must not be before the first commit.
    pub fn version_at(&self, time_ms: i64, may_be_late: bool) -> Result<u64, SparkError> {
        let Commit { version, timestamp_ms } = self.commit_at(time_ms, self.earliest)?;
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
    pub fn version_from(&self, time_ms: i64, may_be_late: bool) -> Result<u64, SparkError> {
        let Commit { version, timestamp_ms } = self.commit_at(time_ms, 0)?;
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

fn in_commit_timestamp(action: &Value, version: u64) -> Result<i64, SparkError> {
    action["commitInfo"]["inCommitTimestamp"].as_i64().ok_or_else(|| {
        let message = format!(
            "This table has the feature inCommitTimestamp enabled which requires the presence of inCommitTimestamp in the \
             CommitInfo action. However, this field has not been set in commit version {version}."
        );
        SparkError::new(Exception::Spark, "DELTA_MISSING_COMMIT_TIMESTAMP", "KD004", message)
    })
}
