//! Accumulators for all groups give the results of a plain one for each, however their rows arrive and their groups leave.

use std::sync::Arc;

use andiron_java::random::Random;
use arrow::array::{Array as _, ArrayRef, BooleanArray, Float64Array, Int64Array, StringViewArray};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion_common::ScalarValue;
use datafusion_expr::{AggregateUDF, EmitTo};
use datafusion_physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion_physical_expr::expressions::col;

use super::Aggregator as _;
use super::collect::Collection;
use super::extreme::Extreme;
use super::product::Product;
use super::registers::RegisterKind;
use super::statistics::statistic;

const COLUMNS: [(&str, DataType); 3] = [("n", DataType::Int64), ("x", DataType::Float64), ("s", DataType::Utf8View)];

fn call(function: Arc<AggregateUDF>, columns: &[&str], is_distinct: bool) -> AggregateFunctionExpr {
    let schema = Arc::new(Schema::new(COLUMNS.map(|(name, data_type)| Field::new(name, data_type, true)).to_vec()));
    let arguments = columns.iter().map(|name| col(name, &schema).unwrap()).collect();
    AggregateExprBuilder::new(function, arguments).schema(schema).alias("f").with_distinct(is_distinct).build().unwrap()
}

fn below(random: &mut Random, bound: usize) -> usize {
    random.below(bound as i32) as usize
}

/// A slice with nulls and repeated values.
fn column(random: &mut Random, name: &str, rows: usize) -> ArrayRef {
    let numbers = (0..=rows).map(|_| below(random, 12) as i64).map(|number| (number > 1).then_some(number));
    let values: ArrayRef = match name {
        "n" => Arc::new(Int64Array::from_iter(numbers.map(|number| Some(number?.wrapping_mul(i64::MAX / 7))))),
        "x" => Arc::new(Float64Array::from_iter(numbers.map(|number| Some(number? as f64 - 6.0)))),
        _ => Arc::new(StringViewArray::from_iter(numbers.map(|number| Some("ab".repeat(number? as usize))))),
    };
    values.slice(1, rows)
}

fn check(call: &AggregateFunctionExpr, columns: &[&str], seed: u64) {
    let (random, mut plain) = (&mut Random::new(seed), Vec::new());
    let mut grouped = call.create_groups_accumulator().unwrap();
    for step in 1..=6 {
        let (total, rows) = (plain.len() + 1 + below(random, 3), [0, 5, 200][below(random, 3)]);
        plain.resize_with(total, || call.create_accumulator().unwrap());
        let values = Vec::from_iter(columns.iter().map(|name| column(random, name, rows)));
        let groups = Vec::from_iter((0..rows).map(|_| below(random, total)));
        let passes =
            BooleanArray::from_iter((0..rows).map(|_| [None, Some(false), Some(true)][below(random, 9).min(2)]));
        let filter = (below(random, 2) == 0).then_some(&passes);

        for row in (0..rows).filter(|row| filter.is_none() || (passes.is_valid(*row) && passes.value(*row))) {
            plain[groups[row]].update_batch(&Vec::from_iter(values.iter().map(|it| it.slice(row, 1)))).unwrap();
        }
        let mut partial = call.create_groups_accumulator().unwrap();
        match below(random, 3) {
            0 => grouped.update_batch(&values, &groups, filter, total).unwrap(),
            1 => grouped.merge_batch(&partial.convert_to_state(&values, filter).unwrap(), &groups, total).unwrap(),
            _ => {
                partial.update_batch(&values, &groups, filter, total).unwrap();
                grouped.merge_batch(&partial.state(EmitTo::All).unwrap(), &Vec::from_iter(0..total), total).unwrap();
            }
        }

        let first = (below(random, 2) == 0).then(|| EmitTo::First(below(random, total)));
        for emit in first.into_iter().chain((step % 3 == 0).then_some(EmitTo::All)) {
            let results = grouped.evaluate(emit).unwrap();
            let results =
                Vec::from_iter((0..results.len()).map(|at| ScalarValue::try_from_array(&results, at).unwrap()));
            let expected = Vec::from_iter(emit.take_needed(&mut plain).iter_mut().map(|it| it.evaluate().unwrap()));
            assert_eq!(results, expected, "{} of {columns:?}, seed {seed}", call.fun().name());
        }
    }
}

#[test]
fn accumulators_for_all_groups_equal_plain_ones() {
    let by = |is_max, key: DataType| Extreme::new(is_max, &DataType::Utf8View, &key).unwrap().function();
    let calls: [(_, &[&str], _); 10] = [
        (Collection::List.function(), &["s"], false),
        (Collection::Set.function(), &["s"], false),
        (Collection::Set.function(), &["n"], false),
        (by(true, DataType::Float64), &["s", "x"], false),
        (by(false, DataType::Int64), &["s", "n"], false),
        (by(false, DataType::Utf8View), &["s", "s"], false),
        (RegisterKind::HyperLogLog(6).function(), &["n"], false),
        (Product { is_integer: true, ansi: false }.function(), &["n"], false),
        (statistic("avg").unwrap(), &["x"], true),
        (statistic("covar_pop").unwrap(), &["x", "x"], true),
    ];
    for (function, columns, is_distinct) in calls {
        let call = call(function, columns, is_distinct);
        (0..12).for_each(|seed| check(&call, columns, seed));
    }
}
