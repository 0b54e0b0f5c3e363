//! The sink's option `latestPerKey`: the rows of a topic's table are merged by key, and a tombstone deletes its key.

use andiron_connectors::changes::{self, Upserts};
use andiron_connectors::connector::{Batch, ConnectorSession, TargetTable};
use andiron_connectors::latest_per_key;
use andiron_dml::merge::{StoredSource, store_source};
use andiron_dml::relations::filtered;
use andiron_plan::spec::{
    ChangedTable, DataType, Expr, Literal, MergeAction, MergeActionKind, MergeIntoTable, Relation, RelationNode,
    SaveMode, StructField, StructType,
};
use andiron_plan::sql::expression;
use andiron_planner::Resolved;
use andiron_values::{SparkError, types};

use super::deleted::DeletedKeys;
use crate::Txn;
use crate::log::Log;
use crate::merge;
use crate::replace;
use crate::scan::Scan;

pub(super) const OPTION: &str = "latestPerKey";

/// Null for a tombstone. It is not stored.
const RAW_VALUE: &str = "raw_value";

pub(super) fn check(rows: &Resolved, mode: SaveMode) -> Result<(), SparkError> {
    if mode != SaveMode::Append {
        return Err(SparkError::unsupported(format!("the option `{OPTION}` in complete mode")));
    }
    let columns = rows.schema()?;
    let needed: &[&str] = match is_captured(rows) {
        true => &[changes::OP, "_key", "_unavailable"],
        false => &["raw_key", RAW_VALUE, "partition", "offset", "timestamp"],
    };
    match needed.iter().find(|name| columns.field(name).is_none()) {
        None => Ok(()),
        Some(name) => Err(SparkError::illegal_argument(format!(
            "the option `{OPTION}` needs the column {name}; read the table of a topic with `includeRaw` or `debezium`"
        ))),
    }
}

/// Whether the rows are the changes of a database table.
pub(super) fn is_captured(rows: &Resolved) -> bool {
    rows.schema().is_ok_and(|columns| changes::has_source(&columns))
}

fn stored_names(rows: &Resolved) -> impl Iterator<Item = &String> {
    let omitted = if is_captured(rows) { changes::OP } else { RAW_VALUE };
    rows.columns.iter().map(|column| &column.name).filter(move |name| *name != omitted)
}

/// Applies the changes of a database table to a table that has their columns. Returns the number of changed rows.
pub(super) async fn write_captured(
    batch: &Batch<'_>,
    (log, path): (&Log, &str),
    deleted: &DeletedKeys,
    txn: Option<Txn>,
) -> Result<Option<i64>, SparkError> {
    let session = batch.session;
    let scan = async |log: &Log| match log.open().await? {
        Some(table) => replace::rows(session, &table, None, Scan::default()).await.map(Some),
        None => Ok(None),
    };
    // These scans are no reads of the transactions below.
    let upserts = crate::track_reads(async {
        let table =
            scan(log).await?.ok_or_else(|| SparkError::illegal_argument(format!("the table {path} is gone")))?;
        Box::pin(Upserts::of(batch, table, scan(&deleted.log).await?)).await
    });
    let Some(upserts) = upserts.await? else { return Ok(Some(0)) };
    if let Some(rows) = &upserts.deleted {
        deleted.append(session, rows).await?;
    }
    merged(session, path, &upserts.statement, upserts.rows.clone(), txn).await
}

async fn merged(
    session: &dyn ConnectorSession,
    path: &str,
    statement: &MergeIntoTable,
    rows: Resolved,
    txn: Option<Txn>,
) -> Result<Option<i64>, SparkError> {
    let target = TargetTable { path: path.to_owned(), alias: "t".to_owned(), ..TargetTable::default() };
    let counts = merge::merge_rows(session, &target, statement, rows, txn).await?;
    Ok(counts.and_then(|counts| i64::try_from(counts.inserted + counts.updated + counts.deleted).ok()))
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

/// The last record of each key in a batch, and all records without a key.
pub(super) struct Changes {
    rows: Resolved,
    /// The name of the column that tells a tombstone.
    is_tombstone: String,
    /// The name of the column that tells a record for which no row is inserted.
    is_absent: String,
    _stored: StoredSource,
}

impl Changes {
    /// Reads the batch, and stores its tombstones.
    pub(super) async fn of(batch: &Batch<'_>, deleted: &DeletedKeys) -> Result<Self, SparkError> {
        // Records and tables can have columns of any fixed name.
        let (session, unique) = (batch.session, uuid::Uuid::new_v4().simple());
        let [is_tombstone, is_absent, age] =
            ["is_tombstone", "is_absent", "age"].map(|name| format!("{name}_{unique}"));
        let (flag, latest) =
            (expression("raw_value IS NULL")?.alias(&is_tombstone), latest_per_key::by_column("raw_key", &age)?);
        let latest = |rows| latest(with_stored_columns(rows, batch.rows, Some(flag)));
        let stored = store_source(session, &session.resolved_over(batch.rows.clone(), latest).await?).await?;
        let rows = deleted.apply(session, &stored.rows, [&is_tombstone, &is_absent]).await?;
        Ok(Self { rows, is_tombstone, is_absent, _stored: stored })
    }

    /// Merges them into a table that has their columns. Returns the number of changed rows.
    pub(super) async fn write(
        &self,
        session: &dyn ConnectorSession,
        path: &str,
        table: &StructType,
        txn: Option<Txn>,
    ) -> Result<Option<i64>, SparkError> {
        // A record replaces its whole row, also the columns that its schema lacks. MERGE's own cast would turn a null
        // struct into a struct of nulls.
        let Self { is_tombstone, is_absent, .. } = self;
        let flags = [is_tombstone, is_absent].map(|name| StructField::new(name, DataType::Boolean, true));
        let schema = DataType::structure(types::nullable_schema(table).fields.into_iter().chain(flags));
        let conformed = |rows| RelationNode::ToSchema { input: Box::new(rows), schema }.into();
        let mut rows = session.resolved_over(self.rows.clone(), conformed).await?;
        rows.columns.iter_mut().for_each(|column| column.qualifiers = vec!["s".to_owned()]);
        let assignment = |field: &StructField| ["t", "s"].map(|side| Expr::attribute([side, &field.name])).into();
        let assignments: Vec<_> = table.fields.iter().map(assignment).collect();

        let when = |condition: &str, kind| expression(condition).map(|it| MergeAction { condition: Some(it), kind });
        let is_newer = "(s.`partition` = t.`partition` OR s.`timestamp` > t.`timestamp` \
                        OR s.`timestamp` = t.`timestamp` AND s.`partition` > t.`partition`)";
        let statement = MergeIntoTable {
            target: ChangedTable::default(),
            source: RelationNode::CachedRemoteRelation { relation_id: String::new() }.into(),
            condition: expression("t.raw_key = s.raw_key")?,
            matched: vec![
                when(&format!("{is_newer} AND s.{is_tombstone}"), MergeActionKind::Delete)?,
                when(is_newer, MergeActionKind::Update(assignments.clone()))?,
            ],
            not_matched: vec![when(&format!("NOT s.{is_absent}"), MergeActionKind::Insert(assignments))?],
            not_matched_by_source: Vec::new(),
            with_schema_evolution: false,
        };
        merged(session, path, &statement, rows, txn).await
    }
}
