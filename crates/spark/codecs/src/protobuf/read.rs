//! Reads messages. Fields come in any order and as often as the writer likes, so single values are noted where they are and go
//! to their columns when the message has ended; elements of lists go there at once.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_schemas::protobuf::data::{Field, Kind, Schema};
use andiron_values::SparkError;

use super::types::{Choices, WellKnownType, known};
use crate::columns::Column;
use crate::input::{DecodeError, Input, Read, Slice};

/// Groups within groups that are read past.
const GROUPS_MAX: usize = 100;

const VARINT: u64 = 0;
const EIGHT: u64 = 1;
const LENGTH: u64 = 2;
const FOUR: u64 = 5;

/// How the messages of one place are read.
#[derive(Debug, Clone)]
pub(super) struct Plan {
    parts: Vec<Part>,
    /// The place of each field's number, sorted by number.
    by_number: Vec<(u32, usize)>,
    /// What was found of each part in the message that is read.
    found: Vec<Occurrence>,
    /// Further occurrences of single messages, which are merged.
    again: Vec<(usize, usize, usize)>,
    /// The members of all oneofs, read or not: field number and oneof, sorted.
    oneofs: Vec<(u32, i32)>,
    /// The member of each oneof that was seen last in the message.
    chosen: Vec<(u32, i32)>,
    /// Protobuf takes a field of another wire type for an unknown one. Spark refuses it, but only in the outermost message.
    is_outermost: bool,
}

#[derive(Debug, Clone, Copy, Default)]
struct Occurrence {
    is_there: bool,
    /// The number's bits, or where the bytes begin.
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
    /// The default is as if nothing were there.
    hides_default: bool,
    /// The bits of a varint that the field's type keeps.
    mask: u64,
}

/// What a value becomes.
#[derive(Debug, Clone)]
enum Store {
    Number(Kind),
    Bytes,
    /// Bytes that must be valid UTF-8.
    Utf8,
    Enum(Arc<Names>),
    Message(Box<Plan>),
    Map(Box<Plan>),
    Wrapped(Box<Plan>),
    /// Seconds and nanoseconds.
    Time,
}

#[derive(Debug)]
struct Names {
    of: String,
    names: HashMap<i32, Box<[u8]>>,
    is_closed: bool,
}

/// What stands for a single value that is not there.
#[derive(Debug, Clone)]
enum Fallback {
    Null,
    Number(u64),
    Bytes(Arc<[u8]>),
    /// The record is not whole.
    Refused,
}

impl Store {
    fn wire(&self) -> u64 {
        match self {
            Store::Number(Kind::Double | Kind::Fixed64 | Kind::Sfixed64) => EIGHT,
            Store::Number(Kind::Float | Kind::Fixed32 | Kind::Sfixed32) => FOUR,
            Store::Number(_) | Store::Enum(_) => VARINT,
            _ => LENGTH,
        }
    }
}

/// A default as a schema's text has it.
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

/// Bytes as a descriptor writes them: `\001`, `\n`, `\x7f`.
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
    /// How the message of a record becomes a struct, or a part of it.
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
            parts.iter().enumerate().map(|(at, (number, _))| (*number, at)).collect();
        by_number.sort_unstable();
        let parts: Vec<Part> = parts.into_iter().map(|(_, part)| part).collect();
        Self {
            found: vec![Occurrence::default(); parts.len()],
            parts,
            by_number,
            again: Vec::new(),
            oneofs: Vec::new(),
            chosen: Vec::new(),
            is_outermost: false,
        }
    }

    /// Key and value of a map, which are always there, or the value of a wrapper.
    fn always(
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
                    LENGTH => Fallback::Bytes([].into()),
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
        let one = match target {
            SparkType::Array { element, .. } if field.is_repeated => element,
            other => other,
        };
        let store = match field.kind {
            Kind::String if choices.checks_utf8 && field.requires_utf8 => Store::Utf8,
            Kind::String | Kind::Bytes => Store::Bytes,
            Kind::Enum(id) => {
                let of = &schema.enums[id];
                // Of two names for a number the first counts.
                let names = of.values.iter().rev().map(|(name, number)| (*number, name.as_bytes().into())).collect();
                Store::Enum(Arc::new(Names { of: of.name.clone(), names, is_closed: of.is_closed }))
            }
            Kind::Message(id) => match (known(schema, id, choices), one) {
                (Some(WellKnownType::Timestamp | WellKnownType::Duration), _) => Store::Time,
                (Some(WellKnownType::Wrapper), _) => {
                    // Where a null is not allowed, an empty wrapper is its default.
                    let emits = choices.emits_defaults || field.is_repeated || field.is_required;
                    Store::Wrapped(Box::new(Self::always(schema, id, &[one], choices, emits)?))
                }
                (None, SparkType::Map { key, value, .. }) => {
                    Store::Map(Box::new(Self::always(schema, id, &[key, value], choices, true)?))
                }
                (None, SparkType::Struct(of)) => Store::Message(Box::new(Self::message(schema, id, of, choices)?)),
                _ => return Err(SparkError::internal("a message that is no struct")),
            },
            kind => Store::Number(kind),
        };
        let is_message = matches!(field.kind, Kind::Message(_));
        let absent = match &field.default {
            _ if field.is_required => Fallback::Refused,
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

    /// Appends one message: a value to each column.
    pub(super) fn read(&mut self, message: Slice<'_>, columns: &mut [Column]) -> Read<()> {
        self.found.fill(Occurrence::default());
        self.again.clear();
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
            let at = if is_next { Ok(next) } else { self.by_number.binary_search_by_key(&number, |(known, _)| *known) };
            let Ok(at) = at else {
                skip(&mut input, number, wire, GROUPS_MAX)?;
                continue;
            };
            next = at + 1;
            let at = self.by_number[at].1;
            let part = &mut self.parts[at];
            if wire != part.store.wire() {
                if part.is_repeated && wire == LENGTH {
                    packed(&mut input, part, columns)?;
                } else if self.is_outermost {
                    return Err(DecodeError::new(format!("Type mismatch encountered for field: {}", part.name)));
                } else {
                    skip(&mut input, number, wire, GROUPS_MAX)?;
                }
                continue;
            }
            let found = match wire {
                VARINT => Occurrence { is_there: true, value: input.varint()?, len: 0 },
                EIGHT => Occurrence { is_there: true, value: u64::from_le_bytes(input.array()?), len: 0 },
                FOUR => Occurrence { is_there: true, value: u64::from(u32::from_le_bytes(input.array()?)), len: 0 },
                _ => {
                    let len = usize::try_from(input.varint()?).unwrap_or(usize::MAX);
                    let start = input.at();
                    input.take(len)?;
                    Occurrence { is_there: true, value: start as u64, len }
                }
            };
            if part.is_repeated {
                part.element(message, found, columns)?;
            } else {
                let earlier = std::mem::replace(&mut self.found[at], found);
                if earlier.is_there && matches!(part.store, Store::Message(_) | Store::Wrapped(_) | Store::Time) {
                    self.again.push((at, earlier.start(), earlier.len));
                }
            }
        }
        self.append(message, columns)
    }

    /// Notes a field if it is in a oneof, and forgets the member that it replaces.
    fn choose(&mut self, number: u32) {
        let Ok(at) = self.oneofs.binary_search_by_key(&number, |(member, _)| *member) else { return };
        let oneof = self.oneofs[at].1;
        let Some((last, _)) = self.chosen.iter_mut().find(|(_, of)| *of == oneof) else {
            return self.chosen.push((number, oneof));
        };
        let replaced = std::mem::replace(last, number);
        if let Some((_, part)) = self.by_number.iter().find(|(known, _)| *known == replaced && replaced != number) {
            self.found[*part] = Occurrence::default();
            self.again.retain(|(of, ..)| of != part);
        }
    }

    /// Ends the row of each column with what was found.
    #[inline]
    fn append(&mut self, message: Slice<'_>, columns: &mut [Column]) -> Read<()> {
        for (at, part) in self.parts.iter_mut().enumerate() {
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
            let found = self.found[at];
            if found.is_there && self.again.iter().any(|(of, ..)| *of == at) {
                // Messages that come in pieces are one after the other.
                let mut whole = Vec::new();
                for (_, start, len) in self.again.iter().filter(|(of, ..)| *of == at) {
                    whole.extend_from_slice(&message.bytes[*start..*start + *len]);
                }
                whole.extend_from_slice(&message.bytes[found.start()..found.start() + found.len]);
                let all = Occurrence { is_there: true, value: 0, len: whole.len() };
                part.store(Slice::elsewhere(&whole), all, column)?;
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

/// Numbers one after the other in one field.
fn packed(input: &mut Input<'_>, part: &mut Part, columns: &mut [Column]) -> Read<()> {
    let len = usize::try_from(input.varint()?).unwrap_or(usize::MAX);
    let bytes = input.take(len)?;
    let mut elements = Input::of_slice(bytes);
    while elements.left() > 0 {
        let value = match part.store.wire() {
            VARINT => elements.varint()?,
            EIGHT => u64::from_le_bytes(elements.array()?),
            FOUR => u64::from(u32::from_le_bytes(elements.array()?)),
            _ => return Err(DecodeError::new(format!("Type mismatch encountered for field: {}", part.name))),
        };
        part.element(bytes, Occurrence { is_there: true, value, len: 0 }, columns)?;
    }
    Ok(())
}

fn zero_tag() -> DecodeError {
    DecodeError::new("Protocol message contained an invalid tag (zero).")
}

fn misplaced() -> DecodeError {
    DecodeError::new("a value that does not fit its column")
}

impl Part {
    /// Appends an element of a list, or an entry of a map.
    fn element(&mut self, message: Slice<'_>, found: Occurrence, columns: &mut [Column]) -> Read<()> {
        match (&mut columns[self.column], &mut self.store) {
            (Column::Map(map), Store::Map(entry)) => {
                entry.read(message.part(found.start(), found.len), map.columns.as_mut_slice())
            }
            (Column::List(_), Store::Enum(names)) if names.is_closed && !names.knows(found.value) => {
                // It counts as an unknown field.
                Ok(())
            }
            (Column::List(list), _) => self.store(message, found, &mut list.child),
            _ => Err(misplaced()),
        }
    }

    fn single(&mut self, message: Slice<'_>, mut found: Occurrence, column: &mut Column) -> Read<()> {
        if let Store::Enum(names) = &self.store {
            found.is_there &= !names.is_closed || names.knows(found.value);
        }
        let is_default = if self.store.wire() == LENGTH { found.len == 0 } else { found.value & self.mask == 0 };
        if found.is_there && !(self.hides_default && is_default) {
            return self.store(message, found, column);
        }
        match &self.absent {
            Fallback::Null => column.append_null(),
            Fallback::Number(value) => {
                let found = Occurrence { is_there: true, value: *value, len: 0 };
                return self.store(message, found, column);
            }
            Fallback::Bytes(bytes) => {
                let bytes = Arc::clone(bytes);
                let found = Occurrence { is_there: true, value: 0, len: bytes.len() };
                return self.store(Slice::elsewhere(&bytes), found, column);
            }
            Fallback::Refused => {
                return Err(DecodeError::new(format!("Message missing required fields: {}", self.name)));
            }
        }
        Ok(())
    }

    /// Appends a value to its column.
    #[allow(clippy::cast_possible_truncation, reason = "numbers of 32 bits are the lower half of what is written")]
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
                Some(name) => views.push(Slice::elsewhere(name)),
                None => {
                    let name = format!("UNKNOWN_ENUM_VALUE_{}_{}", names.of, raw as i32);
                    views.push(Slice::elsewhere(name.as_bytes()));
                }
            },
            (Store::Message(plan), Column::Struct(of)) => {
                plan.read(bytes(), &mut of.columns)?;
                // The field of an empty message's struct is in no message.
                for column in &mut of.columns {
                    if plan.parts.is_empty() {
                        column.append_null();
                    }
                }
                of.end_row();
            }
            (Store::Wrapped(plan), column) => plan.read(bytes(), std::slice::from_mut(column))?,
            (Store::Time, Column::Long(flat, _)) => flat.push(time(bytes())?),
            _ => return Err(misplaced()),
        }
        Ok(())
    }
}

impl Names {
    #[allow(clippy::cast_possible_truncation, reason = "enums have 32 bits")]
    fn knows(&self, raw: u64) -> bool {
        self.names.contains_key(&(raw as i32))
    }
}

#[inline]
#[allow(clippy::cast_possible_truncation, reason = "numbers of 32 bits are the lower half of what is written")]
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
        _ => return Err(misplaced()),
    }
    Ok(())
}

/// Microseconds of a timestamp or duration.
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

/// Reads past a field.
fn skip(input: &mut Input<'_>, number: u32, wire: u64, depth_left: usize) -> Read<()> {
    match wire {
        VARINT => {
            input.varint()?;
        }
        EIGHT => {
            input.take(8)?;
        }
        FOUR => {
            input.take(4)?;
        }
        LENGTH => {
            let len = usize::try_from(input.varint()?).unwrap_or(usize::MAX);
            input.take(len)?;
        }
        3 if depth_left > 0 => loop {
            let key = input.varint()?;
            if key & 7 == 4 {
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
