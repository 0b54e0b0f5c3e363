//! The keys that upserts have deleted, in a table of their own. Without them an older record of a key, which another
//! partition delivers in a later batch, would bring the key back.

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::{Aggregate, Expr, GroupKind, JoinCriteria, JoinKind, RelationNode};
use andiron_plan::sql::expression;
use andiron_planner::Resolved;
use andiron_values::SparkError;
use arrow::array::AsArray as _;
use arrow::compute::min;
use arrow::datatypes::Int64Type;
use futures::TryStreamExt as _;

use crate::mirror::table::MirrorTable;
use crate::relations::{extended, filtered, joined, projected};

/// A deleted key is not kept itself.
const HASH: &str = "unhex(sha2(raw_key, 256))";

/// Stores the tombstones among the changes. Returns the changes with the column `is_absent`, which is true for a
/// tombstone and for a record that is older than a stored tombstone in another partition. A batch may run again.
pub(super) async fn apply(
    session: &dyn ConnectorSession,
    table: &mut dyn MirrorTable,
    changes: &Resolved,
    is_tombstone: &str,
    is_absent: &str,
) -> Result<Resolved, SparkError> {
    let (oldest_us, has_tombstones) = summary(session, changes, is_tombstone).await?;
    let mut absent = Expr::attribute([is_tombstone]);
    let mut rows = changes.clone();
    if let Some(oldest_us) = oldest_us
        && let Some(stored) = table.deleted_keys(session).await?
    {
        let hash = format!("{is_absent}_hash");
        let place = format!("{is_absent}_place");
        let recent = expression(&format!("`timestamp` >= timestamp_micros({oldest_us}L)"))?;
        let own_place = "named_struct('t', `timestamp`, 'p', `partition`)";
        let grouping = vec![Expr::attribute(["key_hash"]).alias(&hash)];
        let kind = GroupKind::GroupBy;
        let aggregates = vec![expression(&format!("max({own_place})"))?.alias(&place)];
        let criteria = JoinCriteria::On(expression(&format!("{hash} = {HASH}"))?);
        let join = |[left, right]: [_; 2]| {
            let input = Box::new(filtered(right, recent));
            let latest = Aggregate { input, kind, grouping, aggregates, is_select_list: false, having: None };
            joined([left, RelationNode::Aggregate(Box::new(latest)).into()], JoinKind::LeftOuter, criteria)
        };
        rows = session.resolved_over_all([rows, stored], join).await?;
        let is_older = format!("{place}.p <> `partition` AND {place} > {own_place}");
        absent = expression(&format!("{is_tombstone} OR coalesce({is_older}, false)"))?;
    }
    if has_tombstones {
        add(session, table, changes, is_tombstone).await?;
    }
    session.resolved_over(rows, |rows| extended(rows, [absent.alias(is_absent)])).await
}

async fn add(
    session: &dyn ConnectorSession,
    table: &mut dyn MirrorTable,
    changes: &Resolved,
    is_tombstone: &str,
) -> Result<(), SparkError> {
    let columns =
        vec![expression(HASH)?.alias("key_hash"), Expr::attribute(["partition"]), Expr::attribute(["timestamp"])];
    let condition = expression(&format!("{is_tombstone} AND raw_key IS NOT NULL"))?;
    let rows = session.resolved_over(changes.clone(), |rows| projected(filtered(rows, condition), columns)).await?;
    table.add_deleted_keys(session, &rows).await
}

/// The earliest timestamp of the changes, and whether one is a tombstone.
async fn summary(
    session: &dyn ConnectorSession,
    changes: &Resolved,
    is_tombstone: &str,
) -> Result<(Option<i64>, bool), SparkError> {
    let columns = vec![expression("unix_micros(`timestamp`)")?, Expr::attribute([is_tombstone])];
    let rows = session.resolved_over(changes.clone(), |rows| projected(rows, columns)).await?;
    let mut batches = session.run(&rows).await?;
    let mut oldest_us = None;
    let mut has_tombstones = false;
    while let Some(batch) = batches.try_next().await? {
        oldest_us = oldest_us.into_iter().chain(min(batch.column(0).as_primitive::<Int64Type>())).min();
        has_tombstones |= batch.column(1).as_boolean().true_count() > 0;
    }
    Ok((oldest_us, has_tombstones))
}
