//! Converts decoded values to another type, and finds the rows that lose something by that.

use std::sync::Arc;

use andiron_values::SparkError;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, MapArray, StringViewArray, StructArray, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer, OffsetBuffer};
use arrow::compute::cast;
use arrow::compute::kernels::cmp::distinct;
use arrow::datatypes::{ArrowNativeType as _, DataType, Fields};

/// Values, and the rows in which they are incomplete.
type Conformed = (ArrayRef, BooleanBuffer);

/// Whether no value of `from` loses anything in `to`. If in doubt, false.
pub(super) fn holds(to: &DataType, from: &DataType) -> bool {
    match (from, to) {
        (DataType::Struct(from), DataType::Struct(to)) => from
            .iter()
            .all(|field| to.find(field.name()).is_some_and(|(_, own)| holds(own.data_type(), field.data_type()))),
        (DataType::List(from), DataType::List(to)) | (DataType::Map(from, _), DataType::Map(to, _)) => {
            holds(to.data_type(), from.data_type())
        }
        (DataType::Int32, DataType::Int64) | (DataType::Float32, DataType::Float64) => true,
        _ => from == to,
    }
}

/// Gives `own` the type `to`, whose fields are all nullable. `latest` has the same records, converted to another schema.
/// It supplies the fields that `own` lacks or has with another type.
pub(super) fn conform(own: &ArrayRef, latest: Option<&ArrayRef>, to: &DataType) -> Result<Conformed, SparkError> {
    let nulls = own.nulls().cloned();
    let (values, lost): Conformed = match (own.data_type(), to) {
        (DataType::Struct(_), DataType::Struct(fields)) => {
            let (values, lost) = of_struct(own.as_struct(), latest.and_then(AsArray::as_struct_opt), fields)?;
            (Arc::new(values), lost)
        }
        (DataType::List(_), DataType::List(element)) => {
            let list = own.as_list::<i32>();
            let latest = latest.and_then(AsArray::as_list_opt::<i32>).map(|it| (it.offsets(), it.values()));
            let latest = latest.filter(|it| it.0 == list.offsets() && it.1.len() == list.values().len());
            let (values, lost) = conform(list.values(), latest.map(|it| it.1), element.data_type())?;
            let values = ListArray::try_new(Arc::clone(element), list.offsets().clone(), values, nulls)?;
            (Arc::new(values), any_element(list.offsets(), &lost))
        }
        (DataType::Map(..), DataType::Map(entries, _))
            if let DataType::Struct(pair) = entries.data_type()
                && holds(pair[0].data_type(), own.as_map().key_type()) =>
        {
            let map = own.as_map();
            let latest = latest.and_then(AsArray::as_map_opt).map(|it| (it.offsets(), it.entries()));
            let latest = latest.filter(|it| it.0 == map.offsets() && it.1.len() == map.entries().len());
            let (values, lost) = of_struct(map.entries(), latest.map(|it| it.1), pair)?;
            let values = MapArray::try_new(Arc::clone(entries), map.offsets().clone(), values, nulls, false)?;
            (Arc::new(values), any_element(map.offsets(), &lost))
        }
        (from, to) if from == to => (Arc::clone(own), BooleanBuffer::new_unset(own.len())),
        (DataType::BinaryView, DataType::Utf8View) => {
            let texts = own.as_binary_view().iter().map(|bytes| str::from_utf8(bytes?).ok());
            unless_null(Arc::new(texts.collect::<StringViewArray>()))
        }
        (DataType::Utf8View, DataType::BinaryView) | (DataType::Duration(_), DataType::Int64) => {
            unless_null(cast(own, to)?)
        }
        (from, to) if from.is_numeric() && to.is_numeric() => {
            let values = cast(own, to)?;
            let lost = distinct(own, &cast(&values, from)?)?.values().clone();
            (values, lost)
        }
        (from, to) => {
            match latest.filter(|_| is_promotion(from, to)).map(|latest| conform(latest, None, to)).transpose()? {
                Some((values, lost)) => (Arc::clone(&values), &lost | &!&is_set(&values)),
                None => unless_null(new_null_array(to, own.len())),
            }
        }
    };
    Ok((values, &lost & &has_content(own)))
}

/// Whether the rules of Avro and Protobuf keep a value in such a change: to or from a union or message, and to a logical
/// type. They would cut a list down to its last element.
fn is_promotion(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (DataType::List(_) | DataType::Map(..), _) | (_, DataType::List(_) | DataType::Map(..)) => false,
        (DataType::Struct(_), _) | (_, DataType::Struct(_)) => true,
        _ => from.is_integer() && to.is_temporal(),
    }
}

fn of_struct(
    own: &StructArray,
    latest: Option<&StructArray>,
    fields: &Fields,
) -> Result<(StructArray, BooleanBuffer), SparkError> {
    let mut lost_by_field: Vec<_> = own.columns().iter().map(has_content).collect();
    let mut columns = Vec::with_capacity(fields.len());
    for field in fields {
        let converted = latest.and_then(|latest| Some(latest.column(position(latest.fields(), field.name())?)));
        columns.push(match (position(own.fields(), field.name()), converted) {
            (Some(at), _) => {
                let (values, lost) = conform(own.column(at), converted, field.data_type())?;
                lost_by_field[at] = lost;
                values
            }
            (None, Some(converted)) => conform(converted, None, field.data_type())?.0,
            (None, None) => new_null_array(field.data_type(), own.len()),
        });
    }
    let lost = lost_by_field.iter().fold(BooleanBuffer::new_unset(own.len()), |all, lost| &all | lost);
    Ok((StructArray::try_new_with_length(fields.clone(), columns, own.nulls().cloned(), own.len())?, lost))
}

/// Ignores case, unless a name matches exactly.
fn position(fields: &Fields, name: &str) -> Option<usize> {
    let exact = fields.find(name).map(|(at, _)| at);
    exact.or_else(|| fields.iter().position(|field| field.name().to_lowercase() == name.to_lowercase()))
}

fn is_set(values: &ArrayRef) -> BooleanBuffer {
    values.logical_nulls().map_or_else(|| BooleanBuffer::new_set(values.len()), NullBuffer::into_inner)
}

/// Protobuf has an empty list or map where a record lacks the field.
fn has_content(values: &ArrayRef) -> BooleanBuffer {
    let offsets = values.as_list_opt::<i32>().map(ListArray::offsets).or(values.as_map_opt().map(MapArray::offsets));
    match offsets {
        Some(offsets) => &is_set(values) & &offsets.lengths().map(|len| len > 0).collect(),
        None => is_set(values),
    }
}

fn unless_null(values: ArrayRef) -> Conformed {
    let lost = !&is_set(&values);
    (values, lost)
}

fn any_element(offsets: &OffsetBuffer<i32>, elements: &BooleanBuffer) -> BooleanBuffer {
    offsets.windows(2).map(|ends| (ends[0].as_usize()..ends[1].as_usize()).any(|at| elements.value(at))).collect()
}
