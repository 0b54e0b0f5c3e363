//! Checks the clauses of AUTO CDC against its source, and makes the rows that the sink takes.

use std::collections::{BTreeMap, BTreeSet};

use andiron_analyzer::resolve;
use andiron_engine::{Session, pretty};
use andiron_plan::spec::{AutoCdc, ColumnSelection, Expr, Literal, Relation, StructField, StructType};
use andiron_plan::sql::expression;
use andiron_plan::types::catalog_string;
use andiron_tables::auto_cdc::{
    Definition, END_AT, IS_DELETE, METADATA, PREFIX, RECORD_START_AT, SEQUENCE, START_AT, UPSERT_SEQUENCE,
};
use andiron_tables::relations::{extended, holds, projected};
use andiron_tables::same_name;
use andiron_values::SparkError;
use serde::{Deserialize, Serialize};

pub(super) struct Changes {
    pub events: Relation,
    pub definition: Definition,
    pub shape: Shape,
}

impl Changes {
    /// A tracked column that the source has lost stays tracked, since rows may differ only in it.
    pub fn track_lost_columns(&mut self, earlier: &Shape) {
        let (Some(listed), Some(tracked)) = (&mut self.definition.tracked, &mut self.shape.tracked) else { return };
        for (name, data_type) in &earlier.columns {
            if !self.shape.columns.contains_key(name) && earlier.tracked.iter().any(|all| all.contains(name)) {
                self.shape.columns.insert(name.clone(), data_type.clone());
                tracked.insert(name.clone());
                listed.push(name.clone());
            }
        }
    }
}

/// What the stored rows of a target depend on. It is part of the flow's record, with names in lower case.
#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct Shape {
    /// These have the type of each name.
    keys: BTreeMap<String, String>,
    columns: BTreeMap<String, String>,
    sequence: String,
    tracked: Option<BTreeSet<String>>,
}

impl Shape {
    pub fn keeps_history(&self) -> bool {
        self.tracked.is_some()
    }

    pub fn has_other_types(&self, earlier: &Self) -> bool {
        self.columns.iter().any(|(name, own)| earlier.columns.get(name).is_some_and(|other| other != own))
    }

    /// Why a flow cannot go on with the rows of an earlier one: Spark's subclass, and what has changed.
    pub fn drift(earlier: Option<&Self>, new: Option<&Self>) -> Option<(&'static str, &'static str)> {
        if earlier.map(Self::keeps_history) != new.map(Self::keeps_history) {
            return Some(("SCD_TYPE_DRIFT", "another SCD type, or none"));
        }
        let (earlier, new) = earlier.zip(new)?;
        if earlier.keys != new.keys {
            return Some(("KEY_SCHEMA_DRIFT", "other keys, or keys of other types"));
        }
        if earlier.sequence != new.sequence {
            return Some(("SEQUENCING_TYPE_DRIFT", "a sequence of another type"));
        }
        // A new column is null in all earlier events, so it divides none of their rows.
        let tracked = new.tracked.iter().flatten().filter(|name| earlier.columns.contains_key(*name));
        tracked.ne(earlier.tracked.iter().flatten()).then_some(("TRACK_HISTORY_DRIFT", "other tracked columns"))
    }
}

pub(super) async fn analyse(session: &Session, source: Relation, clauses: &AutoCdc) -> Result<Changes, SparkError> {
    let columns = resolve::stored(session, &source).await?.schema()?;
    check_reserved(&columns, clauses.keeps_history)?;
    let columns = selected(&columns.fields, clauses.columns.as_ref(), "the source")?;
    let keys = keys(&columns, &clauses.keys)?;
    let others = Vec::from_iter(columns.iter().filter(|column| !keys.contains(column)).cloned());
    if clauses.tracked.is_some() && !clauses.keeps_history {
        let message = "TRACK HISTORY needs STORED AS SCD TYPE 2.";
        return Err(SparkError::analysis("PIPELINE_SQL_GRAPH_ELEMENT_REGISTRATION_ERROR", "42000", message));
    }
    let tracked = selected(&others, clauses.tracked.as_ref(), "the selected columns without the keys")?;
    let tracked = clauses.keeps_history.then_some(tracked);

    let is_delete = clauses.delete_when.as_ref().map_or(Expr::Literal(Literal::Boolean(false)), holds);
    let mut items = Vec::from_iter(columns.iter().map(|column| Expr::attribute([&column.name])));
    items.extend([clauses.sequence.clone().alias(SEQUENCE), is_delete.alias(IS_DELETE)]);
    let events = projected(source, items);
    let sequence = sequence_type(session, &events).await?;

    let names = |fields: &[StructField]| Vec::from_iter(fields.iter().map(|field| field.name.clone()));
    Ok(Changes {
        events: extended(events, added_columns(clauses.keeps_history)?),
        definition: Definition { keys: names(&keys), tracked: tracked.as_deref().map(names) },
        shape: Shape {
            keys: types(&keys),
            columns: types(&columns),
            sequence,
            tracked: tracked.map(|tracked| types(&tracked).into_keys().collect()),
        },
    })
}

fn types(fields: &[StructField]) -> BTreeMap<String, String> {
    fields.iter().map(|field| (field.name.to_lowercase(), catalog_string(&field.data_type))).collect()
}

/// The columns that Spark gives the target.
fn added_columns(keeps_history: bool) -> Result<Vec<Expr>, SparkError> {
    let none = format!("if(false, {SEQUENCE}, NULL)");
    if !keeps_history {
        let metadata = format!("named_struct('deleteSequence', {none}, '{UPSERT_SEQUENCE}', {SEQUENCE})");
        return Ok(vec![expression(&metadata)?.alias(METADATA)]);
    }
    Ok(vec![
        Expr::attribute([SEQUENCE]).alias(START_AT),
        expression(&none)?.alias(END_AT),
        expression(&format!("named_struct('{RECORD_START_AT}', {SEQUENCE})"))?.alias(METADATA),
    ])
}

/// Fails unless the type has an order.
async fn sequence_type(session: &Session, events: &Relation) -> Result<String, SparkError> {
    let columns = resolve::stored(session, events).await?.schema()?;
    let text = columns.field(SEQUENCE).map(|field| catalog_string(&field.data_type)).unwrap_or_default();
    let compared = projected(events.clone(), vec![expression(&format!("{SEQUENCE} < {SEQUENCE}"))?]);
    match resolve::stored(session, &compared).await {
        Err(error) if error.class().is_some_and(|class| class.starts_with("DATATYPE_MISMATCH")) => {
            let message = format!("The sequence has the type {text}, which has no order.");
            Err(SparkError::analysis("AUTOCDC_MICROBATCH_VALIDATION.NON_ORDERABLE_SEQUENCE", "22000", message))
        }
        outcome => outcome.map(|_| text),
    }
}

fn check_reserved(columns: &StructType, keeps_history: bool) -> Result<(), SparkError> {
    for StructField { name, .. } in &columns.fields {
        let class = if name.to_lowercase().starts_with(PREFIX) {
            "AUTOCDC_RESERVED_COLUMN_NAME_PREFIX_CONFLICT"
        } else if keeps_history && (same_name(name, START_AT) || same_name(name, END_AT)) {
            "AUTOCDC_RESERVED_COLUMN_NAME_CONFLICT"
        } else {
            continue;
        };
        let message = format!("AUTO CDC reserves the name of the source's column `{name}`. Leave it out in a view.");
        return Err(SparkError::analysis(class, "42710", message));
    }
    Ok(())
}

fn column_name(column: &Expr) -> Result<&str, SparkError> {
    let class = match column {
        Expr::Attribute { name, .. } if name.len() == 1 => return Ok(&name[0]),
        Expr::Attribute { .. } => "AUTOCDC_MULTIPART_COLUMN_IDENTIFIER",
        _ => "AUTOCDC_NON_COLUMN_IDENTIFIER",
    };
    let message = format!("AUTO CDC takes the plain name of a column in the place of {}.", pretty(column));
    Err(SparkError::analysis(class, "42703", message))
}

fn keys(columns: &[StructField], listed: &[Expr]) -> Result<Vec<StructField>, SparkError> {
    if listed.is_empty() {
        return Err(SparkError::analysis("AUTOCDC_EMPTY_KEYS", "22023", "AUTO CDC needs at least one key."));
    }
    let mut keys = Vec::new();
    for key in listed {
        let name = column_name(key)?;
        let Some(column) = columns.iter().find(|column| same_name(&column.name, name)) else {
            let message = format!("The key `{name}` is not among the selected columns of the source.");
            return Err(SparkError::analysis("AUTOCDC_KEY_NOT_IN_SELECTED_SCHEMA", "22023", message));
        };
        if !keys.contains(column) {
            keys.push(column.clone());
        }
    }
    Ok(keys)
}

/// The columns keep their order. `what` describes them in an error.
fn selected(
    columns: &[StructField],
    selection: Option<&ColumnSelection>,
    what: &str,
) -> Result<Vec<StructField>, SparkError> {
    let Some(selection) = selection else { return Ok(columns.to_vec()) };
    let names = selection.columns.iter().map(column_name).collect::<Result<Vec<_>, _>>()?;
    if let Some(missing) = names.iter().find(|name| columns.iter().all(|column| !same_name(&column.name, name))) {
        let known = Vec::from_iter(columns.iter().map(|column| column.name.as_str())).join(", ");
        let message = format!("The column `{missing}` is not in {what}: {known}.");
        return Err(SparkError::analysis("AUTOCDC_COLUMNS_NOT_FOUND_IN_SCHEMA", "42703", message));
    }
    let is_listed = |column: &StructField| names.iter().any(|name| same_name(&column.name, name));
    Ok(columns.iter().filter(|column| is_listed(column) != selection.is_except).cloned().collect())
}
