//! Finds out when a stored row can no longer match: the state watermark of each side.

use andiron_functions::scalar::arithmetic::Operator as Arithmetic;
use andiron_functions::scalar::compiled;
use andiron_functions::scalar::intervals::intervals;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_planner::streaming::event_time_delay;
use andiron_values::datetime::{DAY_US, SECOND_US};
use arrow::datatypes::{DataType, IntervalUnit};
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Join, Operator};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::condition::Condition;
use super::{LEFT, RIGHT, sides};

/// What limits the time for which one side keeps a row.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Bound {
    None,
    /// The key at this position is an event time. A row is evicted when the watermark reaches it.
    Key(usize),
    /// A row is evicted when the least of the limits reaches the event time in the column at this position.
    Range {
        column: usize,
        limits: Vec<Limit>,
    },
}

/// A comparison, solved for one side: a row can match only if its time is above the limit.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Limit {
    /// Whether the limit is relative to the watermark, which stands for the other side's time.
    is_relative: bool,
    /// A double, as in Spark, because constants may be fractions or overflow.
    #[serde(serialize_with = "to_bits", deserialize_with = "from_bits")]
    offset_us: f64,
    /// Whether a time equal to the limit matches too.
    is_inclusive: bool,
}

/// JSON has no infinity, and its parser may round.
fn to_bits<S: Serializer>(number: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    number.to_bits().serialize(serializer)
}

fn from_bits<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    u64::deserialize(deserializer).map(f64::from_bits)
}

impl Bound {
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::None => "never",
            Self::Key(_) => "by an event time in the keys",
            Self::Range { .. } => "by a range condition",
        }
    }

    /// The time up to which rows are evicted at this watermark.
    pub(super) fn state_watermark_ms(&self, watermark_ms: i64) -> Option<i64> {
        match self {
            Self::None => None,
            Self::Key(_) => Some(watermark_ms),
            Self::Range { limits, .. } => limits.iter().map(|limit| limit.at(watermark_ms)).min(),
        }
    }
}

impl Limit {
    fn at(&self, watermark_ms: i64) -> i64 {
        let base_us = if self.is_relative { watermark_ms as f64 * 1000.0 } else { 0.0 };
        (((base_us + self.offset_us) / 1000.0) as i64).saturating_sub(self.is_inclusive.into())
    }
}

/// The bounds of both sides, given the positions of their event time columns.
pub(super) fn of(join: &Join, condition: &Condition, event_times: &[Vec<usize>; 2]) -> [Bound; 2] {
    if let Some(key) = event_time_key(join, condition) {
        return [Bound::Key(key), Bound::Key(key)];
    }

    // Spark has moved the conditions on these sides into the inputs, even those that can fail.
    let is_filtered: [bool; 2] = join.join_type.on_lr_is_preserved().into();
    let staying =
        [LEFT, RIGHT].into_iter().filter(|side| !is_filtered[*side]).flat_map(|side| &condition.one_side[side]);
    [LEFT, RIGHT].map(|side| {
        let limits = limits(join, condition.pairs.iter().chain(staying.clone()), side);
        match event_times[side].first() {
            Some(&column) if !limits.is_empty() => Bound::Range { column, limits },
            _ => Bound::None,
        }
    })
}

/// The position of the first key that is an event time column, preferring the left side.
pub(super) fn event_time_key(join: &Join, condition: &Condition) -> Option<usize> {
    [LEFT, RIGHT].into_iter().find_map(|side| {
        condition.keys.iter().position(|key| {
            !key.is_null_safe && key.values[side].try_as_col().is_some_and(|column| is_event_time(join, side, column))
        })
    })
}

fn is_event_time(join: &Join, side: usize, column: &Column) -> bool {
    let input = sides(join)[side];
    input.schema().has_column(column) && event_time_delay(input, &column.name).is_some()
}

/// The limits that conjuncts set for one side. There are none unless the other side has a watermark.
pub(super) fn limits<'e>(join: &Join, conjuncts: impl Iterator<Item = &'e Expr>, side: usize) -> Vec<Limit> {
    if super::event_time_columns(sides(join)[1 - side]).is_empty() {
        return Vec::new();
    }
    conjuncts.filter_map(|conjunct| limit(join, conjunct, side)).collect()
}

/// Solves a comparison of the form `other + constants < own`. Like Spark 3.5, it takes any column of the side for its
/// event time, and accepts a comparison without the other side's time.
fn limit(join: &Join, conjunct: &Expr, side: usize) -> Option<Limit> {
    let (less, greater, is_inclusive) = match comparison(conjunct)? {
        (a, op @ (Operator::Lt | Operator::LtEq), b) => (a, b, op == Operator::LtEq),
        (a, op @ (Operator::Gt | Operator::GtEq), b) => (b, a, op == Operator::GtEq),
        _ => return None,
    };
    let mut difference = Sum::default();
    difference.add(less, false)?;
    difference.add(greater, true)?;

    let (own, other): (Vec<_>, Vec<_>) =
        difference.columns.into_iter().partition(|(column, _)| sides(join)[side].schema().has_column(column));
    let is_relative = match (own.as_slice(), other.as_slice()) {
        ([(_, true)], []) => false,
        ([(_, true)], [(time, false)]) if is_event_time(join, 1 - side, time) => true,
        _ => return None,
    };
    Some(Limit { is_relative, offset_us: difference.constant_us, is_inclusive })
}

fn comparison(expr: &Expr) -> Option<(&Expr, Operator, &Expr)> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => Some((left, *op, right)),
        Expr::Not(inner) => comparison(inner).and_then(|(left, op, right)| Some((left, op.negate()?, right))),
        _ => None,
    }
}

/// A sum of columns and constants. Numbers count as seconds.
#[derive(Default)]
struct Sum<'e> {
    /// Each column, and whether it is subtracted.
    columns: Vec<(&'e Column, bool)>,
    constant_us: f64,
}

impl<'e> Sum<'e> {
    /// Adds or subtracts an expression. `None` if it is no such sum.
    fn add(&mut self, expr: &'e Expr, minus: bool) -> Option<()> {
        if !expr.any_column_refs() && !expr.is_volatile() {
            let us = microseconds(&compiled::constant(expr.clone()).ok()?)?;
            self.constant_us += if minus { -us } else { us };
            return Some(());
        }

        match expr {
            Expr::Column(column) => self.columns.push((column, minus)),
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Plus | Operator::Minus), right }) => {
                self.add(left, minus)?;
                self.add(right, minus != (*op == Operator::Minus))?;
            }
            Expr::Cast(cast) if keeps_time(cast.field.data_type()) => self.add(&cast.expr, minus)?,
            Expr::ScalarFunction(call) => self.add_call(call, minus)?,
            _ => return None,
        }
        Some(())
    }

    fn add_call(&mut self, call: &'e ScalarFunction, minus: bool) -> Option<()> {
        let subtracts = match (SparkFunction::kernel_of(call)?, call.name()) {
            (ScalarKernel::Cast(to, _), _) if keeps_time(to) => false,
            (ScalarKernel::Arithmetic(Arithmetic::Add, _), _) => false,
            (ScalarKernel::Arithmetic(Arithmetic::Subtract, _), _) => true,
            (ScalarKernel::Table(kernel), name @ ("+" | "-")) if kernel.id == KernelId::PlusInterval => name == "-",
            (ScalarKernel::Table(_), "normalize" | "nullable" | "not_null") => false,
            (ScalarKernel::Table(_), "negative") => return self.add(call.args.first()?, !minus),
            _ => return None,
        };

        let (first, rest) = call.args.split_first()?;
        self.add(first, minus)?;
        rest.iter().try_for_each(|operand| self.add(operand, minus != subtracts))
    }
}

/// Whether a cast to this type still stands for the same point in time.
fn keeps_time(to: &DataType) -> bool {
    to.is_numeric() || matches!(to, DataType::Timestamp(_, Some(_)))
}

/// A constant in microseconds. Months have no fixed length.
fn microseconds(value: &ScalarValue) -> Option<f64> {
    match value.data_type() {
        _ if value.is_null() => None,
        DataType::Duration(_) | DataType::Interval(IntervalUnit::MonthDayNano) => {
            let (months, days, us) = *intervals(&value.to_array().ok()?).ok()?.first()?;
            (months == 0).then_some(days as f64 * DAY_US as f64 + us as f64)
        }
        _ => match (value, value.cast_to(&DataType::Float64)) {
            (ScalarValue::TimestampMicrosecond(us, Some(_)), _) => us.map(|us| us as f64),
            (_, Ok(ScalarValue::Float64(seconds))) if value.data_type().is_numeric() => {
                seconds.map(|seconds| seconds * SECOND_US as f64)
            }
            _ => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(limits: Vec<Limit>) -> Bound {
        Bound::Range { column: 0, limits }
    }

    #[test]
    fn the_least_limit_is_the_state_watermark() {
        let relative = |offset_us, is_inclusive| Limit { is_relative: true, offset_us, is_inclusive };
        assert_eq!(range(vec![relative(-5e6, true)]).state_watermark_ms(20_000), Some(14_999));
        assert_eq!(range(vec![relative(-5e6, false), relative(0.0, true)]).state_watermark_ms(20_000), Some(15_000));
        assert_eq!(range(vec![relative(-1e300, true)]).state_watermark_ms(20_000), Some(i64::MIN));
    }

    #[test]
    fn constants_are_seconds_or_intervals_without_months() {
        assert_eq!(microseconds(&ScalarValue::Int32(Some(2))), Some(2e6));
        assert_eq!(microseconds(&ScalarValue::DurationSecond(Some(86_400))), Some(8.64e10));
        assert_eq!(microseconds(&ScalarValue::new_interval_mdn(0, 1, 5_000)), Some(8.64e10 + 5.0));
        assert_eq!(microseconds(&ScalarValue::new_interval_mdn(1, 0, 0)), None);
        assert_eq!(microseconds(&ScalarValue::from("5")), None);
    }
}
