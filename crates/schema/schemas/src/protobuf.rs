//! Protobuf schemas by the rules of Confluent's registry: parsing, canonical text and compatibility. A schema is given
//! as text or as a Base64 file descriptor.

pub mod data;
mod descriptor;
mod diff;
mod from_json;
mod known;
mod normal;
mod parse;
mod print;
mod read;
#[cfg(test)]
mod tests;
mod time;
mod to_json;
mod types;

use indexmap::IndexMap;

pub use descriptor::{SourceFile, source_files};
pub(crate) use diff::incompatibilities;
pub(crate) use from_json::encode;
pub(crate) use to_json::decode;

/// The highest field number.
const TAG_MAX: i32 = 536_870_911;

/// Maximum nesting depth of messages and option values, in texts and descriptors.
const DEPTH_MAX: usize = 64;

/// A file and its dependencies, by import path.
#[derive(Debug, Clone)]
pub struct ProtobufSchema {
    file: File,
    dependencies: Vec<(String, File)>,
    is_normalized: bool,
}

#[derive(Debug, Clone, Default, PartialEq)]
struct File {
    is_proto3: Option<bool>,
    package: Option<String>,
    imports: Vec<String>,
    public_imports: Vec<String>,
    options: Vec<Setting>,
    messages: Vec<Message>,
    enums: Vec<Enum>,
    extends: Vec<Extend>,
    services: Vec<Service>,
}

#[derive(Debug, Clone, Default, PartialEq)]
struct Message {
    name: String,
    reserved: Vec<Vec<Range>>,
    options: Vec<Setting>,
    fields: Vec<Field>,
    oneofs: Vec<OneOf>,
    groups: Vec<Group>,
    extensions: Vec<(Vec<Range>, Vec<Setting>)>,
    extends: Vec<Extend>,
    messages: Vec<Message>,
    enums: Vec<Enum>,
}

#[derive(Debug, Clone, PartialEq)]
struct OneOf {
    name: String,
    options: Vec<Setting>,
    fields: Vec<Field>,
    groups: Vec<Group>,
}

#[derive(Debug, Clone, PartialEq)]
struct Group {
    label: Option<Label>,
    name: String,
    tag: i32,
    fields: Vec<Field>,
}

#[derive(Debug, Clone, PartialEq)]
struct Field {
    label: Option<Label>,
    /// As it is written: `int32`, `map<string, Money>`, `.shop.Money`.
    of_type: String,
    name: String,
    tag: i32,
    default: Option<String>,
    json_name: Option<String>,
    options: Vec<Setting>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Label {
    Required,
    Optional,
    Repeated,
}

/// An entry of `reserved` or `extensions`.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Range {
    Name(String),
    One(i32),
    /// Both ends are inclusive.
    Many(i32, i32),
}

#[derive(Debug, Clone, PartialEq)]
struct Extend {
    name: String,
    fields: Vec<Field>,
}

#[derive(Debug, Clone, Default, PartialEq)]
struct Enum {
    name: String,
    reserved: Vec<Vec<Range>>,
    options: Vec<Setting>,
    constants: Vec<Constant>,
}

#[derive(Debug, Clone, PartialEq)]
struct Constant {
    name: String,
    tag: i32,
    options: Vec<Setting>,
}

#[derive(Debug, Clone, PartialEq)]
struct Service {
    name: String,
    options: Vec<Setting>,
    rpcs: Vec<Rpc>,
}

#[derive(Debug, Clone, PartialEq)]
struct Rpc {
    name: String,
    request: (bool, String),
    response: (bool, String),
    options: Vec<Setting>,
}

/// An option and its value.
#[derive(Debug, Clone, PartialEq)]
struct Setting {
    name: String,
    /// Whether it is an extension: `(name)`.
    is_custom: bool,
    value: Value,
}

#[derive(Debug, Clone, PartialEq)]
enum Value {
    Text(String),
    /// A boolean, a number or an enum constant, as written.
    Word(String),
    Map(IndexMap<String, Value>),
    List(Vec<Value>),
    /// A field of the option: `(name).field = …`.
    Field(Box<Setting>),
}

impl Setting {
    fn new(name: &str, value: Value) -> Setting {
        Setting { name: name.to_owned(), is_custom: false, value }
    }
}

impl Message {
    /// Whether this is the synthetic entry message of a map.
    fn is_map_entry(&self) -> bool {
        self.options.iter().any(|option| option.name == "map_entry" && option.value == Value::Word("true".to_owned()))
    }

    fn field(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name)
    }
}

impl ProtobufSchema {
    /// Parses a schema and its references. With `strict`, an unresolved type is an error.
    pub(crate) fn parse(text: &str, references: &[(String, String)], strict: bool) -> Result<ProtobufSchema, String> {
        let file = file(text)?;
        let dependencies = references.iter().map(|(name, text)| {
            let file = self::file(text).map_err(|error| format!("reference '{name}': {error}"))?;
            Ok((name.clone(), file))
        });
        let schema =
            ProtobufSchema { file, dependencies: dependencies.collect::<Result<_, String>>()?, is_normalized: false };
        if strict {
            normal::normalize(&schema)?;
        }
        Ok(schema)
    }

    /// The canonical text, which determines the id.
    pub(crate) fn canonical(&self) -> String {
        print::print(&self.file)
    }

    /// The schema with declarations sorted and type names fully qualified.
    pub(crate) fn normalized(self) -> ProtobufSchema {
        match normal::normalize(&self) {
            Ok(file) if !self.is_normalized => ProtobufSchema { file, is_normalized: true, ..self },
            _ => self,
        }
    }

    /// The schema as a Base64 file descriptor, which Python clients request.
    pub(crate) fn serialized(&self) -> Result<String, String> {
        descriptor::write(self)
    }

    pub(crate) fn without_extensions(&self) -> String {
        let mut file = self.file.clone();
        normal::drop_extensions(&mut file);
        print::print(&file)
    }

    pub(crate) fn has_field(&self, name: &str) -> bool {
        self.file.messages.first().is_some_and(|message| message.field(name).is_some())
    }
}

fn file(text: &str) -> Result<File, String> {
    parse::parse(text)
        .or_else(|reason| descriptor::read(text).unwrap_or_else(|| Err(format!("Could not parse Protobuf - {reason}"))))
}
