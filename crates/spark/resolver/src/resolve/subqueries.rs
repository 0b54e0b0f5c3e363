//! Subqueries in expressions. Each is resolved, with the outer columns in scope, before the expression that contains
//! it.

use std::sync::Arc;

use andiron_execution::Resolved;
use andiron_execution::decorrelate::{always_has_a_row, has_one_row_at_most, membership, subquery};
use andiron_execution::plans::projected;
use andiron_execution::resolved::OutputColumn;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::Nulls;
use andiron_plan::spec::{self, GroupKind, SubqueryKind, SubqueryRef};
use andiron_values::SparkError;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::functions_aggregate::{count::count, first_last::first_value};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, lit};
use parking_lot::Mutex;

use super::aggregates::has_aggregate;
use super::coerce::sql_name;
use super::grouping::replace_aliases;
use super::names::pretty;
use super::operands::mismatch;
use super::scope::{Aggregates, Scope, Typed, column};
use super::walk::parts;
use super::{Names, Resolver};

/// The columns of the outer query.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outer {
    columns: Vec<(OutputColumn, FieldRef)>,
    /// For a subquery in HAVING: collects its calls that aggregate the outer query.
    aggregates: Option<Arc<Mutex<Aggregates>>>,
    /// For a subquery in HAVING: the select list, whose aliases it may use.
    select_list: Vec<spec::Expr>,
}

/// A subquery expression, its resolved plan, and the aggregates that the outer query computes for it.
pub(crate) type ResolvedSubquery = (spec::Expr, Resolved, Aggregates);

/// Collects the subqueries of an expression, but not those nested in other subqueries.
fn find<'e>(expr: &'e spec::Expr, found: &mut Vec<&'e spec::Expr>) {
    if let spec::Expr::Subquery { .. } = expr {
        found.push(expr);
    }
    parts(expr).into_iter().for_each(|part| find(part, found));
}

/// Whether an expression has a subquery.
pub(super) fn occurs_in(expr: &spec::Expr) -> bool {
    let mut found = Vec::new();
    find(expr, &mut found);
    !found.is_empty()
}

impl Resolver<'_> {
    /// A resolver for a subquery, which may refer to the columns of `outer`.
    pub(super) fn subquery_resolver(&self, outer: &Resolved) -> Result<Self, SparkError> {
        let columns = outer.columns.iter().cloned().zip(outer.plan.schema().fields().iter().cloned()).collect();
        Ok(Resolver {
            outer: Outer { columns, ..Outer::default() },
            ids: self.ids.clone(),
            ..Resolver::new(self.session)?
        })
    }

    /// Renames the columns of a view or cached relation inside a subquery, because they may collide with those of the
    /// outer query.
    pub(super) fn distinct_from_outer(&self, rows: Resolved) -> Result<Resolved, SparkError> {
        if self.outer.columns.is_empty() { Ok(rows) } else { self.renumbered(rows) }
    }

    /// Resolves the subqueries of expressions over a relation. This must precede resolving the expressions.
    pub(super) async fn subqueries(
        &self,
        over: &Resolved,
        expressions: &[&spec::Expr],
        aggregate: Option<&spec::Aggregate>,
        names: &Names,
        depth: usize,
    ) -> Result<(), SparkError> {
        let (mut found, mut in_having) = (Vec::new(), Vec::new());
        expressions.iter().for_each(|e| find(e, &mut found));
        aggregate.into_iter().flat_map(|it| &it.having).for_each(|having| find(having, &mut in_having));
        for expr in found {
            let spec::Expr::Subquery { query, .. } = expr else { continue };
            let (mut inner, aggregates) = (self.subquery_resolver(over)?, Arc::default());
            if let Some(aggregate) = aggregate.filter(|_| in_having.contains(&expr)) {
                inner.outer.aggregates = Some(Arc::clone(&aggregates));
                inner.outer.select_list = aggregate.aggregates.iter().map(|item| per_group(item, aggregate)).collect();
            }
            let resolved = inner.relation(relation_of(query, names)?, names, depth + 1).await?;
            self.known.lock().push((expr.clone(), resolved, aggregates.lock().clone()));
        }
        Ok(())
    }
}

/// An element of a select list as a subquery gets it. A computed key has no name there, but is equal in a whole group.
fn per_group(item: &spec::Expr, aggregate: &spec::Aggregate) -> spec::Expr {
    match item {
        spec::Expr::Alias { expr, names, .. }
            if aggregate.kind == GroupKind::GroupBy
                && !has_aggregate(expr)
                && !matches!(**expr, spec::Expr::Attribute { .. }) =>
        {
            spec::Expr::function("first", vec![(**expr).clone()]).alias(names.concat())
        }
        other => other.clone(),
    }
}

pub(super) fn relation_of<'r>(query: &'r SubqueryRef, names: &'r Names) -> Result<&'r spec::Relation, SparkError> {
    match query {
        SubqueryRef::Relation(relation) => Ok(relation),
        SubqueryRef::PlanId(id) => {
            let known = names.references.iter().find(|r| r.plan_id == Some(*id));
            known.ok_or_else(|| SparkError::internal(format!("no relation {id} for a subquery")))
        }
    }
}

impl Scope<'_> {
    /// Resolves a name against the columns of the outer query.
    pub(super) fn outer_attribute(&self, name: &[String]) -> Option<Result<Typed, SparkError>> {
        for qualifier_parts in (0..name.len()).rev() {
            let qualifier = name[..qualifier_parts].last();
            let found = self.outer.columns.iter().find(|(c, _)| {
                self.same_name(&c.name, &name[qualifier_parts]) && qualifier.is_none_or(|q| self.has_qualifier(c, q))
            });
            if let Some((c, field)) = found {
                let expr = Expr::OuterReferenceColumn(Arc::clone(field), Column::new_unqualified(c.internal.clone()));
                let root = Typed { expr, data_type: field.data_type().clone() };
                return Some(name[qualifier_parts + 1..].iter().try_fold(root, |value, part| self.field(value, part)));
            }
        }

        let aliased = replace_aliases(&spec::Expr::attribute(name), &self.outer.select_list, &|_| false);
        if matches!(&aliased, spec::Expr::Attribute { name: same, .. } if same == name) {
            return None;
        }
        let outer = Outer { select_list: Vec::new(), ..self.outer.clone() };
        Some(Scope { columns: &[], aggregates: None, outer: &outer, ..*self }.expr(&aliased))
    }

    /// In a subquery of HAVING, a call whose columns are all of the outer query aggregates that query's groups.
    pub(super) fn outer_aggregate(&self, call: &Typed) -> Result<Option<Typed>, SparkError> {
        let is_of_alias = self.columns.is_empty() && self.aggregates.is_none();
        let is_outer = (is_of_alias || call.expr.contains_outer()) && !call.expr.any_column_refs();
        let Some(aggregates) = self.outer.aggregates.as_ref().filter(|_| is_outer) else { return Ok(None) };
        let bound = call.expr.clone().transform_up(|part| match part {
            Expr::OuterReferenceColumn(_, outer) => Ok(Transformed::yes(Expr::Column(outer))),
            other => Ok(Transformed::no(other)),
        })?;

        let data_type = call.data_type.clone();
        let name = aggregates.lock().add(Typed { expr: bound.data, data_type: data_type.clone() }, self.ids);
        let field = Arc::new(Field::new(&name, data_type.clone(), true));
        Ok(Some(Typed { expr: Expr::OuterReferenceColumn(field, Column::new_unqualified(name)), data_type }))
    }

    /// The columns of a relation of the outer query.
    pub(super) fn outer_star(&self, target: &[String]) -> Option<Result<Vec<(String, Typed)>, SparkError>> {
        let qualifier = target.last()?;
        let mut columns = self.outer.columns.iter().filter(|(c, _)| self.has_qualifier(c, qualifier)).peekable();
        columns.peek()?;
        columns
            .map(|(c, _)| {
                Some(self.outer_attribute(&[qualifier.clone(), c.name.clone()])?.map(|value| (c.name.clone(), value)))
            })
            .collect()
    }

    pub(super) fn subquery(&self, expr: &spec::Expr, kind: &SubqueryKind) -> Result<Typed, SparkError> {
        let known = self.known.lock().iter().rev().find(|(known, ..)| known == expr).cloned();
        let (_, query, needed) = known.ok_or_else(|| SparkError::unsupported("a subquery in this position"))?;
        if let Some(aggregates) = self.aggregates {
            let found = &mut aggregates.borrow_mut().found;
            found.retain(|call| !needed.found.contains(call));
            found.extend(needed.found);
        }
        match kind {
            SubqueryKind::Exists { negated } => {
                let exists = Exists { subquery: subquery(query.plan), negated: *negated };
                Ok(Typed { expr: Expr::Exists(exists), data_type: DataType::Boolean })
            }
            SubqueryKind::Scalar => self.scalar_subquery(query),
            SubqueryKind::In { values, negated } => Ok(Typed {
                expr: self.in_subquery(values, &query, *negated, &pretty(expr))?,
                data_type: DataType::Boolean,
            }),
            SubqueryKind::TableArgument(_) => Err(SparkError::unsupported("a table as an argument")),
        }
    }

    /// A subquery as a value. If its plan may have several rows, that is checked when it runs.
    fn scalar_subquery(&self, query: Resolved) -> Result<Typed, SparkError> {
        let [only] = query.columns.as_slice() else {
            return Err(SparkError::analysis(
                "INVALID_SUBQUERY_EXPRESSION.SCALAR_SUBQUERY_RETURN_MORE_THAN_ONE_OUTPUT_COLUMN",
                "42823",
                format!(
                    "Invalid subquery: Scalar subquery must return only one column, but got {}.",
                    query.columns.len()
                ),
            ));
        };

        let data_type = query.plan.schema().field_with_unqualified_name(&only.internal)?.data_type().clone();
        let mut plan = query.plan;
        if !has_one_row_at_most(&plan) {
            let (value, rows) = (self.ids.column(), self.ids.column());
            let calls =
                vec![first_value(column(&only.internal), Vec::new()).alias(&value), count(lit(1i64)).alias(&rows)];
            let checked = self.run(
                "only_row",
                KernelId::OnlyRow,
                Nulls::Always,
                data_type.clone(),
                vec![column(&value), column(&rows)],
            );
            plan = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), Vec::new(), calls)?);
            plan = projected(plan, [checked.expr.alias(self.ids.column())])?;
        }

        // DataFusion takes the nullability of the subquery's column, which may be lost when that is simplified.
        let may_be_empty = !always_has_a_row(&plan);
        let expr = Expr::ScalarSubquery(subquery(plan));
        if may_be_empty {
            return Ok(self.run("nullable", KernelId::Identity, Nulls::Always, data_type, vec![expr]));
        }
        Ok(self.with_nullability(Typed { expr, data_type }, true))
    }

    fn in_subquery(
        &self,
        values: &[spec::Expr],
        query: &Resolved,
        negated: bool,
        sql: &str,
    ) -> Result<Expr, SparkError> {
        let row = [spec::Expr::function("struct", values.to_vec())];
        let is_row =
            matches!(&query.plan.schema().fields()[..], [only] if matches!(only.data_type(), DataType::Struct(_)));
        let values = if is_row && values.len() > 1 { &row } else { values };
        if values.len() != query.columns.len() {
            let reason = format!(
                "The left hand side of an IN subquery has {} columns, the subquery {}",
                values.len(),
                query.columns.len()
            );
            return Err(mismatch("IN_SUBQUERY_LENGTH_MISMATCH", sql, reason));
        }

        let inner = Scope { schema: query.plan.schema(), columns: &query.columns, ..*self };
        let (mut left, mut right) = (Vec::new(), Vec::new());
        for (value, output) in values.iter().zip(&query.columns) {
            let (value, output) = (self.expr(value)?, inner.column_value(output)?);
            // As in an IN list, and unlike with `=`, a string and a number may be compared as strings.
            let common = self.wider_type(&value.data_type, &output.data_type, true);
            let common = common
                .or_else(|| self.coercion().comparison_type(&value.data_type, &output.data_type))
                .ok_or_else(|| {
                    let reason = format!(
                        "\"{}\" is not compatible with the subquery's \"{}\"",
                        sql_name(&value.data_type),
                        sql_name(&output.data_type)
                    );
                    mismatch("IN_SUBQUERY_DATA_TYPE_MISMATCH", sql, reason)
                })?;
            andiron_coercion::check_ordered(&common, sql)?;
            left.push(self.key(self.cast(value, &common)?).expr);
            right.push(inner.key(inner.cast(output, &common)?).expr);
        }

        let rows = match right.iter().all(|expr| matches!(expr, Expr::Column(_))) {
            true => query.plan.clone(),
            false => projected(query.plan.clone(), right.into_iter().map(|expr| expr.alias(self.ids.column())))?,
        };
        Ok(match <[Expr; 1]>::try_from(left) {
            Ok([value]) => Expr::InSubquery(InSubquery { expr: Box::new(value), subquery: subquery(rows), negated }),
            Err(several) => membership(self.ids, &several, &rows, negated, self.schema)?,
        })
    }
}
