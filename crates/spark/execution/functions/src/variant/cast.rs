//! Casts to and from VARIANT.

use std::borrow::Borrow;
use std::sync::Arc;

use andiron_function_def::result_limit::check_result_size;
use andiron_function_def::table::{ArrayResult, ListOffsets, element_of, nulls_of, pair_of};
use andiron_values::SparkError;
use andiron_values::datetime::{SECOND_US, Zone};
use andiron_values::types::{UTC, is_bytes, is_text, type_name};
use andiron_values::variant::{Variant, VariantBuilder, VariantColumn, is_variant, stripped, variant_error};
use arrow::array::{
    Array, ArrayRef, BooleanArray, Date32Array, Decimal128Array, Float64Array, Int64Array, MapArray, StringViewArray,
    StructArray, TimestampMicrosecondArray, new_null_array,
};
use arrow::compute::{cast, interleave};
use arrow::datatypes::{DataType, Fields};
use datafusion_common::ScalarValue;

/// Whether values of a type convert to and from variants. A cast to VARIANT takes no structs and maps.
pub fn is_convertible(data_type: &DataType, with_objects: bool) -> bool {
    match data_type {
        _ if is_variant(data_type) => true,
        DataType::List(element) => is_convertible(element.data_type(), with_objects),
        DataType::Map(..) => {
            let (key, value) = pair_of(data_type);
            with_objects && is_text(&key) && is_convertible(&value, true)
        }
        DataType::Struct(fields) => with_objects && fields.iter().all(|field| is_convertible(field.data_type(), true)),
        DataType::Boolean | DataType::Date32 | DataType::Timestamp(..) => true,
        other => other.is_numeric() || is_text(other) || is_bytes(other),
    }
}

pub(crate) fn column_of<'a, V: Borrow<Variant<'a>>>(
    values: impl ExactSizeIterator<Item = Result<Option<V>, SparkError>>,
) -> ArrayResult {
    let (mut out, mut size) = (VariantBuilder::new(values.len()), 0);
    for value in values {
        match value? {
            Some(value) => size += out.append(value.borrow())?,
            None => out.append_null(),
        }
        check_result_size(size)?;
    }
    Ok(out.finish())
}

/// Builds a variant for each row without null arguments.
pub(crate) fn each_variant<'a>(
    args: &[ArrayRef],
    mut make: impl FnMut(usize) -> Result<Option<Variant<'a>>, SparkError>,
) -> ArrayResult {
    let nulls = nulls_of(args);
    let is_null = |row| nulls.as_ref().is_some_and(|nulls| nulls.is_null(row));
    column_of((0..args[0].len()).map(|row| if is_null(row) { Ok(None) } else { make(row) }))
}

pub fn to_variant(input: &ArrayRef) -> ArrayResult {
    each_variant(std::slice::from_ref(input), |row| Variant::of_row(input, row).map(Some))
}

/// The values of a column; `None` is SQL's null.
type Values<'v, 'a> = [Option<&'v Variant<'a>>];

/// The values as one column, if all have the same common type, and its cast to `to` is that of the variants.
fn of_one_type(values: &Values<'_, '_>, to: &DataType) -> Option<ArrayRef> {
    macro_rules! column {
        ($array:ty, $kind:pat => $value:expr) => {{
            let natives = values.iter().map(|value| match value {
                None | Some(Variant::Null) => Some(None),
                Some($kind) => $value.map(Some),
                _ => None,
            });
            <$array>::from(natives.collect::<Option<Vec<_>>>()?)
        }};
    }

    Some(match values.iter().flatten().find(|value| !matches!(value, Variant::Null))? {
        Variant::Boolean(_) => Arc::new(column!(BooleanArray, Variant::Boolean(value) => Some(*value))),
        Variant::Long(_) if to.is_numeric() => Arc::new(column!(Int64Array, Variant::Long(value) => Some(*value))),
        Variant::Double(_) => Arc::new(column!(Float64Array, Variant::Double(value) => Some(*value))),
        Variant::Text(_) => Arc::new(column!(StringViewArray, Variant::Text(text) => Some(&**text))),
        Variant::Date(_) => Arc::new(column!(Date32Array, Variant::Date(days) => Some(*days))),
        Variant::Timestamp(_) => {
            Arc::new(column!(TimestampMicrosecondArray, Variant::Timestamp(us) => Some(*us)).with_timezone(UTC))
        }
        Variant::Decimal(_, scale) if matches!(to, DataType::Decimal128(..)) => {
            let column =
                column!(Decimal128Array, Variant::Decimal(unscaled, own) => (own == scale).then_some(*unscaled));
            Arc::new(column.with_precision_and_scale(38, *scale).ok()?)
        }
        _ => return None,
    })
}

/// Casts variants to any type that [`is_convertible`].
pub struct FromVariant {
    /// Whether a value that does not fit is an error. Otherwise it becomes null, at any depth.
    pub fails: bool,
    pub zone: Zone,
    /// Casts between atomic types, with null for whatever cannot be cast.
    pub cast_atomic: fn(&ArrayRef, &DataType, Zone) -> ArrayResult,
}

impl FromVariant {
    pub fn cast_column(&self, input: &ArrayRef, to: &DataType) -> ArrayResult {
        let column = VariantColumn::new(input)?;
        self.cast_rows((0..input.len()).map(|row| column.decode(row)), to)
    }

    pub fn cast_rows<'a>(
        &self,
        rows: impl Iterator<Item = Result<Option<Variant<'a>>, SparkError>>,
        to: &DataType,
    ) -> ArrayResult {
        let rows = rows.collect::<Result<Vec<_>, _>>()?;
        self.cast(&rows.iter().map(Option::as_ref).collect::<Vec<_>>(), to)
    }

    fn cast(&self, values: &Values<'_, '_>, to: &DataType) -> ArrayResult {
        let result = match to {
            _ if is_variant(to) => return column_of(values.iter().copied().map(Ok)),
            DataType::List(_) | DataType::Map(..) => self.collections(values, to)?,
            DataType::Struct(fields) => self.structs(values, fields)?,
            _ => self.atomic(values, to)?,
        };

        let failed = |row: usize| values[row].filter(|value| result.is_null(row) && **value != Variant::Null);
        if self.fails
            && let Some(value) = (0..values.len()).find_map(failed)
        {
            let (value, to) = (value.to_json(self.zone)?, format!("\"{}\"", type_name(to)));
            let message = format!(
                "The variant value `{value}` cannot be cast into `{to}`. Please use `try_variant_get` instead."
            );
            return Err(variant_error("INVALID_VARIANT_CAST", message).with("value", value).with("dataType", to));
        }
        Ok(result)
    }

    fn collections(&self, values: &Values<'_, '_>, to: &DataType) -> ArrayResult {
        let (mut rows, mut keys, mut children) = (ListOffsets::new(), Vec::new(), Vec::new());
        for value in values {
            let mut fits = true;
            match (value, to) {
                (Some(Variant::Array(elements)), DataType::List(_)) => children.extend(elements.iter().map(Some)),
                (Some(Variant::Object(fields)), DataType::Map(..)) => {
                    keys.extend(fields.iter().map(|(key, _)| &**key));
                    children.extend(fields.iter().map(|(_, value)| Some(value)));
                }
                _ => fits = false,
            }
            rows.end(children.len(), fits)?;
        }

        match to {
            DataType::Map(field, _) if let DataType::Struct(pair) = field.data_type() => {
                check_result_size(keys.iter().map(|key| key.len()).sum())?;
                let keys = cast(&StringViewArray::from(keys), pair[0].data_type())?;
                let columns = vec![keys, self.cast(&children, pair[1].data_type())?];
                let (entries, (offsets, nulls)) =
                    (StructArray::try_new(pair.clone(), columns, None)?, rows.into_parts());
                Ok(Arc::new(MapArray::try_new(Arc::clone(field), offsets, entries, nulls, false)?))
            }
            _ => rows.finish(self.cast(&children, &element_of(to))?, to),
        }
    }

    fn structs(&self, values: &Values<'_, '_>, fields: &Fields) -> ArrayResult {
        let objects =
            values.iter().map(|value| if let Some(Variant::Object(object)) = value { Some(object) } else { None });
        let columns = fields.iter().map(|field| {
            let children = objects.clone().map(|object| Some(&object?.iter().find(|(key, _)| key == field.name())?.1));
            self.cast(&children.collect::<Vec<_>>(), field.data_type())
        });
        let (columns, nulls) = (columns.collect::<Result<_, _>>()?, objects.map(|object| object.is_some()).collect());
        Ok(Arc::new(StructArray::try_new_with_length(fields.clone(), columns, Some(nulls), values.len())?))
    }

    /// Casts the values of each type together, and puts the results back in their order.
    fn atomic(&self, values: &Values<'_, '_>, to: &DataType) -> ArrayResult {
        if let Some(column) = of_one_type(values, to) {
            return (self.cast_atomic)(&column, to, self.zone);
        }

        let mut groups = vec![(DataType::Null, Vec::new())];
        let mut places = Vec::with_capacity(values.len());
        for value in values {
            let scalar = self.scalar(value.unwrap_or(&Variant::Null), to)?;
            let data_type = scalar.data_type();
            let group = groups.iter().position(|(known, _)| *known == data_type).unwrap_or(groups.len());
            if group == groups.len() {
                groups.push((data_type, Vec::new()));
            }
            places.push((group, groups[group].1.len()));
            groups[group].1.push(scalar);
        }

        let arrays = groups.into_iter().map(|(from, scalars)| match from {
            DataType::Null => Ok(new_null_array(to, scalars.len())),
            _ => (self.cast_atomic)(&ScalarValue::iter_to_array(scalars)?, to, self.zone),
        });
        let arrays = arrays.collect::<Result<Vec<_>, _>>()?;
        Ok(interleave(&arrays.iter().map(AsRef::as_ref).collect::<Vec<_>>(), &places)?)
    }

    fn scalar(&self, value: &Variant<'_>, to: &DataType) -> Result<ScalarValue, SparkError> {
        // The cast of a number saturates or wraps around; that of a variant fails.
        let overflows =
            |seconds: i128| matches!(to, DataType::Timestamp(..)) && seconds.abs() > (i64::MAX / SECOND_US).into();
        Ok(match value {
            Variant::Boolean(value) => (*value).into(),
            Variant::Long(value) if !overflows((*value).into()) => (*value).into(),
            Variant::Float(value) => (*value).into(),
            Variant::Double(value) => (*value).into(),
            Variant::Decimal(unscaled, scale) if !overflows(unscaled / 10i128.pow(scale.unsigned_abs().into())) => {
                let (unscaled, scale) = stripped(*unscaled, *scale);
                ScalarValue::Decimal128(Some(unscaled), 38, scale)
            }
            Variant::Date(days) => ScalarValue::Date32(Some(*days)),
            Variant::Timestamp(us) => ScalarValue::TimestampMicrosecond(Some(*us), Some(UTC.into())),
            Variant::TimestampNtz(us) => ScalarValue::TimestampMicrosecond(Some(*us), None),
            Variant::Text(text) => ScalarValue::Utf8View(Some(text.to_string())),
            Variant::Binary(bytes) => ScalarValue::BinaryView(Some(bytes.to_vec())),
            Variant::Uuid(_) | Variant::Array(_) | Variant::Object(_) if is_text(to) => {
                ScalarValue::Utf8View(Some(value.to_text(self.zone)?))
            }
            _ => ScalarValue::Null,
        })
    }
}
