//! Turns the subqueries of expressions into joins. Only scalar subqueries without outer references remain, which
//! DataFusion evaluates once.

use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use andiron_functions::scalar::simplify::simplified;
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use datafusion::common::{DFSchema, ExprSchema as _, ScalarValue, Spans};
use datafusion::functions_aggregate::expr_fn::{bool_or, count};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::{conjunction, disjunction, split_binary_owned, split_conjunction_owned};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable as _, FetchType, JoinType, LogicalPlan, Operator, SkipType, SortExpr, Subquery,
    binary_expr, lit,
};

use super::operators::{aggregated, filtered, first_row, is_correlated, provides, rewritten};
use super::{DependentJoin, arguments, check_copy, is_over_one_row};
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::once::Once;
use andiron_planner::plans::{column, columns, extended, joined, projected};
use andiron_planner::streaming::is_stream;

use crate::rewrites::columns::{is_limited, sorted_again, with_input_order};
use crate::rewrites::ties;

/// For so many nullable columns of IN, each combination of nulls has a join of its own.
const NULLABLE_KEYS_MAX: usize = 3;

const NULL: Expr = Expr::Literal(ScalarValue::Boolean(None), None);

pub fn subquery(plan: LogicalPlan) -> Subquery {
    Subquery { outer_ref_columns: plan.all_out_ref_exprs(), subquery: Arc::new(plan), spans: Spans::new() }
}

pub fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery)
        | Expr::Exists(Exists { subquery, .. })
        | Expr::InSubquery(InSubquery { subquery, .. }) => Some(subquery),
        _ => None,
    }
}

/// Whether an expression has a subquery that cannot remain.
fn needs_rewrite(expr: &Expr) -> bool {
    let is_rewritten = |part: &Expr| match part {
        Expr::ScalarSubquery(scalar) => !scalar.outer_ref_columns.is_empty(),
        other => subquery_of(other).is_some(),
    };
    expr.exists(|part| Ok(is_rewritten(part))).unwrap_or(true)
}

/// Joins the subqueries of the expressions to the plan, and replaces them with their columns.
pub fn computed<'e>(
    ids: &ColumnIds,
    plan: LogicalPlan,
    exprs: impl Iterator<Item = &'e mut Expr>,
) -> Result<LogicalPlan, SparkError> {
    let exprs: Vec<_> = exprs.filter(|expr| needs_rewrite(expr)).collect();
    if exprs.is_empty() {
        return Ok(plan);
    }
    let mut query = OuterQuery::new(ids, plan)?;
    for expr in exprs {
        *expr = query.value(std::mem::take(expr))?;
    }
    query.finish()
}

/// Filters by a condition that may have subqueries. The result may have additional columns.
pub fn filter(ids: &ColumnIds, plan: LogicalPlan, condition: Expr) -> Result<LogicalPlan, SparkError> {
    if !needs_rewrite(&condition) {
        return filtered(plan, [condition]);
    }

    // The conjuncts that join and filter the tables go below the subqueries, and so into each domain. Those that refer
    // to a query further out stay on top, from where they are pulled up.
    let (correlated, local): (Vec<_>, Vec<_>) =
        split_conjunction_owned(condition).into_iter().partition(|part| part.contains_outer() && !needs_rewrite(part));
    let (mut early, mut late) = (Vec::new(), Vec::new());
    for conjunct in local {
        if !needs_rewrite(&conjunct) && may_precede(&conjunct, &late) { &mut early } else { &mut late }.push(conjunct);
    }

    let mut query = OuterQuery::new(ids, filtered(plan, early)?)?;
    for conjunct in late {
        // As in Spark, such a filter moves below a watermark or a stateful operator, which a join does not.
        if let Expr::InSubquery(test) = &conjunct
            && test.subquery.outer_ref_columns.is_empty()
            && !needs_rewrite(&test.expr)
            && is_stream(&query.input)
            && is_key_test(test, &query.input)
        {
            query.plan = filtered(query.plan, [conjunct])?;
            continue;
        }
        let condition = query.two_valued(conjunct)?;
        split_conjunction_owned(condition).into_iter().try_for_each(|part| query.filter(part))?;
    }
    filtered(query.finish()?, correlated)
}

/// Whether DataFusion's join for IN is right. For NOT IN it looks for nulls only if the value is a key of the join
/// (<https://github.com/apache/datafusion/pull/25340>), and then in all rows, whatever else the join compares.
fn is_key_test(test: &InSubquery, input: &LogicalPlan) -> bool {
    let context = SimplifyContext::builder().with_schema(Arc::clone(input.schema())).build();
    let is_constant = simplified((*test.expr).clone(), &context).is_ok_and(|value| !value.any_column_refs());
    !test.negated || !is_constant && test.subquery.outer_ref_columns.is_empty()
}

/// Whether a conjunct may be evaluated before `earlier` ones. One that can fail passes only subqueries, as in Spark, and
/// only if it may be a join key.
fn may_precede(conjunct: &Expr, earlier: &[Expr]) -> bool {
    let effects = Effects::of(conjunct);
    let is_key = matches!(conjunct, Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right })
        if left.any_column_refs() && right.any_column_refs() && effects.is_deterministic());
    earlier
        .iter()
        .all(|other| !Effects::of(other).is_stateful() && (effects.is_pure() || (is_key && needs_rewrite(other))))
}

/// Joins on a condition that may have subqueries. The result may have additional columns.
pub fn join(
    ids: &ColumnIds,
    left: LogicalPlan,
    right: LogicalPlan,
    kind: JoinType,
    condition: Option<Expr>,
) -> Result<LogicalPlan, SparkError> {
    // Spark keeps the sort below these joins, and reads the left side in its order. It removes a sort below any other.
    let keeps_order = match kind {
        JoinType::LeftSemi | JoinType::LeftAnti => true,
        JoinType::Left => is_limited(&left),
        _ => false,
    };
    if keeps_order
        && let (with_keys, order) = with_input_order(left.clone())?
        && !order.is_empty()
        && !is_stream(&right)
    {
        let right_columns = columns(&right).into_iter().filter(|_| kind == JoinType::Left);
        let joined = sorted_again(unordered_join(ids, with_keys, right, kind, condition)?, order);
        return projected(joined, columns(&left).into_iter().chain(right_columns));
    }
    unordered_join(ids, left, right, kind, condition)
}

fn unordered_join(
    ids: &ColumnIds,
    left: LogicalPlan,
    right: LogicalPlan,
    kind: JoinType,
    condition: Option<Expr>,
) -> Result<LogicalPlan, SparkError> {
    let keeps_state = || is_stream(&left) && is_stream(&right);
    let condition = match condition {
        Some(condition) if needs_rewrite(&condition) && !keeps_state() => condition,
        other => return joined(left, right, kind, other),
    };
    if kind == JoinType::Inner {
        return filter(ids, joined(left, right, kind, None)?, condition);
    }

    let mut sides = [OuterQuery::new(ids, left)?, OuterQuery::new(ids, right)?];
    let condition = arguments::as_columns(condition, &mut |value| {
        let side = sides.iter_mut().find(|side| side.has_columns_of(&value));
        side.ok_or_else(refers_to_both_sides)?.add_column(value)
    })?;
    let condition = rewritten(condition, |part| {
        let Some(rows) = subquery_of(&part) else { return Ok(part) };
        let side =
            sides.iter_mut().find(|side| provides(&side.plan, &rows.outer_ref_columns) && side.has_columns_of(&part));
        side.ok_or_else(refers_to_both_sides)?.value(part)
    })?;
    let [left, right] = sides;
    joined(left.finish()?, right.finish()?, kind, Some(condition))
}

fn refers_to_both_sides() -> SparkError {
    let class = "UNSUPPORTED_SUBQUERY_EXPRESSION_CATEGORY.UNSUPPORTED_CORRELATED_EXPRESSION_IN_JOIN_CONDITION";
    let message = "Unsupported subquery expression: Correlated subqueries in the join predicate cannot reference both join inputs.";
    SparkError::analysis(class, "0A000", message)
}

/// IN: true if a row equals the values, otherwise null if a comparison is null.
pub fn membership(
    ids: &ColumnIds,
    values: &[Expr],
    rows: &LogicalPlan,
    negated: bool,
    schema: &DFSchema,
) -> Result<Expr, SparkError> {
    marked_membership(ids, values, rows, negated, schema, false)
}

/// Like [`membership`]. With `is_marked`, the caller has applied [`Once`] to the rows.
fn marked_membership(
    ids: &ColumnIds,
    values: &[Expr],
    rows: &LogicalPlan,
    negated: bool,
    schema: &DFSchema,
    is_marked: bool,
) -> Result<Expr, SparkError> {
    let outer = |value: &Expr| {
        rewritten(value.clone(), |part| match part {
            Expr::Column(c) => Ok(Expr::OuterReferenceColumn(Arc::clone(schema.field_from_column(&c)?), c)),
            other => Ok(other),
        })
    };
    let outputs = columns(rows);
    let pairs = outputs.iter().zip(values).map(|(output, value)| Ok((output.clone(), outer(value)?)));
    let pairs = pairs.collect::<Result<Vec<_>, SparkError>>()?;
    let equal = conjunction(pairs.iter().cloned().map(|(output, value)| output.eq(value))).unwrap_or_else(|| lit(true));
    if !equal.nullable(rows.schema())? {
        return Ok(not_if(negated, exists(rows, [equal])?));
    }

    // The test for nulls reads the rows again.
    let mut rows = rows.clone();
    if !is_marked {
        Once::mark_before_copies(&mut rows)?.keep();
    }
    let rows = &rows;
    let found = exists(rows, [equal])?;
    let unknown = match (values, outputs.as_slice()) {
        // This form needs no comparison of all pairs. `has_null` is null without rows, and true is greater than false.
        ([value], [output]) => {
            let has_null = scalar(ids, rows.clone(), bool_or(output.clone().is_null()))?;
            has_null.gt_eq(value.clone().is_not_null()).is_true()
        }
        _ => equal_but_for_nulls(ids, rows, pairs)?,
    };
    Ok(not_if(negated, found.or(unknown.and(NULL))))
}

fn exists(rows: &LogicalPlan, conditions: impl IntoIterator<Item = Expr>) -> Result<Expr, SparkError> {
    Ok(Expr::Exists(Exists::new(subquery(filtered(rows.clone(), conditions)?), false)))
}

/// Whether a row differs from the values in no column, provided that none equals them. `pairs` has each column with its
/// value. There is one EXISTS for each set of pairs that may have a null, and the other pairs are the keys of its join.
fn equal_but_for_nulls(ids: &ColumnIds, rows: &LogicalPlan, pairs: Vec<(Expr, Expr)>) -> Result<Expr, SparkError> {
    let (mut always, mut choices, mut flags, mut is_complete) = (Vec::new(), Vec::new(), Vec::new(), true);
    for (output, value) in pairs {
        let equal = output.clone().eq(value.clone());
        if !equal.nullable(rows.schema())? {
            always.push(equal);
        } else if choices.len() < NULLABLE_KEYS_MAX {
            let flag = ids.column();
            choices.push([equal, column(&flag).or(value.is_null())]);
            flags.push(output.is_null().alias(flag));
        } else {
            always.push(equal.is_not_false());
            is_complete = false;
        }
    }

    let rows = extended(rows.clone(), flags)?;
    let tests = (usize::from(is_complete)..1 << choices.len()).map(|with_null| {
        let chosen = choices.iter().enumerate().map(|(index, choice)| &choice[with_null >> index & 1]);
        exists(&rows, always.iter().chain(chosen).cloned())
    });
    Ok(disjunction(tests.collect::<Result<Vec<_>, _>>()?).unwrap_or_else(|| lit(false)))
}

/// The parts of `found OR (unknown AND NULL)`, as [`membership`] builds it.
fn found_and_unknown(expr: &Expr) -> Option<(Expr, Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left: found, op: Operator::Or, right }) = expr else { return None };
    let Expr::BinaryExpr(BinaryExpr { left: unknown, op: Operator::And, right }) = &**right else { return None };
    (**right == NULL).then(|| ((**found).clone(), (**unknown).clone()))
}

/// Makes the subqueries within a result of [`membership`] agree on their rows. Other expressions are unchanged.
fn with_equal_copies(test: Expr) -> Result<Expr, SparkError> {
    if !matches!(found_and_unknown(&test), Some((Expr::Exists(_), _))) {
        return Ok(test);
    }
    rewritten(test, |mut part| {
        if let Expr::Exists(Exists { subquery: rows, .. }) | Expr::ScalarSubquery(rows) = &mut part {
            check_copy(&rows.subquery)?;
            *rows = subquery(ties::correlated_fixed(LogicalPlan::clone(&rows.subquery))?);
        }
        Ok(part)
    })
}

/// The conjuncts for which NOT IN is true.
fn neither(found: Expr, unknown: Expr) -> Expr {
    let tests = split_binary_owned(unknown, Operator::Or).into_iter().map(|test| not_if(true, test));
    tests.fold(not_if(true, found), Expr::and)
}

fn not_if(negated: bool, expr: Expr) -> Expr {
    match expr {
        _ if !negated => expr,
        Expr::Exists(exists) => Expr::Exists(Exists { negated: !exists.negated, ..exists }),
        other => Expr::Not(Box::new(other)),
    }
}

/// A scalar subquery that aggregates all rows.
fn scalar(ids: &ColumnIds, rows: LogicalPlan, call: Expr) -> Result<Expr, SparkError> {
    Ok(Expr::ScalarSubquery(subquery(aggregated(rows, Vec::new(), vec![call.alias(ids.column())])?)))
}

/// EXISTS as a scalar subquery.
fn has_rows(ids: &ColumnIds, rows: LogicalPlan) -> Result<Expr, SparkError> {
    Ok(scalar(ids, rows, count(lit(1i64)))?.gt(lit(0i64)).is_true())
}

/// The plan below the operators that do not change whether there is a row.
fn tested_rows(plan: &LogicalPlan) -> &LogicalPlan {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::Sort(_) | LogicalPlan::Distinct(_) => tested_rows(plan.inputs()[0]),
        LogicalPlan::Limit(limit) => match (limit.get_skip_type(), limit.get_fetch_type()) {
            (Ok(SkipType::Literal(0)), Ok(FetchType::Literal(Some(1..)))) => tested_rows(&limit.input),
            _ => plan,
        },
        _ => plan,
    }
}

/// A plan while subqueries are joined to it.
struct OuterQuery<'a> {
    ids: &'a ColumnIds,
    plan: LogicalPlan,
    /// The plan before the first join. Domains are taken from it, or each would double the plan.
    input: LogicalPlan,
    marks: Vec<Once>,
    /// The order of the input, which joins lose. In Spark the rows keep it through IN and EXISTS.
    order: Vec<SortExpr>,
}

impl<'a> OuterQuery<'a> {
    fn new(ids: &'a ColumnIds, plan: LogicalPlan) -> Result<Self, SparkError> {
        let (mut plan, order) = with_input_order(ties::correlated_fixed(plan)?)?;
        let marks = vec![Once::mark_before_copies(&mut plan)?];
        Ok(Self { ids, input: plan.clone(), plan, marks, order })
    }

    fn finish(self) -> Result<LogicalPlan, SparkError> {
        let plan = self.marks.into_iter().rev().try_fold(self.plan, |plan, mark| mark.finish(plan))?;
        Ok(sorted_again(plan, self.order))
    }

    fn has_columns_of(&self, expr: &Expr) -> bool {
        expr.column_refs().into_iter().all(|column| self.plan.schema().has_column(column))
    }

    fn join_with(&self, rows: &LogicalPlan) -> DependentJoin<'_> {
        let outer = if provides(&self.input, &rows.all_out_ref_exprs()) { &self.input } else { &self.plan };
        DependentJoin { ids: self.ids, left: &self.plan, outer }
    }

    /// Applies one conjunct.
    fn filter(&mut self, condition: Expr) -> Result<(), SparkError> {
        if let Expr::Exists(Exists { subquery, negated }) = &condition
            && let rows = tested_rows(&subquery.subquery)
            && is_correlated(rows)
            && !is_over_one_row(rows)
        {
            self.plan =
                self.join_with(rows).existence(rows, if *negated { JoinType::LeftAnti } else { JoinType::LeftSemi })?;
        } else {
            let condition = self.value(condition)?;
            self.plan = filtered(std::mem::take(&mut self.plan), [condition])?;
        }
        Ok(())
    }

    /// Simplifies the uses of IN in a condition for which null is as good as false.
    fn two_valued(&mut self, condition: Expr) -> Result<Expr, SparkError> {
        let (negated, condition) = match condition {
            Expr::Not(inner) => (true, with_equal_copies(*inner)?),
            other => (false, other),
        };
        if let Some((found, unknown)) = found_and_unknown(&condition) {
            return Ok(if negated { neither(found, unknown) } else { found });
        }

        match condition {
            Expr::InSubquery(test) => {
                let test = self.membership(InSubquery { negated: test.negated != negated, ..test })?;
                self.two_valued(test)
            }
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) if !negated => {
                andiron_plan::with_stack(|| Ok(binary_expr(self.two_valued(*left)?, op, self.two_valued(*right)?)))
            }
            other => Ok(not_if(negated, other)),
        }
    }

    fn membership(&mut self, test: InSubquery) -> Result<Expr, SparkError> {
        let mut value = self.value(*test.expr)?;
        if !Effects::of(&value).is_repeatable() {
            value = column(&self.add_column(value)?);
        }
        let mut rows = Arc::unwrap_or_clone(test.subquery.subquery);
        // `finish` would reject the marks above an operator with state.
        let is_marked = !is_stream(&self.input);
        if is_marked {
            self.marks.push(Once::mark_before_copies(&mut rows)?);
        }
        marked_membership(self.ids, &[value], &rows, test.negated, self.plan.schema(), is_marked)
    }

    /// Computes a value as a column, and returns its name.
    fn add_column(&mut self, value: Expr) -> Result<String, SparkError> {
        let (value, name) = (self.value(value)?, self.ids.column());
        self.plan = extended(std::mem::take(&mut self.plan), [value.clone().alias(&name)])?;
        if !Effects::of(&value).is_deterministic() {
            self.marks.push(Once::mark(&mut self.plan)?);
        } else if value.column_refs().into_iter().all(|column| self.input.schema().has_column(column)) {
            self.input = extended(std::mem::take(&mut self.input), [value.alias(&name)])?;
        }
        Ok(name)
    }

    /// Replaces the subqueries of an expression with columns.
    fn value(&mut self, expr: Expr) -> Result<Expr, SparkError> {
        let expr = arguments::as_columns(expr, &mut |value| self.add_column(value))?;
        rewritten(rewritten(expr, with_equal_copies)?, |part| match part {
            Expr::InSubquery(test) => self.membership(test).and_then(|test| self.value(test)),
            Expr::Exists(Exists { subquery, negated }) => {
                Ok(not_if(negated, self.exists(tested_rows(&subquery.subquery))?))
            }
            Expr::ScalarSubquery(scalar) if !scalar.outer_ref_columns.is_empty() => {
                self.scalar(&scalar.subquery, column(scalar.subquery.schema().field(0).name()))
            }
            other => Ok(other),
        })
    }

    /// A value of the only row of a subquery, or null.
    fn scalar(&mut self, rows: &LogicalPlan, value: Expr) -> Result<Expr, SparkError> {
        let name = self.ids.column();
        let rows = projected(rows.clone(), [value.alias(&name)])?;
        self.plan = self.join_with(&rows).rows(&rows, JoinType::Left, None)?;
        Ok(column(&name))
    }

    fn exists(&mut self, rows: &LogicalPlan) -> Result<Expr, SparkError> {
        if !is_correlated(rows) {
            return has_rows(self.ids, first_row(rows.clone())?);
        }
        if is_over_one_row(rows) {
            return Ok(self.scalar(rows, lit(true))?.is_not_null());
        }

        // DataFusion gives the columns of all mark joins the same name.
        let (marked, name) = (self.join_with(rows).existence(rows, JoinType::LeftMark)?, self.ids.column());
        let mut exprs = columns(&marked);
        let mark = exprs.pop().map(|mark| mark.alias(&name));
        self.plan = projected(marked, exprs.into_iter().chain(mark))?;
        Ok(column(&name))
    }
}
