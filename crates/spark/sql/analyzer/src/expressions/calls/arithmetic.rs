//! Arithmetic operators on numbers, dates, timestamps and intervals, with Spark's result types.

use andiron_functions::scalar::arithmetic::{Mode, Operator as Arithmetic};
use andiron_functions::scalar::intervals::{CALENDAR, DAY_TIME, WHOLE_DAYS, YEAR_MONTH, is_ansi_interval, is_interval};
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::properties::IntervalFields;
use andiron_functions::scalar::restrictions::{Checked, WrittenCall};
use andiron_functions::scalar::table::{Arg, Nulls, instant};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_values::settings::{self, SparkVersion};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Operator, binary_expr};

use super::super::scope::{Scope, Typed, is_text};
use super::{Args, Resolution, Rule, rule};
use crate::coercion::{TIMESTAMP_NTZ, decimal_for, decimal_type, tightest};

pub(super) const RULES: &[Rule] = &[
    rule(&["+"], 1..=2, arithmetic).restriction(check_added_days).interval_fields(IntervalFields::Sum),
    rule(&["-"], 1..=2, arithmetic).interval_fields(IntervalFields::Sum),
    rule(&["*", "/", "div", "pmod"], 2..=2, arithmetic),
    rule(&["%"], 2..=2, arithmetic).aliases(&["mod"]),
    rule(&["try_add", "try_subtract"], 2..=2, arithmetic).interval_fields(IntervalFields::Sum),
    rule(&["try_multiply", "try_divide", "try_mod"], 2..=2, arithmetic),
];

fn check_added_days(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [DataType::Date32, days] if is_text(days) => Err(call.wrong_type(1, "INT")),
        _ => Ok(()),
    }
}

fn is_time(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Date32 | DataType::Timestamp(..))
}

fn arithmetic(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    if args.count == 1 {
        return scope.call(if args.name == "-" { "negative" } else { "positive" }, args.rest(), args.call_expr);
    }

    let operator = match args.name {
        "+" | "try_add" => Arithmetic::Add,
        "-" | "try_subtract" => Arithmetic::Subtract,
        "*" | "try_multiply" => Arithmetic::Multiply,
        "/" | "try_divide" => Arithmetic::Divide,
        "div" => Arithmetic::Whole,
        "pmod" => Arithmetic::Modulus,
        _ => Arithmetic::Remainder,
    };

    let of_numbers = args.all(|data_type| !is_time(data_type) && !is_interval(data_type));
    let left = args.next()?;
    let right = args.next()?;
    let operation = Operation { scope, args, operator, mode: Mode::of(args.name, scope.rules.ansi) };
    match operator {
        _ if of_numbers => operation.of_numbers(left, right),
        Arithmetic::Add | Arithmetic::Subtract => operation.time_sum(left, right),
        _ => operation.interval_product(left, right),
    }
}

struct Operation<'a> {
    scope: &'a Scope<'a>,
    args: &'a Args<'a>,
    operator: Arithmetic,
    mode: Mode,
}

impl Operation<'_> {
    fn refuse(&self, left: &Typed, right: &Typed) -> Resolution {
        Err(self.scope.coercion().operand_error(&self.args.sql(), &left.data_type, &right.data_type))
    }

    fn nulls(&self) -> Nulls {
        if self.mode == Mode::Try { Nulls::Always } else { Nulls::Given }
    }

    /// The type to which an operand is cast. For strings and NULL it depends on the other operand.
    fn operand_type(&self, data_type: &DataType, other: &DataType) -> Option<DataType> {
        match data_type {
            _ if data_type.is_numeric() => Some(data_type.clone()),
            _ if is_text(data_type) && self.scope.rules.ansi && !other.is_numeric() => None,
            DataType::Null if other.is_numeric() => Some(other.clone()),
            DataType::Null if self.operator == Arithmetic::Whole => Some(DataType::Int64),
            _ if is_text(data_type) && self.scope.rules.ansi && other.is_integer() => Some(DataType::Int64),
            _ => (is_text(data_type) || data_type == &DataType::Null).then_some(DataType::Float64),
        }
    }

    fn of_numbers(&self, left: Typed, right: Typed) -> Resolution {
        let Self { scope, operator, mode, .. } = *self;
        let l = &left.data_type;
        let r = &right.data_type;
        let Some((l, r)) = self.operand_type(l, r).zip(self.operand_type(r, l)) else {
            return self.refuse(&left, &right);
        };
        if operator == Arithmetic::Whole && (l.is_floating() || r.is_floating()) {
            return self.refuse(&left, &right);
        }

        let l = if operator == Arithmetic::Divide && left.data_type.is_null() { DataType::Float64 } else { l };
        let left = scope.cast_with_mode(left, &l, mode == Mode::Ansi)?;
        let right = scope.cast_with_mode(right, &r, mode == Mode::Ansi)?;
        let common = match (operator, scope.wider_type(&l, &r, false).unwrap_or(DataType::Float64)) {
            (_, DataType::Decimal128(..)) => return self.of_decimals(left, right),
            (Arithmetic::Divide, _) => DataType::Float64,
            (Arithmetic::Whole, _) => DataType::Int64,
            (_, common) => common,
        };
        let left = scope.cast(left, &common)?;
        let right = scope.cast(right, &common)?;

        // DataFusion's operators wrap around like Spark's legacy mode.
        let plain = match (operator, mode == Mode::Legacy && common.is_integer()) {
            (Arithmetic::Add, true) => Operator::Plus,
            (Arithmetic::Subtract, true) => Operator::Minus,
            (Arithmetic::Multiply, true) => Operator::Multiply,
            _ => return Ok(self.call(left, right, common)),
        };
        Ok(Typed { expr: binary_expr(left.expr, plain, right.expr), data_type: common })
    }

    fn of_decimals(&self, left: Typed, right: Typed) -> Resolution {
        // An integer literal gets the precision that its value needs; a column gets that of its type.
        let decimal = |value: Typed, index: usize| {
            let is_literal = matches!(self.args.written(index), andiron_plan::spec::Expr::Literal(_));
            let to = match value.as_integer() {
                Some(n) if is_literal && value.data_type != DataType::Int8 => {
                    DataType::Decimal128(n.unsigned_abs().to_string().len() as u8, 0)
                }
                _ => decimal_for(&value.data_type),
            };
            self.scope.cast(value, &to)
        };
        let left = decimal(left, 0)?;
        let right = decimal(right, 1)?;

        let returns = match (&left.data_type, &right.data_type) {
            (&DataType::Decimal128(p1, s1), &DataType::Decimal128(p2, s2)) if self.operator != Arithmetic::Whole => {
                decimal_type(
                    self.operator,
                    (p1.into(), s1.into()),
                    (p2.into(), s2.into()),
                    self.scope.session.conf().value(settings::DECIMAL_PRECISION_LOSS),
                )
            }
            _ => DataType::Int64,
        };
        Ok(self.call(left, right, returns))
    }

    fn call(&self, left: Typed, right: Typed, returns: DataType) -> Typed {
        let kernel = ScalarKernel::Arithmetic(self.operator, self.mode);
        Typed {
            expr: SparkFunction::call("arithmetic", kernel, returns.clone(), vec![left.expr, right.expr]),
            data_type: returns,
        }
    }

    fn time_sum(&self, left: Typed, right: Typed) -> Resolution {
        let scope = self.scope;
        let minus = self.operator == Arithmetic::Subtract;
        let l = &left.data_type;
        let r = &right.data_type;
        if let Some(common) = tightest(l, r).filter(is_interval) {
            let values = vec![scope.cast(left, &common)?, scope.cast(right, &common)?];
            return scope.apply(self.args.name, KernelId::IntervalSum, self.nulls(), common, values);
        }

        match (l, r) {
            _ if is_interval(l) && r == &YEAR_MONTH && !minus => self.plus_interval(right, left),
            _ if is_interval(r) => self.plus_interval(left, right),
            _ if is_interval(l) && !minus => self.plus_interval(right, left),
            (DataType::Date32, DataType::Null) | (DataType::Null, DataType::Date32)
                if !minus && !scope.takes_null_for_days() =>
            {
                Ok(Typed::literal(ScalarValue::try_new_null(&instant())?))
            }
            (DataType::Date32, _) if !minus => scope.call("date_add", vec![left, right], self.args.call_expr),
            (_, DataType::Date32) if !minus => scope.call("date_add", vec![right, left], self.args.call_expr),
            (DataType::Date32, _) if r.is_numeric() || (r.is_null() && scope.takes_null_for_days()) => {
                scope.call("date_sub", vec![left, right], self.args.call_expr)
            }
            (_, DataType::Null) if !minus => scope.cast(right, l),
            _ if minus && !is_interval(l) => {
                let (to, returns) = match (l, r) {
                    (DataType::Timestamp(_, None), _) | (_, DataType::Timestamp(_, None)) => (TIMESTAMP_NTZ, DAY_TIME),
                    (DataType::Timestamp(..), _) | (_, DataType::Timestamp(..)) => (instant(), DAY_TIME),
                    _ => (DataType::Date32, WHOLE_DAYS),
                };
                if let Some(number) = [l, r].into_iter().find(|data_type| data_type.is_numeric()) {
                    return Err(self.args.refuse("TIMESTAMP", number));
                }
                if is_text(l) && returns == DAY_TIME && !scope.rules.ansi {
                    return Err(self.args.type_error_at(0, "TIMESTAMP", l));
                }
                let values = vec![scope.cast(left, &to)?, scope.cast(right, &to)?];
                let returns = if scope.session.conf().value(settings::LEGACY_INTERVAL) { CALENDAR } else { returns };
                scope.apply("time_between", KernelId::TimeBetween, self.nulls(), returns, values)
            }
            _ => self.refuse(&left, &right),
        }
    }

    /// Adds or subtracts an interval. A date stays a date unless the interval has fields below days; a string stays a
    /// string.
    fn plus_interval(&self, time: Typed, interval: Typed) -> Resolution {
        if interval.data_type == YEAR_MONTH && !is_time(&time.data_type) {
            return self.refuse(&time, &interval);
        }
        let was_text = time.is_text();
        let kind = if time.data_type == DataType::Date32 && interval.data_type != DAY_TIME {
            Arg::Date
        } else {
            Arg::AnyTimestamp
        };
        let time = self.scope.take(&mut self.args.with(vec![time]), kind)?;
        let result = self.scope.apply(
            self.args.name,
            KernelId::PlusInterval,
            self.nulls(),
            time.data_type.clone(),
            vec![time, interval],
        )?;
        if was_text { self.scope.to_text(result) } else { Ok(result) }
    }

    fn interval_product(&self, left: Typed, right: Typed) -> Resolution {
        let l = &left.data_type;
        let r = &right.data_type;
        match self.operator {
            Arithmetic::Whole if tightest(l, r).is_some_and(|common| is_ansi_interval(&common)) => {
                self.of_numbers(self.scope.amount(left), self.scope.amount(right))
            }
            Arithmetic::Multiply | Arithmetic::Divide if is_interval(l) => {
                let returns = if l == &WHOLE_DAYS { DAY_TIME } else { l.clone() };
                let nulls = if is_ansi_interval(l) { self.nulls() } else { Nulls::Always };
                let values = self.scope.take_all(&mut self.args.with(vec![left, right]), &[Arg::Any, Arg::Number])?;
                self.scope.apply(self.args.name, KernelId::IntervalScaled, nulls, returns, values)
            }
            Arithmetic::Multiply if is_interval(r) => self.interval_product(right, left),
            _ => self.refuse(&left, &right),
        }
    }
}

impl Scope<'_> {
    /// Whether a NULL that is added to a date or subtracted from it is a number of days, as before Spark 4.1.
    pub(crate) fn takes_null_for_days(&self) -> bool {
        self.session.conf().version() < SparkVersion { major: 4, minor: 1 }
    }

    /// Converts an ANSI interval to its number of months or microseconds. Other values are unchanged.
    pub(super) fn amount(&self, value: Typed) -> Typed {
        if !is_ansi_interval(&value.data_type) {
            return value;
        }
        self.run("interval_amount", KernelId::IntervalAmount, Nulls::Given, DataType::Int64, vec![value.expr])
    }
}
