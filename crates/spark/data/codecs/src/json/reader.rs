//! Parses a column of JSON strings into an Arrow array, for `from_json`.

use std::borrow::Cow;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_plan::types::sql_string;
use andiron_registry_client::dead_letter::Reason;
use andiron_values::{SparkError, types};
use arrow::array::{Array, ArrayRef, AsArray, StructArray};
use arrow::datatypes::DataType;
use serde::{Deserialize, Serialize};

use super::columns::{Column, Fit, Shared, StructColumn};
use super::flat::FlatParser;
use super::lenient;
use super::options::{JsonMode, JsonReadOptions};
use super::strict::StrictParser;
use super::tape::{TapeNode, Token};
use crate::failures::{Failures, NOT_UTF8};
use crate::parse_mode::malformed;

/// Parses JSON with a schema, which is a struct, an array, a map or a variant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JsonReader {
    #[serde(with = "andiron_values::types::as_json")]
    schema: SparkType,
    options: JsonReadOptions,
    /// Whether to bypass the strict parser, which converts decimals to doubles and so loses digits.
    exact: bool,
}

impl std::hash::Hash for JsonReader {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.options.hash(state);
        andiron_plan::types::catalog_string(&self.schema).hash(state);
    }
}

/// The builder of the top-level value.
enum Root {
    Struct(StructColumn),
    Other(Column),
}

/// The rows of a batch.
struct Appended {
    root: Root,
    /// Whether they must be read again without the strict parser.
    lacks_source: bool,
}

impl JsonReader {
    /// Creates a reader. Every field is nullable, whatever the schema declares.
    pub fn new(schema: &SparkType, options: JsonReadOptions) -> Result<Self, SparkError> {
        let schema = andiron_values::types::nullable(schema);
        if !matches!(
            schema,
            SparkType::Struct(_) | SparkType::Array { .. } | SparkType::Map { .. } | SparkType::Variant
        ) {
            return Err(SparkError::analysis(
                "DATATYPE_MISMATCH.INVALID_JSON_SCHEMA",
                "42K09",
                format!("Input schema {} must be a struct, an array, a map or a variant.", sql_string(&schema)),
            ));
        }
        // Reject unsupported types before the query runs.
        Column::new(&schema, 0)?;
        let exact = has_decimal(&schema) || options.primitives_as_string || options.single_variant_column.is_some();
        Ok(Self { exact, schema, options })
    }

    pub fn data_type(&self) -> &SparkType {
        &self.schema
    }

    pub fn arrow_type(&self) -> Result<DataType, SparkError> {
        types::to_arrow(&self.schema)
    }

    /// Returns a reader for only the wanted fields, or `None` if there is nothing to prune or pruning could change the
    /// result.
    pub fn with_fields(&self, wanted: impl Fn(&str) -> bool) -> Option<Self> {
        let SparkType::Struct(schema) = &self.schema else { return None };
        if self.options.mode != JsonMode::Permissive || self.corrupt_field(schema).or(self.rescued_field()).is_some() {
            return None;
        }
        let fields: Vec<_> = schema.fields.iter().filter(|f| wanted(&f.name)).cloned().collect();
        if fields.len() == schema.fields.len() {
            return None;
        }
        let schema = SparkType::Struct(StructType { fields });
        Some(Self { exact: has_decimal(&schema), schema, options: self.options.clone() })
    }

    /// Whether a malformed record gives nulls instead of an error.
    pub fn is_permissive(&self) -> bool {
        self.options.mode == JsonMode::Permissive
    }

    pub fn options(&self) -> &JsonReadOptions {
        &self.options
    }

    /// Whether the strict parser must not be used.
    pub(super) fn is_exact(&self) -> bool {
        self.exact
    }

    pub(super) fn corrupt_field(&self, schema: &StructType) -> Option<usize> {
        text_field(schema, &self.options.corrupt_record_column)
    }

    fn rescued_field(&self) -> Option<usize> {
        let SparkType::Struct(schema) = &self.schema else { return None };
        text_field(schema, self.options.rescued_record_column.as_ref()?)
    }

    /// Parses a string or binary column.
    pub fn read(&self, input: &dyn Array) -> Result<ArrayRef, SparkError> {
        let values = self.read_values(input)?;
        let Some(at) = self.rescued_field() else { return Ok(values) };

        let rows = crate::input::records(&input.slice(0, input.len()))?;
        let (fields, mut columns, nulls) = values.as_struct().clone().into_parts();
        columns[at] = super::rescued::column(rows.iter(), &self.schema, &self.options);
        Ok(Arc::new(StructArray::try_new(fields, columns, nulls)?))
    }

    fn read_values(&self, input: &dyn Array) -> Result<ArrayRef, SparkError> {
        match self.append_column(input)? {
            Appended { lacks_source: true, .. } if !self.exact => {
                Self { exact: true, ..self.clone() }.read_values(input)
            }
            Appended { root: Root::Struct(mut columns), .. } => Ok(Arc::new(columns.finish()?)),
            Appended { root: Root::Other(mut column), .. } => column.finish(),
        }
    }

    fn append_column(&self, input: &dyn Array) -> Result<Appended, SparkError> {
        match input.data_type() {
            DataType::Utf8View => {
                self.read_rows(input.as_string_view().iter().map(|v| v.map(str::as_bytes)), input.len())
            }
            DataType::BinaryView => self.read_rows(input.as_binary_view().iter(), input.len()),
            DataType::Utf8 => {
                self.read_rows(input.as_string::<i32>().iter().map(|v| v.map(str::as_bytes)), input.len())
            }
            DataType::LargeUtf8 => {
                self.read_rows(input.as_string::<i64>().iter().map(|v| v.map(str::as_bytes)), input.len())
            }
            DataType::Binary => self.read_rows(input.as_binary::<i32>().iter(), input.len()),
            DataType::LargeBinary => self.read_rows(input.as_binary::<i64>().iter(), input.len()),
            DataType::Null => self.read_rows(std::iter::repeat_n(None, input.len()), input.len()),
            other => Err(SparkError::internal(format!("from_json of {other}"))),
        }
    }

    fn read_rows<'a>(&self, rows: impl Iterator<Item = Option<&'a [u8]>>, len: usize) -> Result<Appended, SparkError> {
        self.append_rows(rows, len, |_, error| Err(error))
    }

    /// Adds the rows that are blank, that FAILFAST mode rejects, or of which it drops a part, to `failures`.
    pub fn failures(&self, input: &ArrayRef, mut failures: Failures) -> Result<Failures, SparkError> {
        let (rows, mut reader) = (crate::input::records(input)?, self.clone());
        (reader.options.mode, reader.options.lossy_text) = (JsonMode::FailFast, false);
        reader.append_rows(rows.iter(), rows.len(), |index, _| {
            let message = match str::from_utf8(rows.value(index)) {
                Err(_) => NOT_UTF8,
                Ok(text) if let Some(tape) = lenient::parse(text, &reader.options) => {
                    failures.add(index, Reason::WrongType, self.mismatch(&tape)?);
                    return Ok(());
                }
                Ok(text) if text.starts_with('\u{feff}') => "the record begins with a byte order mark",
                Ok(text) if lenient::parse(text, &self.options).is_some() => "the record has text after its JSON value",
                Ok(_) => "the record is not valid JSON",
            };
            failures.add(index, Reason::Malformed, message);
            Ok(())
        })?;
        for (index, _) in rows.iter().enumerate().filter(|(_, row)| row.is_some_and(is_blank)) {
            failures.add(index, Reason::Malformed, "the record is empty");
        }
        Ok(failures)
    }

    /// Says which part of a row does not fit the schema.
    fn mismatch<N: TapeNode>(&self, tape: &[N]) -> Result<String, SparkError> {
        let SparkType::Struct(schema) = &self.schema else {
            return Ok(format!("the record cannot be read as {}", sql_string(&self.schema)));
        };
        if let Token::Object(len) = tape[0].token() {
            let (mut shared, mut at) = (Shared::new(self.options.clone()), 1);
            for _ in 0..len {
                if let Some(field) = schema.fields.iter().find(|field| tape[at].token() == Token::Text(&field.name))
                    && Column::new(&field.data_type, 1)?.append(tape, at + 1, &mut shared) != Fit::Full
                {
                    return Ok(format!("the field {} cannot be read as {}", field.name, sql_string(&field.data_type)));
                }
                at += 1 + tape[at + 1].size();
            }
        }
        Ok("the record is not a JSON object with the schema's fields".to_owned())
    }

    /// If `on_error` lets it continue, the columns may differ in length and cannot be finished.
    fn append_rows<'a>(
        &self,
        rows: impl Iterator<Item = Option<&'a [u8]>>,
        len: usize,
        mut on_error: impl FnMut(usize, SparkError) -> Result<(), SparkError>,
    ) -> Result<Appended, SparkError> {
        let mut root = match &self.schema {
            SparkType::Struct(schema) => Root::Struct(StructColumn::new(schema, self.corrupt_field(schema), len)?),
            other => Root::Other(Column::new(other, len)?),
        };
        let mut shared = Shared::new(self.options.clone());
        // The rescued column keeps what follows the first value.
        shared.options.lossy_text |= self.rescued_field().is_some();
        let mut strict = StrictParser::new();
        let mut flat = match &self.schema {
            SparkType::Struct(schema) => Some(FlatParser::new(schema, self.corrupt_field(schema))),
            _ => None,
        };

        for (index, row) in rows.enumerate() {
            // A blank string gives null, as a null does.
            let Some(row) = row.filter(|row| !is_blank(row)) else {
                root.append_null();
                continue;
            };
            let appended = if let (Some(flat), Root::Struct(columns)) = (&mut flat, &mut root)
                && let Some(object) = flat.parse(row)
            {
                let fit = columns.append_flat(object, &mut shared);
                self.end_struct(columns, fit, row, &mut shared)
            } else if !self.exact
                && let Some(appended) = strict.parse(row, |tape| self.append(&mut root, tape, row, &mut shared))
            {
                appended
            } else {
                let text = String::from_utf8_lossy(row);
                let is_readable = self.options.lossy_text || matches!(text, Cow::Borrowed(_));
                match lenient::parse(&text, &shared.options).filter(|_| is_readable) {
                    Some(tape) => self.append(&mut root, &tape, row, &mut shared),
                    None if self.options.keeps_objects_whole && self.begins_with_object(&text) => Err(malformed(&text)),
                    None => self.append_malformed(&mut root, row),
                }
            };
            appended.or_else(|error| on_error(index, error))?;
        }
        Ok(Appended { root, lacks_source: shared.lacks_source })
    }

    #[inline]
    fn append<N: TapeNode>(
        &self,
        root: &mut Root,
        tape: &[N],
        row: &[u8],
        shared: &mut Shared,
    ) -> Result<(), SparkError> {
        let Some(token) = tape.first().map(TapeNode::token) else { return self.append_malformed(root, row) };
        match root {
            Root::Struct(columns) => {
                if !matches!(token, Token::Object(_)) {
                    return self.append_malformed(root, row);
                }
                let fit = columns.append(tape, 0, token, shared);
                self.end_struct(columns, fit, row, shared)?;
            }
            Root::Other(column) => {
                if token == Token::Null && self.schema != SparkType::Variant {
                    return self.append_malformed(root, row);
                }
                if column.append_row(tape, shared) != Fit::Full {
                    shared.failure.take().map_or_else(|| self.check_permissive(row), Err)?;
                }
            }
        }
        Ok(())
    }

    #[inline]
    fn end_struct(
        &self,
        columns: &mut StructColumn,
        fit: Fit,
        row: &[u8],
        shared: &mut Shared,
    ) -> Result<(), SparkError> {
        if fit == Fit::Full {
            columns.set_corrupt(None);
        } else if self.options.keeps_objects_whole {
            return Err(shared.failure.take().unwrap_or_else(|| malformed(&String::from_utf8_lossy(row))));
        } else {
            shared.failure.take().map_or_else(|| self.check_permissive(row), Err)?;
            columns.set_corrupt(Some(&String::from_utf8_lossy(row)));
        }
        Ok(())
    }

    #[cold]
    fn begins_with_object(&self, text: &str) -> bool {
        let tape = lenient::parse(text, &JsonReadOptions { lossy_text: true, ..self.options.clone() });
        tape.is_some_and(|tape| matches!(tape.first().map(TapeNode::token), Some(Token::Object(_))))
    }

    fn append_malformed(&self, root: &mut Root, row: &[u8]) -> Result<(), SparkError> {
        self.check_permissive(row)?;
        match root {
            Root::Struct(columns) => columns.append_corrupt(&String::from_utf8_lossy(row)),
            Root::Other(column) => column.append_null(),
        }
        Ok(())
    }

    fn check_permissive(&self, row: &[u8]) -> Result<(), SparkError> {
        match self.options.mode {
            JsonMode::Permissive => Ok(()),
            JsonMode::FailFast => Err(malformed(&String::from_utf8_lossy(row))),
        }
    }
}

impl Root {
    fn append_null(&mut self) {
        match self {
            Self::Struct(columns) => columns.append_null(),
            Self::Other(column) => column.append_null(),
        }
    }
}

#[inline]
fn is_blank(row: &[u8]) -> bool {
    row.iter().all(u8::is_ascii_whitespace)
}

fn text_field(schema: &StructType, name: &str) -> Option<usize> {
    schema.fields.iter().position(|field| field.name == name && field.data_type == SparkType::String)
}

fn has_decimal(data_type: &SparkType) -> bool {
    match data_type {
        SparkType::Decimal { .. } | SparkType::Variant => true,
        SparkType::Array { element, .. } => has_decimal(element),
        SparkType::Map { value, .. } => has_decimal(value),
        SparkType::Struct(fields) => fields.fields.iter().any(|f| has_decimal(&f.data_type)),
        _ => false,
    }
}
