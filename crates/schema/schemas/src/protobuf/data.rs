//! Messages and enums of file descriptors, with every name resolved.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::ProtobufSchema;
use super::descriptor::messages::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, LABEL_REPEATED, LABEL_REQUIRED,
};
use super::descriptor::{self, files_of};
use super::types::join;

/// The well-known types, which a schema can use without a reference.
static BUILT_IN: LazyLock<Vec<FileDescriptorProto>> = LazyLock::new(|| {
    let texts = [
        include_str!("known/google_protobuf.proto"),
        include_str!("known/google_type.proto"),
        include_str!("known/confluent_type.proto"),
    ];
    texts.into_iter().flat_map(|text| ProtobufSchema::parse(text, &[], false).and_then(files_of)).flatten().collect()
});

/// The reason why descriptors cannot be resolved to a schema.
#[derive(Debug, thiserror::Error)]
pub enum SchemaError {
    /// The text or the bytes cannot be parsed.
    #[error("{0}")]
    Invalid(String),
    /// A field has this type, which no file defines.
    #[error("Could not find dependency: {0}.")]
    MissingType(String),
    /// This field is a group.
    #[error("Protobuf type not yet supported: the group {0}.")]
    Group(String),
}

/// The messages and enums that the files of a schema define.
#[derive(Debug, Default)]
pub struct Schema {
    /// All messages; [`Kind::Message`] has an index into them.
    pub messages: Vec<Message>,
    /// All enums; [`Kind::Enum`] has an index into them.
    pub enums: Vec<Enum>,
    by_name: HashMap<String, usize>,
    /// The top-level messages of the last file, to which the message indexes in records refer.
    top_level: Vec<usize>,
    /// How many of the messages are built in; they come first.
    built_in: usize,
}

/// A message type.
#[derive(Debug, Default)]
pub struct Message {
    /// The full name, without a leading dot.
    pub name: String,
    /// In the order of the descriptor.
    pub fields: Vec<Field>,
    /// Whether this is the entry message of a map.
    pub is_map_entry: bool,
    /// The nested messages.
    inner: Vec<usize>,
}

/// An enum type.
#[derive(Debug)]
pub struct Enum {
    /// Without its package.
    pub name: String,
    /// Names and numbers.
    pub values: Vec<(String, i32)>,
    /// Whether unknown numbers are treated as absent.
    pub is_closed: bool,
}

/// A field of a message.
#[derive(Debug, Clone)]
pub struct Field {
    pub name: String,
    pub json_name: String,
    pub number: u32,
    /// The type of one value.
    pub kind: Kind,
    /// Whether it is a list or a map.
    pub is_repeated: bool,
    pub is_required: bool,
    /// Whether the default value is distinguishable from an unset field.
    pub has_presence: bool,
    /// Whether a repeated field uses the packed encoding.
    pub is_packed: bool,
    /// Whether it is a string that must be valid UTF-8; those of proto2 need not be.
    pub requires_utf8: bool,
    /// The index of its `oneof` in the message.
    pub oneof: Option<i32>,
    /// The proto2 default, as in the descriptor.
    pub default: Option<String>,
}

/// The type of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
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

impl Schema {
    /// The definitions of a file descriptor set, as `protoc --descriptor_set_out` writes it.
    pub fn of_set(bytes: &[u8]) -> Result<Self, SchemaError> {
        Self::new(&descriptor::decode_set(bytes).map_err(SchemaError::Invalid)?)
    }

    /// Parses a registry schema. `references` are pairs of import path and text.
    pub fn parse(text: &str, references: &[(String, String)]) -> Result<Self, SchemaError> {
        Self::new(&ProtobufSchema::parse(text, references, false).and_then(files_of).map_err(SchemaError::Invalid)?)
    }

    fn new(files: &[FileDescriptorProto]) -> Result<Self, SchemaError> {
        let mut schema = Self::default();
        // The last definition of a name wins, so the files of the set override the well-known types.
        let all = || BUILT_IN.iter().chain(files);
        let mut enums = HashMap::new();
        for (index, file) in all().enumerate() {
            if index <= BUILT_IN.len() {
                schema.built_in = schema.messages.len();
            }
            let is_closed = file.syntax() != "proto3" && !is_edition(file);
            schema.top_level.clear();
            for message in &file.message_type {
                let id = schema.declare(message, file.package(), is_closed, &mut enums);
                schema.top_level.push(id);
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
        scope: &str,
        is_closed: bool,
        enums: &mut HashMap<String, usize>,
    ) -> usize {
        let name = join(scope, of.name());
        let is_map_entry = of.options.as_ref().is_some_and(|options| options.map_entry())
            && of.field.len() == 2
            && of.field.iter().all(|field| field.label() != LABEL_REPEATED);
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
        scope: &str,
        is_closed: bool,
        enums: &mut HashMap<String, usize>,
    ) {
        let values = of.value.iter().map(|value| (value.name().to_owned(), value.number())).collect();
        enums.insert(join(scope, of.name()), self.enums.len());
        self.enums.push(Enum { name: of.name().to_owned(), values, is_closed });
    }

    fn define(
        &mut self,
        of: &DescriptorProto,
        scope: &str,
        file: &FileDescriptorProto,
        enums: &HashMap<String, usize>,
    ) -> Result<(), SchemaError> {
        let name = join(scope, of.name());
        let fields = of.field.iter().map(|field| self.field(field, &name, file, enums)).collect::<Result<_, _>>()?;
        if let Some(id) = self.by_name.get(&name) {
            self.messages[*id].fields = fields;
        }
        of.nested_type.iter().try_for_each(|inner| self.define(inner, &name, file, enums))
    }

    fn field(
        &self,
        of: &FieldDescriptorProto,
        scope: &str,
        file: &FileDescriptorProto,
        enums: &HashMap<String, usize>,
    ) -> Result<Field, SchemaError> {
        let find = |known: &HashMap<String, usize>| lookup(known, of.type_name(), scope);
        // The numbers of `FieldDescriptorProto.Type`.
        let kind = match of.r#type.unwrap_or_default() {
            1 => Kind::Double,
            2 => Kind::Float,
            3 => Kind::Int64,
            4 => Kind::Uint64,
            5 => Kind::Int32,
            6 => Kind::Fixed64,
            7 => Kind::Fixed32,
            8 => Kind::Bool,
            9 => Kind::String,
            12 => Kind::Bytes,
            13 => Kind::Uint32,
            15 => Kind::Sfixed32,
            16 => Kind::Sfixed64,
            17 => Kind::Sint32,
            18 => Kind::Sint64,
            10 => return Err(SchemaError::Group(join(scope, of.name()))),
            _ => match (find(&self.by_name), find(enums)) {
                (Some(id), _) => Kind::Message(id),
                (None, Some(id)) => Kind::Enum(id),
                (None, None) => return Err(SchemaError::MissingType(of.type_name().to_owned())),
            },
        };

        let is_proto3 = file.syntax() == "proto3";
        let is_repeated = of.label() == LABEL_REPEATED;
        let is_packable = !matches!(kind, Kind::String | Kind::Bytes | Kind::Message(_));
        let packed = of.options.as_ref().and_then(|options| options.packed);
        Ok(Field {
            name: of.name().to_owned(),
            json_name: of.json_name.clone().unwrap_or_else(|| camel_case(of.name())),
            oneof: of.oneof_index.filter(|_| !of.proto3_optional()),
            number: u32::try_from(of.number()).unwrap_or_default(),
            is_repeated,
            is_required: of.label() == LABEL_REQUIRED,
            has_presence: !is_proto3
                || of.proto3_optional()
                || of.oneof_index.is_some()
                || matches!(kind, Kind::Message(_)),
            is_packed: is_repeated && is_packable && packed.unwrap_or(is_proto3 || is_edition(file)),
            requires_utf8: kind == Kind::String && (is_proto3 || is_edition(file)),
            default: of.default_value.clone(),
            kind,
        })
    }

    /// A message by its name, with or without its package.
    pub fn message(&self, name: &str) -> Option<usize> {
        let wanted = name.trim_start_matches('.');
        let by_short_name = || {
            // The last file of a set is the one that was compiled.
            self.messages.iter().rposition(|message| message.name.rsplit('.').next() == Some(wanted))
        };
        self.by_name.get(wanted).copied().or_else(|| by_short_name().filter(|id| *id >= self.built_in))
    }

    /// Looks up a message of the last file by its message indexes, outermost first.
    pub fn message_at(&self, indexes: &[usize]) -> Option<usize> {
        let (first, rest) = indexes.split_first()?;
        let mut id = *self.top_level.get(*first)?;
        for index in rest {
            id = *self.messages[id].inner.get(*index)?;
        }
        Some(id)
    }

    /// Encodes the message indexes that Confluent's serializers write after the schema id. `None` for a message of an
    /// imported file.
    pub fn indexes_of(&self, id: usize) -> Option<Vec<u8>> {
        let indexes = self.index_path(id)?;
        if indexes == [0] {
            return Some(vec![0]);
        }
        let mut out = Vec::new();
        std::iter::once(indexes.len()).chain(indexes).for_each(|number| crate::wire::put_count(number, &mut out));
        Some(out)
    }

    /// The inverse of [`Schema::message_at`].
    fn index_path(&self, id: usize) -> Option<Vec<usize>> {
        fn search(schema: &Schema, among: &[usize], id: usize, indexes: &mut Vec<usize>) -> bool {
            among.iter().enumerate().any(|(index, child)| {
                indexes.push(index);
                let found = *child == id || search(schema, &schema.messages[*child].inner, id, indexes);
                if !found {
                    indexes.pop();
                }
                found
            })
        }
        let mut indexes = Vec::new();
        search(self, &self.top_level, id, &mut indexes).then_some(indexes)
    }

    /// The full name of a message.
    pub fn name(&self, id: usize) -> &str {
        &self.messages[id].name
    }
}

/// Whether the file uses editions instead of proto2 or proto3.
fn is_edition(file: &FileDescriptorProto) -> bool {
    file.syntax() == "editions"
}

/// `order_id` as `orderId`.
pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut out = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut chars = word.chars();
        out.extend(chars.next().map(|first| first.to_ascii_uppercase()));
        out.extend(chars);
    }
    out
}

/// Resolves a name: as a full name if it starts with a dot, otherwise from the innermost scope outwards.
fn lookup(known: &HashMap<String, usize>, name: &str, scope: &str) -> Option<usize> {
    if let Some(full) = name.strip_prefix('.') {
        return known.get(full).copied();
    }
    let mut scope = scope;
    loop {
        if let Some(id) = known.get(&join(scope, name)) {
            return Some(*id);
        }
        if scope.is_empty() {
            return None;
        }
        scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
    }
}
