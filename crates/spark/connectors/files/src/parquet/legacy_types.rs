//! The settings by which the inferred schema of a Parquet file has other types than its columns.

use std::sync::Arc;

use andiron_values::conf::Conf;
use andiron_values::settings;
use arrow::datatypes::{DataType, FieldRef, Fields, TimeUnit};

use super::footer::hints::element_of;
use super::variants::has_variant_fields;

#[derive(Clone, Copy)]
pub(super) struct LegacyTypes {
    binary_as_string: bool,
    nanos_as_long: bool,
}

impl LegacyTypes {
    /// Spark and Andiron annotate their strings, so the binary columns of their files stay binary.
    pub(super) fn new(conf: &Conf, is_of_spark: bool) -> Self {
        Self {
            binary_as_string: !is_of_spark && conf.value(settings::PARQUET_BINARY_AS_STRING),
            nanos_as_long: conf.value(settings::PARQUET_NANOS_AS_LONG),
        }
    }

    pub(super) fn apply(self, fields: &Fields) -> Fields {
        fields.iter().map(|field| self.field(field)).collect()
    }

    fn field(self, field: &FieldRef) -> FieldRef {
        let mut data_type = field.data_type().clone();
        match &data_type {
            _ if has_variant_fields(&data_type) => {}
            DataType::Struct(fields) => data_type = DataType::Struct(self.apply(fields)),
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView if self.binary_as_string => {
                data_type = DataType::Utf8View;
            }
            DataType::Timestamp(TimeUnit::Nanosecond, _) if self.nanos_as_long => data_type = DataType::Int64,
            _ => {
                if let Some(element) = element_of(&mut data_type) {
                    *element = self.field(element);
                }
            }
        }
        Arc::new(field.as_ref().clone().with_data_type(data_type))
    }
}
