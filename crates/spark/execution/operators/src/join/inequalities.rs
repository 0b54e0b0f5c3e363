//! Finds the conditions of a join that compare a value of the build side with one of the probe side by `<`, `<=`, `>`
//! or `>=`.

use std::sync::Arc;

use andiron_functions::scalar::compiled::{Compiled, Kind, effects_of};
use andiron_functions::scalar::effects::Effects;
use andiron_traversal::Traverse as _;
use arrow::datatypes::DataType;
use datafusion_common::JoinSide;
use datafusion_common::tree_node::Transformed;
use datafusion_expr::Operator;
use datafusion_physical_expr::expressions::{BinaryExpr, Column, lit};
use datafusion_physical_expr::utils::collect_columns;
use datafusion_physical_expr::{ScalarFunctionExpr, split_conjunction};
use datafusion_physical_plan::joins::utils::JoinFilter;

use super::definition::Expression;

/// An expression over the columns of one input. It may fail.
#[derive(Clone)]
pub(super) struct Operand {
    pub(super) value: Expression,
    /// A condition that admits a row of this input whatever its value, as in `last IS NULL OR time < last`.
    pub(super) exemption: Option<Expression>,
}

#[derive(Clone)]
pub(super) struct Inequality {
    pub(super) build: Operand,
    pub(super) probe: Operand,
    /// Whether the value of the build side must be the smaller one.
    pub(super) is_less: bool,
    pub(super) is_strict: bool,
}

/// The inequalities that an index evaluates.
#[derive(Clone)]
pub(super) struct Inequalities {
    /// At least one. They share the value of the build side by which its rows are sorted.
    pub(super) sorted: Vec<Inequality>,
    /// One on another value.
    pub(super) second: Option<Inequality>,
    /// Whether the join has no further condition, and no exemption.
    pub(super) are_all: bool,
}

impl Inequalities {
    pub(super) fn of(filter: &JoinFilter) -> Option<Self> {
        let conditions = conditions(filter.expression())?;
        let mut all: Vec<_> = conditions.iter().filter_map(|part| Inequality::of(part.as_ref()?, filter)).collect();

        let has_opposite =
            |one: &Inequality| all.iter().any(|other| other.shares_order(one) && other.is_less != one.is_less);
        let rank = |one: &Inequality| (one.has_exemption(), !has_opposite(one), !one.is_less);
        let first = all.remove((0..all.len()).min_by_key(|at| rank(&all[*at]))?);
        let (mut sorted, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|one| one.shares_order(&first));
        sorted.insert(0, first);

        let second = others.into_iter().min_by_key(|one| one.is_less);
        let exact = sorted.iter().chain(&second).filter(|one| !one.has_exemption()).count();
        Some(Self { are_all: exact == conditions.len(), sorted, second })
    }
}

impl Inequality {
    pub(super) fn has_exemption(&self) -> bool {
        self.build.exemption.is_some() || self.probe.exemption.is_some()
    }

    fn shares_order(&self, other: &Self) -> bool {
        self.build.value.eq(&other.build.value) && self.build.exemption.is_none() && other.build.exemption.is_none()
    }

    /// `exemption OR comparison`. It is not strict, so that an extreme value can stand for an exempt row.
    fn with_exemption(exemption: &Expression, comparison: &Expression, filter: &JoinFilter) -> Option<Self> {
        let mut own = Self::of(comparison, filter).filter(|own| !own.has_exemption())?;
        own.build.exemption = over(exemption, JoinSide::Left, filter);
        own.probe.exemption = over(exemption, JoinSide::Right, filter);
        own.has_exemption().then_some(Self { is_strict: false, ..own })
    }

    fn of(condition: &Expression, filter: &JoinFilter) -> Option<Self> {
        let comparison = condition.downcast_ref::<BinaryExpr>()?;
        let (left, operator, right) = (comparison.left(), *comparison.op(), comparison.right());
        if operator == Operator::Or {
            return Self::with_exemption(left, right, filter).or_else(|| Self::with_exemption(right, left, filter));
        }
        let [left_type, right_type] = [left, right].map(|operand| operand.data_type(filter.schema()).ok());
        let is_plain =
            |value: &DataType| !value.is_nested() && !matches!(value, DataType::Null | DataType::Dictionary(..));
        if left_type != right_type || !is_plain(&left_type?) {
            return None;
        }

        [(left, operator, right), (right, operator.swap()?, left)].into_iter().find_map(|(build, operator, probe)| {
            let (is_less, is_strict) = match operator {
                Operator::Lt | Operator::LtEq => (true, operator == Operator::Lt),
                Operator::Gt | Operator::GtEq => (false, operator == Operator::Gt),
                _ => return None,
            };
            let operand = |value, side| Some(Operand { value: over(value, side, filter)?, exemption: None });
            let (build, probe) = (operand(build, JoinSide::Left)?, operand(probe, JoinSide::Right)?);
            Some(Self { build, probe, is_less, is_strict })
        })
    }
}

/// The conjuncts of a filter, with `None` for those that must be evaluated only once. `None` if it is not deterministic.
fn conditions(filter: &Expression) -> Option<Vec<Option<Expression>>> {
    let effects = effects_of(filter);
    let call = filter.downcast_ref::<ScalarFunctionExpr>();
    let ordered = call.and_then(|call| Compiled::of(call.fun())).filter(|compiled| compiled.kind == Kind::And);
    let Some((call, ordered)) = call.zip(ordered) else {
        return effects.is_repeatable().then(|| split_conjunction(filter).into_iter().cloned().map(Some).collect());
    };

    let mut conditions = Vec::new();
    for (part, source) in ordered.parts().iter().zip(&ordered.sources) {
        if !Effects::of(source).is_repeatable() {
            conditions.push(None);
            continue;
        }
        let part = with_columns(without_is_true(part), &|column| Arc::clone(&call.args()[column.index()]))?;
        conditions.extend(split_conjunction(&part).into_iter().cloned().map(Some));
    }
    effects.is_deterministic().then_some(conditions)
}

fn without_is_true(condition: &Expression) -> &Expression {
    match condition.downcast_ref::<BinaryExpr>() {
        Some(test) if *test.op() == Operator::IsNotDistinctFrom && test.right().eq(&lit(true)) => test.left(),
        _ => condition,
    }
}

/// An operand over the columns of one input. `None` if it reads no column, or one of the other input.
fn over(operand: &Expression, side: JoinSide, filter: &JoinFilter) -> Option<Expression> {
    let source = |column: &Column| &filter.column_indices()[column.index()];
    let columns = collect_columns(operand);
    if columns.is_empty() || columns.iter().any(|column| source(column).side != side) {
        return None;
    }
    with_columns(operand, &|column| Arc::new(Column::new(column.name(), source(column).index)))
}

fn with_columns(value: &Expression, replaced: &dyn Fn(&Column) -> Expression) -> Option<Expression> {
    let changed = Arc::clone(value)
        .transform_up(|part| Ok(part.downcast_ref().map(replaced).map_or(Transformed::no(part), Transformed::yes)));
    Some(changed.ok()?.data)
}
