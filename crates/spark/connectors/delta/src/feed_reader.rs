//! The change feed of a range of versions, as a table.

mod commit;

use std::sync::Arc;

use andiron_connector_api::connector::ConnectorSession;
use andiron_connector_api::options::feed_read;
use andiron_files::{IgnoredFiles, RebaseModes};
use andiron_plan::spec::StructField;
use andiron_plan::types::to_ddl;
use andiron_values::datetime::Zone;
use andiron_values::settings::{DELTA_FEED_SCHEMA_MODE, DELTA_FEED_UNSAFE_SCHEMA_CHANGES};
use andiron_values::{Exception, Options, SparkError, types};
use arrow::datatypes::{Field, Schema};
use datafusion::catalog::TableProvider;

pub(crate) use self::commit::{Kind, changed_files, changed_rows, feed_files};
use crate::change_feed::{check_recorded, fields};
use crate::commit::TableState;
use crate::history::{CommitHistory, TimeTravel, allows_late_start, definition_at, parse_timestamp_ms};
use crate::log::{CommitReader, Table};
use crate::scan::{FileRows, FileScan, Reader};
use crate::{evolution, features, mapping, options};

/// A table of the changes in the range that the options give. Time travel selects the version whose columns it has.
pub(crate) async fn table(
    session: &dyn ConnectorSession,
    newest: &Table,
    travel: Option<TimeTravel>,
    options: &Options,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    let history = CommitHistory::list(session, newest).await?;
    let mut read = match travel {
        Some(travel) => travel.load(session, newest).await?,
        None => newest.clone(),
    };

    let mut files = Vec::new();
    let mut keeps_columns = true;
    if let Some((start, end)) = range(session, &history, &read, options).await? {
        history.check_commit(start, false)?;
        let first = if read.version() == Some(start) {
            read.state()?.clone()
        } else {
            definition_at(&newest.log, start).await?.ok_or_else(|| history.unavailable(start))?
        };
        let is_mapped =
            mapping::is_mapped(&first.configuration())? || mapping::is_mapped(&read.state()?.configuration())?;
        if is_mapped && has_columns_of_end(session, travel.is_some())? {
            read = newest.at_version(history.loadable_from(end)).await?;
        }

        let checks_schemas = !session.conf().value(DELTA_FEED_UNSAFE_SCHEMA_CHANGES);
        let feed = Feed { start, end, state: read.state()?, read: &read, checks_schemas };
        (files, keeps_columns) = feed.files(&history, first).await?;
    }

    let mut columns = read.state()?.schema()?;
    if !keeps_columns {
        columns = types::nullable_schema(&columns);
    }
    let columns = columns.fields.iter().chain(&fields()).map(with_comment).collect::<Result<Vec<_>, _>>()?;
    let zone = Zone::of_session(&session.conf().time_zone_name())?;
    let rebase = RebaseModes::of_parquet(session.conf(), options)?;
    let reader = Reader::new(&read, zone, IgnoredFiles::parse(session.conf(), options)?, rebase)?;
    Ok(Arc::new(FileScan { reader, files: files.into(), schema: Arc::new(Schema::new(columns)), file_column: None }))
}

fn with_comment(column: &StructField) -> Result<Field, SparkError> {
    let comment = column.metadata.get("comment").and_then(|text| Some(("comment".to_owned(), text.as_str()?.into())));
    let field = Field::new(&column.name, types::to_arrow(&column.data_type)?, column.nullable);
    Ok(field.with_metadata(comment.into_iter().collect()))
}

/// Whether the feed of a table with column mapping has the columns of its last version.
fn has_columns_of_end(session: &dyn ConnectorSession, travels: bool) -> Result<bool, SparkError> {
    let mode = session.conf().value(DELTA_FEED_SCHEMA_MODE);
    match mode.as_str() {
        "legacy" => Ok(false),
        _ if travels => Err(options::illegal(DELTA_FEED_SCHEMA_MODE.key, &mode, "only `legacy` allows time travel")),
        mode => Ok(mode == "endVersion"),
    }
}

/// The version that the options of the `starting` or `ending` bound select, and their time if they give one. A starting
/// time between two commits selects the later one.
async fn bound(
    session: &dyn ConnectorSession,
    history: &CommitHistory,
    options: &Options,
    side: &str,
) -> Result<Option<(u64, Option<i64>)>, SparkError> {
    let is_start = side == "starting";
    let by_version = if is_start { feed_read::STARTING_VERSION } else { feed_read::ENDING_VERSION };
    let by_time = if is_start { feed_read::STARTING_TIMESTAMP } else { feed_read::ENDING_TIMESTAMP };
    match (options.value(by_version), options.value(by_time)) {
        (Some(_), Some(_)) => Err(SparkError::analysis(
            "DELTA_MULTIPLE_CDC_BOUNDARY",
            "42614",
            format!(
                "Multiple {side} arguments provided for CDC read. Please provide one of either {side}Timestamp or {side}Version."
            ),
        )),
        (Some(text), None) => match text.trim().parse() {
            Ok(version) => Ok(Some((version, None))),
            Err(_) => Err(options::illegal(by_version.key, text, "must be greater than or equal to zero")),
        },
        (None, Some(text)) => {
            let time_ms = parse_timestamp_ms(session, text)?;
            let may_be_late = allows_late_start(session);
            let version = if is_start {
                history.version_from(time_ms, may_be_late).await?
            } else {
                history.version_at(time_ms, may_be_late).await?
            };
            Ok(Some((version, Some(time_ms))))
        }
        (None, None) => Ok(None),
    }
}

/// The first and the last version to read; none if there is none.
async fn range(
    session: &dyn ConnectorSession,
    history: &CommitHistory,
    read: &Table,
    options: &Options,
) -> Result<Option<(u64, u64)>, SparkError> {
    let Some((start, start_ms)) = bound(session, history, options, "starting").await? else {
        let message = "No startingVersion or startingTimestamp provided for CDC read.";
        return Err(SparkError::analysis("DELTA_NO_START_FOR_CDC_READ", "42601", message));
    };
    let (end, end_ms) = bound(session, history, options, "ending").await?.unwrap_or((u64::MAX, None));

    let latest = read.version().unwrap_or(0);
    match start_ms.zip(end_ms).map(|(start_ms, end_ms)| start_ms <= end_ms) {
        _ if start > latest && allows_late_start(session) => Ok(None),
        _ if start > latest => Err(SparkError::illegal_argument(format!(
            "Provided Start version({start}) for reading change data is invalid. Start version cannot be greater than the \
             latest version of the table({latest})."
        ))),
        // Both times are between the same two commits.
        Some(true) if end < start => Ok(None),
        _ if end < start => {
            let message = format!("CDC range from start {start} to end {end} was invalid. End cannot be before start.");
            Err(SparkError::new(Exception::IllegalArgument, "DELTA_INVALID_CDC_RANGE", "22003", message))
        }
        _ => Ok(Some((start, end.min(history.latest)))),
    }
}

/// A range of versions, and the version with whose columns it is read.
struct Feed<'a> {
    start: u64,
    end: u64,
    read: &'a Table,
    state: &'a TableState,
    checks_schemas: bool,
}

impl Feed<'_> {
    /// The changed rows, and whether all have the columns that are read. `first` is the definition at the start.
    async fn files(&self, history: &CommitHistory, first: TableState) -> Result<(Vec<FileRows>, bool), SparkError> {
        let Self { start, end, read, .. } = *self;
        check_recorded(&first, start, [start, end])?;
        let has_columns = |state: &TableState| state.metadata["schemaString"] == self.state.metadata["schemaString"];
        let mut files = Vec::new();
        let mut definition = first.clone();
        let mut keeps_columns = has_columns(&first);

        let mut commits = CommitReader::new(&read.log);
        for version in start..=end {
            let actions = commits.read(version, end).await?.ok_or_else(|| history.unavailable(version))?;
            for protocol in actions.iter().filter_map(|action| action.get("protocol")) {
                features::check_readable(read.table_url().as_str(), protocol)?;
            }
            if let Some(changed) = TableState::set_by(&actions)
                && version > start
            {
                check_recorded(&changed, version, [start, end])?;
                self.check_schema(&changed, version)?;
                keeps_columns &= has_columns(&changed);
                definition = changed;
            }
            let commit = history.commit(version, &actions)?;
            files.extend(changed_rows(&feed_files(&actions)?, commit, &definition)?);
        }
        self.check_schema(&first, start)?;
        Ok((files, keeps_columns))
    }

    /// Fails unless the later of that version and the one that is read has only added columns to the other.
    fn check_schema(&self, found: &TableState, version: u64) -> Result<(), SparkError> {
        let &Self { start, end, state, .. } = self;
        let read_version = self.read.version().unwrap_or(0);
        let (old, new) = if version <= read_version { (found, state) } else { (state, found) };
        if !self.checks_schemas
            || (evolution::keeps_mapping(old, new)? && evolution::has_fields_of(&new.schema()?, &old.schema()?))
        {
            return Ok(());
        }

        let (class, advice) = if version == start {
            ("DATA_SCHEMA", "Start at a version that has these columns.")
        } else {
            ("SCHEMA_CHANGE", "Read the changes before that version and those from it on separately.")
        };
        let message = format!(
            "The changes of the versions {start} to {end} cannot be read with the columns of version {read_version} ({}), \
             because version {version} has an incompatible schema ({}). {advice}",
            to_ddl(&state.schema()?),
            to_ddl(&found.schema()?)
        );
        let class = format!("DELTA_CHANGE_DATA_FEED_INCOMPATIBLE_{class}");
        Err(SparkError::new(Exception::Unsupported, &class, "0AKDC", message))
    }
}
