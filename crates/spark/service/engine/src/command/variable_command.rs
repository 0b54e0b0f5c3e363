//! DECLARE VARIABLE, SET VARIABLE and DROP TEMPORARY VARIABLE.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use andiron_analyzer::ResolverSession;
use andiron_analyzer::routines::{body, variables};
use andiron_catalog::routines::Variable;
use andiron_plan::spec::{CastMode, DataType, Expr, Literal, NameParts, Relation, RelationNode as Node, walk};
use andiron_planner::Resolved;
use andiron_values::error::quote_name;
use andiron_values::{Exception, SparkError, types};
use arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use futures::TryStreamExt as _;

use super::function_command::{has_subquery, without_lengths};

/// A SELECT without FROM.
pub(super) fn select(expressions: Vec<Expr>) -> Relation {
    Node::Project { input: Box::new(Node::OneRow.into()), expressions }.into()
}

/// The values of a query's only row; nulls if it has none.
pub(super) async fn only_row(session: &ResolverSession, rows: &Resolved) -> Result<Vec<ScalarValue>, SparkError> {
    let mut batches = session.run(rows).await?;
    let mut found = None::<RecordBatch>;
    while let Some(batch) = batches.try_next().await? {
        if batch.num_rows() > usize::from(found.is_none()) {
            let message = "More than one row returned by a subquery used as a row.";
            return Err(SparkError::new(Exception::Spark, "ROW_SUBQUERY_TOO_MANY_ROWS", "21000", message));
        }
        found = found.or((batch.num_rows() == 1).then_some(batch));
    }

    let schema = rows.arrow_schema();
    let value = |index: usize| match &found {
        Some(row) => ScalarValue::try_from_array(row.column(index), 0).map(ScalarValue::compacted),
        None => ScalarValue::try_new_null(schema.field(index).data_type()),
    };
    Ok((0..schema.fields().len()).map(value).collect::<Result<_, _>>()?)
}

fn next_version() -> u64 {
    static LAST: AtomicU64 = AtomicU64::new(0);
    LAST.fetch_add(1, Ordering::Relaxed)
}

fn key(session: &ResolverSession, name: &[String]) -> Result<String, SparkError> {
    variables::key(session, name).ok_or_else(|| variables::unresolved(name))
}

/// An error about a variable. `{}` in the message stands for its name.
fn refused(class: &str, sql_state: &str, key: &str, message: &str) -> SparkError {
    let name = format!("`system`.`session`.`{key}`");
    SparkError::analysis(class, sql_state, message.replace("{}", &name)).with("variableName", name)
}

pub(super) async fn declare(
    session: &ResolverSession,
    names: &[NameParts],
    data_type: Option<&DataType>,
    default: Option<&Expr>,
    replace: bool,
) -> Result<(), SparkError> {
    let keys = names.iter().map(|name| key(session, name)).collect::<Result<Vec<_>, _>>()?;
    let default = default.cloned().unwrap_or(Expr::Literal(Literal::Null(DataType::Null)));
    for (index, key) in keys.iter().enumerate() {
        if keys[..index].contains(key) {
            let message = "Found duplicate variable {} in the declare variable list. Please, remove one of them.";
            return Err(refused("DUPLICATE_VARIABLE_NAME_INSIDE_DECLARE", "42734", key, message));
        } else if has_subquery(&default) {
            let message =
                "Failed to execute DECLARE VARIABLE command because the DEFAULT value of {} contains a subquery.";
            return Err(refused("INVALID_DEFAULT_VALUE.SUBQUERY_EXPRESSION", "42623", key, message));
        } else if !replace && session.catalog().variables.get(key).is_some() {
            let message = "Cannot create the variable {} because it already exists. Choose a different name, or drop or \
                replace the existing variable.";
            return Err(refused("VARIABLE_ALREADY_EXISTS", "42723", key, message));
        }
    }

    let default = data_type.map(without_lengths).iter().fold(default, body::cast);
    let row = session.resolve(&select(vec![default.clone().alias("value")])).await?;
    let data_type = types::nullable(&row.schema()?.fields[0].data_type);
    for name in keys {
        let value = only_row(session, &row).await?.remove(0);
        let data_type = data_type.clone();
        let default = default.clone();
        let variable = Variable { name: name.clone(), data_type, value, default, version: next_version() };
        session.catalog().variables.insert(name, variable)?;
    }
    Ok(())
}

pub(super) fn drop(session: &ResolverSession, name: &[String], if_exists: bool) -> Result<(), SparkError> {
    let key = key(session, name)?;
    if session.catalog().variables.remove(&key) || if_exists {
        return Ok(());
    }
    let message =
        "The variable {} cannot be found. To tolerate the error on drop use DROP TEMPORARY VARIABLE IF EXISTS.";
    Err(refused("VARIABLE_NOT_FOUND", "42883", &key, message))
}

/// Assigns the row of a query to variables: to all of them, or after an error to none.
pub(super) async fn assign(session: &ResolverSession, names: &[NameParts], query: &Relation) -> Result<(), SparkError> {
    let mut targets: Vec<Arc<Variable>> = Vec::new();
    for name in names {
        let variable = variables::find(session, name).ok_or_else(|| variables::unresolved(name))?;
        if targets.iter().any(|earlier| earlier.name == variable.name) {
            let name = quote_name(&variable.name);
            let message = format!("The columns or variables {name} appear more than once as assignment targets.");
            return Err(SparkError::analysis("DUPLICATE_ASSIGNMENTS", "42701", message).with("nameList", name));
        }
        targets.push(variable);
    }

    // DEFAULT is the name of a column if there is one.
    let rows = match session.resolve(query).await {
        Err(error) if error.class().is_some_and(|class| class.starts_with("UNRESOLVED_COLUMN")) => {
            let mut query = query.clone();
            insert_defaults(&mut query, &targets)?;
            session.resolve(&query).await?
        }
        resolved => resolved?,
    };

    let columns = Vec::from_iter((0..targets.len()).map(|index| format!("value{index}")));
    let cast = |(name, target): (&String, &Arc<Variable>)| Expr::Cast {
        expr: Box::new(Expr::attribute([name])),
        data_type: target.data_type.clone(),
        mode: CastMode::Ansi,
    };
    let expressions = columns.iter().zip(&targets).map(cast).collect();
    let converted = |input| {
        let renamed = Node::SubqueryAlias { input: Box::new(input), alias: "assigned".to_owned(), columns };
        Node::Project { input: Box::new(renamed.into()), expressions }.into()
    };
    let values = only_row(session, &session.resolved_over(rows, converted).await?).await?;
    for (target, value) in targets.into_iter().zip(values) {
        let variable = Variable { value, version: next_version(), ..Variable::clone(&target) };
        session.catalog().variables.insert(target.name.clone(), variable)?;
    }
    Ok(())
}

fn is_default(expr: &Expr) -> bool {
    matches!(expr, Expr::Attribute { name, .. } if matches!(&name[..], [word] if word.eq_ignore_ascii_case("default")))
}

fn has_default(expr: &Expr) -> bool {
    is_default(expr) || walk::parts(expr).into_iter().any(has_default)
}

/// Replaces DEFAULT in the outermost select list or VALUES.
fn insert_defaults(query: &mut Relation, targets: &[Arc<Variable>]) -> Result<(), SparkError> {
    let lists = match &mut query.node {
        Node::Project { expressions, .. } => std::slice::from_mut(expressions),
        Node::Values { rows } => rows,
        Node::Limit { input, .. }
        | Node::Offset { input, .. }
        | Node::Sort { input, .. }
        | Node::With { input, .. }
        | Node::SubqueryAlias { input, .. } => return insert_defaults(input, targets),
        _ => return Ok(()),
    };
    for (value, target) in lists.iter_mut().flat_map(|list| list.iter_mut().zip(targets)) {
        let value = if let Expr::Alias { expr, .. } = value { &mut **expr } else { value };
        if is_default(value) {
            value.clone_from(&target.default);
        } else if has_default(value) {
            let message =
                "A DEFAULT keyword could not be directly assigned to a variable because it was part of an expression.";
            return Err(SparkError::analysis("DEFAULT_PLACEMENT_INVALID", "42608", message));
        }
    }
    Ok(())
}
