//! Aggregate functions that collect all values of a group in a list, from which a kernel of `scalar::finish` computes
//! the result.

use andiron_functions::aggregates::collect::Collection;
use andiron_functions::scalar::finish::percentile::Percentiles;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::{Nulls, element_of, full_list_of, list_of};
use andiron_values::collation;
use andiron_values::{SparkError, keys, settings};
use arrow::array::AsArray;
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit};

use super::{Aggregation, Built, Input, literal};
use crate::expressions::operands::mismatch;
use crate::expressions::scope::{Typed, is_bytes};

/// The largest number of values that `max_by` and `min_by` return.
const TOP_MAX: i32 = 100_000;

/// A sort key, whether it is descending, and whether nulls come first.
type Order = (Typed, bool, bool);

impl Aggregation<'_> {
    pub(super) fn tuple(&self, values: Vec<Typed>) -> Built {
        let members = values
            .into_iter()
            .enumerate()
            .map(|(i, value)| (format!("c{i}"), self.scope.with_nullability(value, true)));
        self.scope.named_struct(members.collect())
    }

    /// Collects the non-null values.
    fn collect(&self, value: Typed) -> Result<Expr, SparkError> {
        let (collection, value) =
            if self.distinct { (Collection::Set, self.scope.normalized(value)) } else { (Collection::List, value) };
        Ok(Self { distinct: false, ..self.clone() }.accumulate(collection.function(), vec![value])?.expr)
    }

    /// Collects the values of the first argument, sorted by `order`.
    fn collect_in_order(&self, order: Vec<Order>) -> Result<Expr, SparkError> {
        let (mut fields, mut args) = (vec![self.args[0].clone()], vec![lit(self.distinct)]);
        for (key, descending, nulls_first) in order {
            fields.push(self.scope.ordered_key(key, &self.sql)?);
            args.extend([lit(descending), lit(nulls_first)]);
        }
        args.insert(0, Self { distinct: false, ..self.clone() }.collect(self.tuple(fields)?)?);
        let returns = list_of(self.args[0].data_type.clone());
        Ok(self.scope.run("in_order", KernelId::InOrder, Nulls::Never, returns, args).expr)
    }

    fn finish(&self, kernel: KernelId, returns: DataType, args: Vec<Expr>) -> Typed {
        self.scope.run(self.name, kernel, Nulls::Always, returns, args)
    }

    /// The second argument, a constant percentage or list of percentages.
    pub(super) fn percentages(&self) -> Result<Vec<f64>, SparkError> {
        let given = match &self.args[1] {
            list if matches!(list.data_type, DataType::List(_)) => list.clone(),
            one => self.scope.call_named("array", vec![one.clone()])?,
        };
        let given =
            self.scope.foldable(&self.scope.cast(given, &list_of(DataType::Float64))?, "percentage", &self.sql)?;

        let values = match &given.expr {
            Expr::Literal(ScalarValue::List(lists), _) => {
                lists.iter().flatten().find(|values| values.null_count() == 0)
            }
            _ => None,
        };
        let values = values.ok_or_else(|| mismatch("UNEXPECTED_NULL", &self.sql, "The percentage must not be null"))?;
        let values = values.as_primitive::<Float64Type>().values();
        match values.iter().find(|value| !(0.0..=1.0).contains(*value)) {
            Some(wrong) => {
                let reason = format!("The percentage must be between [0.0, 1.0] (current value = {wrong})");
                Err(mismatch("VALUE_OUT_OF_RANGE", &self.sql, reason))
            }
            None => Ok(values.to_vec()),
        }
    }

    /// The list of percentiles, or its only element if one percentage was given.
    pub(super) fn list_or_scalar(&self, percentiles: Typed) -> Built {
        match self.args[1].data_type {
            DataType::List(_) => Ok(percentiles),
            _ => self.scope.call_named("get", vec![percentiles, literal(0i32)]),
        }
    }

    fn invalid_order(&self, subclass: &str, reason: &str) -> SparkError {
        let message = format!("Invalid function `{}` with WITHIN GROUP. {reason}", self.name);
        SparkError::analysis(&format!("INVALID_WITHIN_GROUP_EXPRESSION.{subclass}"), "42K0K", message)
    }

    /// Makes the only key of WITHIN GROUP the first argument.
    fn take_order(&mut self) -> Result<(), SparkError> {
        match self.order.as_slice() {
            _ if self.distinct => {
                return Err(self.invalid_order(
                    "DISTINCT_UNSUPPORTED",
                    "The function does not support DISTINCT with WITHIN GROUP.",
                ));
            }
            [] => return Err(self.invalid_order("WITHIN_GROUP_MISSING", "WITHIN GROUP is required for the function.")),
            [(value, _)] => self.args.insert(0, value.clone()),
            _ => {
                return Err(
                    self.invalid_order("WRONG_NUM_ORDERINGS", "The function requires 1 ordering in WITHIN GROUP.")
                );
            }
        }
        Ok(())
    }

    fn descending(&self) -> bool {
        self.order.first().is_some_and(|(_, order)| !order.ascending)
    }
}

pub(super) fn list(a: Aggregation<'_>) -> Built {
    if a.collects_nulls {
        let (scope, args) = (a.scope, vec![a.tuple(a.args.clone())?]);
        return scope.field(list(Aggregation { args, collects_nulls: false, ..a })?, "c0");
    }
    let (name, kernel) =
        if a.distinct { ("sorted_values", KernelId::SortedValues) } else { ("all_values", KernelId::AllValues) };
    let returns = full_list_of(a.args[0].data_type.clone());
    let values = a.scope.run(name, kernel, Nulls::Never, returns, vec![a.collect(a.args[0].clone())?]);
    // The accumulator tells values apart by their bytes.
    match a.distinct && collation::occurs_in(&values.data_type) {
        true => a.scope.call_named("array_distinct", vec![values]),
        false => Ok(values),
    }
}

pub(super) fn set(a: Aggregation<'_>) -> Built {
    if keys::has_map(&a.args[0].data_type) {
        return Err(mismatch(
            "UNSUPPORTED_INPUT_TYPE",
            &a.sql,
            format!("The input of `{}` can't be \"MAP\" type data", a.name),
        ));
    }
    list(Aggregation { distinct: true, ..a })
}

/// The distinct elements of all arrays.
pub(super) fn union(a: Aggregation<'_>) -> Built {
    let DataType::List(element) = &a.args[0].data_type else { return Err(a.wrong_type(0, "ARRAY")) };
    let apply = |name, value| a.scope.call_named(name, vec![value]);
    let all = apply("array_distinct", apply("flatten", set(Aggregation { collects_nulls: false, ..a.clone() })?)?)?;
    if a.collects_nulls {
        return Ok(all);
    }
    let all = apply("array_compact", all)?;
    Ok(a.scope.run(
        "sorted_values",
        KernelId::SortedValues,
        Nulls::Never,
        full_list_of(element.data_type().clone()),
        vec![all.expr],
    ))
}

pub(super) fn listagg(mut a: Aggregation<'_>) -> Built {
    let is_collated = collation::is_collated(&a.args[0].data_type);
    if a.args[0].data_type.is_nested() && !is_collated {
        return Err(a.wrong_type(0, "STRING\" or \"BINARY"));
    }
    if a.distinct && a.filter.is_none() && a.order.iter().any(|(key, _)| key.expr != a.args[0].expr) {
        return Err(a.invalid_order(
            "MISMATCH_WITH_DISTINCT_INPUT",
            "With DISTINCT the ordering must be the function's input.",
        ));
    }

    let returns = if is_bytes(&a.args[0].data_type) { DataType::BinaryView } else { DataType::Utf8View };
    let delimiter = a.scope.cast(a.args.get(1).cloned().unwrap_or_else(|| Typed::text("")), &returns)?;
    let delimiter = a.scope.foldable(&delimiter, "delimiter", &a.sql)?;
    let element = if is_collated { a.args[0].data_type.clone() } else { returns.clone() };
    a.args[0] = a.scope.cast(a.args[0].clone(), &element)?;
    a.skip_nulls(0);

    let order = a.order.iter().map(|(key, order)| (key.clone(), !order.ascending, order.nulls_first));
    let values = Typed { expr: a.collect_in_order(order.collect())?, data_type: list_of(element.clone()) }.plain();
    a.scope.cast(a.finish(KernelId::Joined, returns, vec![values.expr, delimiter.expr]), &element)
}

/// `max_by` and `min_by` with a number of values.
pub(super) fn top(mut a: Aggregation<'_>) -> Built {
    let count = a.scope.integer_in_range(&a.args[2], "k", 1..=TOP_MAX, &a.sql)?;
    a.skip_nulls(1);
    let sorted = a.collect_in_order(vec![(a.args[1].clone(), a.name == "max_by", a.name != "max_by")])?;
    Ok(a.finish(KernelId::FirstValues, list_of(a.args[0].data_type.clone()), vec![sorted, lit(count)]))
}

pub(super) fn mode(mut a: Aggregation<'_>) -> Built {
    if a.args.get(1).map(|flag| a.scope.folded(flag)).transpose()?.is_some_and(|flag| flag.is_none()) {
        let message = "The function `mode` requires the parameter `deterministic` to be a foldable expression.";
        return Err(SparkError::analysis("NON_FOLDABLE_ARGUMENT", "42K08", message));
    }
    let is_sorted = a.args.is_empty() || a.flag(1, "deterministic")?;
    if a.args.is_empty() || !a.order.is_empty() {
        if !a.args.is_empty() && !a.distinct {
            return Err(a.invalid_order("WRONG_NUM_ORDERINGS", "With an argument the function takes no ordering."));
        }
        a.take_order()?;
    }
    a.skip_nulls(0);
    let value = a.args[0].clone();
    if a.window.is_some() && !a.distinct && !is_sorted {
        return a.accumulate(Collection::Mode.function(), vec![value]);
    }
    let values = if is_sorted { a.collect_in_order(vec![(value, a.descending(), true)])? } else { a.collect(value)? };
    a.name = if is_sorted { "sorted_mode" } else { a.name };
    Ok(a.finish(KernelId::Mode, a.args[0].data_type.clone(), vec![values]))
}

pub(super) fn median(mut a: Aggregation<'_>) -> Built {
    a.args.push(literal(0.5f64));
    percentile(a)
}

pub(super) fn percentile_within_group(mut a: Aggregation<'_>) -> Built {
    a.take_order()?;
    a.coerce_argument(0, Input::Number)?;
    percentile(a)
}

pub(super) fn percentile(mut a: Aggregation<'_>) -> Built {
    a.in_microseconds()?;
    a.skip_nulls(0);
    if a.args.len() == 3 {
        a.skip_nulls(2);
    }

    let (value, frequency) = (a.args[0].clone(), a.args.get(2).cloned().unwrap_or_else(|| literal(1i8)));
    let returns = if value.data_type.is_numeric() { DataType::Float64 } else { value.data_type.clone() };
    let pairs = a.tuple(vec![a.scope.key(a.scope.reinterpret(value, DataType::Float64)), frequency])?;

    if a.name == "percentile_disc" && a.scope.session.conf().value(settings::LEGACY_PERCENTILE_DISC) {
        a.name = "percentile_below";
    } else if a.name != "percentile_disc" && a.scope.session.conf().version().major >= 4 {
        // Spark 4.3 and 3.5 interpolate with different formulas, whose results differ in the last digits.
        a.name = "percentile_by_difference";
    }
    let (percentages, descends) = (a.percentages()?.into_iter(), a.descending());
    let results = if a.window.is_some() && !a.distinct {
        let percentages = percentages.map(f64::to_bits).collect();
        let percentiles = Percentiles { name: a.name.to_owned(), percentages, descends };
        a.accumulate(Collection::Percentiles(percentiles).function(), vec![pairs])?
    } else {
        let percentages = Vec::from_iter(percentages.map(ScalarValue::from));
        let percentages = ScalarValue::List(ScalarValue::new_list_nullable(&percentages, &DataType::Float64));
        let args = vec![a.collect(pairs)?, lit(percentages), lit(descends)];
        a.finish(KernelId::Percentiles, full_list_of(DataType::Float64), args)
    };
    a.list_or_scalar(a.scope.reinterpret(results, full_list_of(returns)))
}

pub(super) fn vectors(a: Aggregation<'_>) -> Built {
    if element_of(&a.args[0].data_type) != DataType::Float32 {
        return Err(a.wrong_type(0, "ARRAY<FLOAT>"));
    }
    Ok(a.finish(KernelId::VectorAggregate, full_list_of(DataType::Float32), vec![a.collect(a.args[0].clone())?]))
}
