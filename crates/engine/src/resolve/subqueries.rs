//! Subqueries in expressions. A query is resolved with the columns around it in reach before the expression that holds it is.

use std::sync::Arc;

use andiron_plan::spec::{self, SubqueryKind, SubqueryRef};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema, ExprSchema, ScalarValue, Spans};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, Subquery, lit, when};

use super::coerce::{sql_name, tightest};
use super::names::pretty;
use super::scope::{Scope, Typed, column, fresh};
use super::walk::parts;
use super::{Names, Resolver};
use crate::resolved::OutputColumn;
use crate::{Resolved, SparkError};

/// The columns around a subquery.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outer {
    columns: Vec<(OutputColumn, FieldRef)>,
}

/// A subquery as it stands in an expression, and what it yields.
pub(crate) type Known = (spec::Expr, Resolved);

/// The subqueries of an expression, those within them left to them.
fn find<'e>(expr: &'e spec::Expr, found: &mut Vec<&'e spec::Expr>) {
    if let spec::Expr::Subquery { kind, .. } = expr {
        if let SubqueryKind::In { values, .. } = kind {
            values.iter().for_each(|v| find(v, found));
        }
        found.push(expr);
    }
    parts(expr).into_iter().for_each(|part| find(part, found));
}

/// EXISTS and IN as comparisons of counts: DataFusion knows the operators only in conditions.
pub(super) fn as_counts(expr: &mut Expr, schema: &DFSchema) -> Result<(), SparkError> {
    if !expr.exists(|e| Ok(matches!(e, Expr::Exists(_) | Expr::InSubquery(_))))? {
        return Ok(());
    }
    let counted = std::mem::take(expr).transform_up(|e| {
        Ok(Transformed::yes(match e {
            Expr::Exists(Exists { subquery, negated }) => not_if(negated, any(&subquery, None)?),
            Expr::InSubquery(InSubquery { expr: value, subquery, negated }) => {
                let own = Expr::Column(Column::from(subquery.subquery.schema().qualified_field(0)));
                // Seen from within the subquery, the value's columns are those around it.
                let seen = (*value).clone().transform(|e| match e {
                    Expr::Column(c) => {
                        let field = schema.field_from_column(&c)?;
                        Ok(Transformed::yes(Expr::OuterReferenceColumn(Arc::clone(field), c)))
                    }
                    e => Ok(Transformed::no(e)),
                })?;
                let unknown =
                    any(&subquery, Some(own.clone().is_null()))?.or(value.is_null().and(any(&subquery, None)?));
                let null = Expr::Literal(ScalarValue::Boolean(None), None);
                let found = when(any(&subquery, Some(own.eq(seen.data)))?, lit(true))
                    .when(unknown, null)
                    .otherwise(lit(false))?;
                not_if(negated, found)
            }
            e => return Ok(Transformed::no(e)),
        }))
    })?;
    *expr = counted.data;
    Ok(())
}

fn not_if(negated: bool, expr: Expr) -> Expr {
    if negated { Expr::Not(Box::new(expr)) } else { expr }
}

/// Whether a subquery has rows that meet a condition.
fn any(of: &Subquery, condition: Option<Expr>) -> datafusion::common::Result<Expr> {
    let mut rows = LogicalPlanBuilder::from(of.subquery.as_ref().clone());
    if let Some(condition) = condition {
        rows = rows.filter(condition)?;
    }
    let count = datafusion::functions_aggregate::count::count(lit(1i64)).alias(fresh());
    let plan = rows.aggregate(Vec::<Expr>::new(), vec![count])?.build()?;
    let outer_ref_columns = plan.all_out_ref_exprs();
    let count = Expr::ScalarSubquery(Subquery { outer_ref_columns, subquery: Arc::new(plan), spans: Spans::new() });
    Ok(datafusion::functions::core::expr_fn::coalesce(vec![count, lit(0i64)]).gt(lit(0i64)))
}

impl Resolver<'_> {
    /// Resolves the subqueries of expressions over a relation, so that the expressions can be.
    pub(super) async fn subqueries<'e>(
        &self,
        over: &Resolved,
        expressions: impl Iterator<Item = &'e spec::Expr> + Send,
        names: &Names,
        depth: usize,
    ) -> Result<(), SparkError> {
        let mut found = Vec::new();
        expressions.for_each(|e| find(e, &mut found));
        for expr in found {
            let spec::Expr::Subquery { query, .. } = expr else { continue };
            let fields = over.columns.iter().map(|c| {
                let field = over.plan.schema().field_with_unqualified_name(&c.internal)?;
                Ok((c.clone(), Arc::new(field.as_ref().clone())))
            });
            let outer = Outer { columns: fields.collect::<Result<_, SparkError>>()? };
            let inner = Resolver { outer, ..Resolver::new(self.session)? };
            let relation = match query {
                SubqueryRef::Relation(relation) => relation.as_ref(),
                SubqueryRef::PlanId(id) => {
                    let known = names.references.iter().find(|r| r.plan_id == Some(*id));
                    known.ok_or_else(|| SparkError::internal(format!("no relation {id} for a subquery")))?
                }
            };
            let resolved = inner.relation(relation, names, depth + 1).await?;
            self.known.lock().push((expr.clone(), resolved));
        }
        Ok(())
    }
}

fn subquery(of: &Resolved) -> Subquery {
    Subquery {
        outer_ref_columns: of.plan.all_out_ref_exprs(),
        subquery: Arc::new(of.plan.clone()),
        spans: Spans::new(),
    }
}

impl Scope<'_> {
    /// A column around the subquery that is being resolved.
    pub(super) fn outer_attribute(&self, name: &[String]) -> Option<Result<Typed, SparkError>> {
        for qualifier_parts in (0..name.len()).rev() {
            let qualifier = name[..qualifier_parts].last();
            let found = self.outer.columns.iter().find(|(c, _)| {
                self.same_name(&c.name, &name[qualifier_parts])
                    && qualifier.is_none_or(|q| c.qualifiers.iter().any(|own| self.same_name(own, q)))
            });
            if let Some((c, field)) = found {
                let expr = Expr::OuterReferenceColumn(Arc::clone(field), Column::new_unqualified(c.internal.clone()));
                let whole = Typed { expr, data_type: field.data_type().clone() };
                return Some(name[qualifier_parts + 1..].iter().try_fold(whole, |value, part| self.field(value, part)));
            }
        }
        None
    }

    pub(super) fn subquery(&self, expr: &spec::Expr, kind: &SubqueryKind) -> Result<Typed, SparkError> {
        let known =
            self.known.lock().iter().rev().find(|(known, _)| known == expr).map(|(_, resolved)| resolved.clone());
        let Some(of) = known else { return Err(SparkError::unsupported("a subquery at this place")) };
        match kind {
            SubqueryKind::Exists { negated } => {
                let exists = Exists { subquery: subquery(&of), negated: *negated };
                Ok(Typed { expr: Expr::Exists(exists), data_type: DataType::Boolean })
            }
            SubqueryKind::Scalar => {
                let [only] = of.columns.as_slice() else {
                    return Err(SparkError::analysis(
                        "INVALID_SUBQUERY_EXPRESSION.SCALAR_SUBQUERY_RETURN_MORE_THAN_ONE_OUTPUT_COLUMN",
                        "42823",
                        format!(
                            "Invalid subquery: Scalar subquery must return only one column, but got {}.",
                            of.columns.len()
                        ),
                    ));
                };
                let data_type = of.plan.schema().field_with_unqualified_name(&only.internal)?.data_type().clone();
                Ok(Typed { expr: Expr::ScalarSubquery(subquery(&of)), data_type })
            }
            SubqueryKind::In { values, negated } => {
                let ([value], [only]) = (values.as_slice(), of.columns.as_slice()) else {
                    return Err(SparkError::unsupported("IN with a subquery of several columns"));
                };
                let value = self.expr(value)?;
                let own = of.plan.schema().field_with_unqualified_name(&only.internal)?.data_type().clone();
                let Some(common) = tightest(&value.data_type, &own) else {
                    let shown = pretty(expr);
                    return Err(SparkError::unexpected_input_type(
                        &shown,
                        "first",
                        &sql_name(&own),
                        &shown,
                        &sql_name(&value.data_type),
                    ));
                };
                let mut cast = of.clone();
                if own != common {
                    let scope = Scope { schema: of.plan.schema(), columns: &of.columns, ..*self };
                    let converted = scope.cast(Typed { expr: column(&only.internal), data_type: own }, &common)?;
                    cast.plan =
                        LogicalPlanBuilder::from(of.plan.clone()).project([converted.expr.alias(fresh())])?.build()?;
                }
                let value = self.cast(value, &common)?;
                let within = InSubquery { expr: Box::new(value.expr), subquery: subquery(&cast), negated: *negated };
                Ok(Typed { expr: Expr::InSubquery(within), data_type: DataType::Boolean })
            }
            SubqueryKind::TableArgument => Err(SparkError::unsupported("a table as an argument")),
        }
    }
}
