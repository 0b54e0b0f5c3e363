//! The body of a function: the unresolved plans that it stands for, and their resolved form.

use std::sync::Arc;

use andiron_catalog::cache::Source;
use andiron_catalog::routines::Function;
use andiron_functions::scalar::cast::CastRules;
use andiron_functions::scalar::effects::Effects;
use andiron_plan::spec::{
    self, CastMode, DataType as SparkType, Literal, Relation, RelationNode as Node, SqlFunction, SubqueryKind,
    SubqueryRef,
};
use andiron_planner::Resolved;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::SparkError;
use arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::rewrites::decorrelate::subquery_of;

/// A resolved body.
pub struct Body {
    pub function: Arc<Function>,
    /// A row of the parameters, whose columns the body refers to.
    pub parameters: Resolved,
    /// The value of each parameter that has a default.
    pub defaults: Vec<Option<Expr>>,
    /// The rules of the function's settings, by which its arguments are cast.
    pub rules: CastRules,
    pub output: Output,
    /// As declared, or else inferred.
    pub returns: SparkType,
    /// What the names in the body were bound to.
    pub sources: Vec<Source>,
}

pub enum Output {
    Value(Expr, DataType),
    Rows(Resolved),
}

impl Body {
    pub fn is_deterministic(&self) -> bool {
        self.defaults.iter().flatten().all(is_deterministic)
            && match &self.output {
                Output::Value(value, _) => is_deterministic(value),
                Output::Rows(rows) => has_deterministic_values(&rows.plan),
            }
    }

    /// The sources of a cached relation that calls the function.
    pub fn all_sources(&self) -> Vec<Source> {
        let own = Source::Routine(format!("{} {}", self.function.created_ms, self.function.definition.text));
        [&[own], self.sources.as_slice()].concat()
    }
}

fn is_deterministic(expr: &Expr) -> bool {
    let is_random = |part: &Expr| Ok(subquery_of(part).is_some_and(|rows| !has_deterministic_values(&rows.subquery)));
    Effects::of(expr).is_deterministic() && !expr.exists(is_random).unwrap_or(true)
}

/// Whether a plan has no random function.
pub fn has_deterministic_values(plan: &LogicalPlan) -> bool {
    !plan.exists(|node| Ok(!node.expressions().iter().all(is_deterministic))).unwrap_or(true)
}

/// The number of an expression's nodes, with the operators of its subqueries.
pub fn size(expr: &Expr) -> Result<usize, SparkError> {
    let mut nodes = 0;
    expr.apply(|part| {
        nodes += 1;
        subquery_of(part).map_or(Ok(TreeNodeRecursion::Continue), |rows| {
            rows.subquery.apply_into_subqueries(|_| {
                nodes += 1;
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(nodes)
}

/// An error of the class USER_DEFINED_FUNCTIONS.
pub fn invalid(subclass: &str, reason: String) -> SparkError {
    let message = format!("User defined function is invalid: {reason}");
    SparkError::analysis(&format!("USER_DEFINED_FUNCTIONS.{subclass}"), "42601", message)
}

pub fn cast(expr: spec::Expr, data_type: &SparkType) -> spec::Expr {
    spec::Expr::Cast { expr: Box::new(expr), data_type: data_type.clone(), mode: CastMode::Session }
}

fn select(function: &SqlFunction, input: Node, expressions: Vec<spec::Expr>) -> Relation {
    let input = Box::new(Node::Project { input: Box::new(input.into()), expressions }.into());
    let alias = function.name.last().cloned().unwrap_or_default();
    Node::SubqueryAlias { input, alias, columns: Vec::new() }.into()
}

/// A row with a column for each parameter, qualified by the function's name.
pub fn parameters(function: &SqlFunction) -> Relation {
    let null = || spec::Expr::Literal(Literal::Null(SparkType::Null));
    let columns = function.parameters.iter().map(|it| cast(null(), &it.field.data_type).alias(&it.field.name));
    select(function, Node::OneRow, columns.collect())
}

/// The default of each parameter, in the parameter's type.
pub fn defaults(function: &SqlFunction) -> Vec<Option<spec::Expr>> {
    function.parameters.iter().map(|it| Some(cast(it.default.clone()?.0, &it.field.data_type))).collect()
}

/// The body, if it is a query.
pub fn query(function: &SqlFunction) -> Option<&Relation> {
    match &function.body {
        spec::Expr::Subquery { kind: SubqueryKind::Scalar, query: SubqueryRef::Relation(query) } => Some(query),
        _ => None,
    }
}

/// The value of a scalar function. `is_complex` tells the expressions with an aggregate, a window or a generator.
pub fn value(function: &SqlFunction, is_complex: &dyn Fn(&spec::Expr) -> bool) -> Result<spec::Expr, SparkError> {
    let value = match query(function).map(|query| &query.node) {
        // As in Spark, `SELECT x` is `x`, whose subqueries can then refer to the parameters.
        Some(Node::Project { input, expressions })
            if let (Node::OneRow, [only]) = (&input.node, expressions.as_slice())
                && !is_complex(only)
                && !matches!(only, spec::Expr::Star { .. }) =>
        {
            only
        }
        _ => &function.body,
    };
    if is_complex(value) {
        let text = &function.body_text;
        let reason = format!("SQL scalar function cannot contain aggregate/window/generate functions: {text}");
        return Err(invalid("CANNOT_CONTAIN_COMPLEX_FUNCTIONS", reason).with("queryText", text));
    }
    Ok(function.returns.iter().fold(value.clone(), cast))
}

/// The rows of a table function, qualified by its name.
pub fn rows(function: &SqlFunction) -> Result<Relation, SparkError> {
    let Some(query) = query(function) else {
        let name = function.name.join(".");
        let reason = format!("SQL table function {name} body must be a query.");
        return Err(invalid("SQL_TABLE_UDF_BODY_MUST_BE_A_QUERY", reason).with("name", name));
    };
    let Some(SparkType::Struct(schema)) = &function.returns else { return Ok(query.clone()) };

    let columns = Vec::from_iter(schema.fields.iter().map(|field| field.name.clone()));
    let values = schema.fields.iter().map(|it| cast(spec::Expr::attribute([&it.name]), &it.data_type).alias(&it.name));
    let renamed = Node::SubqueryAlias { input: Box::new(query.clone()), alias: String::new(), columns };
    Ok(select(function, renamed, values.collect()))
}
