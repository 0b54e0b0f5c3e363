//! The SET and VALUES lists of UPDATE and MERGE.
//!
//! For each row, a query computes the number of its clause, then the values of all clauses, which are null in the rows
//! of other clauses, then the columns of the old row, if any. The table format builds the new rows from these.

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::{DataType as SparkType, Expr, StructType};
use andiron_planner::Resolved;
use andiron_values::SparkError;
use arrow::datatypes::{DataType, FieldRef, Fields};
use serde::{Deserialize, Serialize};

use crate::relations::{extended, holds, number, only_if, projected};
use crate::{Dialect, same_name};

/// Special clause numbers for a row that is copied unchanged or is not written. Real clauses count from 1.
pub const COPY: i32 = 0;
pub const SKIP: i32 = -1;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Update,
    Insert,
    Delete,
}

/// One entry of a SET or VALUES list.
#[derive(Debug, Clone)]
pub struct SetItem {
    /// The column's name, followed by the names of nested fields.
    pub path: Vec<String>,
    pub value: Expr,
    pub data_type: DataType,
}

/// Resolves the assigned values against `scope` to find their types.
pub async fn set_items(
    session: &dyn ConnectorSession,
    scope: &Resolved,
    assignments: Vec<(Vec<String>, Expr)>,
) -> Result<Vec<SetItem>, SparkError> {
    let values = assignments.iter().map(|(_, value)| value.clone()).collect();
    let values = session.resolved_over(scope.clone(), |rows| projected(rows, values)).await?;
    if values.columns.len() != assignments.len() {
        return Err(SparkError::unsupported("assigning several columns to one"));
    }

    let typed = assignments.into_iter().zip(values.plan.schema().fields());
    Ok(typed.map(|((path, value), field)| SetItem { path, value, data_type: field.data_type().clone() }).collect())
}

/// Resolves the left side of an assignment to a column of `rows` and its nested fields.
pub async fn assigned_path(
    session: &dyn ConnectorSession,
    dialect: &dyn Dialect,
    rows: &Resolved,
    target: &Expr,
) -> Result<Vec<String>, SparkError> {
    let unsupported = || SparkError::unsupported(format!("an assignment to {}", session.expression_text(target)));
    let Expr::Attribute { name, .. } = target else { return Err(unsupported()) };
    // The resolver reports unknown and ambiguous names.
    session.resolved_over(rows.clone(), |rows| projected(rows, vec![target.clone()])).await?;

    let starts_path = |&index: &usize| {
        let qualifies = |qualifiers: &[String]| {
            index == 0 || qualifiers.iter().any(|qualifier| same_name(qualifier, &name[index - 1]))
        };
        rows.columns.iter().any(|column| same_name(&column.name, &name[index]) && qualifies(&column.qualifiers))
    };
    let path = &name[(0..name.len()).rev().find(starts_path).ok_or_else(unsupported)?..];

    let columns = rows.schema()?.without_udts();
    let mut parent: &StructType = &columns;
    for part in &path[..path.len() - 1] {
        match parent.fields.iter().find(|field| same_name(&field.name, part)).map(|field| &field.data_type) {
            Some(SparkType::Struct(fields)) => parent = fields,
            _ => return Err(dialect.not_a_struct(part)),
        }
    }
    Ok(path.to_vec())
}

/// Resolves the SET list of an UPDATE.
pub async fn update_items(
    session: &dyn ConnectorSession,
    dialect: &dyn Dialect,
    columns: &Resolved,
    assignments: &[(Expr, Expr)],
) -> Result<Vec<SetItem>, SparkError> {
    let mut paths = Vec::with_capacity(assignments.len());
    for (target, value) in assignments {
        paths.push((assigned_path(session, dialect, columns, target).await?, value.clone()));
    }
    set_items(session, columns, paths).await
}

/// The query of an UPDATE over rows of the table `alias`. Its one clause applies where the condition is true.
pub async fn updated(
    session: &dyn ConnectorSession,
    rows: Resolved,
    alias: &str,
    condition: &Expr,
    items: &[SetItem],
) -> Result<Resolved, SparkError> {
    const CLAUSE: &str = "__andiron_clause";
    let numbered = Expr::function("if", vec![holds(condition), number(1), number(COPY)]).alias(CLAUSE);
    let is_chosen = Expr::function("==", vec![Expr::attribute([CLAUSE]), number(1)]);
    let values = items.iter().map(|item| only_if(is_chosen.clone(), item.value.clone()));
    let old = rows.columns.iter().map(|column| match column.qualifiers.is_empty() {
        true => Expr::attribute([&column.name]),
        false => Expr::attribute([alias, &column.name]),
    });
    let all = [Expr::attribute([CLAUSE])].into_iter().chain(values).chain(old).collect();
    session.resolved_over(rows, |rows| projected(extended(rows, [numbered]), all)).await
}

/// The source of a column or field of a new row. `C` converts a value to its type.
#[derive(Clone, Serialize, Deserialize)]
pub enum Origin<C> {
    /// The old row; null in an inserted row.
    Unchanged,
    /// The item with this index.
    Item(usize, C),
    /// A struct of which some fields are assigned.
    Fields(Vec<Origin<C>>),
}

/// Plans the conversion of an item to the type of the column or field that it assigns to.
pub type Convert<'a, C> = &'a (dyn Fn(&SetItem, &DataType) -> Result<C, SparkError> + Sync);

/// Finds the origin of each column.
pub fn origins<C>(
    dialect: &dyn Dialect,
    columns: &Fields,
    items: &[SetItem],
    convert: Convert<'_, C>,
) -> Result<Vec<Origin<C>>, SparkError> {
    origins_at(dialect, columns, &items.iter().enumerate().collect::<Vec<_>>(), 0, convert)
}

/// The origins of the fields at `depth`. `items` are the indexed items whose paths lead to these fields.
fn origins_at<C>(
    dialect: &dyn Dialect,
    fields: &Fields,
    items: &[(usize, &SetItem)],
    depth: usize,
    convert: Convert<'_, C>,
) -> Result<Vec<Origin<C>>, SparkError> {
    let origin = |field: &FieldRef| {
        let matching: Vec<_> =
            items.iter().copied().filter(|(_, item)| same_name(&item.path[depth], field.name())).collect();
        let assigns_field = matching.iter().any(|(_, item)| item.path.len() == depth + 1);
        match (matching.as_slice(), field.data_type()) {
            ([], _) => Ok(Origin::Unchanged),
            ([(index, item)], to) if assigns_field => Ok(Origin::Item(*index, convert(item, to)?)),
            _ if assigns_field => Err(dialect.conflict(&Vec::from_iter(matching.iter().map(|(_, item)| *item)))),
            (_, DataType::Struct(inner)) => {
                origins_at(dialect, inner, &matching, depth + 1, convert).map(Origin::Fields)
            }
            _ => Err(dialect.not_a_struct(field.name())),
        }
    };
    fields.iter().map(origin).collect()
}
