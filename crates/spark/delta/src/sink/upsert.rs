//! The sink's option `latestPerKey`: the rows of a topic's table are merged by key, and a tombstone deletes its key.

use andiron_connectors::connector::{Batch, TargetTable};
use andiron_connectors::latest_per_key;
use andiron_execution::Resolved;
use andiron_plan::spec::{
    ChangedTable, Expr, Literal, MergeAction, MergeActionKind, MergeIntoTable, Relation, RelationNode, SaveMode,
    StructType,
};
use andiron_plan::sql::expression;
use andiron_values::SparkError;

use crate::replace::filtered;
use crate::{Txn, merge, schema};

pub(super) const OPTION: &str = "latestPerKey";

/// Null for a tombstone. It is not stored.
const RAW_VALUE: &str = "raw_value";

pub(super) fn check(rows: &Resolved, mode: SaveMode) -> Result<(), SparkError> {
    if mode != SaveMode::Append {
        return Err(SparkError::unsupported(format!("the option `{OPTION}` in complete mode")));
    }
    let columns = rows.schema()?;
    match ["raw_key", RAW_VALUE, "partition", "offset", "timestamp"].iter().find(|name| columns.field(name).is_none()) {
        None => Ok(()),
        Some(name) => Err(SparkError::illegal_argument(format!(
            "the option `{OPTION}` needs the column {name}; read the table of a topic with `includeRaw`"
        ))),
    }
}

fn stored_names(rows: &Resolved) -> impl Iterator<Item = &String> {
    rows.columns.iter().map(|column| &column.name).filter(|name| *name != RAW_VALUE)
}

fn with_stored_columns(input: Relation, rows: &Resolved, others: Option<Expr>) -> Relation {
    let expressions = stored_names(rows).map(|name| Expr::attribute([name])).chain(others).collect();
    RelationNode::Project { input: Box::new(input), expressions }.into()
}

/// No rows, with the columns that the table needs for a batch.
pub(super) async fn columns(batch: &Batch<'_>) -> Result<Resolved, SparkError> {
    let none = |rows| filtered(with_stored_columns(rows, batch.rows, None), Expr::Literal(Literal::Boolean(false)));
    batch.session.resolved_over(batch.rows.clone(), none).await
}

/// The last record of each key, and all records without a key.
async fn changes(batch: &Batch<'_>) -> Result<Resolved, SparkError> {
    let (session, is_tombstone) = (batch.session, expression("raw_value IS NULL")?.alias("__is_tombstone"));
    let mut rows = session
        .resolved_over(batch.rows.clone(), |rows| with_stored_columns(rows, batch.rows, Some(is_tombstone)))
        .await?;
    rows = session.resolved_over(rows, latest_per_key::by_column("raw_key")?).await?;
    rows.columns.iter_mut().for_each(|column| column.qualifiers = vec!["s".to_owned()]);
    Ok(rows)
}

/// Merges a batch into a table that has its columns. Returns the number of changed rows.
pub(super) async fn write(
    batch: &Batch<'_>,
    path: &str,
    table: &StructType,
    txn: Option<Txn>,
) -> Result<Option<i64>, SparkError> {
    // A record replaces its whole row, also the columns that its schema no longer has.
    let incoming = batch.rows.schema()?;
    let value = |name: &str| {
        schema::field(&incoming, name).map_or_else(|| expression("NULL"), |_| Ok(Expr::attribute(["s", name])))
    };
    let assignments = table.fields.iter().map(|field| Ok((Expr::attribute(["t", &field.name]), value(&field.name)?)));
    let assignments: Vec<_> = assignments.collect::<Result<_, SparkError>>()?;

    let when = |condition: &str, kind| expression(condition).map(|it| MergeAction { condition: Some(it), kind });
    let is_newer = "(s.`partition` = t.`partition` OR s.`timestamp` >= t.`timestamp`)";
    let statement = MergeIntoTable {
        target: ChangedTable::default(),
        source: RelationNode::CachedRemoteRelation { relation_id: String::new() }.into(),
        condition: expression("t.raw_key = s.raw_key")?,
        matched: vec![
            when(&format!("{is_newer} AND s.__is_tombstone"), MergeActionKind::Delete)?,
            when(is_newer, MergeActionKind::Update(assignments.clone()))?,
        ],
        not_matched: vec![when("NOT s.__is_tombstone", MergeActionKind::Insert(assignments))?],
        not_matched_by_source: Vec::new(),
        // It lets a struct lack fields of its column.
        with_schema_evolution: true,
    };
    let target = TargetTable { path: path.to_owned(), alias: "t".to_owned(), ..TargetTable::default() };
    let counts = merge::merge_rows(batch.session, &target, &statement, changes(batch).await?, txn).await?;
    Ok(counts.and_then(|counts| i64::try_from(counts.inserted + counts.updated + counts.deleted).ok()))
}
