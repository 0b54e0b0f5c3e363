//! The change feed of a table: which rows came and went with which version.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::TableProvider;
use datafusion::common::Column;
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};
use deltalake::DeltaTable;
use deltalake::delta_datafusion::DeltaCdfTableProvider;

use super::commit::TableState;
use super::files::Target;
use super::rules::Rules;
use super::{failed, features, mapping, options};
use crate::datetime::Zone;
use crate::{Options, Session, SparkError};

/// What happened to a row: `insert`, `delete`, `update_preimage`, `update_postimage`.
pub(super) const CHANGE_TYPE: &str = "_change_type";
/// The columns of the feed behind those of the table.
const OF_FEED: [&str; 3] = [CHANGE_TYPE, "_commit_version", "_commit_timestamp"];

/// Where files of changes go, for rows with their kind of change in the last column.
pub(super) fn target(of: &Target) -> Result<Target, SparkError> {
    let with_change = |schema: &Schema| {
        let own = schema.fields().iter().cloned();
        let change = Arc::new(Field::new(CHANGE_TYPE, DataType::Utf8View, true));
        Arc::new(Schema::new(own.chain([change]).collect::<Vec<_>>()))
    };
    let schema = with_change(&of.schema);
    Ok(Target {
        rules: Rules::none(&schema),
        schema,
        stored: with_change(&of.stored),
        partition_by: of.partition_by.clone(),
        compression: of.compression,
        folder: "_change_data/",
        store: Arc::clone(&of.store),
    })
}

/// One end of the range of versions that the options ask for, the later version for an instant between two if it begins there.
async fn version(
    session: &Session,
    table: &DeltaTable,
    options: &Options,
    end: &str,
) -> Result<Option<u64>, SparkError> {
    let (by_version, by_time) = (format!("{end}Version"), format!("{end}Timestamp"));
    match (options.get(&by_version), options.get(&by_time)) {
        (Some(_), Some(_)) => Err(SparkError::analysis(
            "DELTA_MULTIPLE_CDC_BOUNDARY",
            "42614",
            format!(
                "Multiple {end} arguments provided for CDC read. Please provide one of either {end}Timestamp or {end}Version."
            ),
        )),
        (Some(text), None) => {
            let number = text.trim().parse::<u64>();
            Ok(Some(number.map_err(|_| options::illegal(&by_version, text, "must be greater than or equal to zero"))?))
        }
        (None, Some(text)) => {
            let zone = Zone::of_session(&session.conf().time_zone_name())?;
            let at = crate::datetime::parse_timestamp(text, zone).and_then(chrono::DateTime::from_timestamp_micros);
            let at = at.ok_or_else(|| {
                SparkError::illegal_argument(format!(
                    "The provided timestamp ('{text}') cannot be converted to a valid timestamp."
                ))
            })?;
            let mut then = table.clone();
            then.load_with_datetime(at).await.map_err(failed)?;
            let found = then.version().unwrap_or(0);
            let time = then.snapshot().map_err(failed)?.version_timestamp(found);
            let is_before = time.is_none_or(|time| time < at.timestamp_millis());
            Ok(Some(if end == "starting" && is_before { found + 1 } else { found }))
        }
        (None, None) => Ok(None),
    }
}

/// The changes of a range of versions as a table.
pub(super) async fn table(
    session: &Session,
    table: DeltaTable,
    read: &Options,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    let Some(start) = version(session, &table, read, "starting").await? else {
        return Err(SparkError::analysis(
            "DELTA_NO_START_FOR_CDC_READ",
            "42601",
            "No startingVersion or startingTimestamp provided for CDC read.",
        ));
    };
    let latest = table.version().unwrap_or(0);
    let end = version(session, &table, read, "ending").await?.unwrap_or(latest).min(latest);
    if start > latest {
        return Err(SparkError::illegal_argument(format!(
            "Provided Start version({start}) for reading change data is invalid. Start version cannot be greater than the \
             latest version of the table({latest})."
        )));
    }
    if end < start {
        return Err(SparkError::illegal_argument(format!(
            "CDC range from start {start} to end {end} was invalid. End cannot be before start."
        )));
    }
    let state = TableState::of(&table)?;
    if !features::is_on(&state.configuration(), "delta.enableChangeDataFeed") {
        return Err(SparkError::analysis(
            "DELTA_MISSING_CHANGE_DATA",
            "KD002",
            format!(
                "Error getting change data for range [{start} , {end}] as change data was not recorded for version [{start}]."
            ),
        ));
    }
    if mapping::is_mapped(&state.configuration())? {
        return Err(SparkError::unsupported("readChangeFeed of a table with delta.columnMapping.mode"));
    }
    table.update_datafusion_session(&session.context().state()).map_err(failed)?;
    let feed = table.scan_cdf().with_starting_version(start).with_ending_version(end);
    let feed: Arc<dyn TableProvider> = Arc::new(DeltaCdfTableProvider::try_new(feed).map_err(failed)?);
    // The library puts partition columns last; Delta leaves them where the table has them.
    let columns = state.schema()?.fields.into_iter().map(|field| field.name).chain(OF_FEED.map(str::to_owned));
    let columns = columns.map(|name| Expr::Column(Column::new(Some("t"), &name)).alias(name));
    let scan = LogicalPlanBuilder::scan("t", provider_as_source(feed), None)?;
    Ok(Arc::new(ViewTable::new(scan.project(columns.collect::<Vec<_>>())?.build()?, None)))
}
