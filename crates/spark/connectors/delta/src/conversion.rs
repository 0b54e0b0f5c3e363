//! Plans the casts that Delta adds to the values of UPDATE, MERGE and INSERT. UPDATE and MERGE match struct fields by
//! name, INSERT by position.

use std::sync::Arc;

use andiron_functions::scalar::cast_rules::{can_cast, check_cast};
use andiron_functions::scalar::conversion::Conversion;
use andiron_functions::scalar::table::pair_of;
use andiron_plan::types::catalog_string;
use andiron_values::types::is_variant;
use andiron_values::{SparkError, types};
use arrow::datatypes::{DataType, Field, FieldRef, Fields};

use super::schema::same_name;

fn cast(from: &DataType, to: &DataType) -> Result<Conversion, SparkError> {
    check_cast(from, to, true, false)?;
    Ok(Conversion::Cast(to.clone()))
}

/// The conversion of a value of UPDATE or MERGE. With schema evolution, a struct may lack fields.
pub(super) fn by_name(from: &DataType, to: &DataType, evolves: bool) -> Result<Conversion, SparkError> {
    // Delta 3.2 casts the structs within maps and nested arrays by position, even if that swaps the values of two
    // fields.
    let needs_names = |may_differ: bool| (may_differ && !can_cast(from, to)) || is_reordered(from, to);
    match (from, to) {
        _ if has_variant_side(from, to) => cast(from, to),
        (DataType::List(source), DataType::List(element)) if is_struct(element) || needs_names(evolves) => {
            let conversion = by_name(source.data_type(), element.data_type(), evolves)?;
            Ok(Conversion::Array(Arc::clone(element), Box::new(conversion)))
        }
        (DataType::Map(..), DataType::Map(entries, _)) if needs_names(true) => {
            let (from, to) = (pair_of(from), pair_of(to));
            let pair = [by_name(&from.0, &to.0, evolves)?, by_name(&from.1, &to.1, evolves)?];
            Ok(Conversion::Map(Arc::clone(entries), Box::new(pair)))
        }
        (DataType::Struct(source), DataType::Struct(fields)) if !is_same(from, to, same_name) => {
            let loses_fields = source.iter().any(|field| position(fields, field.name()).is_none());
            if loses_fields || (source.len() != fields.len() && !evolves) {
                return Err(struct_mismatch(from, to));
            }

            let sources = fields.iter().map(|field| {
                let converted =
                    |index: usize| Ok((index, by_name(source[index].data_type(), field.data_type(), evolves)?));
                position(source, field.name()).map(converted).transpose()
            });
            Ok(Conversion::Struct(fields.clone(), sources.collect::<Result<_, SparkError>>()?))
        }
        _ => cast(from, to),
    }
}

/// The conversion of a value that INSERT writes to the column `name`. Extra struct fields are kept for schema
/// evolution.
pub(super) fn by_position(from: &DataType, to: &DataType, name: &str) -> Result<Conversion, SparkError> {
    match (from, to) {
        _ if is_same(from, to, str::eq) => Ok(Conversion::Cast(to.clone())),
        _ if has_variant_side(from, to) => cast(from, to),
        (DataType::Struct(source), DataType::Struct(fields)) => struct_by_position(source, fields, name),
        (DataType::List(source), DataType::List(element))
            if source.is_nullable() && !has_variant_side(source.data_type(), element.data_type()) =>
        {
            let (DataType::Struct(source), DataType::Struct(fields)) = (source.data_type(), element.data_type()) else {
                return cast(from, to);
            };
            let conversion = struct_by_position(source, fields, name)?;
            Ok(Conversion::Array(
                Arc::new(element.as_ref().clone().with_data_type(conversion.data_type())),
                Box::new(conversion),
            ))
        }
        _ => cast(from, to),
    }
}

fn struct_by_position(source: &Fields, fields: &Fields, name: &str) -> Result<Conversion, SparkError> {
    if source.len() < fields.len() {
        return Err(too_few_columns(&format!("nested fields in {name}"), fields.len(), source.len()));
    }

    let (mut result, mut sources) = (Vec::new(), Vec::new());
    for (index, source_field) in source.iter().enumerate() {
        let field = fields.get(index).unwrap_or(source_field);
        let conversion = match (source_field.data_type(), field.data_type()) {
            (from, to) if has_variant_side(from, to) => cast(from, to)?,
            (DataType::Struct(source), DataType::Struct(inner)) if index < fields.len() => {
                struct_by_position(source, inner, field.name())?
            }
            (DataType::Struct(_), _) if index < fields.len() => {
                let (source_field, field) = (source_field.name(), field.name());
                let message =
                    format!("Struct column {name}.{source_field} cannot be inserted into the field {name}.{field}.");
                return Err(SparkError::analysis("DELTA_COLUMN_STRUCT_TYPE_MISMATCH", "2200G", message));
            }
            (from, to) => cast(from, to)?,
        };
        result.push(Field::new(field.name(), conversion.data_type(), true));
        sources.push(Some((index, conversion)));
    }
    Ok(Conversion::Struct(result.into(), sources))
}

/// The index of a field, ignoring case.
fn position(fields: &Fields, name: &str) -> Option<usize> {
    fields.iter().position(|field| same_name(field.name(), name))
}

/// Arrow holds a variant as a struct, whose fields must not be assigned one by one.
fn has_variant_side(from: &DataType, to: &DataType) -> bool {
    is_variant(from) || is_variant(to)
}

fn is_struct(field: &Field) -> bool {
    matches!(field.data_type(), DataType::Struct(_))
}

/// Whether two types are the same Spark type apart from nullability.
fn is_same(a: &DataType, b: &DataType, same_names: fn(&str, &str) -> bool) -> bool {
    match (a, b) {
        (DataType::Struct(a), DataType::Struct(b)) => {
            let same_field = |(a, b): (&FieldRef, &FieldRef)| {
                same_names(a.name(), b.name()) && is_same(a.data_type(), b.data_type(), same_names)
            };
            a.len() == b.len() && a.iter().zip(b).all(same_field)
        }
        (DataType::List(a), DataType::List(b)) => is_same(a.data_type(), b.data_type(), same_names),
        (DataType::Map(..), DataType::Map(..)) => {
            let (a, b) = (pair_of(a), pair_of(b));
            is_same(&a.0, &b.0, same_names) && is_same(&a.1, &b.1, same_names)
        }
        _ => types::from_arrow_type(a).ok() == types::from_arrow_type(b).ok(),
    }
}

/// Whether a struct nested in `from` has the fields of its counterpart in `to` in another order.
fn is_reordered(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (DataType::Struct(source), DataType::Struct(fields)) => {
            let differs = |(a, b): (&FieldRef, &FieldRef)| {
                !same_name(a.name(), b.name()) || is_reordered(a.data_type(), b.data_type())
            };
            source.iter().all(|field| position(fields, field.name()).is_some())
                && source.iter().zip(fields).any(differs)
        }
        (DataType::List(source), DataType::List(element)) => is_reordered(source.data_type(), element.data_type()),
        (DataType::Map(..), DataType::Map(..)) => {
            let (from, to) = (pair_of(from), pair_of(to));
            is_reordered(&from.0, &to.0) || is_reordered(&from.1, &to.1)
        }
        _ => false,
    }
}

fn struct_mismatch(from: &DataType, to: &DataType) -> SparkError {
    let [from, to] =
        [from, to].map(|of| types::from_arrow_type(of).map_or_else(|_| of.to_string(), |t| catalog_string(&t)));
    let message = format!("Cannot cast {from} to {to}. All nested columns must match.");
    SparkError::analysis("DELTA_UPDATE_SCHEMA_MISMATCH_EXPRESSION", "42846", message)
        .with("fromCatalog", from)
        .with("toCatalog", to)
}

/// The error for an INSERT with too few columns or nested fields.
pub(super) fn too_few_columns(kind: &str, expected: usize, actual: usize) -> SparkError {
    let message =
        format!("Cannot write to the table, not enough {kind}; the table has {expected} and the data has {actual}.");
    SparkError::analysis("DELTA_INSERT_COLUMN_ARITY_MISMATCH", "42802", message)
}
