//! The operators of arithmetic over numbers, dates, timestamps and intervals, with Spark's result types.

use andiron_functions::scalar::arithmetic::{Mode, Operator as Arithmetic};
use andiron_functions::scalar::intervals::{DAY_TIME, WHOLE_DAYS, YEAR_MONTH, is_ansi_interval, is_interval};
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::{Arg, Nulls, instant};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use arrow::datatypes::DataType;
use datafusion::logical_expr::{Operator, binary_expr};

use super::super::coerce::{decimal_for, tightest};
use super::super::scope::{Scope, Typed, is_text};
use super::times::WALL_CLOCK;
use super::{Args, Resolution, Rule, rule};

pub(super) const RULES: &[Rule] = &[
    rule(&["+", "-"], 1..=2, arithmetic),
    rule(&["*", "/", "%", "div", "pmod"], 2..=2, arithmetic),
    rule(&["try_add", "try_subtract", "try_multiply", "try_divide", "try_mod"], 2..=2, arithmetic),
];

fn is_time(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Date32 | DataType::Timestamp(..))
}

fn arithmetic(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    if args.count == 1 {
        return scope.call(if args.name == "-" { "negative" } else { "positive" }, args.rest(), args.whole);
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
    let of_numbers = args.all(|own| !is_time(own) && !is_interval(own));
    let (left, right) = (args.next()?, args.next()?);
    let operation = Operation { scope, args, operator, mode: Mode::of(args.name, scope.rules.ansi) };
    match operator {
        _ if of_numbers => operation.of_numbers(left, right),
        Arithmetic::Add | Arithmetic::Subtract => operation.time_sum(left, right),
        _ => operation.interval_product(left, right),
    }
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

struct Operation<'a> {
    scope: &'a Scope<'a>,
    args: &'a Args<'a>,
    operator: Arithmetic,
    mode: Mode,
}

impl Operation<'_> {
    fn refuse(&self, left: &Typed, right: &Typed) -> Resolution {
        Err(self.scope.operand_error(&self.args.sql(), &left.data_type, &right.data_type))
    }

    fn nulls(&self) -> Nulls {
        if self.mode == Mode::Try { Nulls::Always } else { Nulls::Given }
    }

    /// The type in which an operand takes part: text and null depend on the other operand.
    fn operand_type(&self, own: &DataType, other: &DataType) -> Option<DataType> {
        match own {
            _ if own.is_numeric() => Some(own.clone()),
            _ if is_text(own) && self.scope.rules.ansi && !other.is_numeric() => None,
            DataType::Null if other.is_numeric() => Some(other.clone()),
            DataType::Null if self.operator == Arithmetic::Whole => Some(DataType::Int64),
            _ if is_text(own) && self.scope.rules.ansi && other.is_integer() => Some(DataType::Int64),
            _ => (is_text(own) || own == &DataType::Null).then_some(DataType::Float64),
        }
    }

    fn of_numbers(&self, left: Typed, right: Typed) -> Resolution {
        let Self { scope, operator, mode, .. } = *self;
        let (l, r) = (&left.data_type, &right.data_type);
        let Some((l, r)) = self.operand_type(l, r).zip(self.operand_type(r, l)) else {
            return self.refuse(&left, &right);
        };
        if operator == Arithmetic::Whole && (l.is_floating() || r.is_floating()) {
            return self.refuse(&left, &right);
        }
        let l = if operator == Arithmetic::Divide && left.data_type.is_null() { DataType::Float64 } else { l };
        let (left, right) =
            (scope.cast_by(left, &l, mode == Mode::Ansi)?, scope.cast_by(right, &r, mode == Mode::Ansi)?);
        let common = match (operator, scope.wider_type(&l, &r, false).unwrap_or(DataType::Float64)) {
            (_, DataType::Decimal128(..)) => return self.of_decimals(left, right),
            (Arithmetic::Divide, _) => DataType::Float64,
            (Arithmetic::Whole, _) => DataType::Int64,
            (_, common) => common,
        };
        let (left, right) = (scope.cast(left, &common)?, scope.cast(right, &common)?);
        // Where integers wrap around, DataFusion's operators do the same and its optimiser knows them.
        let plain = match (operator, mode == Mode::Legacy && common.is_integer()) {
            (Arithmetic::Add, true) => Operator::Plus,
            (Arithmetic::Subtract, true) => Operator::Minus,
            (Arithmetic::Multiply, true) => Operator::Multiply,
            _ => return Ok(self.call(left, right, common)),
        };
        Ok(Typed { expr: binary_expr(left.expr, plain, right.expr), data_type: common })
    }

    fn of_decimals(&self, left: Typed, right: Typed) -> Resolution {
        // A constant integer has as many digits as it needs, a column as many as its type.
        let decimal = |value: Typed, at: usize| {
            let is_literal = matches!(self.args.written(at), andiron_plan::spec::Expr::Literal(_));
            let to = match value.as_integer().filter(|_| is_literal && value.data_type != DataType::Int8) {
                Some(n) => DataType::Decimal128(n.unsigned_abs().to_string().len() as u8, 0),
                None => decimal_for(&value.data_type),
            };
            self.scope.cast(value, &to)
        };
        let (left, right) = (decimal(left, 0)?, decimal(right, 1)?);
        let returns = match (&left.data_type, &right.data_type) {
            (&DataType::Decimal128(p1, s1), &DataType::Decimal128(p2, s2)) if self.operator != Arithmetic::Whole => {
                decimal_type(self.operator, (p1.into(), s1.into()), (p2.into(), s2.into()))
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
        let (scope, minus) = (self.scope, self.operator == Arithmetic::Subtract);
        let (l, r) = (&left.data_type, &right.data_type);
        if let Some(common) = tightest(l, r).filter(is_interval) {
            let values = vec![scope.cast(left, &common)?, scope.cast(right, &common)?];
            return scope.apply(self.args.name, KernelId::IntervalSum, self.nulls(), common, values);
        }
        match (l, r) {
            _ if is_interval(l) && r == &YEAR_MONTH && !minus => self.moved(right, left),
            _ if is_interval(r) => self.moved(left, right),
            _ if is_interval(l) && !minus => self.moved(right, left),
            (DataType::Date32, DataType::Null) if !minus && scope.settings().spark_4 => scope.cast(right, &instant()),
            (DataType::Date32, _) if !minus => scope.call("date_add", vec![left, right], self.args.whole),
            (_, DataType::Date32) if !minus => scope.call("date_add", vec![right, left], self.args.whole),
            (DataType::Date32, _) if r.is_numeric() => scope.call("date_sub", vec![left, right], self.args.whole),
            (_, DataType::Null) if !minus => scope.cast(right, l),
            _ if minus && !is_interval(l) => {
                let (to, returns) = match (l, r) {
                    (DataType::Timestamp(_, None), _) | (_, DataType::Timestamp(_, None)) => (WALL_CLOCK, DAY_TIME),
                    (DataType::Timestamp(..), _) | (_, DataType::Timestamp(..)) => (instant(), DAY_TIME),
                    _ => (DataType::Date32, WHOLE_DAYS),
                };
                if let Some(number) = [l, r].into_iter().find(|own| own.is_numeric()) {
                    return Err(self.args.refuse("TIMESTAMP", number));
                }
                if is_text(l) && returns == DAY_TIME && !scope.rules.ansi {
                    return Err(self.args.refuse_at(0, "TIMESTAMP", l));
                }
                let values = vec![scope.cast(left, &to)?, scope.cast(right, &to)?];
                scope.apply("time_between", KernelId::TimeBetween, self.nulls(), returns, values)
            }
            _ => self.refuse(&left, &right),
        }
    }

    /// A date stays a date unless the interval has fields below days; text stays text.
    fn moved(&self, time: Typed, by: Typed) -> Resolution {
        if by.data_type == YEAR_MONTH && !is_time(&time.data_type) {
            return self.refuse(&time, &by);
        }
        let was_text = time.is_text();
        let kind =
            if time.data_type == DataType::Date32 && by.data_type != DAY_TIME { Arg::Date } else { Arg::AnyTimestamp };
        let time = self.scope.take(&mut self.args.with(vec![time]), kind)?;
        let moved = self.scope.apply(
            self.args.name,
            KernelId::PlusInterval,
            self.nulls(),
            time.data_type.clone(),
            vec![time, by],
        )?;
        if was_text { self.scope.to_text(moved) } else { Ok(moved) }
    }

    fn interval_product(&self, left: Typed, right: Typed) -> Resolution {
        let (l, r) = (&left.data_type, &right.data_type);
        match self.operator {
            Arithmetic::Whole if tightest(l, r).is_some_and(|common| is_ansi_interval(&common)) => {
                self.of_numbers(self.scope.amount(left), self.scope.amount(right))
            }
            Arithmetic::Multiply | Arithmetic::Divide if is_interval(l) => {
                let returns = if l == &WHOLE_DAYS { DAY_TIME } else { l.clone() };
                let nulls = if is_ansi_interval(l) { self.nulls() } else { Nulls::Always };
                let values = self.scope.take_all(&mut self.args.with(vec![left, right]), &[Arg::Any, Arg::Double])?;
                self.scope.apply(self.args.name, KernelId::IntervalScaled, nulls, returns, values)
            }
            Arithmetic::Multiply if is_interval(r) => self.interval_product(right, left),
            _ => self.refuse(&left, &right),
        }
    }
}

impl Scope<'_> {
    /// An ANSI interval as its months or microseconds; anything else as it is.
    pub(super) fn amount(&self, value: Typed) -> Typed {
        if !is_ansi_interval(&value.data_type) {
            return value;
        }
        self.run("interval_amount", KernelId::IntervalAmount, Nulls::Given, DataType::Int64, vec![value.expr])
    }
}
