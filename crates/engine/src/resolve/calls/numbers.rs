//! Functions of numbers whose type depends on their arguments.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;

use super::super::coerce::as_decimal;
use super::super::scope::{Scope, Typed};
use super::Args;
use crate::SparkError;
use crate::functions::math;
use crate::functions::table::Nulls;

/// The type of a decimal rounded to a scale: rounding up may take one more digit.
fn rounded_type(precision: u8, scale: i8, places: i64) -> DataType {
    let (precision, scale) = (i64::from(precision), i64::from(scale));
    let whole = precision - scale + 1;
    let (precision, scale) =
        if places < 0 { (whole.max(1 - places), 0) } else { (whole + scale.min(places), scale.min(places)) };
    DataType::Decimal128(u8::try_from(precision.min(38)).unwrap_or(38), i8::try_from(scale).unwrap_or(38))
}

impl Scope<'_> {
    pub(super) fn of_numbers(&self, args: &mut Args<'_>) -> Result<Option<Typed>, SparkError> {
        Ok(Some(match (args.name, args.count) {
            ("e", 0) => Typed::literal(ScalarValue::Float64(Some(std::f64::consts::E))),
            ("pi", 0) => Typed::literal(ScalarValue::Float64(Some(std::f64::consts::PI))),
            ("log", 1) => return self.call("ln", args.rest(), args.whole).map(Some),
            ("round" | "bround", 2) => {
                let name = if args.name == "round" { "round" } else { "bround" };
                let value = self.number(args.next()?, args)?;
                let places = self.places(args)?;
                let returns = match value.data_type {
                    DataType::Decimal128(precision, scale) => rounded_type(precision, scale, places),
                    ref other => other.clone(),
                };
                let places = Typed::literal(ScalarValue::Int32(Some(i32::try_from(places).unwrap_or(0))));
                self.run(name, math::round, Nulls::Given, returns, vec![value.expr, places.expr])
            }
            ("ceil" | "floor", 1 | 2) => {
                let name = if args.name == "ceil" { "ceil" } else { "floor" };
                let mut value = self.number(args.next()?, args)?;
                if args.count == 2 && !matches!(value.data_type, DataType::Decimal128(..)) {
                    // With a scale only decimals are taken, others are cast to one.
                    let (precision, scale) = as_decimal(&value.data_type).unwrap_or(match value.data_type {
                        DataType::Float32 => (14, 7),
                        _ => (30, 15),
                    });
                    value = self.cast(value, &DataType::Decimal128(precision, scale))?;
                }
                if value.data_type.is_integer() {
                    return self.cast(value, &DataType::Int64).map(Some);
                }
                let places = if args.count == 2 { Some(self.places(args)?) } else { None };
                let returns = match (&value.data_type, places) {
                    (DataType::Decimal128(precision, scale), places) => {
                        rounded_type(*precision, *scale, places.unwrap_or(0))
                    }
                    _ => DataType::Int64,
                };
                let mut exprs = vec![value.expr];
                exprs.extend(
                    places.map(|p| Typed::literal(ScalarValue::Int32(Some(i32::try_from(p).unwrap_or(0)))).expr),
                );
                self.run(name, math::ceil, Nulls::Given, returns, exprs)
            }
            ("bit_get", 2) => {
                let shifted = self.call("shiftright", args.rest(), args.whole)?;
                let one = Typed::literal(ScalarValue::Int32(Some(1)));
                let bit = self.call("&", vec![shifted, one], args.whole)?;
                self.cast_by(bit, &DataType::Int8, false)?
            }
            ("shiftleft" | "shiftright" | "shiftrightunsigned", 2) => {
                let (value, by) = (args.next()?, self.cast(args.next()?, &DataType::Int32)?);
                let value =
                    if value.data_type == DataType::Int64 { value } else { self.cast(value, &DataType::Int32)? };
                let name = match args.name {
                    "shiftleft" => "shiftleft",
                    "shiftright" => "shiftright",
                    _ => "shiftrightunsigned",
                };
                self.run(name, math::shift, Nulls::Given, value.data_type.clone(), vec![value.expr, by.expr])
            }
            ("abs", 1) => {
                let value = args.next()?;
                let value = if value.is_text() { self.cast(value, &DataType::Float64)? } else { value };
                self.run("abs", math::abs, Nulls::Given, value.data_type.clone(), vec![value.expr])
            }
            ("nanvl", 2) => {
                let float = |t: &DataType| t == &DataType::Float32;
                let (value, other) = (args.next()?, args.next()?);
                let to = if float(&value.data_type) && float(&other.data_type) {
                    DataType::Float32
                } else {
                    DataType::Float64
                };
                let exprs = vec![self.cast(value, &to)?.expr, self.cast(other, &to)?.expr];
                self.run("nanvl", math::nanvl, Nulls::Given, to, exprs)
            }
            ("rand" | "randn", 0) => {
                #[allow(clippy::cast_possible_truncation, reason = "any bits will do")]
                let seed = uuid::Uuid::new_v4().as_u128() as i64;
                return self
                    .call(args.name, vec![Typed::literal(ScalarValue::Int64(Some(seed)))], args.whole)
                    .map(Some);
            }
            ("spark_partition_id", 0) => Typed::literal(ScalarValue::Int32(Some(0))),
            _ => return Ok(None),
        }))
    }

    /// The argument as a number of whichever kind it is; text as a DOUBLE.
    fn number(&self, value: Typed, args: &Args<'_>) -> Result<Typed, SparkError> {
        match &value.data_type {
            t if t.is_numeric() => Ok(value),
            DataType::Null => self.cast(value, &DataType::Float64),
            _ if value.is_text() => self.cast(value, &DataType::Float64),
            other => Err(args.refuse("first", "\"NUMERIC\"", other)),
        }
    }

    /// The number of places after the point, which must be constant since the type depends on it.
    fn places(&self, args: &mut Args<'_>) -> Result<i64, SparkError> {
        let places = args.next()?;
        places.as_integer().ok_or_else(|| {
            SparkError::analysis(
                "DATATYPE_MISMATCH.NON_FOLDABLE_INPUT",
                "42K09",
                format!("Cannot resolve \"{}\" due to data type mismatch: the input `scale` should be a foldable \"INT\" expression.", args.sql()),
            )
        })
    }
}
