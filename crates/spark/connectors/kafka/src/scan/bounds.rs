//! The offsets and timestamps that the filters of a scan allow in one partition. Bounds may be wider than the filters,
//! which are evaluated again above the scan.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

/// Both ends are included.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interval {
    pub(super) min: i64,
    pub(super) max: i64,
}

impl Interval {
    const ALL: Self = Self { min: i64::MIN, max: i64::MAX };

    fn compared(op: Operator, value: i64) -> Self {
        match op {
            Operator::Eq | Operator::IsNotDistinctFrom => Self { min: value, max: value },
            Operator::Lt => Self { max: value.saturating_sub(1), ..Self::ALL },
            Operator::LtEq => Self { max: value, ..Self::ALL },
            Operator::Gt => Self { min: value.saturating_add(1), ..Self::ALL },
            Operator::GtEq => Self { min: value, ..Self::ALL },
            _ => Self::ALL,
        }
    }

    fn and(self, other: Self) -> Option<Self> {
        Some(Self { min: self.min.max(other.min), max: self.max.min(other.max) }).filter(|both| both.min <= both.max)
    }

    fn or(self, other: Self) -> Self {
        Self { min: self.min.min(other.min), max: self.max.max(other.max) }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) offset: Interval,
    pub(super) timestamp_us: Interval,
}

impl Bounds {
    const ALL: Self = Self { offset: Interval::ALL, timestamp_us: Interval::ALL };

    /// None if no record of the partition passes all filters.
    pub(super) fn of<'a>(filters: impl IntoIterator<Item = &'a Expr>, partition: i32) -> Option<Self> {
        filters.into_iter().try_fold(Self::ALL, |all, filter| all.and(Self::of_filter(filter, partition)?))
    }

    fn of_filter(filter: &Expr, partition: i32) -> Option<Self> {
        match filter {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => Self::of([&**left, right], partition),
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                [left, right].into_iter().filter_map(|side| Self::of_filter(side, partition)).reduce(Self::or)
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => Self::compared(left, *op, right, partition),
            Expr::InList(list) if !list.negated => {
                let equal = |value| Self::compared(&list.expr, Operator::Eq, value, partition);
                list.list.iter().filter_map(equal).reduce(Self::or)
            }
            _ => Some(Self::ALL),
        }
    }

    /// The optimizer has folded constants and moved them to the right.
    fn compared(column: &Expr, op: Operator, value: &Expr, partition: i32) -> Option<Self> {
        let (Expr::Column(column), Expr::Literal(value, _)) = (column, value) else { return Some(Self::ALL) };
        match (column.name.as_str(), value) {
            ("partition", ScalarValue::Int32(Some(value))) => {
                let Interval { min, max } = Interval::compared(op, (*value).into());
                let is_excluded = op == Operator::NotEq && *value == partition;
                ((min..=max).contains(&partition.into()) && !is_excluded).then_some(Self::ALL)
            }
            ("offset", ScalarValue::Int64(Some(value))) => {
                Some(Self { offset: Interval::compared(op, *value), ..Self::ALL })
            }
            ("timestamp", ScalarValue::TimestampMicrosecond(Some(value), Some(_))) => {
                Some(Self { timestamp_us: Interval::compared(op, *value), ..Self::ALL })
            }
            _ => Some(Self::ALL),
        }
    }

    fn and(self, other: Self) -> Option<Self> {
        Some(Self { offset: self.offset.and(other.offset)?, timestamp_us: self.timestamp_us.and(other.timestamp_us)? })
    }

    fn or(self, other: Self) -> Self {
        Self { offset: self.offset.or(other.offset), timestamp_us: self.timestamp_us.or(other.timestamp_us) }
    }
}
