//! Writes with `dataChange=false`. Their author states that the new files have the rows of those that they replace, so
//! streams and the change feed pass over the commit.

use andiron_connector_api::connector::{ConnectorSession, Replaced};
use andiron_plan::spec::SaveMode;
use andiron_values::SparkError;
use andiron_values::datetime::now_ms;

use crate::DeltaWrite;
use crate::options::writing;
use crate::plan::WritePlan;
use crate::reads::PartitionMatcher;

/// Whether a write only rearranges rows. Fails if it says so, but changes the table's definition or a part of a
/// partition. As in Delta, the option has no effect on a stream.
pub(crate) async fn check(
    session: &dyn ConnectorSession,
    write: &DeltaWrite,
    plan: &WritePlan,
) -> Result<bool, SparkError> {
    if write.streaming.is_some() || write.options.value(writing::DATA_CHANGE)? {
        return Ok(false);
    }
    check_definition(write, plan)?;
    if let Some(replaced) = &write.replaced {
        check_whole_partitions(session, replaced, plan).await?;
    }
    Ok(true)
}

fn check_definition(write: &DeltaWrite, plan: &WritePlan) -> Result<(), SparkError> {
    let operation = match &plan.before {
        None => "Create a Delta table",
        Some(before) if before.metadata == plan.after.metadata => return Ok(()),
        Some(_) if write.mode == SaveMode::Overwrite && write.overwrite_schema => {
            "Overwrite the Delta table schema or change the partition schema"
        }
        Some(_) => "Change the Delta table schema",
    };
    let message = format!(
        "Cannot change table metadata because the 'dataChange' option is set to false. Attempted operation: \
         '{operation}'."
    );
    Err(SparkError::analysis("DELTA_DATA_CHANGE_FALSE", "0AKDE", message).with("op", operation))
}

async fn check_whole_partitions(
    session: &dyn ConnectorSession,
    replaced: &Replaced,
    plan: &WritePlan,
) -> Result<(), SparkError> {
    let matcher = PartitionMatcher::new(session, plan, now_ms())?;
    if matcher.holds(&replaced.condition, &[]).await.is_ok() {
        return Ok(());
    }
    let filters = &replaced.sql;
    let message = format!(
        "'replaceWhere' cannot be used with data filters when 'dataChange' is set to false. Filters: {filters}"
    );
    let error = SparkError::analysis("DELTA_REPLACE_WHERE_WITH_FILTER_DATA_CHANGE_UNSET", "42613", message);
    Err(error.with("dataFilters", filters))
}
