//! Builds the table's rows from the [query](andiron_tables::assignments) of an UPDATE or MERGE. They are expressions of
//! the plan, so the rows can be sorted and divided like those of any write.

use andiron_connector_api::connector::ConnectorSession;
use andiron_iceberg_metadata::catalog::Table;
use andiron_plan::spec::{Expr, Literal};
use andiron_planner::Resolved;
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::resolved::OutputColumn;
use andiron_tables::assignments::{Action, COPY, Origin, SetItem, origins};
use andiron_tables::relations::{filtered, null, number, only_if, projected};
use andiron_values::SparkError;
use arrow::datatypes::DataType;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr as PlanExpr, LogicalPlanBuilder};

use super::dialect::V2Dialect;
use crate::lineage::{LAST_UPDATED, ROW_ID};
use crate::types;
use crate::write::assignment::Assignment;

/// A clause that writes rows.
struct Clause {
    number: i32,
    /// The position of its first value in the query.
    first_value: usize,
    /// One for each column, with the types that the values need.
    origins: Vec<Origin<DataType>>,
}

pub(super) async fn new_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    clauses: &[(Action, &[SetItem])],
    query: Resolved,
) -> Result<Resolved, SparkError> {
    let schema = table.metadata.schema();
    let (dialect, columns) = (V2Dialect::new(schema)?, types::to_arrow(schema)?.fields().clone());
    // For each column of the query up to the old row's, the type and the name of the field that it is assigned to.
    let (mut targets, mut writing) = (vec![None], Vec::new());
    for (number, (action, items)) in (1..).zip(clauses) {
        let origins = origins(&dialect, &columns, items, &|_, to| Ok(to.clone()))?;
        let first_value = targets.len();
        targets.resize(first_value + items.len(), None);
        let mut pending = Vec::from_iter(&origins);
        while let Some(origin) = pending.pop() {
            match origin {
                Origin::Unchanged => {}
                Origin::Item(index, to) => {
                    targets[first_value + index] = Some((to.clone(), items[*index].path.join(".")))
                }
                Origin::Fields(fields) => pending.extend(fields),
            }
        }
        writing.extend((*action != Action::Delete).then_some(Clause { number, first_value, origins }));
    }

    // The query of INSERT clauses alone has no old row. In the others, that of an inserted row is null.
    let has_old = query.columns.len() > targets.len();
    let values = columns.iter().enumerate().map(|(index, field)| {
        let old = if has_old { column(targets.len() + index) } else { null() };
        let assigning = writing.iter().filter(|clause| !matches!(clause.origins[index], Origin::Unchanged));
        let branches = Vec::from_iter(assigning.map(|clause| {
            let is_chosen = Expr::function("==", vec![column(0), number(clause.number)]);
            (is_chosen, value(&clause.origins[index], field.data_type(), old.clone(), clause.first_value))
        }));
        let new =
            if branches.is_empty() { old } else { Expr::Case { operand: None, branches, otherwise: Some(old.into()) } };
        new.alias(field.name())
    });
    let mut values = Vec::from_iter(values);
    let row_id = targets.len() + columns.len();
    if query.columns.len() > row_id {
        // An updated row keeps its id, and inherits the sequence number of the commit.
        let is_copied = Expr::function("==", vec![column(0), number(COPY)]);
        values.extend([column(row_id).alias(ROW_ID), only_if(is_copied, column(row_id + 1)).alias(LAST_UPDATED)]);
    }

    let numbers = [COPY].into_iter().chain(writing.iter().map(|clause| clause.number)).map(number);
    let is_written = Expr::function("in", [column(0)].into_iter().chain(numbers).collect());
    let query =
        cast_values(&Assignment::by_name(session, &table.name()), session.without_collations(query)?, &targets)?;
    session.resolved_over(query, |rows| projected(filtered(rows, is_written), values)).await
}

fn column(position: usize) -> Expr {
    Expr::attribute([format!("c{position}")])
}

/// The new value of a column or field. If a field of a null struct is assigned, its other fields become null.
fn value(origin: &Origin<DataType>, data_type: &DataType, old: Expr, first_value: usize) -> Expr {
    match (origin, data_type) {
        (Origin::Item(index, _), _) => column(first_value + index),
        (Origin::Fields(origins), DataType::Struct(fields)) => {
            let arguments = origins.iter().zip(fields).flat_map(|(origin, field)| {
                let name = Expr::Literal(Literal::String(field.name().clone()));
                let old = Expr::ExtractValue { child: Box::new(old.clone()), extraction: Box::new(name.clone()) };
                [name, value(origin, field.data_type(), old, first_value)]
            });
            Expr::function("named_struct", arguments.collect())
        }
        _ => old,
    }
}

/// Casts the columns that have a target, and names all for [`column`].
fn cast_values(
    assignment: &Assignment<'_>,
    query: Resolved,
    targets: &[Option<(DataType, String)>],
) -> Result<Resolved, SparkError> {
    let ids = ColumnIds::default();
    let query = ids.import(query)?;
    let (mut expressions, mut columns) = (Vec::new(), Vec::new());
    for (position, (given, field)) in query.columns.iter().zip(query.plan.schema().fields()).enumerate() {
        let mut value = PlanExpr::Column(Column::new_unqualified(&given.internal));
        if let Some(Some((to, path))) = targets.get(position) {
            value = assignment.cast(value, field.data_type(), to, path)?;
        }
        let (name, internal) = (format!("c{position}"), ids.column());
        let column = OutputColumn { name, internal, interval_fields: None, udt: None, ..given.clone() };
        expressions.push(value.alias(&column.internal));
        columns.push(column);
    }
    Ok(Resolved { plan: LogicalPlanBuilder::from(query.plan).project(expressions)?.build()?, columns })
}
