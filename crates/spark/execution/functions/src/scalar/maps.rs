//! Map functions. Keys are unique and never null.

use std::sync::Arc;

use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, MapArray, StringViewBuilder, StructArray, UInt32Array};
use arrow::compute;
use arrow::datatypes::DataType;

use super::keys::{KeyMap, Keys};
use super::new_lists::transposed;
use super::regex::Patterns;
use super::table::{
    ArrayResult, Call, ListOffsets, Settings, cast_if_needed, list, map, nulls_of, pair_of, range, take_index, text,
};

fn duplicate_key(key: &ArrayRef, index: usize) -> SparkError {
    let printed = andiron_values::print::to_text(&key.slice(index, 1), andiron_values::datetime::Zone::UTC)
        .map_or_else(|_| String::new(), |text| text.value(0).to_owned());
    SparkError::new(
        Exception::Runtime,
        "DUPLICATED_MAP_KEY",
        "23505",
        format!(
            "Duplicate map key {printed} was found, please check the input data. If you want to remove the duplicated keys, you can set \"spark.sql.mapKeyDedupPolicy\" to \"LAST_WIN\" so that the key inserted at last takes precedence."
        ),
    )
    .with("key", printed)
    .with("mapKeyDedupPolicy", "\"spark.sql.mapKeyDedupPolicy\"")
}

fn null_key() -> SparkError {
    SparkError::new(Exception::Runtime, "NULL_MAP_KEY", "2200E", "Cannot use null as map key.")
}

/// Builds maps from parallel arrays of keys and values, split by `rows`. Fails for null keys and, depending on the
/// settings, for duplicates.
pub(crate) fn build_maps(
    settings: Settings,
    returns: &DataType,
    rows: ListOffsets,
    keys: &ArrayRef,
    values: &ArrayRef,
) -> ArrayResult {
    let DataType::Map(field, sorted) = returns else { return Err(SparkError::internal("a map type was expected")) };
    let DataType::Struct(pair) = field.data_type() else {
        return Err(SparkError::internal("map entries must be structs"));
    };
    let (offsets, nulls) = rows.into_parts();
    if keys.logical_null_count() > 0 {
        return Err(null_key());
    }

    let comparable = Keys::new(keys)?;
    // A repeated key keeps its first position and gets the last value.
    let (mut kept, mut lengths, mut seen) = (Vec::with_capacity(keys.len()), Vec::new(), KeyMap::default());
    for row in 0..offsets.len() - 1 {
        let before = kept.len();
        seen.clear();
        for i in range(&offsets, row) {
            match seen.insert(comparable.get(i), kept.len()) {
                Some(first) if settings.last_key_wins => kept[first] = take_index(i),
                Some(_) => return Err(duplicate_key(keys, i)),
                None => kept.push(take_index(i)),
            }
        }
        lengths.push(kept.len() - before);
    }

    let (offsets, kept) = (arrow::buffer::OffsetBuffer::from_lengths(lengths), UInt32Array::from(kept));
    let conform = |array: &ArrayRef, to: &DataType| -> ArrayResult {
        let array = if kept.len() == array.len() { Arc::clone(array) } else { compute::take(array, &kept, None)? };
        cast_if_needed(array, to)
    };
    let columns = vec![conform(keys, pair[0].data_type())?, conform(values, pair[1].data_type())?];
    let entries = StructArray::try_new_with_length(pair.clone(), columns, None, kept.len())?;
    Ok(Arc::new(MapArray::try_new(Arc::clone(field), offsets, entries, nulls, *sorted)?))
}

/// `map(k1, v1, k2, v2, ..)`.
pub fn map_new(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (key, value) = pair_of(call.returns);
    let side = |first: usize, of: &DataType| transposed(args.iter().skip(first).step_by(2), of, call.rows);
    let (rows, keys) = side(0, &key)?;
    build_maps(call.settings, call.returns, rows, &keys, &side(1, &value)?.1)
}

/// `map_keys` and `map_values`, which reuse the map's buffers.
pub fn map_side(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let map = map(&args[0])?;
    let values = if call.name == "map_keys" { map.keys() } else { map.values() };
    let DataType::List(field) = call.returns else { return Err(SparkError::internal("a list type was expected")) };
    Ok(Arc::new(arrow::array::ListArray::try_new(
        Arc::clone(field),
        map.offsets().clone(),
        Arc::clone(values),
        map.nulls().cloned(),
    )?))
}

/// `map_entries`: structs of key and value.
pub fn map_entries(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let map = map(&args[0])?;
    let DataType::List(field) = call.returns else { return Err(SparkError::internal("entries are a list")) };
    let DataType::Struct(fields) = field.data_type() else { return Err(SparkError::internal("an entry is a struct")) };
    let columns = vec![Arc::clone(map.keys()), Arc::clone(map.values())];
    let entries = StructArray::try_new_with_length(fields.clone(), columns, None, map.entries().len())?;
    Ok(Arc::new(arrow::array::ListArray::try_new(
        Arc::clone(field),
        map.offsets().clone(),
        Arc::new(entries),
        map.nulls().cloned(),
    )?))
}

pub fn map_concat(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let maps = args.iter().map(map).collect::<Result<Vec<_>, _>>()?;
    let nulls = nulls_of(args);

    let (mut rows, mut picks) = (ListOffsets::new(), Vec::new());
    for row in 0..call.rows {
        let valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        if valid {
            for (source, map) in maps.iter().enumerate() {
                picks.extend(range(map.value_offsets(), row).map(|i| (source, i)));
            }
        }
        rows.end(picks.len(), valid)?;
    }

    let (key, value) = pair_of(call.returns);
    let interleave = |side: fn(&MapArray) -> &ArrayRef, to: &DataType| -> ArrayResult {
        let sources =
            maps.iter().map(|map| Ok(compute::cast(side(map), to)?)).collect::<Result<Vec<_>, SparkError>>()?;
        let sources: Vec<&dyn Array> = sources.iter().map(AsRef::as_ref).collect();
        Ok(if sources.is_empty() { arrow::array::new_empty_array(to) } else { compute::interleave(&sources, &picks)? })
    };
    build_maps(
        call.settings,
        call.returns,
        rows,
        &interleave(MapArray::keys, &key)?,
        &interleave(MapArray::values, &value)?,
    )
}

pub fn map_from_arrays(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (keys, values) = (list(&args[0])?, list(&args[1])?);
    let nulls = nulls_of(args);
    let (mut rows, mut key_indices, mut value_indices) = (ListOffsets::new(), Vec::new(), Vec::new());
    for row in 0..call.rows {
        let valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        if valid {
            let (key_range, value_range) = (range(keys.value_offsets(), row), range(values.value_offsets(), row));
            if key_range.len() != value_range.len() {
                return Err(SparkError::plain(
                    Exception::Runtime,
                    "The key array and value array of MapData must have the same length.",
                ));
            }
            key_indices.extend(key_range.map(take_index));
            value_indices.extend(value_range.map(take_index));
        }
        rows.end(key_indices.len(), valid)?;
    }

    let keys = compute::take(keys.values(), &UInt32Array::from(key_indices), None)?;
    let values = compute::take(values.values(), &UInt32Array::from(value_indices), None)?;
    build_maps(call.settings, call.returns, rows, &keys, &values)
}

/// A null entry makes the map null.
pub fn map_from_entries(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let entries = lists.values().as_struct();
    let (mut rows, mut indices) = (ListOffsets::new(), Vec::new());
    for row in 0..lists.len() {
        let elements = range(lists.value_offsets(), row);
        let valid = lists.is_valid(row) && elements.clone().all(|i| entries.is_valid(i));
        if valid {
            indices.extend(elements.map(take_index));
        }
        rows.end(indices.len(), valid)?;
    }
    let indices = UInt32Array::from(indices);
    let side = |i: usize| compute::take(entries.column(i), &indices, None);
    build_maps(call.settings, call.returns, rows, &side(0)?, &side(1)?)
}

/// `str_to_map`. Both delimiters are regular expressions.
pub fn str_to_map(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (values, pair_delimiters, key_delimiters) = (text(&args[0])?, text(&args[1])?, text(&args[2])?);
    let nulls = nulls_of(args);
    let (outer, inner) = &mut *call.prepared.lease::<(Patterns, Patterns)>();
    let mut pairs = Vec::new();
    let (mut keys, mut items, mut rows) = (StringViewBuilder::new(), StringViewBuilder::new(), ListOffsets::new());

    for row in 0..call.rows {
        let valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        if valid {
            outer.get(call.name, pair_delimiters.value(row))?.split(values.value(row), -1, |pair| pairs.push(pair))?;
            let inner = inner.get(call.name, key_delimiters.value(row))?;
            for pair in pairs.drain(..) {
                let (mut key, mut item) = (None, None);
                inner.split(pair, 2, |part| if key.is_none() { key = Some(part) } else { item = Some(part) })?;
                keys.append_value(key.unwrap_or(""));
                items.append_option(item);
            }
        }
        rows.end(arrow::array::ArrayBuilder::len(&keys), valid)?;
    }

    let (keys, items): (ArrayRef, ArrayRef) = (Arc::new(keys.finish()), Arc::new(items.finish()));
    build_maps(call.settings, call.returns, rows, &keys, &items)
}
