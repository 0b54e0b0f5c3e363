//! `hash` (Murmur3) and `xxhash64`. The initial seed is 42, and each value's hash is the seed of the next. Nulls leave
//! the seed unchanged.

use std::sync::Arc;

use andiron_function_def::murmur::{Murmur, murmur3};
use andiron_values::SparkError;
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, Int64Array};
use arrow::datatypes::{DataType, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type, IntervalUnit};

use super::table::{Arg, ArrayResult, Call, FunctionDef, Nulls, ReturnType, bytes, define, numbers, range};

pub const TABLE: &[FunctionDef] = &[
    define("hash", &[], ReturnType::Int, Nulls::Never, hash).more(Arg::Any),
    define("xxhash64", &[], ReturnType::Long, Nulls::Never, xxhash64).more(Arg::Any),
];

/// A hash function over the three representations to which all values are reduced.
trait Hasher: Copy {
    fn int(self, value: i32) -> Self;
    fn long(self, value: i64) -> Self;
    fn bytes(self, value: &[u8]) -> Self;
}

impl Hasher for Murmur {
    fn int(self, value: i32) -> Self {
        self.mix(value.cast_unsigned()).finalize(4)
    }

    fn long(self, value: i64) -> Self {
        #[allow(clippy::cast_possible_truncation, reason = "both halves are taken")]
        let (low, high) = (value.cast_unsigned() as u32, (value.cast_unsigned() >> 32) as u32);
        self.mix(low).mix(high).finalize(8)
    }

    fn bytes(self, value: &[u8]) -> Self {
        Self(murmur3(value, self.0))
    }
}

#[derive(Clone, Copy)]
struct XxHash(u64);

impl Hasher for XxHash {
    fn int(self, value: i32) -> Self {
        self.bytes(&value.to_le_bytes())
    }

    fn long(self, value: i64) -> Self {
        self.bytes(&value.to_le_bytes())
    }

    fn bytes(self, value: &[u8]) -> Self {
        Self(twox_hash::XxHash64::oneshot(self.0, value))
    }
}

/// For each (row, hash) pair, mixes the column's value in that row into the hash.
fn update_hashes<H: Hasher>(column: &ArrayRef, hashes: &mut [(usize, H)]) -> Result<(), SparkError> {
    let nulls = column.logical_nulls();
    let valid = |row: usize| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
    macro_rules! each {
        ($values:expr, |$hash:ident, $value:ident| $next:expr) => {{
            let values = $values;
            for (row, hash) in hashes.iter_mut().filter(|(row, _)| valid(*row)) {
                let ($hash, $value) = (*hash, values.value(*row));
                *hash = $next;
            }
        }};
    }

    match column.data_type() {
        DataType::Null => {}
        DataType::Boolean => each!(column.as_boolean(), |hash, value| hash.int(i32::from(value))),
        DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::Date32 => {
            each!(numbers::<Int32Type>(column)?, |hash, value| hash.int(value));
        }
        DataType::Duration(arrow::datatypes::TimeUnit::Second) => {
            let micros = arrow::compute::cast(column, &DataType::Duration(arrow::datatypes::TimeUnit::Microsecond))?;
            update_hashes(&micros, hashes)?;
        }
        DataType::Int64 | DataType::Timestamp(..) | DataType::Duration(_) | DataType::Time64(_) => {
            each!(numbers::<Int64Type>(column)?, |hash, value| hash.long(value));
        }
        // -0.0 hashes like 0.0.
        DataType::Float32 => each!(column.as_primitive::<Float32Type>(), |hash, value| {
            hash.int(if value == 0.0 { 0 } else { value.to_bits().cast_signed() })
        }),
        DataType::Float64 => each!(column.as_primitive::<Float64Type>(), |hash, value| {
            hash.long(if value == 0.0 { 0 } else { value.to_bits().cast_signed() })
        }),
        DataType::Decimal128(precision, _) => {
            let short = *precision <= 18;
            each!(column.as_primitive::<Decimal128Type>(), |hash, value| match i64::try_from(value) {
                Ok(value) if short => hash.long(value),
                _ => hash.bytes(minimal_bytes(&value.to_be_bytes())),
            });
        }
        DataType::Interval(IntervalUnit::YearMonth) => {
            each!(column.as_primitive::<arrow::datatypes::IntervalYearMonthType>(), |hash, value| hash.int(value));
        }
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            let values = column.as_primitive::<arrow::datatypes::IntervalMonthDayNanoType>();
            each!(values, |hash, value| hash.long(value.nanoseconds / 1000).int(value.days).int(value.months));
        }
        DataType::Struct(_) => {
            let mut valid_rows: Vec<(usize, H)> = hashes.iter().filter(|(row, _)| valid(*row)).copied().collect();
            for field in column.as_struct().columns() {
                update_hashes(field, &mut valid_rows)?;
            }
            write_back(hashes, valid_rows);
        }
        DataType::List(_) => {
            let list = column.as_list::<i32>();
            update_with_elements(list.value_offsets(), &[Arc::clone(list.values())], hashes, &valid)?;
        }
        DataType::Map(..) => {
            let map = column.as_map();
            let entries = [Arc::clone(map.keys()), Arc::clone(map.values())];
            update_with_elements(map.value_offsets(), &entries, hashes, &valid)?;
        }
        _ => each!(bytes(column)?, |hash, value| hash.bytes(value)),
    }
    Ok(())
}

/// The minimal two's-complement form, as in `java.math.BigInteger.toByteArray`.
fn minimal_bytes(mut bytes: &[u8]) -> &[u8] {
    while let [first, second, ..] = bytes {
        let is_redundant = (*first == 0 && *second < 0x80) || (*first == 0xFF && *second >= 0x80);
        if !is_redundant {
            break;
        }
        bytes = &bytes[1..];
    }
    bytes
}

fn write_back<H: Hasher>(hashes: &mut [(usize, H)], valid_rows: Vec<(usize, H)>) {
    let mut changed = valid_rows.into_iter().peekable();
    for (row, hash) in hashes.iter_mut() {
        if let Some((_, new)) = changed.next_if(|(known, _)| known == row) {
            *hash = new;
        }
    }
}

/// Mixes in the elements of each row's list or map, in order.
fn update_with_elements<H: Hasher>(
    offsets: &[i32],
    columns: &[ArrayRef],
    hashes: &mut [(usize, H)],
    valid: &dyn Fn(usize) -> bool,
) -> Result<(), SparkError> {
    for (row, hash) in hashes.iter_mut().filter(|(row, _)| valid(*row)) {
        for element in range(offsets, *row) {
            for column in columns {
                let mut one = [(element, *hash)];
                update_hashes(column, &mut one)?;
                *hash = one[0].1;
            }
        }
    }
    Ok(())
}

fn hashes<H: Hasher>(call: &Call<'_>, args: &[ArrayRef], seed: H) -> Result<Vec<(usize, H)>, SparkError> {
    let rows = args.first().map_or(call.rows, |a| a.len());
    let mut hashes: Vec<(usize, H)> = (0..rows).map(|row| (row, seed)).collect();
    for column in args {
        update_hashes(column, &mut hashes)?;
    }
    Ok(hashes)
}

fn hash(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let hashes = hashes(call, args, Murmur(42))?;
    Ok(Arc::new(hashes.into_iter().map(|(_, hash)| Some(hash.0.cast_signed())).collect::<Int32Array>()))
}

fn xxhash64(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let hashes = hashes(call, args, XxHash(42))?;
    Ok(Arc::new(hashes.into_iter().map(|(_, hash)| Some(hash.0.cast_signed())).collect::<Int64Array>()))
}
