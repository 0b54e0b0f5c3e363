//! The columns of an outer query, and the values of subqueries that are resolved already.

use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::Nulls;
use andiron_plan::spec::{self, SubqueryKind, SubqueryRef};
use andiron_planner::Resolved;
use andiron_planner::plans::projected;
use andiron_planner::resolved::OutputColumn;
use andiron_traversal::Traverse as _;
use andiron_values::{SparkError, settings};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema};
use datafusion::functions_aggregate::{count::count, first_last::first_value};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, lit};
use parking_lot::Mutex;

use super::aliases::replace_aliases;
use super::coerce::sql_name;
use super::names::pretty;
use super::operands::mismatch;
use super::scope::{Aggregates, Scope, Typed, column};
use crate::rewrites::decorrelate::arguments::{self, Argument};
use crate::rewrites::decorrelate::{always_has_a_row, has_one_row_at_most, membership, subquery};

/// A qualifier of the columns that are the parameters of a function in SQL.
pub const PARAMETER: &str = "\u{1}parameter";

/// The columns of the outer query.
#[derive(Debug, Clone, Default)]
pub struct Outer {
    pub columns: Vec<(OutputColumn, FieldRef)>,
    /// For a subquery in HAVING: collects its calls that aggregate the outer query.
    pub aggregates: Option<Arc<Mutex<Aggregates>>>,
    /// For a subquery in HAVING: the select list, whose aliases it may use.
    pub select_list: Vec<spec::Expr>,
    /// The columns that the subquery refers to, which are part of its name: as written, and their internal names.
    pub noted: Arc<Mutex<Vec<(String, String)>>>,
    /// Whether it is the subquery of EXISTS or IN.
    pub is_predicate: bool,
}

impl Outer {
    pub fn columns(&self) -> impl Iterator<Item = &OutputColumn> {
        self.columns.iter().map(|(column, _)| column)
    }

    /// The number of references so far.
    pub fn noted(&self) -> usize {
        self.noted.lock().len()
    }

    /// Forgets the references from `position` on that a plan lacks. They were an alias, a hidden column or `ALL`.
    pub fn confirm(&self, position: usize, plan: &LogicalPlan) {
        let mut noted = self.noted.lock();
        let used = if noted.len() > position { plan.all_out_ref_exprs() } else { Vec::new() };
        let is_used =
            |internal: &str| used.iter().any(|it| matches!(it, Expr::OuterReferenceColumn(_, c) if c.name == internal));
        noted.extract_if(position.., |(_, internal)| !is_used(internal)).for_each(drop);
    }
}

#[derive(Clone)]
pub struct ResolvedSubquery {
    pub query: SubqueryRef,
    pub rows: Resolved,
    /// The aggregates that the outer query computes for it.
    pub aggregates: Aggregates,
    pub outer_columns: Vec<String>,
}

fn outer_value(column: &OutputColumn, field: &FieldRef) -> Typed {
    let expr = Expr::OuterReferenceColumn(Arc::clone(field), Column::new_unqualified(&column.internal));
    Typed { expr, data_type: field.data_type().clone() }
}

impl Scope<'_> {
    /// The column of the outer query that a name refers to, and the index of the part that names it.
    pub fn outer_column(&self, name: &[String]) -> Option<(&OutputColumn, &FieldRef, usize)> {
        (0..name.len()).rev().find_map(|index| {
            let is_named =
                |c: &OutputColumn| self.same_name(&c.name, &name[index]) && self.has_qualifier(c, &name[..index]);
            self.outer.columns.iter().find(|(c, _)| is_named(c)).map(|(c, field)| (c, field, index))
        })
    }

    /// Resolves a name against the columns of the outer query.
    pub(super) fn outer_attribute(&self, name: &[String]) -> Option<Result<Typed, SparkError>> {
        if let Some((c, field, index)) = self.outer_column(name) {
            return Some(
                name[index + 1..].iter().try_fold(outer_value(c, field), |value, part| self.field(value, part)),
            );
        }

        let aliased = replace_aliases(&spec::Expr::attribute(name), &self.outer.select_list, &|_| false);
        if matches!(&aliased, spec::Expr::Attribute { name: same, .. } if same == name) {
            return self.session_variable(name);
        }
        let outer = Outer { select_list: Vec::new(), ..self.outer.clone() };
        Some(Scope { columns: &[], aggregates: None, outer: &outer, ..*self }.expr(&aliased))
    }

    /// In a subquery of HAVING, a call whose columns are all of the outer query aggregates that query's groups.
    pub(super) fn outer_aggregate(&self, call: &Typed) -> Result<Option<Typed>, SparkError> {
        if self.aggregates.is_none() && call.expr.contains_outer() && call.expr.any_column_refs() {
            let class = "UNSUPPORTED_SUBQUERY_EXPRESSION_CATEGORY.AGGREGATE_FUNCTION_MIXED_OUTER_LOCAL_REFERENCES";
            let message = "Unsupported subquery expression: An aggregate function has both outer and local references.";
            return Err(SparkError::analysis(class, "0A000", message));
        }
        let is_of_alias = self.columns.is_empty() && self.aggregates.is_none();
        let is_outer = (is_of_alias || call.expr.contains_outer()) && !call.expr.any_column_refs();
        if is_outer && self.outer.aggregates.is_none() && self.aggregates.is_some() {
            self.check_only_parameters(&call.expr)?;
        }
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

    /// Rejects an aggregate of outer columns, which SQL computes over the outer query. The parameters of a function are
    /// constants for its body.
    fn check_only_parameters(&self, call: &Expr) -> Result<(), SparkError> {
        let is_read = |outer: &&OutputColumn| {
            let is_reference =
                |part: &Expr| matches!(part, Expr::OuterReferenceColumn(_, c) if c.name == outer.internal);
            call.exists(|part| Ok(is_reference(part))).unwrap_or(true)
        };
        let mut columns = self.outer.columns().filter(|outer| !outer.qualifiers.iter().any(|it| it == PARAMETER));
        // Views and functions that were stored with this aggregate must stay readable.
        let Some(outer) = columns.find(is_read).filter(|_| !self.session.conf().value(settings::STORED_TEXT)) else {
            return Ok(());
        };
        let message = format!(
            "Unsupported subquery expression: An aggregate function of only outer columns, such as `{}`, is allowed only in a \
             subquery of HAVING.",
            outer.name
        );
        Err(SparkError::analysis("UNSUPPORTED_SUBQUERY_EXPRESSION_CATEGORY.CORRELATED_REFERENCE", "0A000", message))
    }

    /// The columns of a relation of the outer query.
    pub(super) fn outer_star(&self, target: &[String]) -> Option<Vec<(String, Typed)>> {
        let columns = self.outer.columns.iter().filter(|(c, _)| self.has_qualifier(c, target));
        Some(Vec::from_iter(columns.map(|(c, field)| (c.name.clone(), outer_value(c, field)))))
            .filter(|all| !all.is_empty())
    }

    fn resolved_subquery(&self, query: &SubqueryRef) -> Option<ResolvedSubquery> {
        self.known.lock().iter().rev().find(|known| known.query == *query).cloned()
    }

    /// The names of the outer columns that a subquery refers to.
    pub(super) fn outer_columns_of(&self, query: &SubqueryRef) -> Vec<String> {
        self.resolved_subquery(query).map(|known| known.outer_columns).unwrap_or_default()
    }

    pub(super) fn subquery(
        &self,
        expr: &spec::Expr,
        kind: &SubqueryKind,
        query: &SubqueryRef,
    ) -> Result<Typed, SparkError> {
        let ResolvedSubquery { rows: query, aggregates: needed, .. } =
            self.resolved_subquery(query).ok_or_else(|| SparkError::unsupported("a subquery in this position"))?;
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
            let [value, output] = self.comparable(vec![self.expr(value)?, inner.column_value(output)?], sql)?;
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
            crate::coercion::check_ordered(&common, sql)?;
            left.push(self.key(self.cast(value, &common)?).expr);
            right.push(inner.key(inner.cast(output, &common)?).expr);
        }

        if matches!(values, [spec::Expr::Literal(spec::Literal::Null(_))])
            && self.session.conf().null_in_empty_list_is_null()
        {
            return Ok(lit(datafusion::common::ScalarValue::Boolean(None)));
        }

        let rows = match right.iter().all(|expr| matches!(expr, Expr::Column(_))) {
            true => query.plan.clone(),
            false => projected(query.plan.clone(), right.into_iter().map(|expr| expr.alias(self.ids.column())))?,
        };
        Ok(match <[Expr; 1]>::try_from(left) {
            Ok([value]) => Expr::InSubquery(InSubquery { expr: Box::new(value), subquery: subquery(rows), negated }),
            Err(several) if several.iter().all(|value| self.is_over_input(value)) => {
                membership(self.ids, &several, &rows, negated, self.schema)?
            }
            Err(several) => match (self.aggregates, membership(self.ids, &several, &rows, negated, self.schema)) {
                // A key of GROUP BY has this form.
                (Some(groups), Ok(test)) if groups.borrow().is_in_computed_key(&test) => test,
                _ => self.membership_of_arguments(several, &rows, negated)?,
            },
        })
    }

    /// Whether a subquery can compute a value from the columns of the scope, with their types.
    fn is_over_input(&self, value: &Expr) -> bool {
        self.aggregates.is_none() && !arguments::has_subquery(value) && Effects::of(value).is_deterministic()
    }

    /// IN whose values stay outside the subquery, where groups and other subqueries can replace their parts.
    fn membership_of_arguments(
        &self,
        values: Vec<Expr>,
        rows: &LogicalPlan,
        negated: bool,
    ) -> Result<Expr, SparkError> {
        let mut all = Vec::new();
        for value in values {
            let value = self.typed(value)?;
            let nullable = self.may_be_null(&value);
            all.push(Argument {
                parameter: self.ids.column(),
                value: value.expr,
                data_type: value.data_type,
                nullable,
            });
        }
        let fields = all.iter().map(|it| Field::new(&it.parameter, it.data_type.clone(), it.nullable));
        let schema = DFSchema::from_unqualified_fields(fields.collect(), Default::default())?;
        let parameters = Vec::from_iter(all.iter().map(|it| column(&it.parameter)));
        arguments::value(membership(self.ids, &parameters, rows, negated, &schema)?, &DataType::Boolean, all)
    }
}
