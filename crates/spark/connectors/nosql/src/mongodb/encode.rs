//! Converts rows to BSON documents.

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_plan::types::sql_string;
use andiron_values::SparkError;
use arrow::datatypes::{DataType, Fields};
use bson::raw::{CStr, RawArrayBuf, RawBinaryRef, RawBson, RawBsonRef, RawDocumentBuf};
use bson::spec::BinarySubtype;
use bson::{DateTime, Decimal128};

use super::extended_json;
use crate::destination::{excerpt, failure};
use crate::value::{Row, Value, check_nested};

/// The fields of the structs that version 3.0 converts to BSON's special types, except the supported `oid`.
const EXTENDED_TYPES: [&[&str]; 10] = [
    &["subType", "data"],
    &["ref", "oid"],
    &["code"],
    &["code", "scope"],
    &["maxKey"],
    &["minKey"],
    &["regex", "options"],
    &["symbol"],
    &["time", "inc"],
    &["undefined"],
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Nulls {
    Kept,
    Omitted,
    /// Kept in arrays and maps, and in fields of the type VOID.
    OmittedInStructs,
}

/// Which texts are parsed as JSON.
#[derive(Clone, Copy)]
pub(super) enum ConvertJson {
    Never,
    Any,
    ObjectOrArray,
}

pub(super) struct Encoder {
    pub(super) nulls: Nulls,
    pub(super) json: ConvertJson,
    /// Whether `STRUCT<oid: STRING>` is an ObjectId.
    pub(super) has_extended_types: bool,
}

impl Encoder {
    pub(super) fn check(&self, columns: &StructType) -> Result<(), SparkError> {
        let is_extended = |inner: &StructType| {
            EXTENDED_TYPES.iter().any(|names| inner.fields.iter().map(|field| &field.name).eq(*names))
        };
        let check = |data_type: &SparkType| match data_type {
            SparkType::Map { key, .. } if !matches!(**key, SparkType::String) => {
                Err(failure(format!("Cannot cast Map into a BsonValue. Invalid key type {}.", sql_string(key))))
            }
            SparkType::Struct(inner) if self.has_extended_types && is_extended(inner) => {
                let error = SparkError::unsupported(format!("{} as an extended BSON type", sql_string(data_type)));
                Err(error.with_note("With extendedBsonTypes=false it is written as a document."))
            }
            _ => Ok(()),
        };
        columns.fields.iter().try_for_each(|column| check_nested(&column.data_type, &check))
    }

    /// Encodes the given columns of a row.
    pub(super) fn document(&self, row: Row<'_>, columns: &[usize]) -> Result<RawDocumentBuf, SparkError> {
        let mut document = RawDocumentBuf::new();
        for &column in columns {
            if self.is_written(row, column) {
                self.append(&mut document, row.array.fields()[column].name(), row.at(column))?;
            }
        }
        Ok(document)
    }

    pub(super) fn is_written(&self, row: Row<'_>, column: usize) -> bool {
        match self.nulls {
            Nulls::Kept => true,
            Nulls::OmittedInStructs if *row.array.fields()[column].data_type() == DataType::Null => true,
            Nulls::Omitted | Nulls::OmittedInStructs => !row.at(column).is_null(),
        }
    }

    fn append(&self, document: &mut RawDocumentBuf, name: &str, value: Value<'_>) -> Result<(), SparkError> {
        let name = <&CStr>::try_from(name)
            .map_err(|_| failure(format!("The BSON field name {:?} has a null character", excerpt(name))))?;
        self.convert(value, &mut |value| document.append(name, value))
    }

    /// Passes the result to `add`, so that texts and bytes are not copied.
    fn convert(&self, value: Value<'_>, add: &mut dyn FnMut(RawBsonRef<'_>)) -> Result<(), SparkError> {
        let invalid = |target: &str| {
            failure(format!("Cannot cast {} into a BsonValue: it is no valid {target}", excerpt(&value.java_text())))
        };
        let is_kept = |item: &Value<'_>| !item.is_null() || self.nulls != Nulls::Omitted;
        match value {
            Value::Null => add(RawBsonRef::Null),
            Value::Boolean(value) => add(value.into()),
            Value::Short(value) => add(i32::from(value).into()),
            Value::Int(value) => add(value.into()),
            Value::Long(value) => add(value.into()),
            Value::Float(value) => add(f64::from(value).into()),
            Value::Double(value) => add(value.into()),
            Value::Decimal(..) => add(value
                .java_text()
                .parse::<Decimal128>()
                .map_err(|_| invalid("Decimal128, which has 34 digits"))?
                .into()),
            Value::Text(text) => match self.parsed(text)? {
                Some(parsed) => add(parsed.as_raw_bson_ref()),
                None => add(text.into()),
            },
            Value::Binary(bytes) => add(RawBinaryRef { subtype: BinarySubtype::Generic, bytes }.into()),
            Value::Date(_) | Value::Timestamp(_) | Value::TimestampNtz(_) => {
                add(DateTime::from_millis(value.epoch_ms().ok_or_else(|| invalid("date"))?).into());
            }
            Value::Array(items) => {
                let mut array = RawArrayBuf::new();
                items.iter().filter(is_kept).try_for_each(|item| self.convert(item, &mut |item| array.push(item)))?;
                add(RawBsonRef::Array(&array));
            }
            Value::Map(keys, values) => {
                let mut document = RawDocumentBuf::new();
                for (key, value) in keys.iter().zip(values.iter()).filter(|(_, value)| is_kept(value)) {
                    self.append(&mut document, &key.java_text(), value)?;
                }
                add(RawBsonRef::Document(&document));
            }
            Value::Struct(row) => match row.get("oid").filter(|_| self.has_extended_types && row.iter().len() == 1) {
                Some(Value::Text(hex)) => add(RawBsonRef::ObjectId(hex.parse().map_err(|_| invalid("ObjectId"))?)),
                _ => add(RawBsonRef::Document(&self.document(row, &distinct_columns(row.array.fields()))?)),
            },
        }
        Ok(())
    }

    fn parsed(&self, text: &str) -> Result<Option<RawBson>, SparkError> {
        match (self.json, text.as_bytes()) {
            (ConvertJson::Any, _) | (ConvertJson::ObjectOrArray, [b'{', .., b'}'] | [b'[', .., b']']) => {
                extended_json::parse(text)?.map(RawBson::try_from).transpose().map_err(failure)
            }
            _ => Ok(None),
        }
    }
}

/// One column for each name. A repeated name has the place of its first column and the value of its last.
pub(super) fn distinct_columns(fields: &Fields) -> Vec<usize> {
    let by_name: indexmap::IndexMap<_, _> = fields.iter().map(|field| field.name()).zip(0..).collect();
    by_name.into_values().collect()
}
