//! Functions that look into an array or a map: its size, an element by its index, and the search for an element or a key.
//!
//! Their first argument may be dictionary-encoded. A constant, or a column that a lambda captures, is then not copied for
//! each row or element.

use std::ops::Range;
use std::sync::Arc;

use Arg::{Element, Int, List, Ordered};
use Nulls::{Always, Given};
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, Int32Array, UInt32Array};
use arrow::buffer::{OffsetBuffer, ScalarBuffer};
use arrow::compute;
use arrow::datatypes::{DataType, Int32Type, Int64Type, UInt32Type};

use super::keys::{KeyMap, Keys};
use super::lists::invalid_zero;
use super::properties::{Collated, IntervalFields};
use super::restrictions::{Checked, WrittenCall, check_element_type, check_no_null_type};
use super::table::{
    Arg, ArrayResult, Call, Fails, FunctionDef, Nulls, ReturnType, define, each, each_boolean, list, map, numbers,
    pair_of, range, take_index,
};
use super::text::invalid_index;

pub const TABLE: &[FunctionDef] = &[
    define("array_size", &[List], ReturnType::Int, Given, array_size).fails(Fails::Never).collated(Collated::Generic),
    define("array_contains", &[Ordered, Element], ReturnType::Boolean, Nulls::Elements, array_contains)
        .restriction(check_no_null_type)
        .fails(Fails::Never)
        .collated(Collated::Alike),
    define("array_position", &[Ordered, Element], ReturnType::Long, Given, array_position)
        .restriction(check_position)
        .collated(Collated::Alike),
    define("element_at", &[List, Int], ReturnType::Element, Always, get)
        .restriction(check_element_at)
        .fails(Fails::ForBadInputIfAnsi)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::Element),
    define("try_element_at", &[List, Int], ReturnType::Element, Always, get)
        .restriction(check_element_at)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::Element),
    define("get", &[List, Int], ReturnType::Element, Always, get)
        .restriction(check_get)
        .fails(Fails::Never)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::Element),
];

fn check_position(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [DataType::Null, _] => Err(call.incompatible_types("NULL_TYPE")),
        _ => check_element_type(call),
    }
}

fn check_get(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [DataType::Null, _] => Err(call.wrong_type(0, "ARRAY")),
        _ => Ok(()),
    }
}

fn check_element_at(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [DataType::List(_), DataType::Int8 | DataType::Int16 | DataType::Int32] => Ok(()),
        [DataType::List(_), DataType::Int64] if call.name() == "element_at" && call.is_stored() => Ok(()),
        [DataType::List(_), _] => Err(call.wrong_type(1, "INT")),
        [map @ DataType::Map(..), key] if !call.has_exact_common_type(&pair_of(map).0, key) => {
            Err(call.incompatible_types("MAP_FUNCTION_DIFF_TYPES"))
        }
        _ => check_get(call),
    }
}

/// The given rows of a column of arrays or maps, as the first argument of these functions.
pub(super) fn shared(collections: ArrayRef, rows: UInt32Array) -> ArrayResult {
    Ok(Arc::new(DictionaryArray::try_new(rows, collections)?))
}

/// The array or map of each row.
struct Collections {
    /// The collection of each row, if rows share them.
    rows: Option<ScalarBuffer<u32>>,
    offsets: OffsetBuffer<i32>,
    /// The keys of maps, or the elements of arrays.
    keys: ArrayRef,
    /// The values of maps, or the elements of arrays.
    values: ArrayRef,
}

impl Collections {
    fn new(column: &ArrayRef) -> Result<Self, SparkError> {
        let (column, rows) = match column.as_dictionary_opt::<UInt32Type>() {
            Some(shared) => (shared.values(), Some(shared.keys().values().clone())),
            None => (column, None),
        };
        let (offsets, keys, values) = if matches!(column.data_type(), DataType::Map(..)) {
            let maps = map(column)?;
            (maps.offsets().clone(), Arc::clone(maps.keys()), Arc::clone(maps.values()))
        } else {
            let (_, offsets, elements, _) = list(column)?.into_parts();
            (offsets, Arc::clone(&elements), elements)
        };
        Ok(Self { rows, offsets, keys, values })
    }

    #[inline]
    fn range(&self, row: usize) -> Range<usize> {
        range(&self.offsets, self.rows.as_ref().map_or(row, |rows| rows[row] as usize))
    }

    /// For each row without null arguments, the index of the first key that equals the second argument.
    fn find(&self, args: &[ArrayRef]) -> Result<UInt32Array, SparkError> {
        let (keys, wanted) = Keys::of_both(&self.keys, &args[1])?;
        let mut constant = None;
        if self.rows.is_some() && self.offsets.len() == 2 {
            constant.insert(KeyMap::default()).fill(&keys, range(&self.offsets, 0));
        }
        each(args, |row| {
            let wanted = wanted.get(row);
            let found = match &constant {
                Some(known) => known.get(wanted),
                None => self.range(row).find(|index| keys.has(*index, wanted)),
            };
            Ok(found.map(take_index))
        })
    }
}

fn sizes(args: &[ArrayRef]) -> Result<Int32Array, SparkError> {
    let collections = Collections::new(&args[0])?;
    each(args, |row| Ok(Some(collections.range(row).len() as i32)))
}

pub fn array_size(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    Ok(Arc::new(sizes(args)?))
}

/// `size` and `cardinality` where they are -1 for null.
pub fn size(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let sizes = sizes(&args[..1])?;
    if sizes.null_count() == 0 {
        return Ok(Arc::new(sizes));
    }
    Ok(Arc::new(Int32Array::from(Vec::from_iter(sizes.iter().map(|size| size.unwrap_or(-1))))))
}

fn array_contains(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = Collections::new(&args[0])?;
    let found = lists.find(args)?;
    let nulls = lists.keys.logical_nulls().filter(|nulls| nulls.null_count() > 0);
    each_boolean(args, |row| {
        // A null element might be equal to the value.
        let has_null = || nulls.as_ref().is_some_and(|nulls| lists.range(row).any(|index| nulls.is_null(index)));
        Ok(Some(found.is_valid(row)).filter(|is_found| *is_found || !has_null()))
    })
}

fn array_position(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = Collections::new(&args[0])?;
    let found = lists.find(args)?;
    Ok(Arc::new(each::<Int64Type>(args, |row| {
        Ok(Some(if found.is_valid(row) { i64::from(found.value(row)) - lists.range(row).start as i64 + 1 } else { 0 }))
    })?))
}

/// The value of a key, or null.
pub fn map_value(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let maps = Collections::new(&args[0])?;
    Ok(compute::take(&maps.values, &maps.find(args)?, None)?)
}

pub fn map_contains_key(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let found = Collections::new(&args[0])?.find(args)?;
    each_boolean(args, |row| Ok(Some(found.is_valid(row))))
}

/// Element access. `get` and `array[i]` count from 0; `element_at` counts from 1, or from the end. In ANSI mode an
/// index out of bounds is an error for `array[i]` and `element_at`.
pub fn get(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = Collections::new(&args[0])?;
    let index = numbers::<Int32Type>(&args[1])?;
    let from_one = call.name.ends_with("element_at");
    let strict = call.rules.ansi && matches!(call.name, "element_at" | "array_item");
    let indices = each::<UInt32Type>(args, |row| {
        let elements = lists.range(row);
        let wanted = index.value(row);
        let position = match wanted {
            0 if from_one => return Err(invalid_zero()),
            _ if !from_one => usize::try_from(wanted).ok(),
            1.. => usize::try_from(wanted - 1).ok(),
            _ => elements.len().checked_sub(wanted.unsigned_abs() as usize),
        };
        match position.filter(|position| *position < elements.len()) {
            None if strict && from_one => Err(element_at_out_of_bounds(wanted, elements.len())),
            None if strict => Err(invalid_index(wanted, elements.len())),
            found => Ok(found.map(|position| take_index(elements.start + position))),
        }
    })?;
    Ok(compute::take(&lists.values, &indices, None)?)
}

fn element_at_out_of_bounds(index: i32, size: usize) -> SparkError {
    SparkError::new(
        Exception::ArrayIndex,
        "INVALID_ARRAY_INDEX_IN_ELEMENT_AT",
        "22003",
        format!(
            "The index {index} is out of bounds. The array has {size} elements. Use `try_element_at` to tolerate accessing element at invalid index and return NULL instead. \
             If necessary set \"spark.sql.ansi.enabled\" to \"false\" to bypass this error."
        ),
    )
    .with("indexValue", index.to_string())
    .with("arraySize", size.to_string())
    .with("ansiConfig", "\"spark.sql.ansi.enabled\"")
}
