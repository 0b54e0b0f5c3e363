//! Operators: of truth values, comparisons, arithmetic with Spark's types of results, times and intervals.

use arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{Expr, Operator, binary_expr};

use super::super::coerce::{as_decimal, sql_name, tightest};
use super::super::scope::{Scope, Typed};
use super::Args;
use crate::SparkError;
use crate::datetime::DAY_US;
use crate::functions::arithmetic::{Mode, Operator as Arithmetic};
use crate::functions::intervals;
use crate::functions::table::{Nulls, instant};
use crate::functions::udf::{ScalarKernel, SparkFunction};

fn truth(expr: Expr) -> Typed {
    Typed { expr, data_type: DataType::Boolean }
}

/// The operator of arithmetic that a name means.
fn arithmetic_of(name: &str) -> Option<Arithmetic> {
    Some(match name {
        "+" | "try_add" => Arithmetic::Add,
        "-" | "try_subtract" => Arithmetic::Subtract,
        "*" | "try_multiply" => Arithmetic::Multiply,
        "/" | "try_divide" => Arithmetic::Divide,
        "div" => Arithmetic::Whole,
        "%" | "try_mod" => Arithmetic::Remainder,
        "pmod" => Arithmetic::Modulus,
        _ => return None,
    })
}

fn is_interval(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Interval(_) | DataType::Duration(_))
}

fn is_time(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Date32 | DataType::Timestamp(..))
}

/// The type of a result of decimals, within 38 digits: what does not fit is taken from behind the point, down to six places.
fn decimal_type(operator: Arithmetic, (p1, s1): (i32, i32), (p2, s2): (i32, i32)) -> DataType {
    let larger = s1.max(s2);
    let (precision, scale) = match operator {
        Arithmetic::Add | Arithmetic::Subtract => ((p1 - s1).max(p2 - s2) + larger + 1, larger),
        Arithmetic::Multiply => (p1 + p2 + 1, s1 + s2),
        Arithmetic::Divide => {
            let scale = (s1 + p2 + 1).max(6);
            (p1 - s1 + s2 + scale, scale)
        }
        Arithmetic::Whole | Arithmetic::Remainder | Arithmetic::Modulus => ((p1 - s1).min(p2 - s2) + larger, larger),
    };
    let (precision, scale) =
        if precision <= 38 { (precision, scale) } else { (38, (38 - (precision - scale)).max(scale.min(6))) };
    DataType::Decimal128(u8::try_from(precision).unwrap_or(38), i8::try_from(scale).unwrap_or(38))
}

impl Scope<'_> {
    pub(super) fn operator(&self, args: &mut Args<'_>) -> Result<Option<Typed>, SparkError> {
        let sql = if matches!(args.count, 1..=3) { args.sql() } else { String::new() };
        if let (Some(operator), 2) = (arithmetic_of(args.name), args.count) {
            let mode = match args.name {
                name if name.starts_with("try_") => Mode::Try,
                _ if self.rules.ansi => Mode::Ansi,
                _ => Mode::Legacy,
            };
            return self.arithmetic(args.next()?, operator, args.next()?, mode, &sql).map(Some);
        }
        let comparison = match args.name {
            "==" | "=" => Some(Operator::Eq),
            "!=" | "<>" => Some(Operator::NotEq),
            "<" => Some(Operator::Lt),
            "<=" => Some(Operator::LtEq),
            ">" => Some(Operator::Gt),
            ">=" => Some(Operator::GtEq),
            "<=>" | "equal_null" => Some(Operator::IsNotDistinctFrom),
            _ => None,
        };
        if let (Some(operator), 2) = (comparison, args.count) {
            let compared = self.compare(args.next()?, operator, args.next()?, &sql)?;
            // The comparison that knows nulls is never null itself, which only this form says.
            return Ok(Some(match operator {
                Operator::IsNotDistinctFrom => truth(Expr::IsTrue(Box::new(compared.expr))),
                _ => compared,
            }));
        }
        Ok(Some(match (args.name, args.count) {
            ("and", 2) => truth(self.boolean(args.next()?, &sql)?.and(self.boolean(args.next()?, &sql)?)),
            ("or", 2) => truth(self.boolean(args.next()?, &sql)?.or(self.boolean(args.next()?, &sql)?)),
            ("not" | "!", 1) => truth(Expr::Not(Box::new(self.boolean(args.next()?, &sql)?))),
            ("between", 3) => {
                let (value, low, high) = (args.next()?, args.next()?, args.next()?);
                let above = self.compare(value.clone(), Operator::GtEq, low, &sql)?;
                let below = self.compare(value, Operator::LtEq, high, &sql)?;
                truth(above.expr.and(below.expr))
            }
            ("in", 1..) => self.is_in(args)?,
            ("&" | "|" | "^", 2) => {
                let operator = match args.name {
                    "&" => Operator::BitwiseAnd,
                    "|" => Operator::BitwiseOr,
                    _ => Operator::BitwiseXor,
                };
                let (left, right) = (args.next()?, args.next()?);
                let common = tightest(&left.data_type, &right.data_type).filter(DataType::is_integer);
                let Some(common) = common else { return Err(args.refuse("first", "\"INTEGRAL\"", &left.data_type)) };
                let (left, right) = (self.cast(left, &common)?, self.cast(right, &common)?);
                Typed { expr: binary_expr(left.expr, operator, right.expr), data_type: common }
            }
            ("+" | "positive", 1) => args.next()?,
            ("-" | "negative", 1) => {
                let value = args.next()?;
                let value = if value.is_text() { self.cast(value, &DataType::Float64)? } else { value };
                if !value.data_type.is_numeric() && !is_interval(&value.data_type) {
                    return Err(args.refuse("first", "(\"NUMERIC\" or \"INTERVAL\")", &value.data_type));
                }
                let returns = value.data_type.clone();
                self.run("negative", crate::functions::math::abs, Nulls::Given, returns, vec![value.expr])
            }
            _ => return Ok(None),
        }))
    }

    fn is_in(&self, args: &mut Args<'_>) -> Result<Typed, SparkError> {
        let values = args.rest();
        let mut target = values[0].data_type.clone();
        for value in &values[1..] {
            target = self.comparison_type(&target, &value.data_type).ok_or_else(|| {
                let sql = args.sql();
                SparkError::unexpected_input_type(&sql, "second", &sql_name(&target), &sql, &sql_name(&value.data_type))
            })?;
        }
        let mut values = values.into_iter().map(|v| self.cast(v, &target)).collect::<Result<Vec<_>, _>>()?;
        let value = values.remove(0);
        let list = values.into_iter().map(|v| v.expr).collect();
        Ok(truth(Expr::InList(InList { expr: Box::new(value.expr), list, negated: false })))
    }

    pub(crate) fn arithmetic(
        &self,
        left: Typed,
        operator: Arithmetic,
        right: Typed,
        mode: Mode,
        sql: &str,
    ) -> Result<Typed, SparkError> {
        let involved = |f: fn(&DataType) -> bool| f(&left.data_type) || f(&right.data_type);
        if involved(is_time) || involved(is_interval) {
            return self.time_arithmetic(left, operator, right, mode, sql);
        }
        let (left, right) =
            (self.as_number(&left, &right.data_type, sql)?, self.as_number(&right, &left.data_type, sql)?);
        let decimal = |t: &DataType| matches!(t, DataType::Decimal128(..));
        let floating = left.data_type.is_floating() || right.data_type.is_floating();
        if (decimal(&left.data_type) || decimal(&right.data_type)) && !floating {
            let (left, right) = (self.as_decimal(left)?, self.as_decimal(right)?);
            let size = |value: &Typed| match value.data_type {
                DataType::Decimal128(precision, scale) => (i32::from(precision), i32::from(scale)),
                _ => (38, 0),
            };
            let returns = match operator {
                Arithmetic::Whole => DataType::Int64,
                _ => decimal_type(operator, size(&left), size(&right)),
            };
            return Ok(calculated(operator, mode, left, right, returns));
        }
        let common = match operator {
            Arithmetic::Divide => DataType::Float64,
            Arithmetic::Whole => DataType::Int64,
            _ => tightest(&left.data_type, &right.data_type).unwrap_or(DataType::Float64),
        };
        let (left, right) = (self.cast(left, &common)?, self.cast(right, &common)?);
        let plain = match operator {
            Arithmetic::Add => Some(Operator::Plus),
            Arithmetic::Subtract => Some(Operator::Minus),
            Arithmetic::Multiply => Some(Operator::Multiply),
            _ => None,
        };
        // Where nothing can be refused, DataFusion's operators do the same and its optimiser knows them.
        if let Some(plain) = plain
            && (mode == Mode::Legacy || common.is_floating())
        {
            return Ok(Typed { expr: binary_expr(left.expr, plain, right.expr), data_type: common });
        }
        Ok(calculated(operator, mode, left, right, common))
    }

    /// Text and null as the kind of number that they meet.
    fn as_number(&self, value: &Typed, other: &DataType, sql: &str) -> Result<Typed, SparkError> {
        let target = match &value.data_type {
            t if t.is_numeric() => return Ok(value.clone()),
            DataType::Null if other.is_numeric() => other.clone(),
            DataType::Null => DataType::Float64,
            _ if value.is_text() && self.rules.ansi && other.is_integer() => DataType::Int64,
            _ if value.is_text() => DataType::Float64,
            other => return Err(SparkError::unexpected_input_type(sql, "first", "\"NUMERIC\"", sql, &sql_name(other))),
        };
        self.cast(value.clone(), &target)
    }

    /// A whole number as a decimal: a constant has as many digits as it needs, a column as many as its type.
    fn as_decimal(&self, value: Typed) -> Result<Typed, SparkError> {
        if let Some(constant) = value.as_integer() {
            let precision = u8::try_from(constant.unsigned_abs().to_string().len()).unwrap_or(20);
            return Ok(Typed::literal(ScalarValue::Decimal128(Some(i128::from(constant)), precision, 0)));
        }
        match as_decimal(&value.data_type) {
            Some((precision, scale)) => self.cast(value, &DataType::Decimal128(precision, scale)),
            None => Ok(value),
        }
    }

    fn time_arithmetic(
        &self,
        left: Typed,
        operator: Arithmetic,
        right: Typed,
        mode: Mode,
        sql: &str,
    ) -> Result<Typed, SparkError> {
        let minus = operator == Arithmetic::Subtract;
        let sum = minus || operator == Arithmetic::Add;
        let refused = || {
            let (l, r) = (sql_name(&left.data_type), sql_name(&right.data_type));
            SparkError::analysis(
                "DATATYPE_MISMATCH.BINARY_OP_DIFF_TYPES",
                "42K09",
                format!(
                    "Cannot resolve \"{sql}\" due to data type mismatch: the left and right operands of the binary operator have incompatible types (\"{l}\" and \"{r}\")."
                ),
            )
            .with("left", format!("\"{l}\""))
            .with("right", format!("\"{r}\""))
        };
        match (&left.data_type, &right.data_type) {
            (l, r) if sum && !is_interval(l) && is_interval(r) => self.moved(left, minus, right),
            (l, r) if sum && !minus && is_interval(l) && !is_interval(r) => self.moved(right, false, left),
            (l, r) if sum && is_interval(l) && is_interval(r) => {
                let common = match (l, r) {
                    (DataType::Duration(_), DataType::Duration(_)) => DataType::Duration(TimeUnit::Microsecond),
                    (DataType::Interval(IntervalUnit::YearMonth), DataType::Interval(IntervalUnit::YearMonth)) => {
                        l.clone()
                    }
                    _ => DataType::Interval(IntervalUnit::MonthDayNano),
                };
                let plain = if minus { Operator::Minus } else { Operator::Plus };
                let cast = |value: Typed| {
                    Expr::Cast(datafusion::logical_expr::Cast::new(Box::new(value.expr), common.clone()))
                };
                Ok(Typed { expr: binary_expr(cast(left), plain, cast(right)), data_type: common.clone() })
            }
            (l, r)
                if is_interval(l) && !is_time(r) && matches!(operator, Arithmetic::Multiply | Arithmetic::Divide) =>
            {
                let name = match (operator, mode) {
                    (Arithmetic::Divide, Mode::Try) => "try_interval_over",
                    (Arithmetic::Divide, _) => "interval_over",
                    _ => "interval_times",
                };
                let by = self.cast(right, &DataType::Float64)?;
                let returns = match l {
                    DataType::Duration(_) => DataType::Duration(TimeUnit::Microsecond),
                    other => other.clone(),
                };
                Ok(self.run(name, intervals::interval_scaled, Nulls::Always, returns, vec![left.expr, by.expr]))
            }
            (l, r) if is_interval(r) && !is_time(l) && operator == Arithmetic::Multiply => {
                self.time_arithmetic(right, operator, left, mode, sql)
            }
            // Days may be added to a date.
            (DataType::Date32, r) if sum && (r.is_integer() || r == &DataType::Null) => {
                self.call_named(if minus { "date_sub" } else { "date_add" }, vec![left, right])
            }
            (l, DataType::Date32) if l.is_integer() && operator == Arithmetic::Add => {
                self.call_named("date_add", vec![right, left])
            }
            (l, r) if minus && (is_time(l) || is_time(r)) => {
                let days = DataType::Duration(TimeUnit::Second);
                let local = DataType::Timestamp(TimeUnit::Microsecond, None);
                let (to, returns) = match (l, r) {
                    (DataType::Date32, r) if r == &DataType::Date32 || right.is_text() => (DataType::Date32, days),
                    (_, DataType::Date32) if left.is_text() => (DataType::Date32, days),
                    (DataType::Timestamp(_, None), DataType::Timestamp(_, None)) => {
                        (local, DataType::Duration(TimeUnit::Microsecond))
                    }
                    _ => (instant(), DataType::Duration(TimeUnit::Microsecond)),
                };
                let (left, right) = (self.cast(left, &to)?, self.cast(right, &to)?);
                Ok(self.run(
                    "time_between",
                    intervals::time_between,
                    Nulls::Given,
                    returns,
                    vec![left.expr, right.expr],
                ))
            }
            _ => Err(refused()),
        }
    }

    /// A date or timestamp and an interval. A date stays one if the interval has whole days.
    fn moved(&self, time: Typed, minus: bool, by: Typed) -> Result<Typed, SparkError> {
        let whole_days = match (&by.data_type, &by.expr) {
            (DataType::Duration(TimeUnit::Second) | DataType::Interval(_), _) => true,
            (_, Expr::Literal(ScalarValue::DurationMicrosecond(us), _)) => us.is_none_or(|us| us % DAY_US == 0),
            _ => false,
        };
        let time = match &time.data_type {
            DataType::Date32 if whole_days => time,
            DataType::Timestamp(..) => time,
            _ => self.cast(time, &instant())?,
        };
        let name = if minus { "time_minus" } else { "time_plus" };
        let returns = time.data_type.clone();
        Ok(self.run(name, intervals::plus_interval, Nulls::Given, returns, vec![time.expr, by.expr]))
    }

    /// A function of the tables, called by an operator.
    pub(crate) fn call_named(&self, name: &str, values: Vec<Typed>) -> Result<Typed, SparkError> {
        let whole = andiron_plan::spec::Expr::function(name, Vec::new());
        self.call(name, values, &whole)
    }
}

fn calculated(operator: Arithmetic, mode: Mode, left: Typed, right: Typed, returns: DataType) -> Typed {
    let kernel = ScalarKernel::Arithmetic(operator, mode);
    let expr = SparkFunction::call("arithmetic", kernel, returns.clone(), vec![left.expr, right.expr]);
    Typed { expr, data_type: returns }
}
