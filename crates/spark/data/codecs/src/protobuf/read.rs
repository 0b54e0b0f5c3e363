//! Decodes messages. Fields may come in any order and any number of times. The decoder therefore records the last
//! occurrence of each singular field and appends it at the end of the message; elements of repeated fields are appended
//! at once.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_schemas::protobuf::data::{Field, Kind, Schema};
use andiron_values::SparkError;

use super::types::{Choices, WellKnownType, well_known_type};
use super::wire::{END_GROUP, I32, I64, LEN, START_GROUP, VARINT};
use crate::columns::Column;
use crate::input::{DecodeError, Input, Read, Slice};

/// The maximum nesting depth of skipped groups.
const GROUPS_MAX: usize = 100;

/// The decoder for the messages at one position of the result type, with its scratch state.
#[derive(Debug, Clone)]
pub(super) struct Plan {
    parts: Vec<Part>,
    /// Field numbers with their indexes in `parts`, sorted by number.
    by_number: Vec<(u32, usize)>,
    /// The last occurrence of each part in the current message.
    found: Vec<Occurrence>,
    /// Earlier occurrences of singular message fields, which are merged: part index, start and length.
    superseded: Vec<(usize, usize, usize)>,
    /// The members of all oneofs, including pruned ones, as sorted pairs of field number and oneof index.
    oneofs: Vec<(u32, i32)>,
    /// The member of each oneof that was seen last in the message.
    chosen: Vec<(u32, i32)>,
    /// Protobuf treats a field with the wrong wire type as unknown. Spark rejects it, but only in the outermost
    /// message.
    is_outermost: bool,
}

#[derive(Debug, Clone, Copy, Default)]
struct Occurrence {
    is_present: bool,
    /// The bits of a number, or the offset of a length-delimited value.
    value: u64,
    len: usize,
}

#[derive(Debug, Clone)]
struct Part {
    name: Box<str>,
    column: usize,
    store: Store,
    is_repeated: bool,
    absent: Fallback,
    /// Whether a default value is treated as absent.
    hides_default: bool,
    /// The bits of a varint that the field's type keeps.
    mask: u64,
}

/// How a value is converted.
#[derive(Debug, Clone)]
enum Store {
    Number(Kind),
    Bytes,
    /// Bytes that must be valid UTF-8.
    Utf8,
    Enum(Arc<EnumNames>),
    Message(Box<Plan>),
    Map(Box<Plan>),
    Wrapped(Box<Plan>),
    /// Seconds and nanoseconds.
    Time,
}

#[derive(Debug)]
struct EnumNames {
    enum_name: String,
    names: HashMap<i32, Box<[u8]>>,
    is_closed: bool,
}

/// The value of an absent singular field.
#[derive(Debug, Clone)]
enum Fallback {
    Null,
    Number(u64),
    Bytes(Arc<[u8]>),
    /// The field is required, so the record is malformed.
    Required,
}

impl Store {
    fn wire(&self) -> u64 {
        match self {
            Store::Number(Kind::Double | Kind::Fixed64 | Kind::Sfixed64) => I64,
            Store::Number(Kind::Float | Kind::Fixed32 | Kind::Sfixed32) => I32,
            Store::Number(_) | Store::Enum(_) => VARINT,
            _ => LEN,
        }
    }
}

/// Parses the default value that a schema declares.
fn default_of(schema: &Schema, kind: Kind, text: &str) -> Option<Fallback> {
    #[allow(clippy::cast_possible_truncation, reason = "the field is that wide")]
    Some(match kind {
        Kind::Double => Fallback::Number(text.parse::<f64>().ok()?.to_bits()),
        Kind::Float => Fallback::Number(u64::from((text.parse::<f64>().ok()? as f32).to_bits())),
        Kind::Bool => Fallback::Number(u64::from(text == "true")),
        Kind::String => Fallback::Bytes(text.as_bytes().into()),
        Kind::Bytes => Fallback::Bytes(unescaped(text).into()),
        Kind::Enum(id) => {
            let (_, number) = schema.enums[id].values.iter().find(|(name, _)| name == text)?;
            Fallback::Number(i64::from(*number).cast_unsigned())
        }
        Kind::Sint32 | Kind::Sint64 => {
            let value = text.parse::<i64>().ok()?;
            Fallback::Number(((value << 1) ^ (value >> 63)).cast_unsigned())
        }
        Kind::Message(_) => return None,
        _ => Fallback::Number(text.parse::<i64>().map(i64::cast_unsigned).or_else(|_| text.parse::<u64>()).ok()?),
    })
}

/// Decodes the escapes in a descriptor's default for bytes, such as `\001` and `\n`.
fn unescaped(text: &str) -> Vec<u8> {
    let (mut out, mut rest) = (Vec::new(), text.as_bytes());
    while let Some((byte, after)) = rest.split_first() {
        rest = after;
        if *byte != b'\\' {
            out.push(*byte);
            continue;
        }

        let digits = rest.iter().take(3).take_while(|b| (b'0'..=b'7').contains(*b)).count();
        if digits > 0 {
            let value = rest[..digits].iter().fold(0u32, |value, digit| value * 8 + u32::from(digit - b'0'));
            out.push(value.to_le_bytes()[0]);
            rest = &rest[digits..];
            continue;
        }

        let Some((escape, after)) = rest.split_first() else { break };
        rest = after;
        out.push(match escape {
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            other => *other,
        });
    }
    out
}

impl Plan {
    /// Plans how a top-level message is decoded into `target`, which may omit fields.
    pub(super) fn new(
        schema: &Schema,
        message: usize,
        target: &StructType,
        choices: Choices,
    ) -> Result<Self, SparkError> {
        Ok(Self { is_outermost: true, ..Self::message(schema, message, target, choices)? })
    }

    fn message(schema: &Schema, message: usize, target: &StructType, choices: Choices) -> Result<Self, SparkError> {
        let fields = &schema.messages[message].fields;
        let mut parts = Vec::new();
        for (column, wanted) in target.fields.iter().enumerate() {
            if let Some(field) = fields.iter().find(|field| field.name == wanted.name) {
                parts.push((field.number, Self::part(schema, field, column, &wanted.data_type, choices)?));
            }
        }
        let mut oneofs: Vec<_> = fields.iter().filter_map(|field| Some((field.number, field.oneof?))).collect();
        oneofs.sort_unstable();
        Ok(Self { oneofs, ..Self::of(parts) })
    }

    fn of(parts: Vec<(u32, Part)>) -> Self {
        let mut by_number: Vec<(u32, usize)> =
            parts.iter().enumerate().map(|(index, (number, _))| (*number, index)).collect();
        by_number.sort_unstable();
        let parts: Vec<Part> = parts.into_iter().map(|(_, part)| part).collect();
        Self {
            found: vec![Occurrence::default(); parts.len()],
            parts,
            by_number,
            superseded: Vec::new(),
            oneofs: Vec::new(),
            chosen: Vec::new(),
            is_outermost: false,
        }
    }

    /// Plans a map entry or a wrapper. With `emits`, an absent field has its type's default instead of null.
    fn entry_or_wrapper(
        schema: &Schema,
        message: usize,
        targets: &[&SparkType],
        choices: Choices,
        emits: bool,
    ) -> Result<Self, SparkError> {
        let fields = schema.messages[message].fields.iter().zip(targets).enumerate();
        let parts = fields.map(|(column, (field, target))| {
            let mut part = Self::part(schema, &Field { is_required: emits, ..field.clone() }, column, target, choices)?;
            if emits {
                part.hides_default = false;
                part.absent = match part.store.wire() {
                    LEN => Fallback::Bytes([].into()),
                    _ => Fallback::Number(0),
                };
            }
            Ok((field.number, part))
        });
        Ok(Self::of(parts.collect::<Result<_, SparkError>>()?))
    }

    fn part(
        schema: &Schema,
        field: &Field,
        column: usize,
        target: &SparkType,
        choices: Choices,
    ) -> Result<Part, SparkError> {
        let value_type = match target {
            SparkType::Array { element, .. } if field.is_repeated => element,
            other => other,
        };

        let store = match field.kind {
            Kind::String if choices.checks_utf8 && field.requires_utf8 => Store::Utf8,
            Kind::String | Kind::Bytes => Store::Bytes,
            Kind::Enum(id) => {
                let of = &schema.enums[id];
                // If a number has several names, the first is used.
                let names = of.values.iter().rev().map(|(name, number)| (*number, name.as_bytes().into())).collect();
                Store::Enum(Arc::new(EnumNames { enum_name: of.name.clone(), names, is_closed: of.is_closed }))
            }
            Kind::Message(id) => match (well_known_type(schema, id, choices), value_type) {
                (Some(WellKnownType::Timestamp | WellKnownType::Duration), _) => Store::Time,
                (Some(WellKnownType::Wrapper), _) => {
                    // Where null is not allowed, an empty wrapper gives the default value.
                    let emits = choices.emits_defaults || field.is_repeated || field.is_required;
                    Store::Wrapped(Box::new(Self::entry_or_wrapper(schema, id, &[value_type], choices, emits)?))
                }
                (None, SparkType::Map { key, value, .. }) => {
                    Store::Map(Box::new(Self::entry_or_wrapper(schema, id, &[key, value], choices, true)?))
                }
                (None, SparkType::Struct(of)) => Store::Message(Box::new(Self::message(schema, id, of, choices)?)),
                _ => return Err(SparkError::internal("the type of a message is not a struct")),
            },
            kind => Store::Number(kind),
        };

        let is_message = matches!(field.kind, Kind::Message(_));
        let absent = match &field.default {
            _ if field.is_required => Fallback::Required,
            Some(text) => default_of(schema, field.kind, text).unwrap_or(Fallback::Null),
            None if choices.emits_defaults && !field.has_presence && !is_message => match store {
                Store::Bytes | Store::Utf8 => Fallback::Bytes([].into()),
                _ => Fallback::Number(0),
            },
            None => Fallback::Null,
        };

        let has_32_bits = matches!(field.kind, Kind::Int32 | Kind::Uint32 | Kind::Sint32 | Kind::Enum(_));
        Ok(Part {
            mask: if has_32_bits { u32::MAX.into() } else { u64::MAX },
            name: field.name.as_str().into(),
            column,
            store,
            is_repeated: field.is_repeated,
            absent,
            hides_default: !field.has_presence && !choices.emits_defaults,
        })
    }

    /// Decodes one message and appends a value to each column.
    pub(super) fn read(&mut self, message: Slice<'_>, columns: &mut [Column]) -> Read<()> {
        self.found.fill(Occurrence::default());
        self.superseded.clear();
        self.chosen.clear();

        let mut input = Input::of_slice(message);
        // Fields usually come in the order of their numbers.
        let mut next = 0;
        while input.left() > 0 {
            let key = input.varint()?;
            let (number, wire) = (u32::try_from(key >> 3).unwrap_or(u32::MAX), key & 7);
            if number == 0 {
                return Err(zero_tag());
            }
            if !self.oneofs.is_empty() {
                self.choose(number);
            }

            let is_next = self.by_number.get(next).is_some_and(|(known, _)| *known == number);
            let index =
                if is_next { Ok(next) } else { self.by_number.binary_search_by_key(&number, |(known, _)| *known) };
            let Ok(index) = index else {
                skip(&mut input, number, wire, GROUPS_MAX)?;
                continue;
            };
            next = index + 1;
            let index = self.by_number[index].1;
            let part = &mut self.parts[index];

            if wire != part.store.wire() {
                if part.is_repeated && wire == LEN {
                    packed(&mut input, part, columns)?;
                } else if self.is_outermost {
                    return Err(DecodeError::new(format!("Type mismatch encountered for field: {}", part.name)));
                } else {
                    skip(&mut input, number, wire, GROUPS_MAX)?;
                }
                continue;
            }

            let found = match wire {
                VARINT => Occurrence { is_present: true, value: input.varint()?, len: 0 },
                I64 => Occurrence { is_present: true, value: u64::from_le_bytes(input.array()?), len: 0 },
                I32 => Occurrence { is_present: true, value: u64::from(u32::from_le_bytes(input.array()?)), len: 0 },
                _ => {
                    let len = usize::try_from(input.varint()?).unwrap_or(usize::MAX);
                    let start = input.at();
                    input.take(len)?;
                    Occurrence { is_present: true, value: start as u64, len }
                }
            };

            if part.is_repeated {
                part.element(message, found, columns)?;
            } else {
                let earlier = std::mem::replace(&mut self.found[index], found);
                if earlier.is_present && matches!(part.store, Store::Message(_) | Store::Wrapped(_) | Store::Time) {
                    self.superseded.push((index, earlier.start(), earlier.len));
                }
            }
        }
        self.append(message, columns)
    }

    /// If the field is in a oneof, records it and discards the member that it replaces.
    fn choose(&mut self, number: u32) {
        let Ok(index) = self.oneofs.binary_search_by_key(&number, |(member, _)| *member) else { return };
        let oneof = self.oneofs[index].1;
        let Some((last, _)) = self.chosen.iter_mut().find(|(_, of)| *of == oneof) else {
            return self.chosen.push((number, oneof));
        };
        let replaced = std::mem::replace(last, number);
        if let Some((_, part)) = self.by_number.iter().find(|(known, _)| *known == replaced && replaced != number) {
            self.found[*part] = Occurrence::default();
            self.superseded.retain(|(of, ..)| of != part);
        }
    }

    /// Completes the row of each column from the recorded occurrences.
    #[inline]
    fn append(&mut self, message: Slice<'_>, columns: &mut [Column]) -> Read<()> {
        for (index, part) in self.parts.iter_mut().enumerate() {
            let column = &mut columns[part.column];
            match column {
                Column::List(list) if part.is_repeated => {
                    list.end_row();
                    continue;
                }
                Column::Map(map) if part.is_repeated => {
                    map.end_row();
                    continue;
                }
                _ => {}
            }

            let found = self.found[index];
            if found.is_present && self.superseded.iter().any(|(of, ..)| *of == index) {
                // Concatenating the occurrences of a message merges them.
                let mut merged = Vec::new();
                for (_, start, len) in self.superseded.iter().filter(|(of, ..)| *of == index) {
                    merged.extend_from_slice(&message.bytes[*start..*start + *len]);
                }
                merged.extend_from_slice(&message.bytes[found.start()..found.start() + found.len]);
                let all = Occurrence { is_present: true, value: 0, len: merged.len() };
                part.store(Slice::unbuffered(&merged), all, column)?;
                continue;
            }
            part.single(message, found, column)?;
        }
        Ok(())
    }
}

impl Occurrence {
    fn start(&self) -> usize {
        usize::try_from(self.value).unwrap_or_default()
    }
}

/// Decodes a packed repeated field.
fn packed(input: &mut Input<'_>, part: &mut Part, columns: &mut [Column]) -> Read<()> {
    let len = usize::try_from(input.varint()?).unwrap_or(usize::MAX);
    let bytes = input.take(len)?;
    let mut elements = Input::of_slice(bytes);
    while elements.left() > 0 {
        let value = match part.store.wire() {
            VARINT => elements.varint()?,
            I64 => u64::from_le_bytes(elements.array()?),
            I32 => u64::from(u32::from_le_bytes(elements.array()?)),
            _ => return Err(DecodeError::new(format!("Type mismatch encountered for field: {}", part.name))),
        };
        part.element(bytes, Occurrence { is_present: true, value, len: 0 }, columns)?;
    }
    Ok(())
}

fn zero_tag() -> DecodeError {
    DecodeError::new("Protocol message contained an invalid tag (zero).")
}

impl Part {
    /// Appends an element of a list, or an entry of a map.
    fn element(&mut self, message: Slice<'_>, found: Occurrence, columns: &mut [Column]) -> Read<()> {
        match (&mut columns[self.column], &mut self.store) {
            (Column::Map(map), Store::Map(entry)) => {
                entry.read(message.part(found.start(), found.len), map.columns.as_mut_slice())
            }
            (Column::List(_), Store::Enum(names)) if names.is_closed && !names.contains(found.value) => {
                // An unknown value of a closed enum is treated as an unknown field.
                Ok(())
            }
            (Column::List(list), _) => self.store(message, found, &mut list.child),
            _ => Err(DecodeError::wrong_column()),
        }
    }

    fn single(&mut self, message: Slice<'_>, mut found: Occurrence, column: &mut Column) -> Read<()> {
        if let Store::Enum(names) = &self.store {
            found.is_present &= !names.is_closed || names.contains(found.value);
        }
        let is_default = if self.store.wire() == LEN { found.len == 0 } else { found.value & self.mask == 0 };
        if found.is_present && !(self.hides_default && is_default) {
            return self.store(message, found, column);
        }
        match &self.absent {
            Fallback::Null => column.append_null(),
            Fallback::Number(value) => {
                let found = Occurrence { is_present: true, value: *value, len: 0 };
                return self.store(message, found, column);
            }
            Fallback::Bytes(bytes) => {
                let bytes = Arc::clone(bytes);
                let found = Occurrence { is_present: true, value: 0, len: bytes.len() };
                return self.store(Slice::unbuffered(&bytes), found, column);
            }
            Fallback::Required => {
                return Err(DecodeError::new(format!("Message missing required fields: {}", self.name)));
            }
        }
        Ok(())
    }

    /// Appends a value to its column.
    #[allow(clippy::cast_possible_truncation, reason = "a 32-bit value is the low half of its varint")]
    fn store(&mut self, message: Slice<'_>, found: Occurrence, column: &mut Column) -> Read<()> {
        let raw = found.value;
        let bytes = || message.part(found.start(), found.len);
        match (&mut self.store, column) {
            (Store::Bytes, Column::Views(views)) => views.push(bytes()),
            (Store::Utf8, Column::Views(views)) => match std::str::from_utf8(bytes().bytes) {
                Ok(_) => views.push(bytes()),
                Err(_) => return Err(DecodeError::new("Protocol message had invalid UTF-8.")),
            },
            (Store::Number(kind), column) => number(*kind, raw, column)?,
            (Store::Enum(_), Column::Int(flat, _)) => flat.push(raw as i32),
            (Store::Enum(names), Column::Views(views)) => match names.names.get(&(raw as i32)) {
                Some(name) => views.push(Slice::unbuffered(name)),
                None => {
                    let name = format!("UNKNOWN_ENUM_VALUE_{}_{}", names.enum_name, raw as i32);
                    views.push(Slice::unbuffered(name.as_bytes()));
                }
            },
            (Store::Message(plan), Column::Struct(fields)) => {
                plan.read(bytes(), &mut fields.columns)?;
                // The dummy field in the struct of an empty message is always null.
                if plan.parts.is_empty() {
                    fields.columns.iter_mut().for_each(Column::append_null);
                }
                fields.end_row();
            }
            (Store::Wrapped(plan), column) => plan.read(bytes(), std::slice::from_mut(column))?,
            (Store::Time, Column::Long(flat, _)) => flat.push(time(bytes())?),
            _ => return Err(DecodeError::wrong_column()),
        }
        Ok(())
    }
}

impl EnumNames {
    #[allow(clippy::cast_possible_truncation, reason = "enums have 32 bits")]
    fn contains(&self, raw: u64) -> bool {
        self.names.contains_key(&(raw as i32))
    }
}

#[inline]
#[allow(clippy::cast_possible_truncation, reason = "a 32-bit value is the low half of its varint")]
fn number(kind: Kind, raw: u64, column: &mut Column) -> Read<()> {
    match (kind, column) {
        (Kind::Double, Column::Double(flat)) => flat.push(f64::from_bits(raw)),
        (Kind::Float, Column::Float(flat)) => flat.push(f32::from_bits(raw as u32)),
        (Kind::Bool, Column::Boolean(flat)) => flat.push(raw != 0),
        (Kind::Sint32, Column::Int(flat, _)) => {
            let raw = raw as u32;
            flat.push((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed());
        }
        (Kind::Sint64, Column::Long(flat, _)) => flat.push((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed()),
        (_, Column::Int(flat, _)) => flat.push(raw as i32),
        (Kind::Uint32 | Kind::Fixed32, Column::Long(flat, _)) => flat.push(i64::from(raw as u32)),
        (_, Column::Long(flat, _)) => flat.push(raw.cast_signed()),
        (_, Column::Decimal(flat, ..)) => flat.push(i128::from(raw)),
        _ => return Err(DecodeError::wrong_column()),
    }
    Ok(())
}

/// Decodes a `Timestamp` or `Duration` to microseconds.
#[allow(clippy::cast_possible_truncation, reason = "nanos is an int32")]
fn time(message: Slice<'_>) -> Read<i64> {
    let mut input = Input::of_slice(message);
    let (mut seconds, mut nanos) = (0i64, 0i64);
    while input.left() > 0 {
        let key = input.varint()?;
        match key {
            8 => seconds = input.varint()?.cast_signed(),
            16 => nanos = i64::from(input.varint()? as i32),
            0..8 => return Err(zero_tag()),
            _ => skip(&mut input, u32::try_from(key >> 3).unwrap_or(u32::MAX), key & 7, GROUPS_MAX)?,
        }
    }
    let micros = seconds.checked_mul(1_000_000).and_then(|micros| micros.checked_add(nanos / 1000));
    micros.ok_or_else(|| DecodeError::new("long overflow"))
}

/// Skips a field.
fn skip(input: &mut Input<'_>, number: u32, wire: u64, depth_left: usize) -> Read<()> {
    match wire {
        VARINT => {
            input.varint()?;
        }
        I64 => {
            input.take(8)?;
        }
        I32 => {
            input.take(4)?;
        }
        LEN => {
            let len = usize::try_from(input.varint()?).unwrap_or(usize::MAX);
            input.take(len)?;
        }
        START_GROUP if depth_left > 0 => loop {
            let key = input.varint()?;
            if key & 7 == END_GROUP {
                if key >> 3 != u64::from(number) {
                    return Err(DecodeError::new("Protocol message end-group tag did not match expected tag."));
                }
                break;
            }
            skip(input, u32::try_from(key >> 3).unwrap_or(u32::MAX), key & 7, depth_left - 1)?;
        },
        _ => return Err(DecodeError::new("Protocol message tag had invalid wire type.")),
    }
    Ok(())
}
