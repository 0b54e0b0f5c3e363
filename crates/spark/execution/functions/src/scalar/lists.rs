//! Array functions. Elements are compared as in Spark: nulls are equal, -0.0 equals 0.0, and NaN is the greatest.

use std::cmp::Ordering;
use std::sync::Arc;

use Arg::{Boolean, Element, Int, List, Ordered, Same, Text};
use Nulls::{Always, Given};
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array, new_empty_array, new_null_array};
use arrow::compute;
use arrow::datatypes::{DataType, Int32Type, UInt32Type};

use super::keys::{KeyMap, Keys};
use super::properties::{Collated, DefaultArg, IntervalFields};
use super::restrictions::{Checked, WrittenCall, check_element_type};
use super::table::{
    Arg, ArrayResult, Call, FunctionDef, ListOffsets, Nulls, ReturnType, cast_if_needed, define, each, each_boolean,
    each_text, element_of, list, nulls_of, numbers, range, take_index, text,
};

pub const TABLE: &[FunctionDef] = &[
    define("pandas binary_search", &[Ordered, Element], ReturnType::Int, Given, binary_search),
    define("pandas modes", &[Ordered], ReturnType::Same, Given, super::finish::modes),
    define("array_distinct", &[Ordered], ReturnType::Same, Given, array_distinct)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::First),
    define("array_compact", &[List], ReturnType::Same, Given, array_compact)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::First),
    define("array_remove", &[Ordered, Element], ReturnType::Same, Given, array_remove)
        .restriction(check_remove)
        .collated(Collated::Alike),
    define("array_except", &[Ordered, Same], ReturnType::Same, Given, array_set)
        .restriction(check_two_lists)
        .collated(Collated::Alike)
        .interval_fields(IntervalFields::All),
    define("array_intersect", &[Ordered, Same], ReturnType::Same, Given, array_set)
        .restriction(check_two_lists)
        .collated(Collated::Alike)
        .interval_fields(IntervalFields::All),
    define("array_union", &[Ordered, Same], ReturnType::Same, Given, array_set)
        .restriction(check_two_lists)
        .collated(Collated::Alike)
        .interval_fields(IntervalFields::All),
    define("arrays_overlap", &[Ordered, Same], ReturnType::Boolean, Nulls::Elements, arrays_overlap)
        .restriction(check_two_lists)
        .collated(Collated::Alike),
    define("array_join", &[Arg::Texts, Text, Text], ReturnType::Text, Given, array_join)
        .least(2)
        .collated(Collated::Joins),
    define("array_max", &[Ordered], ReturnType::Element, Always, array_max)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::Element),
    define("array_min", &[Ordered], ReturnType::Element, Always, array_max)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::Element),
    define("array_append", &[List, Element], ReturnType::Extended, Nulls::First, array_append)
        .restriction(check_append)
        .collated(Collated::Alike)
        .interval_fields(IntervalFields::Extended),
    define("array_prepend", &[List, Element], ReturnType::Extended, Nulls::First, array_append)
        .restriction(check_append)
        .collated(Collated::Alike)
        .interval_fields(IntervalFields::Extended),
    define("array_insert", &[List, Int, Element], ReturnType::Extended, Given, array_insert)
        .collated(Collated::Alike)
        .interval_fields(IntervalFields::Extended),
    define("sort_array", &[Ordered, Boolean], ReturnType::Same, Given, sort_array)
        .defaults_from(1, &[DefaultArg::Boolean(true)])
        .restriction(check_sort_array)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::First),
    define("array_sort", &[Ordered], ReturnType::Same, Given, sort_array)
        .restriction(check_array_sort)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::First),
    define("slice", &[List, Int, Int], ReturnType::Same, Given, slice)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::First),
    define("flatten", &[Arg::Lists], ReturnType::Element, Nulls::Elements, flatten)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::Element),
];

fn check_array_sort(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [DataType::Null] => Err(call.wrong_type(0, "ARRAY")),
        _ => Ok(()),
    }
}

fn check_sort_array(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [_, _] => call.check_foldable(1, "ascendingOrder"),
        _ => Ok(()),
    }
}

fn check_append(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [DataType::Null, _] => Err(call.wrong_type(0, "ARRAY")),
        _ => check_element_type(call),
    }
}

fn check_remove(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [DataType::Null, _] => Err(call.incompatible_types("ARRAY_FUNCTION_DIFF_TYPES")),
        _ => check_element_type(call),
    }
}

fn check_two_lists(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [DataType::Null, _] | [_, DataType::Null] => Err(call.incompatible_types("BINARY_ARRAY_DIFF_TYPES")),
        _ => Ok(()),
    }
}

/// Builds lists from the elements of other arrays, each given as (source, index).
pub(crate) struct ListInterleaver {
    sources: Vec<ArrayRef>,
    picked: Vec<(usize, usize)>,
    /// Whether an element is from a further source of one null. That source slows down the copying of all elements.
    has_null: bool,
    lists: ListOffsets,
}

impl ListInterleaver {
    pub(crate) fn new(sources: &[&ArrayRef], element: &DataType) -> Result<Self, SparkError> {
        let mut arrays = Vec::with_capacity(sources.len() + 1);
        for source in sources {
            arrays.push(cast_if_needed(Arc::clone(source), element)?);
        }
        Ok(Self { sources: arrays, picked: Vec::new(), has_null: false, lists: ListOffsets::new() })
    }

    pub(crate) fn pick(&mut self, source: usize, element: usize) {
        self.picked.push((source, element));
    }

    pub(crate) fn pick_null(&mut self) {
        self.has_null = true;
        self.picked.push((self.sources.len(), 0));
    }

    pub(crate) fn end(&mut self, valid: bool) -> Result<(), SparkError> {
        self.lists.end(self.picked.len(), valid)
    }

    pub(crate) fn finish(mut self, returns: &DataType) -> ArrayResult {
        self.sources.extend(self.has_null.then(|| new_null_array(&element_of(returns), 1)));
        let elements = if self.picked.is_empty() {
            new_empty_array(&element_of(returns))
        } else {
            let sources: Vec<&dyn Array> = self.sources.iter().map(AsRef::as_ref).collect();
            compute::interleave(&sources, &self.picked)?
        };
        self.lists.finish(elements, returns)
    }
}

/// Builds each list from elements of the same row's list. `choose` appends their indices, and returns false for null.
pub(super) fn select_elements(
    call: &Call<'_>,
    args: &[ArrayRef],
    from: &ListArray,
    mut choose: impl FnMut(usize, std::ops::Range<usize>, &mut Vec<u32>) -> Result<bool, SparkError>,
) -> ArrayResult {
    let nulls = nulls_of(args);
    let mut indices = Vec::with_capacity(from.values().len());
    let mut lists = ListOffsets::new();
    for row in 0..from.len() {
        let valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        let valid = valid && choose(row, range(from.value_offsets(), row), &mut indices)?;
        lists.end(indices.len(), valid)?;
    }
    let elements = compute::take(from.values(), &UInt32Array::from(indices), None)?;
    lists.finish(elements, call.returns)
}

/// The index of a value in a sorted list, or `-1 - index` of where it belongs, as Java's `Arrays.binarySearch` gives them.
fn binary_search(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let (keys, wanted) = Keys::of_both(lists.values(), &args[1])?;
    Ok(Arc::new(each::<Int32Type>(args, |row| {
        let elements = range(lists.value_offsets(), row);
        let mut low = 0;
        let mut high = elements.len();
        while low < high {
            let middle = (low + high - 1) / 2;
            match keys.get(elements.start + middle).cmp(&wanted.get(row)) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Ok(i32::try_from(middle).ok()),
            }
        }
        Ok(i32::try_from(low).ok().map(|low| -1 - low))
    })?))
}

fn array_distinct(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let keys = Keys::new(lists.values())?;
    let mut seen = KeyMap::default();
    select_elements(call, args, &lists, |_, elements, indices| {
        seen.clear();
        indices.extend(elements.filter(|i| seen.insert(keys.get(*i), *i).is_none()).map(take_index));
        Ok(true)
    })
}

fn array_compact(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let nulls = lists.values().logical_nulls();
    select_elements(call, args, &lists, |_, elements, indices| {
        indices.extend(elements.filter(|i| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*i))).map(take_index));
        Ok(true)
    })
}

fn array_remove(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let (keys, wanted) = Keys::of_both(lists.values(), &args[1])?;
    select_elements(call, args, &lists, |row, elements, indices| {
        indices.extend(elements.filter(|i| !keys.has(*i, wanted.get(row))).map(take_index));
        Ok(true)
    })
}

/// Except, intersect and union. The result has distinct elements, in the order of their first occurrence.
fn array_set(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let a = list(&args[0])?;
    let b = list(&args[1])?;
    let (a_keys, b_keys) = Keys::of_both(a.values(), b.values())?;
    let nulls = nulls_of(args);
    let mut seen = KeyMap::default();
    let mut other = KeyMap::default();
    let mut picks = ListInterleaver::new(&[a.values(), b.values()], &element_of(call.returns))?;

    for row in 0..a.len() {
        let valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        if valid {
            let left = range(a.value_offsets(), row);
            let right = range(b.value_offsets(), row);
            seen.clear();
            let distinct = left.filter(|i| seen.insert(a_keys.get(*i), *i).is_none());
            if call.name == "array_union" {
                distinct.for_each(|i| picks.pick(0, i));
                right.filter(|i| seen.insert(b_keys.get(*i), *i).is_none()).for_each(|i| picks.pick(1, i));
            } else {
                other.fill(&b_keys, right);
                let wanted = call.name == "array_intersect";
                distinct.filter(|i| other.get(a_keys.get(*i)).is_some() == wanted).for_each(|i| picks.pick(0, i));
            }
        }
        picks.end(valid)?;
    }

    picks.finish(call.returns)
}

fn arrays_overlap(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let a = list(&args[0])?;
    let b = list(&args[1])?;
    let (a_keys, b_keys) = Keys::of_both(a.values(), b.values())?;
    let mut known = KeyMap::default();
    each_boolean(args, |row| {
        let mut left = range(a.value_offsets(), row);
        let mut right = range(b.value_offsets(), row);
        known.fill(&a_keys, left.clone());
        if right.clone().any(|i| !b_keys.is_null(i) && known.get(b_keys.get(i)).is_some()) {
            return Ok(Some(true));
        }
        let both = !left.is_empty() && !right.is_empty();
        let unknown = left.any(|i| a_keys.is_null(i)) || right.any(|i| b_keys.is_null(i));
        Ok((!(both && unknown)).then_some(false))
    })
}

fn array_join(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let delimiter = text(&args[1])?;
    let values = text(lists.values())?;
    let null_replacement = args.get(2).map(text).transpose()?;
    each_text(args, |row, out| {
        let mut first = true;
        for i in range(lists.value_offsets(), row) {
            let value = if values.is_valid(i) {
                Some(values.value(i))
            } else {
                null_replacement.as_ref().map(|with| with.value(row))
            };
            let Some(value) = value else { continue };
            if !std::mem::take(&mut first) {
                super::table::append(out, delimiter.value(row))?;
            }
            super::table::append(out, value)?;
        }
        Ok(true)
    })
}

fn array_max(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let is_max = call.name == "array_max";
    let keys = Keys::new(lists.values())?;
    let indices =
        each::<UInt32Type>(args, |row| Ok(keys.extreme(range(lists.value_offsets(), row), is_max).map(take_index)))?;
    Ok(compute::take(lists.values(), &indices, None)?)
}

/// `array_append` and `array_prepend`. The element may be null.
fn array_append(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let mut picks = ListInterleaver::new(&[lists.values(), &args[1]], &element_of(call.returns))?;
    for row in 0..lists.len() {
        if call.name == "array_prepend" {
            picks.pick(1, row);
        }
        range(lists.value_offsets(), row).for_each(|i| picks.pick(0, i));
        if call.name == "array_append" {
            picks.pick(1, row);
        }
        picks.end(lists.is_valid(row))?;
    }
    picks.finish(call.returns)
}

fn array_insert(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let positions = numbers::<Int32Type>(&args[1])?;
    let mut picks = ListInterleaver::new(&[lists.values(), &args[2]], &element_of(call.returns))?;

    for row in 0..lists.len() {
        let valid = lists.is_valid(row) && positions.is_valid(row);
        if valid {
            let elements = range(lists.value_offsets(), row);
            let length = i64::try_from(elements.len()).unwrap_or(i64::MAX);
            // Positions count from 1. Negative ones count backwards from after the last element.
            let position = match i64::from(positions.value(row)) {
                0 => return Err(invalid_zero()),
                position if position > 0 => position - 1,
                position => length + position + 1,
            };
            super::new_lists::check_size(picks.picked.len() as i128 + i128::from(position.abs()))?;
            if position < 0 {
                // Before the start of the array: fill the gap with nulls.
                picks.pick(1, row);
                (0..-position).for_each(|_| picks.pick_null());
                elements.for_each(|i| picks.pick(0, i));
            } else {
                let position = usize::try_from(position).unwrap_or(usize::MAX);
                let size = elements.len();
                let start = elements.start;
                elements.clone().take(position).for_each(|i| picks.pick(0, i));
                (size..position).for_each(|_| picks.pick_null());
                picks.pick(1, row);
                (start + position.min(size)..elements.end).for_each(|i| picks.pick(0, i));
            }
        }
        picks.end(valid)?;
    }

    picks.finish(call.returns)
}

pub(super) fn invalid_zero() -> SparkError {
    SparkError::new(
        Exception::Runtime,
        "INVALID_INDEX_OF_ZERO",
        "22003",
        "The index 0 is invalid. An index shall be either < 0 or > 0 (the first element has index 1).",
    )
}

/// `sort_array` puts nulls first in ascending order. `array_sort` puts null elements last, but not the nulls inside
/// elements.
fn sort_array(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let ascending = args.get(1).map(AsArray::as_boolean);
    let keys = Keys::new(lists.values())?;
    let mut order = Vec::new();
    select_elements(call, args, &lists, |row, elements, indices| {
        // Equal elements keep their order, also when the result is reversed.
        let descends = ascending.is_some_and(|ascending| !ascending.value(row));
        order.clear();
        order.extend(elements.map(take_index));
        if descends {
            order.reverse();
        }
        order.sort_by(|a, b| keys.compare(*a as usize, *b as usize));
        if descends {
            order.reverse();
        } else if ascending.is_none() {
            let nulls = order.iter().take_while(|i| keys.is_null(**i as usize)).count();
            order.rotate_left(nulls);
        }
        indices.extend_from_slice(&order);
        Ok(true)
    })
}

fn slice(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let starts = numbers::<Int32Type>(&args[1])?;
    let lengths = numbers::<Int32Type>(&args[2])?;
    let invalid = |name: &str, reason: String| {
        SparkError::new(
            Exception::Runtime,
            &format!("INVALID_PARAMETER_VALUE.{name}"),
            "22023",
            format!("The value of parameter(s) `{}` in `slice` is invalid: {reason}.", name.to_lowercase()),
        )
    };

    select_elements(call, args, &lists, |row, elements, indices| {
        let start = starts.value(row);
        let length = lengths.value(row);
        if start == 0 {
            return Err(invalid("START", "Expects a positive or a negative value for `start`, but got 0".to_owned()));
        }
        let Ok(length) = usize::try_from(length) else {
            return Err(invalid("LENGTH", format!("Expects `length` greater than or equal to 0, but got {length}")));
        };

        let skipped = usize::try_from(start.unsigned_abs()).unwrap_or(usize::MAX);
        let from = if start > 0 { Some(skipped - 1) } else { elements.len().checked_sub(skipped) };
        if let Some(from) = from {
            indices.extend(elements.skip(from).take(length).map(take_index));
        }
        Ok(true)
    })
}

/// Concatenates the inner lists of each row. The result is null if one of them is.
fn flatten(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let outer = list(&args[0])?;
    let inner = list(outer.values())?;
    let mut lists = ListOffsets::new();
    let mut indices = Vec::new();
    for row in 0..outer.len() {
        let inner_rows = range(outer.value_offsets(), row);
        let valid = outer.is_valid(row) && inner_rows.clone().all(|i| inner.is_valid(i));
        if valid {
            inner_rows.for_each(|i| indices.extend(range(inner.value_offsets(), i).map(take_index)));
        }
        lists.end(indices.len(), valid)?;
    }
    let elements = compute::take(inner.values(), &UInt32Array::from(indices), None)?;
    lists.finish(elements, call.returns)
}

pub fn array_reverse(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    select_elements(call, args, &lists, |_, elements, indices| {
        indices.extend(elements.rev().map(take_index));
        Ok(true)
    })
}
