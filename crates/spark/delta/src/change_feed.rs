//! The change data feed: the rows that each version inserted, deleted or updated.

mod scan;

use std::sync::Arc;

use andiron_connectors::connector::ConnectorSession;
use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_values::{Options, SparkError, types};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, ScalarValue};
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::logical_expr::{Case, Expr, LogicalPlanBuilder, cast, lit};
use deltalake::delta_datafusion::DeltaCdfTableProvider;

use self::scan::Changes;
use super::commit::TableState;
use super::history::{Commit, History, parse_timestamp_ms};
use super::log::{self, Table};
use super::rules::Rules;
use super::target::Target;
use super::{failed, mapping, options};

/// The column with the kind of change: `insert`, `delete`, `update_preimage` or `update_postimage`.
pub(super) const CHANGE_TYPE: &str = "_change_type";
pub(super) const INSERT: &str = "insert";
const COMMIT_VERSION: &str = "_commit_version";
const COMMIT_TIMESTAMP: &str = "_commit_timestamp";

/// The columns that the feed has after those of the table.
pub(super) fn fields() -> [StructField; 3] {
    [(CHANGE_TYPE, SparkType::String), (COMMIT_VERSION, SparkType::Long), (COMMIT_TIMESTAMP, SparkType::Timestamp)]
        .map(|(name, data_type)| StructField::new(name, data_type, true))
}

/// Refuses a table that has a change feed and uses one of the feed's reserved column names.
pub(super) fn check_columns(
    schema: &StructType,
    before: Option<&TableState>,
    after: &TableState,
) -> Result<(), SparkError> {
    let is_used = |name: &&str| schema.fields.iter().any(|field| field.name == *name);
    let used =
        [CHANGE_TYPE, COMMIT_VERSION, COMMIT_TIMESTAMP].into_iter().filter(is_used).collect::<Vec<_>>().join(",");
    if used.is_empty() || !after.has_feed() {
        return Ok(());
    }

    let (class, state, message) = if before.is_some_and(TableState::has_feed) {
        let message = format!(
            "The write contains reserved columns [{used}] that are used internally as metadata for Change Data Feed. To \
             write to the table either rename/drop these columns or disable Change Data Feed on the table by setting \
             delta.enableChangeDataFeed to false."
        );
        ("RESERVED_CDC_COLUMNS_ON_WRITE", "42939", message)
    } else {
        let message = format!(
            "Unable to enable Change Data Capture on the table. The table already contains reserved columns [{used}] that \
             will be used internally as metadata for the table's Change Data Feed. To enable Change Data Feed on the \
             table rename/drop these columns."
        );
        ("DELTA_TABLE_ALREADY_CONTAINS_CDC_COLUMNS", "42711", message)
    };
    Err(SparkError::new(andiron_values::Exception::Spark, class, state, message))
}

/// The target for change data files. Their rows have the change type as the last column.
pub(super) fn target(data: &Target) -> Result<Target, SparkError> {
    let with_change = |schema: &Schema| {
        let fields = schema.fields().iter().cloned();
        let change = Arc::new(Field::new(CHANGE_TYPE, DataType::Utf8View, true));
        Arc::new(Schema::new(fields.chain([change]).collect::<Vec<_>>()))
    };
    let schema = with_change(&data.schema);
    Ok(Target {
        rules: Rules::none(&schema),
        schema,
        stored: with_change(&data.stored),
        partition_by: data.partition_by.clone(),
        compression: data.compression.clone(),
        folder: "_change_data/".to_owned(),
        files: Arc::clone(&data.files),
    })
}

/// Reads the `starting` or `ending` bound of the version range from the options. A starting timestamp between two
/// commits selects the later one.
fn bound_version(
    session: &dyn ConnectorSession,
    history: &History,
    options: &Options,
    bound: &str,
) -> Result<Option<u64>, SparkError> {
    let (by_version, by_time) = (format!("{bound}Version"), format!("{bound}Timestamp"));
    match (options.get(&by_version), options.get(&by_time)) {
        (Some(_), Some(_)) => Err(SparkError::analysis(
            "DELTA_MULTIPLE_CDC_BOUNDARY",
            "42614",
            format!(
                "Multiple {bound} arguments provided for CDC read. Please provide one of either {bound}Timestamp or {bound}Version."
            ),
        )),
        (Some(text), None) => {
            let number = text.trim().parse::<u64>();
            Ok(Some(number.map_err(|_| options::illegal(&by_version, text, "must be greater than or equal to zero"))?))
        }
        (None, Some(text)) => {
            let time_ms = parse_timestamp_ms(session, text)?;
            if bound == "starting" { history.version_from(time_ms) } else { history.version_at(time_ms) }.map(Some)
        }
        (None, None) => Ok(None),
    }
}

/// A table of the changes in a range of versions.
pub(super) async fn table(
    session: &dyn ConnectorSession,
    table: Table,
    options: &Options,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    let history = History::read(session, &table, true).await?;
    let Some(start) = bound_version(session, &history, options, "starting")? else {
        return Err(SparkError::analysis(
            "DELTA_NO_START_FOR_CDC_READ",
            "42601",
            "No startingVersion or startingTimestamp provided for CDC read.",
        ));
    };

    let latest = table.version().unwrap_or(0);
    let end = bound_version(session, &history, options, "ending")?.unwrap_or(latest).min(latest);
    if start > latest {
        return Err(SparkError::illegal_argument(format!(
            "Provided Start version({start}) for reading change data is invalid. Start version cannot be greater than the \
             latest version of the table({latest})."
        )));
    }
    if end < start {
        let message = format!("CDC range from start {start} to end {end} was invalid. End cannot be before start.");
        return Err(SparkError::new(
            andiron_values::Exception::IllegalArgument,
            "DELTA_INVALID_CDC_RANGE",
            "22003",
            message,
        ));
    }

    history.check_version(i64::try_from(start).unwrap_or(i64::MAX))?;
    for version in [start, end] {
        check_recorded(&table.at_version(version).await?, start, end)?;
    }

    let state = TableState::of(&table)?;
    if mapping::is_mapped(&state.configuration())? {
        return Err(SparkError::unsupported("readChangeFeed of a table with delta.columnMapping.mode"));
    }
    let feed = log::store::for_change_feed(&table)?.scan_cdf().with_starting_version(start).with_ending_version(end);
    let feed =
        Arc::new(Changes { rows: DeltaCdfTableProvider::try_new(feed).map_err(failed)?, root: table.log.root() });

    // deltalake puts partition columns last, while Delta keeps the table's column order.
    let column = |name: &str| Expr::Column(Column::new(Some("t"), name));
    let names = state.schema()?.fields.into_iter().map(|field| field.name).chain([CHANGE_TYPE.to_owned()]);
    let mut columns: Vec<Expr> = names.map(|name| column(&name).alias(name)).collect();
    let commit_version = cast(column(COMMIT_VERSION), DataType::Int64);
    let commits = history.commits.iter().filter(|commit| (start..=end).contains(&commit.version));
    let commit_timestamp = timestamp_of(commit_version.clone(), commits);
    columns.extend([commit_version.alias(COMMIT_VERSION), commit_timestamp.alias(COMMIT_TIMESTAMP)]);
    let scan = LogicalPlanBuilder::scan("t", provider_as_source(feed), None)?;
    Ok(Arc::new(ViewTable::new(scan.project(columns)?.build()?, None)))
}

fn check_recorded(table: &Table, start: u64, end: u64) -> Result<(), SparkError> {
    if TableState::of(table)?.has_feed() {
        return Ok(());
    }
    let version = table.version().unwrap_or(0);
    let message = format!(
        "Error getting change data for range [{start} , {end}] as change data was not recorded for version [{version}]."
    );
    Err(SparkError::analysis("DELTA_MISSING_CHANGE_DATA", "KD002", message))
}

/// Rows as changes of one kind that the table's version has made.
pub(super) async fn as_changes(
    session: &dyn ConnectorSession,
    table: &Table,
    rows: Arc<dyn TableProvider>,
    change: &str,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    let version = table.version().unwrap_or(0);
    check_recorded(table, version, version)?;
    let history = History::read(session, table, true).await?;
    let version = lit(i64::try_from(version).unwrap_or(i64::MAX));
    let timestamp = timestamp_of(version.clone(), history.commits.last().into_iter());

    let scan = LogicalPlanBuilder::scan("t", provider_as_source(rows), None)?;
    let added = [lit(change).alias(CHANGE_TYPE), version.alias(COMMIT_VERSION), timestamp.alias(COMMIT_TIMESTAMP)];
    let columns: Vec<Expr> = scan.schema().columns().into_iter().map(Expr::Column).chain(added).collect();
    Ok(Arc::new(ViewTable::new(scan.project(columns)?.build()?, None)))
}

/// Maps a version to the timestamp that time travel uses. deltalake would report when the writer began to commit.
fn timestamp_of<'a>(version: Expr, commits: impl Iterator<Item = &'a Commit>) -> Expr {
    let instant = |us: Option<i64>| Box::new(lit(ScalarValue::TimestampMicrosecond(us, Some(types::UTC.into()))));
    let branch = |commit: &Commit| {
        let version = i64::try_from(commit.version).unwrap_or(i64::MAX);
        (Box::new(lit(version)), instant(commit.timestamp_ms.checked_mul(1000)))
    };
    Expr::Case(Case::new(Some(Box::new(version)), commits.map(branch).collect(), Some(instant(None))))
}
