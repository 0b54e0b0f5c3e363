//! `hash` (Murmur3) and `xxhash64`. The initial seed is 42, and each value's hash is the seed of the next. Nulls leave
//! the seed unchanged.

use std::sync::Arc;

use andiron_function_def::murmur::{Murmur, murmur3};
use andiron_values::SparkError;
use andiron_values::types::has_variant;
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, Int64Array};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type, IntervalUnit};

use super::restrictions::{Checked, WrittenCall};
use super::table::{
    Arg, ArrayResult, Call, Fails, FunctionDef, Nulls, ReturnType, bytes, define, list, map, numbers, range,
};

pub const TABLE: &[FunctionDef] = &[
    define("hash", &[], ReturnType::Int, Nulls::Never, hash)
        .more(Arg::Any)
        .restriction(check_no_variant)
        .fails(Fails::Never),
    define("xxhash64", &[], ReturnType::Long, Nulls::Never, xxhash64)
        .more(Arg::Any)
        .restriction(check_no_variant)
        .fails(Fails::Never),
];

fn check_no_variant(call: &dyn WrittenCall) -> Checked {
    if call.types().iter().copied().any(has_variant) {
        return Err(call.incompatible_types("HASH_VARIANT_TYPE"));
    }
    Ok(())
}

/// A hash function over the three representations to which all values are reduced.
trait Hasher: Copy + 'static {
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
        let low = value.cast_unsigned() as u32;
        let high = (value.cast_unsigned() >> 32) as u32;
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

/// Mixes the value of a row into a hash.
type Update<H> = Box<dyn Fn(usize, H) -> H>;

fn updater<H: Hasher>(column: &ArrayRef) -> Result<Update<H>, SparkError> {
    let nulls = column.logical_nulls();
    let valid = move |row: usize| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
    macro_rules! each {
        ($values:expr, |$hash:ident, $value:ident| $next:expr) => {{
            let values = $values.clone();
            Box::new(move |row, $hash: H| {
                let $value = values.value(row);
                if valid(row) { $next } else { $hash }
            })
        }};
    }

    Ok(match column.data_type() {
        DataType::Null => Box::new(|_, hash| hash),
        DataType::Boolean => each!(column.as_boolean(), |hash, value| hash.int(i32::from(value))),
        DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::Date32 => {
            each!(numbers::<Int32Type>(column)?, |hash, value| hash.int(value))
        }
        DataType::Duration(arrow::datatypes::TimeUnit::Second) => {
            let micros = arrow::compute::cast(column, &DataType::Duration(arrow::datatypes::TimeUnit::Microsecond))?;
            updater(&micros)?
        }
        DataType::Int64 | DataType::Timestamp(..) | DataType::Duration(_) | DataType::Time64(_) => {
            each!(numbers::<Int64Type>(column)?, |hash, value| hash.long(value))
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
            })
        }
        DataType::Interval(IntervalUnit::YearMonth) => {
            each!(column.as_primitive::<arrow::datatypes::IntervalYearMonthType>(), |hash, value| hash.int(value))
        }
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            let values = column.as_primitive::<arrow::datatypes::IntervalMonthDayNanoType>();
            each!(values, |hash, value| hash.long(value.nanoseconds / 1000).int(value.days).int(value.months))
        }
        DataType::Struct(_) => {
            let fields = updaters(column.as_struct().columns())?;
            Box::new(move |row, hash| if valid(row) { update_all(&fields, row, hash) } else { hash })
        }
        DataType::List(_) => {
            let lists = list(column)?;
            elements_updater(lists.offsets().clone(), updaters(&[Arc::clone(lists.values())])?, Box::new(valid))
        }
        DataType::Map(..) => {
            let maps = map(column)?;
            elements_updater(maps.offsets().clone(), updaters(maps.entries().columns())?, Box::new(valid))
        }
        _ => each!(bytes(column)?, |hash, value| hash.bytes(value)),
    })
}

fn updaters<H: Hasher>(columns: &[ArrayRef]) -> Result<Vec<Update<H>>, SparkError> {
    columns.iter().map(updater).collect()
}

fn update_all<H: Hasher>(columns: &[Update<H>], row: usize, hash: H) -> H {
    columns.iter().fold(hash, |hash, update| update(row, hash))
}

/// Mixes in the elements of each row's list or map, in order.
fn elements_updater<H: Hasher>(
    offsets: OffsetBuffer<i32>,
    columns: Vec<Update<H>>,
    valid: Box<dyn Fn(usize) -> bool>,
) -> Update<H> {
    Box::new(move |row, hash| {
        if valid(row) {
            range(&offsets, row).fold(hash, |hash, element| update_all(&columns, element, hash))
        } else {
            hash
        }
    })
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

fn hashes<H: Hasher>(call: &Call<'_>, args: &[ArrayRef], seed: H) -> Result<Vec<H>, SparkError> {
    let mut hashes = vec![seed; args.first().map_or(call.rows, |a| a.len())];
    for update in updaters(args)? {
        hashes.iter_mut().enumerate().for_each(|(row, hash)| *hash = update(row, *hash));
    }
    Ok(hashes)
}

fn hash(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let hashes = hashes(call, args, Murmur(42))?;
    Ok(Arc::new(Int32Array::from_iter_values(hashes.into_iter().map(|hash| hash.0.cast_signed()))))
}

fn xxhash64(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let hashes = hashes(call, args, XxHash(42))?;
    Ok(Arc::new(Int64Array::from_iter_values(hashes.into_iter().map(|hash| hash.0.cast_signed()))))
}
