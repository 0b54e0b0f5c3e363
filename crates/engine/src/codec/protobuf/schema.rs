//! Messages and enums of file descriptors, with every name resolved.

use std::collections::HashMap;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};

use crate::{Exception, SparkError};

/// Messages within messages.
const NESTED_MAX: usize = 64;

/// What the files of a schema define.
#[derive(Debug, Default)]
pub(crate) struct Schema {
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
    by_name: HashMap<String, usize>,
    /// The messages at the top of the last file, by whose numbers records of a registry say what they are.
    own: Vec<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Message {
    /// With its package, without a leading point.
    pub(super) name: String,
    pub(super) fields: Vec<Field>,
    pub(super) is_map_entry: bool,
    /// Messages within this one.
    inner: Vec<usize>,
}

#[derive(Debug)]
pub(super) struct Enum {
    pub(super) name: String,
    pub(super) values: Vec<(String, i32)>,
    /// Numbers without a name count as if they were not there.
    pub(super) is_closed: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) number: u32,
    pub(super) kind: Kind,
    pub(super) is_repeated: bool,
    pub(super) is_required: bool,
    /// Whether a record tells a default from nothing.
    pub(super) has_presence: bool,
    pub(super) is_packed: bool,
    pub(super) default: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Double,
    Float,
    Int64,
    Uint64,
    Int32,
    Fixed64,
    Fixed32,
    Bool,
    String,
    Bytes,
    Uint32,
    Sfixed32,
    Sfixed64,
    Sint32,
    Sint64,
    Message(usize),
    Enum(usize),
}

type KnownMessage = (&'static str, &'static [(&'static str, i32, Type)]);

/// Google's types that every compiler knows without their files: their fields with number and type.
const KNOWN: [KnownMessage; 14] = [
    ("Timestamp", &[("seconds", 1, Type::Int64), ("nanos", 2, Type::Int32)]),
    ("Duration", &[("seconds", 1, Type::Int64), ("nanos", 2, Type::Int32)]),
    ("Any", &[("type_url", 1, Type::String), ("value", 2, Type::Bytes)]),
    ("Empty", &[]),
    ("SourceContext", &[("file_name", 1, Type::String)]),
    ("DoubleValue", &[("value", 1, Type::Double)]),
    ("FloatValue", &[("value", 1, Type::Float)]),
    ("Int64Value", &[("value", 1, Type::Int64)]),
    ("UInt64Value", &[("value", 1, Type::Uint64)]),
    ("Int32Value", &[("value", 1, Type::Int32)]),
    ("UInt32Value", &[("value", 1, Type::Uint32)]),
    ("BoolValue", &[("value", 1, Type::Bool)]),
    ("StringValue", &[("value", 1, Type::String)]),
    ("BytesValue", &[("value", 1, Type::Bytes)]),
];

fn known_file() -> FileDescriptorProto {
    let message = |(name, fields): &KnownMessage| DescriptorProto {
        name: Some((*name).to_owned()),
        field: fields
            .iter()
            .map(|(name, number, of)| FieldDescriptorProto {
                name: Some((*name).to_owned()),
                number: Some(*number),
                r#type: Some(i32::from(*of)),
                ..FieldDescriptorProto::default()
            })
            .collect(),
        ..DescriptorProto::default()
    };
    FileDescriptorProto {
        package: Some("google.protobuf".to_owned()),
        syntax: Some("proto3".to_owned()),
        message_type: KNOWN.iter().map(message).collect(),
        ..FileDescriptorProto::default()
    }
}

fn unreadable() -> SparkError {
    SparkError::new(
        Exception::Analysis,
        "CANNOT_PARSE_PROTOBUF_DESCRIPTOR",
        "22018",
        "Error parsing descriptor bytes into Protobuf FileDescriptorSet.",
    )
}

/// Whether the messages of a descriptor go no deeper than allowed: the parser follows them by recursion. `path` says in which
/// fields they are, the last of them at every further level.
fn is_flat(mut bytes: &[u8], path: &[u32], depth_left: usize) -> bool {
    while !bytes.is_empty() {
        let Ok((number, wire)) = prost::encoding::decode_key(&mut bytes) else { return false };
        if wire != prost::encoding::WireType::LengthDelimited {
            let context = prost::encoding::DecodeContext::default();
            // A group has no place in a descriptor, and could be nested too.
            let is_group = matches!(wire, prost::encoding::WireType::StartGroup | prost::encoding::WireType::EndGroup);
            if is_group || prost::encoding::skip_field(wire, number, &mut bytes, context).is_err() {
                return false;
            }
            continue;
        }
        let length = prost::encoding::decode_varint(&mut bytes).ok().and_then(|length| usize::try_from(length).ok());
        let Some((field, rest)) = length.and_then(|length| bytes.split_at_checked(length)) else { return false };
        bytes = rest;
        let (Some(wanted), next) = (path.first(), if path.len() > 1 { &path[1..] } else { path }) else { return false };
        if number == *wanted && (depth_left == 0 || !is_flat(field, next, depth_left - 1)) {
            return false;
        }
    }
    true
}

impl Schema {
    /// The definitions of a file descriptor set, as `protoc --descriptor_set_out` writes it.
    pub(crate) fn of_set(bytes: &[u8]) -> Result<Self, SparkError> {
        if !is_flat(bytes, &[1, 4, 3], NESTED_MAX) {
            return Err(unreadable());
        }
        let set = FileDescriptorSet::decode(bytes).map_err(|_| unreadable())?;
        Self::new(&set.file)
    }

    /// The definitions of file descriptors, those of imported files first.
    pub(crate) fn of_files(files: &[Vec<u8>]) -> Result<Self, SparkError> {
        let decode = |bytes: &Vec<u8>| {
            let is_flat = is_flat(bytes, &[4, 3], NESTED_MAX);
            FileDescriptorProto::decode(bytes.as_slice()).ok().filter(|_| is_flat).ok_or_else(unreadable)
        };
        Self::new(&files.iter().map(decode).collect::<Result<Vec<_>, _>>()?)
    }

    fn new(files: &[FileDescriptorProto]) -> Result<Self, SparkError> {
        let mut schema = Self::default();
        let known = known_file();
        // Of a name that is there twice, the later definition counts: a file of the set, not what is known without it.
        let all = || std::iter::once(&known).chain(files);
        let mut enums = HashMap::new();
        for file in all() {
            let is_closed = file.syntax() != "proto3" && !is_edition(file);
            schema.own.clear();
            for message in &file.message_type {
                let id = schema.declare(message, file.package(), is_closed, &mut enums);
                schema.own.push(id);
            }
            for of in &file.enum_type {
                schema.declare_enum(of, file.package(), is_closed, &mut enums);
            }
        }
        for file in all() {
            for message in &file.message_type {
                schema.define(message, file.package(), file, &enums)?;
            }
        }
        Ok(schema)
    }

    fn declare(
        &mut self,
        of: &DescriptorProto,
        space: &str,
        is_closed: bool,
        enums: &mut HashMap<String, usize>,
    ) -> usize {
        let name = joined(space, of.name());
        let is_map_entry = of.options.as_ref().is_some_and(|options| options.map_entry());
        let id = self.messages.len();
        self.messages.push(Message { name: name.clone(), is_map_entry, ..Message::default() });
        self.by_name.insert(name.clone(), id);
        for inner in &of.nested_type {
            let inner_id = self.declare(inner, &name, is_closed, enums);
            self.messages[id].inner.push(inner_id);
        }
        for inner in &of.enum_type {
            self.declare_enum(inner, &name, is_closed, enums);
        }
        id
    }

    fn declare_enum(
        &mut self,
        of: &EnumDescriptorProto,
        space: &str,
        is_closed: bool,
        enums: &mut HashMap<String, usize>,
    ) {
        let values = of.value.iter().map(|value| (value.name().to_owned(), value.number())).collect();
        enums.insert(joined(space, of.name()), self.enums.len());
        self.enums.push(Enum { name: of.name().to_owned(), values, is_closed });
    }

    fn define(
        &mut self,
        of: &DescriptorProto,
        space: &str,
        file: &FileDescriptorProto,
        enums: &HashMap<String, usize>,
    ) -> Result<(), SparkError> {
        let name = joined(space, of.name());
        let fields = of.field.iter().map(|field| self.field(field, &name, file, enums)).collect::<Result<_, _>>()?;
        if let Some(id) = self.by_name.get(&name) {
            self.messages[*id].fields = fields;
        }
        of.nested_type.iter().try_for_each(|inner| self.define(inner, &name, file, enums))
    }

    fn field(
        &self,
        of: &FieldDescriptorProto,
        within: &str,
        file: &FileDescriptorProto,
        enums: &HashMap<String, usize>,
    ) -> Result<Field, SparkError> {
        let find = |known: &HashMap<String, usize>| found(known, of.type_name(), within);
        let missing = || {
            SparkError::new(
                Exception::Analysis,
                "PROTOBUF_DEPENDENCY_NOT_FOUND",
                "42K0G",
                format!("Could not find dependency: {}.", of.type_name()),
            )
            .with("dependencyName", of.type_name())
        };
        let kind = match Type::try_from(of.r#type.unwrap_or_default()) {
            Ok(Type::Double) => Kind::Double,
            Ok(Type::Float) => Kind::Float,
            Ok(Type::Int64) => Kind::Int64,
            Ok(Type::Uint64) => Kind::Uint64,
            Ok(Type::Int32) => Kind::Int32,
            Ok(Type::Fixed64) => Kind::Fixed64,
            Ok(Type::Fixed32) => Kind::Fixed32,
            Ok(Type::Bool) => Kind::Bool,
            Ok(Type::String) => Kind::String,
            Ok(Type::Bytes) => Kind::Bytes,
            Ok(Type::Uint32) => Kind::Uint32,
            Ok(Type::Sfixed32) => Kind::Sfixed32,
            Ok(Type::Sfixed64) => Kind::Sfixed64,
            Ok(Type::Sint32) => Kind::Sint32,
            Ok(Type::Sint64) => Kind::Sint64,
            Ok(Type::Message) => Kind::Message(find(&self.by_name).ok_or_else(missing)?),
            Ok(Type::Enum) => Kind::Enum(find(enums).ok_or_else(missing)?),
            Ok(Type::Group) => {
                return Err(SparkError::new(
                    Exception::Analysis,
                    "PROTOBUF_TYPE_NOT_SUPPORT",
                    "42K0G",
                    format!("Protobuf type not yet supported: the group {within}.{}.", of.name()),
                ));
            }
            // Only a type's name: what it names says what it is.
            Err(_) => match (find(&self.by_name), find(enums)) {
                (Some(id), _) => Kind::Message(id),
                (None, Some(id)) => Kind::Enum(id),
                (None, None) => return Err(missing()),
            },
        };
        let is_proto3 = file.syntax() == "proto3";
        let is_repeated = of.label() == Label::Repeated;
        let is_single = !matches!(kind, Kind::String | Kind::Bytes | Kind::Message(_));
        let packed = of.options.as_ref().and_then(|options| options.packed);
        Ok(Field {
            name: of.name().to_owned(),
            number: u32::try_from(of.number()).unwrap_or_default(),
            is_repeated,
            is_required: of.label() == Label::Required,
            has_presence: !is_proto3
                || of.proto3_optional()
                || of.oneof_index.is_some()
                || matches!(kind, Kind::Message(_)),
            is_packed: is_repeated && is_single && packed.unwrap_or(is_proto3 || is_edition(file)),
            default: of.default_value.clone(),
            kind,
        })
    }

    /// A message by its name, with or without its package.
    pub(crate) fn message(&self, name: &str) -> Result<usize, SparkError> {
        let wanted = name.trim_start_matches('.');
        let by_short_name = || {
            // The last file of a set is the one that was compiled.
            self.messages.iter().rposition(|message| message.name.rsplit('.').next() == Some(wanted))
        };
        self.by_name.get(wanted).copied().or_else(by_short_name).ok_or_else(|| {
            SparkError::new(
                Exception::Analysis,
                "PROTOBUF_MESSAGE_NOT_FOUND",
                "42K0G",
                format!("Unable to locate Message {name} in Descriptor."),
            )
            .with("messageName", name)
        })
    }

    /// A message of the last file by its place, and by its place within that one, and so on.
    pub(crate) fn message_at(&self, places: &[usize]) -> Option<usize> {
        let (first, rest) = places.split_first()?;
        let mut id = *self.own.get(*first)?;
        for place in rest {
            id = *self.messages[id].inner.get(*place)?;
        }
        Some(id)
    }

    /// How [`Schema::message_at`] finds a message.
    pub(crate) fn places_of(&self, id: usize) -> Option<Vec<usize>> {
        fn search(schema: &Schema, among: &[usize], id: usize, places: &mut Vec<usize>) -> bool {
            among.iter().enumerate().any(|(place, own)| {
                places.push(place);
                let found = *own == id || search(schema, &schema.messages[*own].inner, id, places);
                if !found {
                    places.pop();
                }
                found
            })
        }
        let mut places = Vec::new();
        search(self, &self.own, id, &mut places).then_some(places)
    }

    /// The full name of a message.
    pub(crate) fn name(&self, id: usize) -> &str {
        &self.messages[id].name
    }
}

/// Files by editions say so in the place of the syntax.
fn is_edition(file: &FileDescriptorProto) -> bool {
    file.syntax() == "editions"
}

fn joined(space: &str, name: &str) -> String {
    if space.is_empty() { name.to_owned() } else { format!("{space}.{name}") }
}

/// What a name means within a message: itself if it begins with a point, else what the innermost place around knows.
fn found(known: &HashMap<String, usize>, name: &str, within: &str) -> Option<usize> {
    if let Some(full) = name.strip_prefix('.') {
        return known.get(full).copied();
    }
    let mut space = within;
    loop {
        if let Some(id) = known.get(&joined(space, name)) {
            return Some(*id);
        }
        if space.is_empty() {
            return None;
        }
        space = space.rsplit_once('.').map_or("", |(outer, _)| outer);
    }
}
