//! The option `rescuedRecordColumn`: a column with the text of each record that has a field which the schema lacks.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::spec::DataType;
use arrow::array::{ArrayRef, StringViewArray};

use super::options::JsonReadOptions;
use super::strict::StrictParser;
use super::tape::{TapeNode, Token};

/// The names of the fields that a type keeps.
enum Known<'a> {
    Fields(HashMap<&'a str, Known<'a>>),
    /// The elements of an array, or the values of a map.
    Items(Box<Known<'a>>),
    Scalar,
}

impl<'a> Known<'a> {
    fn of(data_type: &'a DataType) -> Self {
        match data_type {
            DataType::Struct(schema) => {
                Self::Fields(schema.fields.iter().map(|field| (&*field.name, Self::of(&field.data_type))).collect())
            }
            DataType::Array { element: item, .. } | DataType::Map { value: item, .. } => {
                Self::Items(Box::new(Self::of(item)))
            }
            _ => Self::Scalar,
        }
    }

    /// Whether the value at the start of the tape has an unknown field that is not null.
    fn lacks_field_of<N: TapeNode>(&self, tape: &[N]) -> bool {
        let (len, key_nodes) = match tape.first().map(TapeNode::token) {
            Some(Token::Object(len)) => (len, 1),
            Some(Token::Array(len)) => (len, 0),
            _ => return false,
        };
        let mut rest = &tape[1..];
        (0..len).any(|_| {
            let (key, value) = rest.split_at(key_nodes);
            rest = &value[value[0].size()..];
            match (self, key.first().map(TapeNode::token)) {
                (Self::Fields(fields), Some(Token::Text(name))) => {
                    fields.get(name).map_or(value[0].token() != Token::Null, |field| field.lacks_field_of(value))
                }
                (Self::Items(item), _) => item.lacks_field_of(value),
                _ => false,
            }
        })
    }
}

/// Parses the rows once more, so that reading costs nothing without the option.
pub(super) fn column<'a>(
    rows: impl Iterator<Item = Option<&'a [u8]>>,
    schema: &DataType,
    options: &JsonReadOptions,
) -> ArrayRef {
    let (mut known, mut strict) = (Known::of(schema), StrictParser::new());
    if let (Known::Fields(fields), Some(name)) = (&mut known, &options.rescued_record_column) {
        fields.remove(name.as_str());
    }
    // The lenient parser would ignore whatever follows the first value.
    let mut is_rescued = |row: &[u8]| strict.parse(row, |tape| known.lacks_field_of(tape)).unwrap_or(true);
    let texts = rows.map(|row| row.filter(|row| is_rescued(row)).map(String::from_utf8_lossy));
    Arc::new(texts.collect::<StringViewArray>())
}
