//! CLUSTERED BY and `bucketBy`: each write of the table has a file for each bucket. Reads do not use them.

use andiron_analyzer::ResolverSession;
use andiron_catalog::tables::Buckets;
use andiron_connector_api::connector::Capability;
use andiron_plan::spec::{Expr, Relation, RelationNode, SortOrder, Write, WriteTarget};
use andiron_planner::Resolved;
use andiron_values::limits::SHUFFLE_PARTITIONS_MAX;
use andiron_values::{Exception, SparkError};

/// The buckets that a write asks for.
pub(super) fn of(write: &Write) -> Result<Option<Buckets>, SparkError> {
    match &write.bucket_by {
        None if write.sort_columns.is_empty() => Ok(None),
        None => Err(SparkError::analysis("SORT_BY_WITHOUT_BUCKETING", "42601", "sortBy needs bucketBy.")),
        Some(_) if !matches!(write.target, WriteTarget::SaveAsTable(_)) => {
            Err(SparkError::plain(Exception::Analysis, "Only saveAsTable supports bucketBy."))
        }
        Some(bucket_by) => new(bucket_by, &write.sort_columns).map(Some),
    }
}

pub(super) fn new((columns, count): &(Vec<String>, i32), order: &[String]) -> Result<Buckets, SparkError> {
    if !(1..=SHUFFLE_PARTITIONS_MAX as i32).contains(count) {
        let message = format!("The number of buckets must be from 1 to {SHUFFLE_PARTITIONS_MAX}, but is {count}.");
        return Err(SparkError::analysis("INVALID_BUCKET_COUNT", "22003", message));
    }
    Ok(Buckets { count: *count, columns: columns.clone(), order: order.to_vec() })
}

/// Makes a partition of each bucket.
pub(super) async fn divided(
    session: &ResolverSession,
    rows: Resolved,
    buckets: Option<&Buckets>,
    provider: &str,
) -> Result<Resolved, SparkError> {
    let Some(Buckets { count, columns, order }) = buckets else { return Ok(rows) };
    if session.connectors().get(provider, Capability::ListsFiles).is_err() {
        return Err(SparkError::unsupported(format!("bucketBy of a {provider} table")));
    }

    let column = |name: &String| Expr::attribute([name.clone()]);
    let order: Vec<_> =
        order.iter().map(|name| SortOrder { child: column(name), ascending: true, nulls_first: true }).collect();
    let (expressions, num_partitions) = (columns.iter().map(column).collect(), Some(*count));
    let make = |input| {
        let divided = Relation::new(RelationNode::RepartitionByExpression {
            input: Box::new(input),
            expressions,
            num_partitions,
        });
        if order.is_empty() {
            divided
        } else {
            RelationNode::Sort { input: Box::new(divided), order, is_global: false }.into()
        }
    };
    session.resolved_over(rows, make).await
}
