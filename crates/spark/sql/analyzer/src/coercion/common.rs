//! The common type of two types.

use std::sync::Arc;

use andiron_functions::scalar::intervals::is_interval;
use andiron_functions::scalar::table::{has_nullable_values, map_with, pair_of};
use andiron_values::SparkError;
use andiron_values::collation::is_collated;
use andiron_values::types::{self, is_bytes, is_text};
use arrow::datatypes::{DataType, Field, Fields, TimeUnit};

use crate::coercion::decimals::as_decimal;
use crate::coercion::errors::operand_mismatch;

/// The precedence of a numeric type for widening.
fn rank(data_type: &DataType) -> Option<u8> {
    Some(match data_type {
        DataType::Int8 => 1,
        DataType::Int16 => 2,
        DataType::Int32 => 3,
        DataType::Int64 => 4,
        DataType::Float32 => 6,
        DataType::Float64 => 7,
        _ => return None,
    })
}

/// Spark's tightest common type, which does not promote to or from strings.
pub fn tightest(a: &DataType, b: &DataType) -> Option<DataType> {
    common_type(a, b, &tightest_leaf)
}

/// Whether two types have a common type that leaves every decimal unchanged.
pub fn has_exact_common_type(a: &DataType, b: &DataType) -> bool {
    let leaf = |a: &DataType, b: &DataType| {
        tightest_leaf(a, b).filter(|common| {
            [a, b].into_iter().all(|data_type| data_type == common || !matches!(data_type, DataType::Decimal128(..)))
        })
    };
    common_type(a, b, &leaf).is_some()
}

/// The common type of nested types; `leaf` finds it for the other types.
fn common_type(
    a: &DataType,
    b: &DataType,
    leaf: &dyn Fn(&DataType, &DataType) -> Option<DataType>,
) -> Option<DataType> {
    let inner = |a: &DataType, b: &DataType| common_type(a, b, leaf);
    // A decimal that loses integral digits in the common type can become null.
    let element = |x: &DataType, y: &DataType, nullable: bool| {
        let whole_digits = |data_type: &DataType| as_decimal(data_type).map(|(p, s)| p.saturating_sub_signed(s));
        let common = inner(x, y)?;
        let overflows =
            matches!(common, DataType::Decimal128(..)) && whole_digits(&common) < whole_digits(x).max(whole_digits(y));
        Some((common, nullable || overflows))
    };
    let field = |name: &str, x: &Field, y: &Field| {
        let (common, nullable) = element(x.data_type(), y.data_type(), x.is_nullable() || y.is_nullable())?;
        Some(Field::new(name, common, nullable))
    };

    match (a, b) {
        _ if a == b => Some(a.clone()),
        _ if types::is_variant(a) || types::is_variant(b) => leaf(a, b),
        _ if is_collated(a) || is_collated(b) => leaf(a, b),
        (DataType::List(x), DataType::List(y)) => Some(DataType::List(Arc::new(field("element", x, y)?))),
        (DataType::Map(..), DataType::Map(..)) => {
            let ((k1, v1), (k2, v2)) = (pair_of(a), pair_of(b));
            let (value, nullable) = element(&v1, &v2, has_nullable_values(a) || has_nullable_values(b))?;
            Some(map_with(inner(&k1, &k2)?, value, nullable))
        }
        (DataType::Struct(x), DataType::Struct(y)) if x.len() == y.len() => {
            let fields = x.iter().zip(y).map(|(x, y)| field(x.name(), x, y));
            Some(DataType::Struct(fields.collect::<Option<Fields>>()?))
        }
        _ => leaf(a, b),
    }
}

fn tightest_leaf(a: &DataType, b: &DataType) -> Option<DataType> {
    match (a, b) {
        (DataType::Null, other) | (other, DataType::Null) => return Some(other.clone()),
        (a, b) if is_text(a) && is_text(b) => return Some(DataType::Utf8View),
        (a, b) if is_bytes(a) && is_bytes(b) => return Some(DataType::BinaryView),
        _ => {}
    }

    if let (Some(ra), Some(rb)) = (rank(a), rank(b)) {
        return Some(if ra >= rb { a.clone() } else { b.clone() });
    }

    match (a, b) {
        (DataType::Decimal128(..), other) | (other, DataType::Decimal128(..)) if other.is_floating() => {
            Some(DataType::Float64)
        }
        (DataType::Decimal128(..), _) | (_, DataType::Decimal128(..)) => {
            let ((p1, s1), (p2, s2)) = (as_decimal(a)?, as_decimal(b)?);
            let scale = s1.max(s2);
            let integer_digits = (i16::from(p1) - i16::from(s1)).max(i16::from(p2) - i16::from(s2));
            let precision = u8::try_from((integer_digits + i16::from(scale)).min(38)).ok()?;
            Some(DataType::Decimal128(precision, scale))
        }
        (DataType::Duration(_), DataType::Duration(_)) => Some(DataType::Duration(TimeUnit::Microsecond)),
        (DataType::Date32, DataType::Timestamp(..)) => Some(b.clone()),
        (DataType::Timestamp(..), DataType::Date32) => Some(a.clone()),
        (DataType::Timestamp(..), DataType::Timestamp(..)) => {
            Some(DataType::Timestamp(TimeUnit::Microsecond, Some(types::UTC.into())))
        }
        _ => None,
    }
}

/// The settings on which common types depend.
#[derive(Debug, Clone, Copy)]
pub struct Coercion {
    pub ansi: bool,
    pub spark_4: bool,
}

impl Coercion {
    /// The common type of two types. `with_text` allows promotion between strings and other types.
    pub fn wider_type(self, a: &DataType, b: &DataType, with_text: bool) -> Option<DataType> {
        common_type(a, b, &|a, b| {
            let other = if is_text(a) { b } else { a };
            match tightest(a, b) {
                Some(DataType::Float32) if self.ansi && (a.is_integer() || b.is_integer()) => Some(DataType::Float64),
                // Spark 4 gives up fractional digits rather than integral ones.
                Some(DataType::Decimal128(38, scale)) if self.spark_4 => {
                    let max_scales = [a, b].into_iter().filter_map(as_decimal).map(|(p, s)| 38 - p as i8 + s);
                    Some(DataType::Decimal128(38, max_scales.fold(scale, i8::min)))
                }
                Some(common) => Some(common),
                None if !with_text || !(is_text(a) || is_text(b)) || types::is_complex(other) => None,
                None if !self.ansi => (other != &DataType::Boolean && !is_bytes(other)).then_some(DataType::Utf8View),
                None if other.is_integer() => Some(DataType::Int64),
                None if other.is_numeric() => Some(DataType::Float64),
                None => (!is_interval(other)).then(|| other.clone()),
            }
        })
    }

    pub fn comparison_type(self, a: &DataType, b: &DataType) -> Option<DataType> {
        if let Some(common) = self.wider_type(a, b, false) {
            return Some(common);
        }

        let (text, other) = if is_text(a) { (a, b) } else { (b, a) };
        if !is_text(text) {
            return match (a, b) {
                // Spark compares a Boolean with a number as that number's type.
                (DataType::Boolean, n) | (n, DataType::Boolean) if n.is_numeric() && !self.ansi => Some(n.clone()),
                _ => None,
            };
        }

        match other {
            o if o.is_integer() && self.ansi => Some(DataType::Int64),
            o if o.is_integer() || o.is_floating() => Some(if self.ansi { DataType::Float64 } else { o.clone() }),
            DataType::Decimal128(..) => Some(DataType::Float64),
            DataType::Date32 | DataType::Timestamp(..) | DataType::Boolean => Some(other.clone()),
            o if is_bytes(o) => Some(o.clone()),
            _ => None,
        }
    }

    /// The error for the operands of arithmetic. It names their types after the casts that Spark tries first.
    pub fn operand_error(self, sql: &str, left: &DataType, right: &DataType) -> SparkError {
        let [left, right] = [left, right]
            .map(|data_type| if is_text(data_type) && !self.ansi { &DataType::Float64 } else { data_type });
        let has = |test: fn(&DataType) -> bool| test(left) || test(right);
        let is_promoted = has(is_text)
            || (has(|data_type| data_type == &DataType::Float64)
                && has(|data_type| matches!(data_type, DataType::Decimal128(..))));
        match self.wider_type(left, right, true).filter(|_| is_promoted) {
            Some(common) => operand_mismatch(sql, &common, &common),
            None => operand_mismatch(sql, left, right),
        }
    }
}
