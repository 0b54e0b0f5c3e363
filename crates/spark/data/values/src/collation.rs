//! Strings with a collation other than UTF8_BINARY. In Arrow such a string is a struct whose only field has the text and
//! is named after the collation. So code that expects a plain string refuses it, and no filter on it reaches a source.

mod comparison;

use std::sync::Arc;

pub use andiron_plan::types::collation::{BINARY, INDETERMINATE};
use arrow::array::{Array as _, ArrayRef, AsArray as _, StringViewBuilder, StructArray, make_array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef};
pub use comparison::{Case, Comparison, Pattern};

use crate::SparkError;
use crate::nulls::field_of;

type ArrayResult = Result<ArrayRef, SparkError>;

/// What precedes the collation in the name of the field.
const TAG: &str = "__andiron_collation_";

/// The Arrow type of the strings of a collation.
pub fn string_type(collation: &str) -> DataType {
    match collation {
        BINARY => DataType::Utf8View,
        _ => DataType::Struct(vec![Field::new(format!("{TAG}{collation}"), DataType::Utf8View, true)].into()),
    }
}

/// The collation of a string that is not plain.
pub fn of(data_type: &DataType) -> Option<&str> {
    match data_type {
        DataType::Struct(fields) if fields.len() == 1 => fields[0].name().strip_prefix(TAG),
        _ => None,
    }
}

pub fn is_collated(data_type: &DataType) -> bool {
    of(data_type).is_some()
}

/// Whether a type is a collated string or contains one at any depth.
pub fn occurs_in(data_type: &DataType) -> bool {
    is_collated(data_type) || children(data_type).iter().any(|child| occurs_in(child.data_type()))
}

fn children(data_type: &DataType) -> &[FieldRef] {
    match data_type {
        DataType::List(child) | DataType::Map(child, _) => std::slice::from_ref(child),
        DataType::Struct(fields) => fields,
        _ => &[],
    }
}

/// The collations of all strings within a type, also of the plain ones.
pub fn all(data_type: &DataType) -> Vec<&str> {
    match of(data_type) {
        Some(collation) => vec![collation],
        None if data_type.is_string() => vec![BINARY],
        None => children(data_type).iter().flat_map(|child| all(child.data_type())).collect(),
    }
}

/// Gives the strings within a type these collations, in the order of [`all`]. Those beyond them become plain.
pub fn replaced(data_type: &DataType, collations: &mut dyn Iterator<Item = &str>) -> DataType {
    if is_collated(data_type) || data_type.is_string() {
        return match collations.next().unwrap_or(BINARY) {
            BINARY if data_type.is_string() => data_type.clone(),
            collation => string_type(collation),
        };
    }
    let mut child =
        |child: &FieldRef| Arc::new(Field::clone(child).with_data_type(replaced(child.data_type(), collations)));
    match data_type {
        DataType::List(element) => DataType::List(child(element)),
        DataType::Map(entries, is_sorted) => DataType::Map(child(entries), *is_sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(child).collect()),
        other => other.clone(),
    }
}

/// The type with plain strings.
pub fn plain(data_type: &DataType) -> DataType {
    replaced(data_type, &mut std::iter::empty())
}

/// Refuses an operation if one of its types contains a collated string.
pub fn refuse<'t>(operation: &str, types: impl IntoIterator<Item = &'t DataType>) -> Result<(), SparkError> {
    let mut collations = types.into_iter().filter(|data_type| occurs_in(data_type)).flat_map(all);
    match collations.find(|collation| *collation != BINARY) {
        Some(collation) => Err(SparkError::unsupported(format!("{operation} with the collation {collation}"))),
        None => Ok(()),
    }
}

/// The same texts as values of the type `to`, which differs from their type only in collations.
pub fn retyped(values: &ArrayRef, to: &DataType) -> ArrayResult {
    converted(values, to, &|texts, _| Ok(texts))
}

/// The values with plain strings.
pub fn stripped(values: &ArrayRef) -> ArrayResult {
    if occurs_in(values.data_type()) { retyped(values, &plain(values.data_type())) } else { Ok(Arc::clone(values)) }
}

/// Replaces each collated string by a plain one whose bytes compare as the collation demands.
pub fn keys(values: &ArrayRef) -> ArrayResult {
    if !occurs_in(values.data_type()) {
        return Ok(Arc::clone(values));
    }
    converted(values, &plain(values.data_type()), &|texts, collation| {
        let (comparison, mut key) = (Comparison::of(collation)?, String::new());
        let mut keys = StringViewBuilder::with_capacity(texts.len());
        for text in texts.as_string_view() {
            keys.append_option(text.map(|text| comparison.key(text, &mut key)));
        }
        Ok(Arc::new(keys.finish()))
    })
}

/// `change` gets the texts of each collated part, and their collation.
fn converted(values: &ArrayRef, to: &DataType, change: &dyn Fn(ArrayRef, &str) -> ArrayResult) -> ArrayResult {
    match (of(values.data_type()), to) {
        _ if values.data_type() == to => Ok(Arc::clone(values)),
        (Some(collation), _) => converted(&change(field_of(values.as_struct(), 0)?, collation)?, to, change),
        (None, DataType::Struct(fields)) if is_collated(to) => {
            let texts = cast(values, &DataType::Utf8View)?;
            Ok(Arc::new(StructArray::try_new(fields.clone(), vec![Arc::clone(&texts)], texts.logical_nulls())?))
        }
        _ if !values.data_type().is_nested() => Ok(cast(values, to)?),
        _ => {
            let data = values.to_data();
            let parts = data.child_data().iter().zip(children(to));
            let parts =
                parts.map(|(part, to)| Ok(converted(&make_array(part.clone()), to.data_type(), change)?.to_data()));
            let parts = parts.collect::<Result<_, SparkError>>()?;
            Ok(make_array(data.into_builder().data_type(to.clone()).child_data(parts).build()?))
        }
    }
}
