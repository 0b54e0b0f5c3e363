//! A sink's option `latestPerKey`: the rows of a topic's table are merged by key, and a tombstone deletes its key.

mod deleted;

use andiron_connector_api::connector::{Batch, ConnectorSession, OutputMode};
use andiron_plan::spec::{
    ChangedTable, DataType, Expr, Literal, MergeAction, MergeActionKind, MergeIntoTable, Relation, RelationNode,
    StructField, StructType,
};
use andiron_plan::sql::expression;
use andiron_planner::Resolved;
use andiron_values::{SparkError, types};

use super::options::LATEST_PER_KEY;
use super::table::MirrorTable;
use crate::merge::{StoredSource, store_source};
use crate::relations::filtered;
use crate::{auto_cdc, debezium, latest_per_key};

/// This column is null for a tombstone. It is not stored.
const RAW_VALUE: &str = "raw_value";

pub(super) fn check(rows: &Resolved, mode: OutputMode) -> Result<(), SparkError> {
    if mode != OutputMode::Append {
        return Err(SparkError::unsupported(format!("the option `{LATEST_PER_KEY}` in complete mode")));
    }
    let columns = rows.schema()?;
    let needed: &[&str] = if is_captured(rows) {
        &[debezium::OP, "_key", "_unavailable"]
    } else {
        &["raw_key", RAW_VALUE, "partition", "offset", "timestamp"]
    };
    match needed.iter().find(|name| columns.field(name).is_none()) {
        None => Ok(()),
        Some(name) => Err(SparkError::illegal_argument(format!(
            "the option `{LATEST_PER_KEY}` needs the column {name}; read the table of a topic with `includeRaw` or `debezium`"
        ))),
    }
}

/// Whether the rows are the changes of a database table.
pub fn is_captured(rows: &Resolved) -> bool {
    !auto_cdc::are_events(rows) && rows.schema().is_ok_and(|columns| debezium::has_source(&columns))
}

fn stored_names(rows: &Resolved) -> impl Iterator<Item = &String> {
    let omitted: &[&str] = if auto_cdc::are_events(rows) {
        &[auto_cdc::SEQUENCE, auto_cdc::IS_DELETE]
    } else if is_captured(rows) {
        &[debezium::OP]
    } else {
        &[RAW_VALUE]
    };
    rows.columns.iter().map(|column| &column.name).filter(move |name| !omitted.contains(&name.as_str()))
}

fn with_stored_columns(input: Relation, rows: &Resolved, others: Option<Expr>) -> Relation {
    let expressions = stored_names(rows).map(|name| Expr::attribute([name])).chain(others).collect();
    RelationNode::Project { input: Box::new(input), expressions }.into()
}

/// The columns that the table needs for such rows.
pub(super) fn stored_columns(rows: &Resolved) -> Result<StructType, SparkError> {
    let names = Vec::from_iter(stored_names(rows));
    Ok(StructType::new(rows.schema()?.fields.into_iter().filter(|column| names.contains(&&column.name))))
}

/// Returns no rows, with the columns that the table needs for a batch of upserts.
pub async fn no_rows(batch: &Batch<'_>) -> Result<Resolved, SparkError> {
    let none = |rows| filtered(with_stored_columns(rows, batch.rows, None), Expr::Literal(Literal::Boolean(false)));
    batch.session.resolved_over(batch.rows.clone(), none).await
}

/// The last record of each key in a batch, and all records without a key.
pub(super) struct LatestRecords {
    rows: Resolved,
    /// The name of the column that tells a tombstone.
    is_tombstone: String,
    /// The name of the column that tells a record for which no row is inserted.
    is_absent: String,
    _stored: StoredSource,
}

impl LatestRecords {
    /// Reads the batch, and stores its tombstones.
    pub(super) async fn of(batch: &Batch<'_>, table: &mut dyn MirrorTable) -> Result<Self, SparkError> {
        let session = batch.session;
        // Records and tables can have columns of any fixed name.
        let unique = uuid::Uuid::new_v4().simple();
        let is_tombstone = format!("is_tombstone_{unique}");
        let is_absent = format!("is_absent_{unique}");
        let age = format!("age_{unique}");
        let flag = expression("raw_value IS NULL")?.alias(&is_tombstone);
        let latest = latest_per_key::by_column("raw_key", &age)?;
        let latest = |rows| latest(with_stored_columns(rows, batch.rows, Some(flag)));
        let stored = store_source(session, &session.resolved_over(batch.rows.clone(), latest).await?).await?;
        let rows = deleted::apply(session, table, &stored.rows, &is_tombstone, &is_absent).await?;
        Ok(Self { rows, is_tombstone, is_absent, _stored: stored })
    }

    /// The statement and the source that merge them into a table that has their columns.
    pub(super) async fn merge(
        &self,
        session: &dyn ConnectorSession,
        table: &StructType,
    ) -> Result<(MergeIntoTable, Resolved), SparkError> {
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
        Ok((statement, rows))
    }
}
