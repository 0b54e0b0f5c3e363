//! Checks whether messages of one schema version can be read with another. Fields are identified by number, so a field
//! whose type has changed would be dropped or misread.

use std::collections::HashSet;

use andiron_plan::spec::StructType;
use andiron_schemas::protobuf::data::{Kind, Schema};

/// Describes a field, at any depth within the columns of `target`, that the reader's message cannot read from the
/// writer's.
pub(super) fn changed_field(
    (writer, written): (&Schema, usize),
    (reader, wanted): (&Schema, usize),
    target: &StructType,
) -> Option<String> {
    let (mut pending, mut seen) = (vec![(written, wanted, true)], HashSet::new());
    while let Some((from, to, is_outermost)) = pending.pop() {
        for field in &reader.messages[to].fields {
            let is_read = !is_outermost || target.fields.iter().any(|column| column.name == field.name);
            let stored = writer.messages[from].fields.iter().find(|stored| stored.number == field.number);
            let Some(stored) = stored.filter(|_| is_read) else { continue };

            if !is_compatible(stored.kind, field.kind) {
                let (message, name, number) = (reader.name(to), &field.name, field.number);
                return Some(format!("the field {message}.{name} = {number} was written with an incompatible type"));
            }
            if let (Kind::Message(from), Kind::Message(to)) = (stored.kind, field.kind)
                && seen.insert((from, to))
            {
                pending.push((from, to, false));
            }
        }
    }
    None
}

/// Follows the rules of Protobuf's language guide for updating a message type.
fn is_compatible(from: Kind, to: Kind) -> bool {
    use Kind::{Bool, Bytes, Enum, Fixed32, Fixed64, Int32, Int64, Message, Sfixed32, Sfixed64, Sint32, Sint64};
    use Kind::{String, Uint32, Uint64};
    let is_varint = |kind| matches!(kind, Int32 | Uint32 | Int64 | Uint64 | Bool | Enum(_));
    from == to
        || is_varint(from) && is_varint(to)
        || matches!(
            (from, to),
            (Sint32 | Sint64, Sint32 | Sint64)
                | (Fixed32 | Sfixed32, Fixed32 | Sfixed32)
                | (Fixed64 | Sfixed64, Fixed64 | Sfixed64)
                | (String | Bytes, String | Bytes)
                | (Message(_) | Bytes, Message(_) | Bytes)
        )
}
