//! The changes of type that need no rewrite, and where a field records them.

use andiron_plan::spec::{DataType, StructField};
use serde_json::Value;

use super::generated;
use crate::assign::Assignment;

pub const TYPE_CHANGES: &str = "delta.typeChanges";

/// The changes of type that a statement may make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Widening {
    Never,
    /// Integers become neither doubles nor decimals.
    SameFamily,
    /// All that the protocol lists.
    Always,
}

impl Widening {
    pub fn allows(self, from: &DataType, to: &DataType) -> bool {
        use DataType::{Byte, Date, Decimal, Double, Float, Integer, Long, Short, TimestampNtz};
        match (from, to) {
            _ if self == Self::Never => false,
            (Byte, Short) | (Byte | Short, Integer) | (Byte | Short | Integer, Long) => true,
            (Float, Double) | (Date, TimestampNtz) => true,
            (Decimal { .. }, Decimal { .. }) => Assignment::Lossless.allows(from, to),
            _ if self == Self::SameFamily => false,
            (Byte | Short | Integer, Double) => true,
            (Byte | Short | Integer, Decimal { .. }) => self.allows(&Decimal { precision: 10, scale: 0 }, to),
            (Long, Decimal { .. }) => self.allows(&Decimal { precision: 20, scale: 0 }, to),
            _ => false,
        }
    }

    /// A column whose values writers generate keeps its type.
    pub fn of_column(self, column: &StructField) -> Self {
        if generated(column).is_some() || column.is_identity() { Self::Never } else { self }
    }

    /// Widens a type for the values of an INSERT, which matches fields by position.
    pub fn by_position(self, held: &mut DataType, incoming: &DataType) {
        match (held, incoming) {
            (DataType::Struct(held), DataType::Struct(incoming)) => {
                for (held, incoming) in held.fields.iter_mut().zip(&incoming.fields) {
                    self.by_position(&mut held.data_type, &incoming.data_type);
                }
            }
            (DataType::Array { element, .. }, DataType::Array { element: new, .. }) => self.by_position(element, new),
            (DataType::Map { key, value, .. }, DataType::Map { key: new_key, value: new_value, .. }) => {
                self.by_position(key, new_key);
                self.by_position(value, new_value);
            }
            (held, incoming) if self.allows(held, incoming) => held.clone_from(incoming),
            _ => {}
        }
    }
}

pub fn recorded(field: &StructField) -> &[Value] {
    field.metadata.get(TYPE_CHANGES).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
}
