//! Variants in Arrow columns.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, BinaryViewBuilder, NullBufferBuilder, StringViewArray, StructArray,
};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimeUnit, TimestampMicrosecondType,
};

use super::encode::encode;
use super::{Encoded, Variant, malformed};
use crate::datetime::Zone;
use crate::{SparkError, types};

/// A column of the engine's type of variants.
#[derive(Clone, Copy)]
pub struct VariantColumn<'a> {
    rows: &'a StructArray,
    values: &'a BinaryViewArray,
    metadata: &'a BinaryViewArray,
}

impl<'a> VariantColumn<'a> {
    pub fn new(array: &'a dyn Array) -> Result<Self, SparkError> {
        let rows = array.as_struct_opt().ok_or_else(malformed)?;
        let part = |name| rows.column_by_name(name).and_then(|part| part.as_binary_view_opt()).ok_or_else(malformed);
        Ok(Self { rows, values: part("value")?, metadata: part("metadata")? })
    }

    pub fn get(self, row: usize) -> Option<Encoded<'a>> {
        let (value, metadata) = (self.values.value(row), self.metadata.value(row));
        // Under a null struct, PyArrow leaves a variant without any bytes.
        (self.rows.is_valid(row) && value.len() + metadata.len() > 0).then_some(Encoded { value, metadata })
    }

    pub fn decode(self, row: usize) -> Result<Option<Variant<'a>>, SparkError> {
        self.get(row).map(Encoded::decode).transpose()
    }

    pub fn to_json(self, zone: Zone) -> Result<StringViewArray, SparkError> {
        (0..self.rows.len()).map(|row| self.decode(row)?.map(|value| value.to_json(zone)).transpose()).collect()
    }
}

/// Builds a column of variants.
pub struct VariantBuilder {
    values: BinaryViewBuilder,
    metadata: BinaryViewBuilder,
    nulls: NullBufferBuilder,
    buffers: [Vec<u8>; 2],
}

impl VariantBuilder {
    pub fn new(rows: usize) -> Self {
        let [values, metadata] = [rows; 2].map(BinaryViewBuilder::with_capacity);
        Self { values, metadata, nulls: NullBufferBuilder::new(rows), buffers: Default::default() }
    }

    /// Returns the size of the encoded value. After an error, nothing has been appended.
    pub fn append(&mut self, variant: &Variant<'_>) -> Result<usize, SparkError> {
        let [value, metadata] = &mut self.buffers;
        encode(variant, value, metadata)?;
        self.values.append_value(&value);
        self.metadata.append_value(&metadata);
        self.nulls.append_non_null();
        Ok(value.len() + metadata.len())
    }

    pub fn append_null(&mut self) {
        self.values.append_value([]);
        self.metadata.append_value([]);
        self.nulls.append_null();
    }

    pub fn finish(&mut self) -> ArrayRef {
        let columns: Vec<ArrayRef> = vec![Arc::new(self.values.finish()), Arc::new(self.metadata.finish())];
        Arc::new(StructArray::new(types::variant_fields(&DataType::BinaryView), columns, self.nulls.finish()))
    }
}

impl<'a> Variant<'a> {
    /// Converts a row of any column. Structs and maps become objects, with their fields in the same order.
    pub fn of_row(array: &'a dyn Array, row: usize) -> Result<Self, SparkError> {
        let range = |offsets: &[i32]| offsets[row] as usize..offsets[row + 1] as usize;
        Ok(match array.data_type() {
            data_type if data_type.is_null() || array.is_null(row) => Self::Null,
            DataType::Boolean => Self::Boolean(array.as_boolean().value(row)),
            DataType::Int8 => Self::Long(array.as_primitive::<Int8Type>().value(row).into()),
            DataType::Int16 => Self::Long(array.as_primitive::<Int16Type>().value(row).into()),
            DataType::Int32 => Self::Long(array.as_primitive::<Int32Type>().value(row).into()),
            DataType::Int64 => Self::Long(array.as_primitive::<Int64Type>().value(row)),
            DataType::Float32 => Self::Float(array.as_primitive::<Float32Type>().value(row)),
            DataType::Float64 => Self::Double(array.as_primitive::<Float64Type>().value(row)),
            DataType::Decimal128(_, scale) => Self::Decimal(array.as_primitive::<Decimal128Type>().value(row), *scale),
            DataType::Date32 => Self::Date(array.as_primitive::<Date32Type>().value(row)),
            DataType::Timestamp(TimeUnit::Microsecond, zone) => {
                let us = array.as_primitive::<TimestampMicrosecondType>().value(row);
                if zone.is_some() { Self::Timestamp(us) } else { Self::TimestampNtz(us) }
            }
            DataType::Utf8 => Self::Text(array.as_string::<i32>().value(row).into()),
            DataType::LargeUtf8 => Self::Text(array.as_string::<i64>().value(row).into()),
            DataType::Utf8View => Self::Text(array.as_string_view().value(row).into()),
            DataType::Binary => Self::Binary(array.as_binary::<i32>().value(row).into()),
            DataType::LargeBinary => Self::Binary(array.as_binary::<i64>().value(row).into()),
            DataType::BinaryView => Self::Binary(array.as_binary_view().value(row).into()),
            DataType::List(_) => {
                let lists = array.as_list::<i32>();
                let elements = range(lists.value_offsets()).map(|index| Self::of_row(lists.values(), index));
                Self::Array(elements.collect::<Result<_, _>>()?)
            }
            DataType::Map(..) => {
                let maps = array.as_map();
                let fields = range(maps.value_offsets()).map(|index| {
                    let key = Self::of_row(maps.keys(), index)?.to_text(Zone::UTC)?;
                    Ok((key.into(), Self::of_row(maps.values(), index)?))
                });
                Self::Object(fields.collect::<Result<_, SparkError>>()?)
            }
            data_type if types::is_variant(data_type) => VariantColumn::new(array)?.decode(row)?.unwrap_or_default(),
            DataType::Struct(fields) => {
                let fields = fields.iter().zip(array.as_struct().columns());
                let fields = fields.map(|(field, column)| Ok((field.name().into(), Self::of_row(column, row)?)));
                Self::Object(fields.collect::<Result<_, SparkError>>()?)
            }
            other => {
                let name = types::type_name(other);
                return Err(SparkError::unsupported(format!("the type {name} in a variant or an XML document")));
            }
        })
    }
}
