//! Builds and inspects the relations and expressions of these statements.

use andiron_plan::spec::{DataType, Expr, Join, JoinCriteria, JoinKind, Literal, Relation, RelationNode, walk};
use andiron_planner::Resolved;
use andiron_planner::once::is_deterministic;
use andiron_values::SparkError;

pub fn number(value: i32) -> Expr {
    Expr::Literal(Literal::Integer(value))
}

pub fn null() -> Expr {
    Expr::Literal(Literal::Null(DataType::Null))
}

pub fn projected(input: Relation, expressions: Vec<Expr>) -> Relation {
    Relation::new(RelationNode::Project { input: Box::new(input), expressions })
}

/// Appends columns to a relation.
pub fn extended(input: Relation, columns: impl IntoIterator<Item = Expr>) -> Relation {
    let all = Expr::Star { target: Vec::new(), plan_id: None, except: Vec::new() };
    projected(input, [all].into_iter().chain(columns).collect())
}

/// A value that is computed only where the condition is true.
pub fn only_if(condition: Expr, value: Expr) -> Expr {
    Expr::Case { operand: None, branches: vec![(condition, value)], otherwise: None }
}

/// The condition with null turned into false.
pub fn holds(condition: &Expr) -> Expr {
    Expr::function("coalesce", vec![condition.clone(), Expr::Literal(Literal::Boolean(false))])
}

/// The rows for which the condition is false or null.
pub fn fails(condition: &Expr) -> Expr {
    Expr::function("not", vec![holds(condition)])
}

pub fn filtered(input: Relation, condition: Expr) -> Relation {
    Relation::new(RelationNode::Filter { input: Box::new(input), condition })
}

pub fn joined([left, right]: [Relation; 2], kind: JoinKind, criteria: JoinCriteria) -> Relation {
    let (left, right) = (Box::new(left), Box::new(right));
    Relation::new(RelationNode::Join(Join { left, right, kind, criteria, is_lateral: false }))
}

pub fn always() -> Expr {
    Expr::Literal(Literal::Boolean(true))
}

pub fn has_subquery(expr: &Expr) -> bool {
    matches!(expr, Expr::Subquery { .. }) || walk::parts(expr).into_iter().any(has_subquery)
}

/// Whether a plan calls a function that is not deterministic.
pub fn is_volatile(rows: &Resolved) -> Result<bool, SparkError> {
    Ok(!is_deterministic(&rows.plan)?)
}
