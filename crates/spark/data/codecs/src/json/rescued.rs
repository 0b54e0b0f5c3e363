//! The option `rescuedRecordColumn`: a column with the text of each record of which the other columns lack something.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::spec::DataType;
use arrow::array::{ArrayRef, StringViewArray};

use super::options::JsonReadOptions;
use super::strict::StrictParser;
use super::tape::{TapeNode, Token};

/// The names of the fields that a type keeps.
enum Known<'a> {
    /// Each with its position.
    Fields(HashMap<&'a str, (usize, Known<'a>)>),
    /// The elements of an array, or the values of a map.
    Items(Box<Known<'a>>),
    Double,
    Scalar,
}

impl<'a> Known<'a> {
    fn of(data_type: &'a DataType) -> Self {
        match data_type {
            DataType::Struct(schema) => {
                let fields = schema.fields.iter().enumerate();
                Self::Fields(fields.map(|(at, field)| (&*field.name, (at, Self::of(&field.data_type)))).collect())
            }
            DataType::Array { element: item, .. } | DataType::Map { value: item, .. } => {
                Self::Items(Box::new(Self::of(item)))
            }
            DataType::Double => Self::Double,
            _ => Self::Scalar,
        }
    }

    /// Whether the value at the start of the tape has an unknown field that is not null, a field twice, or a whole number
    /// that a DOUBLE may round. `seen` is a stack with the positions of the fields of the enclosing objects.
    fn lacks_part_of<N: TapeNode>(&self, tape: &[N], seen: &mut Vec<usize>) -> bool {
        let (len, key_nodes) = match tape.first().map(TapeNode::token) {
            Some(Token::Object(len)) => (len, 1),
            Some(Token::Array(len)) => (len, 0),
            Some(Token::Int(number)) => {
                return matches!(self, Self::Double) && number.unsigned_abs() > 1 << f64::MANTISSA_DIGITS;
            }
            Some(Token::UInt(_)) => return matches!(self, Self::Double),
            _ => return false,
        };
        let (mut rest, start) = (&tape[1..], seen.len());
        let lacks = (0..len).any(|_| {
            let (key, value) = rest.split_at(key_nodes);
            rest = &value[value[0].size()..];
            match (self, key.first().map(TapeNode::token)) {
                (Self::Fields(fields), Some(Token::Text(name))) => {
                    let Some((at, field)) = fields.get(name) else { return value[0].token() != Token::Null };
                    seen.push(*at);
                    field.lacks_part_of(value, seen)
                }
                (Self::Items(item), _) => item.lacks_part_of(value, seen),
                _ => false,
            }
        });
        seen[start..].sort_unstable();
        let has_repeated = seen[start..].windows(2).any(|pair| pair[0] == pair[1]);
        seen.truncate(start);
        lacks || has_repeated
    }
}

/// Parses the rows once more, so that reading costs nothing without the option.
pub(super) fn column<'a>(
    rows: impl Iterator<Item = Option<&'a [u8]>>,
    schema: &DataType,
    options: &JsonReadOptions,
) -> ArrayRef {
    let (mut known, mut strict, mut seen) = (Known::of(schema), StrictParser::new(), Vec::new());
    if let (Known::Fields(fields), Some(name)) = (&mut known, &options.rescued_record_column) {
        fields.remove(name.as_str());
    }
    // The lenient parser would ignore whatever follows the first value.
    let mut is_rescued = |row: &[u8]| strict.parse(row, |tape| known.lacks_part_of(tape, &mut seen)).unwrap_or(true);
    let texts = rows.map(|row| row.filter(|row| is_rescued(row)).map(String::from_utf8_lossy));
    Arc::new(texts.collect::<StringViewArray>())
}
