//! AUTO CDC in the sink of a mirror: events that arrive in any order and any number of times give the same table.
//!
//! The rows of a batch have the columns of the table, and then [`SEQUENCE`] and [`IS_DELETE`]. What the table cannot tell a
//! later batch is appended to the mirror's second table before the commit, and may be there several times. Of two events of a key
//! with the same sequence, an upsert prevails over a delete, and otherwise that of the later batch.

mod history;
mod latest;

use andiron_connector_api::connector::{Batch, ConnectorSession};
use andiron_plan::spec::{
    ChangedTable, DataType, Expr, MergeAction, MergeActionKind, MergeIntoTable, Relation, RelationNode, Statement,
    StructField, StructType,
};
use andiron_plan::sql::{self, Parameters, expression};
use andiron_plan::types::quoted;
use andiron_planner::Resolved;
use andiron_values::types::nullable_schema;
use andiron_values::{Options, SparkError};
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{self, LogicalPlanBuilder, lit};
use futures::TryStreamExt as _;
use serde::{Deserialize, Serialize};

use crate::merge::{StoredSource, store_source};
use crate::same_name;

/// The sink's option with a [`Definition`] as JSON. Only pipelines give it.
pub const OPTION: &str = "andiron.autoCdc";

/// Spark reserves the names that begin like this.
pub const PREFIX: &str = "__spark_autocdc_";
pub const METADATA: &str = "__spark_autocdc_metadata";
pub const SEQUENCE: &str = "__spark_autocdc_sequence";
pub const IS_DELETE: &str = "__spark_autocdc_is_delete";
pub const START_AT: &str = "__START_AT";
pub const END_AT: &str = "__END_AT";

/// The field of [`METADATA`] with the sequence of a row's values, in type 1 and in type 2.
pub const UPSERT_SEQUENCE: &str = "upsertSequence";
pub const RECORD_START_AT: &str = "__RECORD_START_AT";

/// The first column of the second table. It never falls as the sequence rises, and its statistics let a scan skip files.
const POSITION: &str = "__spark_autocdc_position";

/// In type 2, the start that a row of the MERGE's source has in the table so far.
const HELD_START_AT: &str = "__spark_autocdc_held_start_at";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Definition {
    pub keys: Vec<String>,
    /// The columns whose change begins a new row. None for SCD type 1.
    pub tracked: Option<Vec<String>>,
}

impl Definition {
    pub(crate) fn of(options: &Options) -> Result<Option<Self>, SparkError> {
        let parsed = options.get(OPTION).map(serde_json::from_str).transpose();
        parsed.map_err(|error| SparkError::illegal_argument(format!("the option `{OPTION}` is malformed: {error}")))
    }

    fn tracks(&self, column: &str) -> bool {
        self.tracked.iter().flatten().any(|name| same_name(name, column))
    }

    fn key_list(&self) -> String {
        Vec::from_iter(self.keys.iter().map(|key| quoted(key))).join(", ")
    }

    /// The condition that rows of two relations have the same key.
    fn same_key(&self, left: &str, right: &str) -> String {
        Vec::from_iter(self.keys.iter().map(|key| format!("{left}.{0} = {right}.{0}", quoted(key)))).join(" AND ")
    }
}

/// Whether the rows are those of such a batch.
pub fn are_events(rows: &Resolved) -> bool {
    rows.columns.iter().any(|column| column.name == IS_DELETE)
}

/// The events of a batch that count: the last of each key in type 1, and one for each key and sequence in type 2.
pub(crate) struct Events {
    definition: Definition,
    stored: StoredSource,
    sequence_type: DataType,
    has_deletes: bool,
    lowest_position: ScalarValue,
}

/// What a batch writes.
pub(crate) struct Outcome {
    /// The rows for the second table.
    pub remembered: Option<Resolved>,
    pub statement: MergeIntoTable,
    pub source: Resolved,
}

impl Events {
    /// Reads and checks the batch. None if it is empty.
    pub(crate) async fn of(batch: &Batch<'_>, definition: &Definition) -> Result<Option<Self>, SparkError> {
        let session = batch.session;
        let keys = definition.key_list();
        let text = if definition.tracked.is_some() {
            first_of_each("events", &format!("{keys}, {SEQUENCE}"), IS_DELETE)
        } else {
            // An event without a sequence must stay for the check below.
            first_of_each("events", &keys, &format!("{SEQUENCE} DESC NULLS FIRST, {IS_DELETE}"))
        };
        let stored = store_source(session, &query(session, &[("events", batch.rows)], &text).await?).await?;
        if stored.count == 0 {
            return Ok(None);
        }

        let sequence_type = stored.rows.schema()?.field(SEQUENCE).map_or(DataType::Null, |it| it.data_type.clone());
        let lowest = position(&format!("min({SEQUENCE})"), &sequence_type);
        let lacks_key =
            Vec::from_iter(definition.keys.iter().map(|key| format!("{} IS NULL", quoted(key)))).join(" OR ");
        let text = format!("SELECT any({SEQUENCE} IS NULL), any({lacks_key}), any({IS_DELETE}), {lowest} FROM events");
        let summary = query(session, &[("events", &stored.rows)], &text).await?;
        let [lacks_sequence, lacks_key, has_deletes, lowest_position] = only_row(session, &summary).await?;
        let yes = ScalarValue::Boolean(Some(true));
        if lacks_sequence == yes {
            return Err(null_in(batch, "NULL_SEQUENCE", "its sequence"));
        }
        if lacks_key == yes {
            return Err(null_in(batch, "NULL_KEY", &format!("its key {keys}")));
        }
        let definition = definition.clone();
        Ok(Some(Self { definition, stored, sequence_type, has_deletes: has_deletes == yes, lowest_position }))
    }

    fn has_column(&self, name: &str) -> bool {
        self.stored.rows.columns.iter().any(|column| same_name(&column.name, name))
    }

    pub(crate) fn keeps_history(&self) -> bool {
        self.definition.tracked.is_some()
    }

    /// `table` has the columns of the events, `rows` are its rows in type 2, and `remembered` those of the second table.
    pub(crate) async fn outcome(
        &self,
        batch: &Batch<'_>,
        table: &StructType,
        rows: Option<Resolved>,
        remembered: Option<Resolved>,
    ) -> Result<Outcome, SparkError> {
        let mut columns = self.stored.rows.schema()?;
        // A late event moves the values of a row to another, also those that the source does not have.
        if self.keeps_history() {
            let is_plain =
                |held: &&StructField| !held.is_computed() && !held.metadata.contains_key(StructField::DEFAULT);
            columns
                .fields
                .extend(table.fields.iter().filter(|held| !self.has_column(&held.name)).filter(is_plain).cloned());
        }
        // MERGE's own cast would turn a null struct into a struct of nulls.
        for column in &mut columns.fields {
            if let Some(held) = table.fields.iter().find(|held| same_name(&held.name, &column.name)) {
                column.data_type = andiron_values::lengths::as_strings(&held.data_type);
            }
        }
        let events = conformed(batch.session, self.stored.rows.clone(), &columns).await?;
        match rows {
            Some(rows) => Box::pin(history::outcome(batch, self, &events, &rows, remembered)).await,
            None => Box::pin(latest::outcome(batch.session, self, &events, remembered)).await,
        }
    }
}

fn null_in(batch: &Batch<'_>, class: &str, part: &str) -> SparkError {
    let message = format!("An event in batch {} has a null in {part}. Filter such rows out of the source.", batch.id);
    SparkError::analysis(&format!("AUTOCDC_MICROBATCH_VALIDATION.{class}"), "22000", message)
}

/// Resolves a query over named relations.
async fn query(
    session: &dyn ConnectorSession,
    inputs: &[(&str, &Resolved)],
    text: &str,
) -> Result<Resolved, SparkError> {
    let Statement::Query(input) = sql::statement(text, &Parameters::default())? else {
        return Err(SparkError::internal("a statement of AUTO CDC is no query"));
    };
    let mut definitions = Vec::new();
    let mut resolved = Vec::new();
    for (name, rows) in inputs {
        let relation_id = uuid::Uuid::new_v4().to_string();
        resolved.push((relation_id.clone(), (*rows).clone()));
        definitions.push(((*name).to_owned(), Relation::new(RelationNode::CachedRemoteRelation { relation_id })));
    }
    session.resolve_with(resolved, &Relation::new(RelationNode::With { definitions, input })).await
}

/// The query for the first row of each group.
fn first_of_each(relation: &str, group: &str, order: &str) -> String {
    format!(
        "SELECT * EXCEPT ({PREFIX}rank)
         FROM (SELECT *, row_number() OVER (PARTITION BY {group} ORDER BY {order}) AS {PREFIX}rank FROM {relation})
         WHERE {PREFIX}rank = 1"
    )
}

async fn only_row<const N: usize>(
    session: &dyn ConnectorSession,
    rows: &Resolved,
) -> Result<[ScalarValue; N], SparkError> {
    let mut batches = session.run(rows).await?;
    let mut values = Vec::new();
    while let Some(batch) = batches.try_next().await? {
        for column in batch.columns().iter().filter(|_| batch.num_rows() > 0) {
            values.push(ScalarValue::try_from_array(column, 0)?);
        }
    }
    values.try_into().map_err(|_| SparkError::internal("the summary of a batch of AUTO CDC is not one row"))
}

/// Selects and casts columns and fields by name. Those that the rows lack are null.
async fn conformed(
    session: &dyn ConnectorSession,
    rows: Resolved,
    columns: &StructType,
) -> Result<Resolved, SparkError> {
    let plain = nullable_schema(columns).fields.into_iter().map(|it| StructField::new(it.name, it.data_type, true));
    let schema = DataType::structure(plain);
    session.resolved_over(rows, |rows| RelationNode::ToSchema { input: Box::new(rows), schema }.into()).await
}

/// The expression for the [`POSITION`] of a sequence.
fn position(sequence: &str, data_type: &DataType) -> String {
    match data_type {
        DataType::Struct(StructType { fields }) if !fields.is_empty() => {
            position(&format!("{sequence}.{}", quoted(&fields[0].name)), &fields[0].data_type)
        }
        DataType::Byte | DataType::Short | DataType::Integer | DataType::Long => format!("CAST({sequence} AS BIGINT)"),
        DataType::String | DataType::Date | DataType::Timestamp | DataType::TimestampNtz | DataType::Decimal { .. } => {
            sequence.to_owned()
        }
        _ => "0".to_owned(),
    }
}

/// The rows of the second table from a position on. Null is the lowest.
fn from_position(remembered: Resolved, lowest: &ScalarValue) -> Result<Resolved, SparkError> {
    let Some(column) = remembered.columns.iter().find(|column| column.name == POSITION) else {
        return Err(SparkError::unsupported("AUTO CDC into the table of a mirror"));
    };
    if lowest.is_null() {
        return Ok(remembered);
    }
    let condition = logical_expr::Expr::Column(Column::from_name(&column.internal)).gt_eq(lit(lowest.clone()));
    let plan = LogicalPlanBuilder::from(remembered.plan).filter(condition)?.build()?;
    Ok(Resolved { plan, columns: remembered.columns })
}

/// The conditions of a MERGE from `s` into `t`. A row of the source that matches none is inserted, unless it is a delete.
struct Conditions {
    on: String,
    deletes: String,
    updates: String,
}

impl Outcome {
    /// Columns of the table that the events lack keep their values, unless the source has others.
    fn new(
        events: &Events,
        remembered: Option<Resolved>,
        mut source: Resolved,
        conditions: &Conditions,
    ) -> Result<Self, SparkError> {
        let mut assignments = Vec::new();
        let mut updates = Vec::new();
        for column in &mut source.columns {
            column.qualifiers = vec!["s".to_owned()];
            let name = column.name.as_str();
            if ![SEQUENCE, IS_DELETE, HELD_START_AT].contains(&name) {
                let held = Expr::attribute(["t", name]);
                let new = Expr::attribute(["s", name]);
                assignments.push((held.clone(), new.clone()));
                let value =
                    if events.has_column(name) { new } else { Expr::function("coalesce", vec![new, held.clone()]) };
                updates.push((held, value));
            }
        }
        let when = |condition: &str, kind| expression(condition).map(|it| MergeAction { condition: Some(it), kind });
        let statement = MergeIntoTable {
            target: ChangedTable::default(),
            source: RelationNode::CachedRemoteRelation { relation_id: String::new() }.into(),
            condition: expression(&conditions.on)?,
            matched: vec![
                when(&conditions.deletes, MergeActionKind::Delete)?,
                when(&conditions.updates, MergeActionKind::Update(updates))?,
            ],
            not_matched: vec![when(&format!("NOT s.{IS_DELETE}"), MergeActionKind::Insert(assignments))?],
            not_matched_by_source: Vec::new(),
            with_schema_evolution: false,
        };
        Ok(Self { remembered, statement, source })
    }
}
