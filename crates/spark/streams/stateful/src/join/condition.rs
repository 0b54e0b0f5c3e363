//! Splits a join's condition into equality keys, conditions on one side, and conditions on pairs of rows.

use andiron_functions::scalar::effects::{Effects, has_subquery};
use andiron_values::SparkError;
use datafusion::common::NullEquality;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Join, LogicalPlan, Operator, binary_expr};

use super::{LEFT, RIGHT, sides};

/// An equality between a value of the left row and a value of the right row.
pub(super) struct Key {
    pub(super) values: [Expr; 2],
    pub(super) is_null_safe: bool,
}

#[derive(Default)]
pub(super) struct Condition {
    pub(super) keys: Vec<Key>,
    /// The conjuncts that need only the row of one side.
    pub(super) one_side: [Vec<Expr>; 2],
    /// The conjuncts that need both rows, or are not deterministic.
    pub(super) pairs: Vec<Expr>,
}

impl Condition {
    pub(super) fn of(join: &Join) -> Result<Self, SparkError> {
        let mut condition = Self::default();
        for conjunct in conjuncts(join) {
            if has_subquery(&conjunct) {
                return Err(SparkError::unsupported("a subquery in the condition of a join of two streams"));
            }

            let side = sides(join).into_iter().position(|input| is_over(&conjunct, input));
            match (key(&conjunct, join), side) {
                (Some(key), _) => condition.keys.push(key),
                (None, Some(side)) if Effects::of(&conjunct).is_deterministic() => {
                    condition.one_side[side].push(conjunct);
                }
                _ => condition.pairs.push(conjunct),
            }
        }
        Ok(condition)
    }

    /// All conjuncts but the keys.
    pub(super) fn others(&self) -> impl Iterator<Item = &Expr> {
        self.pairs.iter().chain(self.one_side.iter().flatten())
    }
}

/// The conjuncts of a join's whole condition, including the keys that DataFusion has extracted.
pub(super) fn conjuncts(join: &Join) -> Vec<Expr> {
    let equals = match join.null_equality {
        NullEquality::NullEqualsNothing => Operator::Eq,
        NullEquality::NullEqualsNull => Operator::IsNotDistinctFrom,
    };
    let keys = join.on.iter().map(|(left, right)| binary_expr(left.clone(), equals, right.clone()));
    keys.chain(join.filter.iter().flat_map(split_conjunction).cloned()).collect()
}

/// Whether a plan has all columns that an expression refers to.
pub(super) fn is_over(expr: &Expr, plan: &LogicalPlan) -> bool {
    expr.column_refs().into_iter().all(|column| plan.schema().has_column(column))
}

fn key(conjunct: &Expr, join: &Join) -> Option<Key> {
    let (a, op, b) = match conjunct {
        // The resolver wraps `<=>` to declare that it is never null.
        Expr::IsTrue(inner) => return key(inner, join),
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Eq | Operator::IsNotDistinctFrom), right }) => {
            (&**left, *op, &**right)
        }
        _ => return None,
    };

    let is_of = |value: &Expr, side: usize| value.any_column_refs() && is_over(value, sides(join)[side]);
    let values = [[a, b], [b, a]].into_iter().find(|[left, right]| is_of(left, LEFT) && is_of(right, RIGHT))?;
    Some(Key { values: values.map(Expr::clone), is_null_safe: op == Operator::IsNotDistinctFrom })
}
