//! Generated keys, against a map of their values.

use std::collections::HashMap;

use andiron_values::seeded::{Random, seeds};
use arrow::array::{ArrayRef, BooleanArray, Int64Array, StringViewArray};
use arrow::compute::{cast, nullif};
use arrow::datatypes::{DataType, Field};
use datafusion_common::ScalarValue;

use super::keys::GroupKeys;
use super::*;

const TYPES: [DataType; 9] = [
    DataType::Boolean,
    DataType::Int8,
    DataType::Int16,
    DataType::Int32,
    DataType::Int64,
    DataType::Float64,
    DataType::Decimal128(30, 10),
    DataType::Utf8View,
    DataType::BinaryView,
];

/// A slice of an array, whose nulls have arbitrary values below them.
fn generated(random: &mut Random, data_type: &DataType, rows: usize, range: usize) -> ArrayRef {
    let start = [0, 0, 0, -(range as i64), range as i64, i64::MIN, i64::MAX - range as i64][random.below(7)];
    let numbers: Vec<i64> = (0..=rows).map(|_| start + random.below(range) as i64).collect();
    let values: ArrayRef = if matches!(data_type, DataType::Utf8View | DataType::BinaryView) {
        let width = [0, 0, 12, 13][random.below(4)];
        Arc::new(StringViewArray::from_iter_values(numbers.iter().map(|number| format!("{number:>width$}"))))
    } else {
        Arc::new(Int64Array::from(numbers))
    };
    let has_nulls = random.one_in(4);
    let nulls: BooleanArray = (0..=rows).map(|_| Some(has_nulls && random.one_in(3))).collect();
    nullif(&cast(&values, data_type).unwrap(), &nulls).unwrap().slice(1, rows)
}

fn row(columns: &[ArrayRef], row: usize) -> Vec<ScalarValue> {
    columns.iter().map(|column| ScalarValue::try_from_array(column, row).unwrap()).collect()
}

#[test]
fn keys_are_numbered_in_the_order_of_their_first_rows() {
    for seed in seeds(60) {
        let random = &mut Random(seed);
        let types: Vec<_> = (0..=random.below(3)).map(|_| TYPES[random.below(TYPES.len())].clone()).collect();
        let fields: Vec<_> = types.iter().map(|key| Arc::new(Field::new("key", key.clone(), true))).collect();
        let (range, rows_max) = if seed % 20 == 0 { (1 << 16, 8000) } else { (1 << random.below(9), 200) };

        let (mut keys, mut expected, mut groups) = (GroupKeys::new(&fields), HashMap::new(), Vec::new());
        for _ in 0..6 {
            let rows = 1 + random.below(rows_max);
            let columns: Vec<_> = types.iter().map(|key| generated(random, key, rows, range)).collect();
            keys.intern(&columns, &mut groups).unwrap();
            for (index, group) in groups.iter().enumerate() {
                let new = expected.len();
                assert_eq!(group, expected.entry(row(&columns, index)).or_insert(new), "seed {seed}");
            }
        }

        let columns = keys.into_columns().unwrap();
        assert_eq!(columns[0].len(), expected.len(), "seed {seed}");
        assert!(expected.iter().all(|(key, group)| *key == row(&columns, *group)), "seed {seed}");
    }
}
