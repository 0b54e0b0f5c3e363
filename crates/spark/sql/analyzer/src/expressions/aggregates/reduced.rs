//! Aggregate functions that need a state of bounded size for each group.

use std::sync::Arc;

use andiron_functions::aggregates::extreme::Extreme;
use andiron_functions::aggregates::product::Product;
use andiron_functions::aggregates::registers::RegisterKind;
use andiron_functions::aggregates::sketch::{Sketch, SketchKind};
use andiron_functions::aggregates::summarized::{self, Summarized};
use andiron_functions::aggregates::{Aggregator, statistics};
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::Arg;
use andiron_functions::scalar::table::Nulls;
use andiron_values::SparkError;
use andiron_values::error::mismatch;
use arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::functions_aggregate::first_last::{first_value_udaf, last_value_udaf};
use datafusion::functions_aggregate::grouping::grouping_udaf;
use datafusion::functions_aggregate::min_max::{max_udaf, min_udaf};
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::{Expr, lit};

use super::{Aggregation, Built, literal};
use crate::expressions::scope::Typed;

/// HyperLogLog has at most 2^24 registers, which is a relative standard deviation of 0.03%.
const REGISTER_BITS_MAX: f64 = 24.0;

/// The keys of one call of DataFusion's `grouping`, whose result is an INT.
const GROUPING_KEYS_MAX: usize = 31;

/// The default of `percentile_approx`.
const ACCURACY: i64 = 10_000;

impl Aggregation<'_> {
    /// One of [`statistics`] over the arguments as doubles.
    fn statistic(&self, name: &str) -> Built {
        let function = statistics::statistic(name).ok_or_else(|| SparkError::unresolved_routine(name))?;
        let args = self.args.iter().map(|a| self.scope.cast(a.clone(), &DataType::Float64));
        self.accumulate(function, args.collect::<Result<_, _>>()?)
    }

    /// The sum as a decimal that cannot overflow.
    fn wide_sum(&self) -> Built {
        let wide = match self.args[0].data_type {
            DataType::Decimal128(precision @ 29.., scale) => DataType::Decimal256(precision, scale),
            DataType::Decimal128(precision, scale) => DataType::Decimal128(precision, scale),
            _ => DataType::Decimal128(20, 0),
        };
        self.accumulate(sum_udaf(), vec![self.scope.reinterpret(self.args[0].clone(), wide)])
    }

    /// Casts a day-time interval to microseconds.
    pub(super) fn in_microseconds(&mut self) -> Result<(), SparkError> {
        if let DataType::Duration(_) = self.args[0].data_type {
            self.args[0] = self.scope.cast(self.args[0].clone(), &DataType::Duration(TimeUnit::Microsecond))?;
        }
        Ok(())
    }
}

/// Counts the rows in which no argument is null.
pub(super) fn count(mut a: Aggregation<'_>) -> Built {
    if a.args.len() > 1 {
        (0..a.args.len()).for_each(|index| a.skip_nulls(index));
        a.args = vec![if a.distinct { a.tuple(a.args.clone())? } else { literal(1i64) }];
    }
    a.accumulate(count_udaf(), a.args.clone())
}

pub(super) fn count_if(mut a: Aggregation<'_>) -> Built {
    a.add_filter(a.args[0].expr.clone());
    count(a)
}

pub(super) fn approx_count_distinct(mut a: Aggregation<'_>) -> Built {
    let deviation = match a.args.get(1).map(|value| a.scope.foldable(value, "relativeSD", &a.sql)).transpose()? {
        Some(Typed { expr: Expr::Literal(ScalarValue::Float64(given), _), .. }) => given.unwrap_or(f64::NAN),
        _ => 0.05,
    };
    let bits = (2.0 * (1.106 / deviation).log2()).ceil();
    if !(4.0..=REGISTER_BITS_MAX).contains(&bits) {
        let message = format!(
            "The relative standard deviation of approx_count_distinct must be between 0.0003 and 0.39, not {deviation}."
        );
        return Err(SparkError::illegal_argument(message));
    }

    a.skip_nulls(0);
    a.args = vec![a.scope.call_named("xxhash64", vec![a.scope.key(a.args[0].clone())])?];
    a.idempotent(RegisterKind::HyperLogLog(bits as u32).function())
}

pub(super) fn percentile_approx(a: Aggregation<'_>) -> Built {
    let accuracy = a.args.get(2).map(|given| a.scope.integer_in_range(given, "accuracy", 1..=i32::MAX, &a.sql));
    let accuracy = accuracy.transpose()?.unwrap_or(ACCURACY) as u32;
    let percentages = a.percentages()?.into_iter().map(f64::to_bits).collect();

    let element = Arc::new(Field::new("element", a.args[0].data_type.clone(), false));
    let sketch = Sketch { kind: SketchKind::Quantiles { accuracy, percentages }, element };
    a.list_or_scalar(a.accumulate(sketch.function(), vec![a.args[0].clone()])?)
}

pub(super) fn histogram(a: Aggregation<'_>) -> Built {
    let bins_max = a.scope.integer_in_range(&a.args[1], "nb", 2..=i32::MAX, &a.sql)? as u32;
    let fields = vec![Field::new("x", a.args[0].data_type.clone(), true), Field::new("y", DataType::Float64, true)];

    let element = Arc::new(Field::new_struct("element", fields, true));
    let sketch = Sketch { kind: SketchKind::Histogram { bins_max }, element };
    a.accumulate(sketch.function(), vec![a.scope.reinterpret(a.args[0].clone(), DataType::Float64)])
}

pub(super) fn sum(a: Aggregation<'_>) -> Built {
    let returns = match &a.args[0].data_type {
        DataType::Float32 | DataType::Float64 => return statistic(a),
        DataType::Decimal128(29.., scale) => DataType::Decimal128(38, *scale),
        DataType::Decimal128(..) => return a.wide_sum(),
        DataType::Int64 if a.name == "try_sum" || a.scope.rules.ansi => DataType::Int64,
        integer if integer.is_integer() => {
            return a.accumulate(sum_udaf(), vec![a.scope.cast(a.args[0].clone(), &DataType::Int64)?]);
        }
        interval => interval.clone(),
    };
    Ok(a.scope.run(a.name, KernelId::Narrowed, Nulls::Always, returns, vec![a.wide_sum()?.expr]))
}

pub(super) fn average(mut a: Aggregation<'_>) -> Built {
    a.in_microseconds()?;
    let returns = match &a.args[0].data_type {
        DataType::Decimal128(precision, scale) => DataType::Decimal128((precision + 4).min(38), (scale + 4).min(38)),
        number if number.is_numeric() => return statistic(a),
        interval => interval.clone(),
    };
    let parts = vec![a.wide_sum()?.expr, count(a.clone())?.expr];
    Ok(a.scope.run(a.name, KernelId::Narrowed, Nulls::Always, returns, parts))
}

pub(super) fn extreme(mut a: Aggregation<'_>) -> Built {
    let (is_max, value) = (a.name == "max", a.args[0].clone());
    a.distinct = false;
    if value.data_type.is_floating() {
        let extreme = a.statistic(if is_max { "max_double" } else { "min_double" })?;
        return Ok(a.scope.reinterpret(extreme, value.data_type));
    }
    if value.data_type.is_nested() {
        a.args.push(value);
        return extreme_by(a);
    }
    a.idempotent(if is_max { max_udaf() } else { min_udaf() })
}

pub(super) fn extreme_by(mut a: Aggregation<'_>) -> Built {
    if a.args.len() == 3 {
        return super::collected::top(a);
    }
    a.args[1] = a.scope.key(a.args[1].clone());
    let function = Extreme::new(a.name.starts_with("max"), &a.args[0].data_type, &a.args[1].data_type)?.function();
    a.idempotent(function)
}

pub(super) fn first_or_last(mut a: Aggregation<'_>) -> Built {
    a.ignore_nulls |= a.flag(1, "ignoreNulls")?;
    a.args.truncate(1);
    let function = if a.name == "first" { first_value_udaf() } else { last_value_udaf() };
    a.idempotent(function)
}

pub(super) fn bitmap(mut a: Aggregation<'_>, kind: RegisterKind) -> Built {
    if kind == RegisterKind::Bitmap {
        a.args[0] = a.scope.cast(a.args[0].clone(), &DataType::Int64)?;
    }
    a.idempotent(kind.function())
}

pub(super) fn statistic(a: Aggregation<'_>) -> Built {
    a.statistic(a.name)
}

pub(super) fn pandas_product(a: Aggregation<'_>) -> Built {
    let product = Product { is_integer: a.args[0].data_type.is_integer(), ansi: a.scope.rules.ansi };
    a.accumulate(product.function(), vec![a.scope.cast(a.args[0].clone(), &product.returns())?])
}

/// `regr_slope(y, x)` and `regr_intercept(y, x)`.
pub(super) fn regression(mut a: Aggregation<'_>) -> Built {
    a.args.reverse();
    let xx = a.clone().of_pairs(0).statistic("regr_divisor")?;
    let mut expr = a.statistic("regr_sxy")?.expr / xx.expr;
    if a.name == "regr_intercept" {
        let x = a.statistic("regr_mean_x")?;
        expr = a.statistic("regr_mean_y")?.expr - expr * x.expr;
    }
    Ok(Typed { expr, data_type: DataType::Float64 })
}

/// Placeholders that `resolve::grouping` binds to the keys. An unsigned constant, which no query can write, stands for all keys.
pub(super) fn grouping(a: Aggregation<'_>) -> Built {
    let Some(aggregates) = a.scope.aggregates.filter(|_| a.window.is_none()) else {
        return Err(crate::expressions::aggregates::no_grouping_sets());
    };
    let mut keys = a.args.clone();
    if keys.is_empty() {
        let all = aggregates.borrow().distinct_set_keys();
        keys = if all.len() > GROUPING_KEYS_MAX {
            all.into_iter().map(|key| a.scope.typed(key)).collect::<Result<_, _>>()?
        } else {
            vec![literal(1u8)]
        };
    }

    let rest = keys.split_off(keys.len().min(GROUPING_KEYS_MAX));
    let mut bits = a.accumulate(grouping_udaf(), keys)?;
    for further in rest.chunks(GROUPING_KEYS_MAX) {
        let high = a.scope.reinterpret(bits, DataType::Int64).expr << lit(further.len() as i64);
        let low = a.scope.reinterpret(a.accumulate(grouping_udaf(), further.to_vec())?, DataType::Int64);
        bits = Typed { expr: high | low.expr, ..low };
    }
    let returns = if a.name == "grouping" { DataType::Int8 } else { DataType::Int64 };
    Ok(a.scope.with_nullability(a.scope.reinterpret(bits, returns), false))
}

/// A function of `summarized`, whose constants follow its other arguments.
pub(super) fn summary(a: Aggregation<'_>) -> Built {
    let definition = summarized::definition(a.name).ok_or_else(|| SparkError::unresolved_routine(a.name))?;
    let (values, constants) =
        a.args.split_at(definition.args.partition_point(|kind| !matches!(kind, Arg::Constant(..))));
    let constants: Option<Vec<_>> =
        constants.iter().map(|it| it.expr.as_literal().filter(|it| !it.is_null())).collect();
    let constants = constants.ok_or_else(|| mismatch("UNEXPECTED_NULL", &a.sql, "A parameter must not be null"))?;
    a.accumulate(Summarized::new(definition, &constants)?.function(), values.to_vec())
}
