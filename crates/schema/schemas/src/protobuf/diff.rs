//! Compares the writer schema with the reader schema. Fields are matched by number, messages by name.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::types::{Element, Types, is_scalar, map_parts};
use super::{Field, Label, Message, ProtobufSchema};
use crate::limits::{COMPARE_DEPTH_MAX, DIFFERENCES_MAX, recurse};
use crate::sides::Sides;

/// An incompatible change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    Package,
    MessageRemoved,
    FieldKind,
    FieldScalarKind,
    FieldNamedType,
    FieldNumericLabel,
    RequiredFieldAdded,
    RequiredFieldRemoved,
    OneofFieldRemoved,
    MultipleFieldsMovedToOneof,
    FieldMovedToExistingOneof,
}

struct Comparison<'a> {
    old: Types<'a>,
    new: Types<'a>,
    /// The current path: message names and field numbers.
    path: Vec<String>,
    /// The names of the enclosing messages.
    scope: Vec<String>,
    found: Vec<(Change, String)>,
    /// Whether each compared pair of imported messages is compatible, keyed by their addresses.
    compared: HashMap<(usize, usize), bool>,
    depth: usize,
}

/// Why data of `writer` cannot be read by `reader`; empty if it can.
pub(crate) fn incompatibilities(reader: &ProtobufSchema, writer: &ProtobufSchema, sides: Sides) -> Vec<String> {
    let mut comparison = Comparison {
        old: Types::new(writer),
        new: Types::new(reader),
        path: Vec::new(),
        scope: Vec::new(),
        found: Vec::new(),
        compared: HashMap::new(),
        depth: 0,
    };

    if writer.file.package != reader.file.package {
        comparison.found(Change::Package);
    }
    comparison.messages(&writer.file.messages, &reader.file.messages);
    comparison.found.iter().map(|(change, path)| change.describe(path, sides)).collect()
}

impl Change {
    fn describe(self, path: &str, Sides { reader, writer }: Sides) -> String {
        let (word, description) = match self {
            Change::Package => (
                "PACKAGE_CHANGED",
                format!(
                    "The package at '{path}' in the {reader} schema does not match the package in the {writer} schema"
                ),
            ),
            Change::MessageRemoved => (
                "MESSAGE_REMOVED",
                format!("The {reader} schema is missing a MESSAGE type at path '{path}' in the {writer} schema"),
            ),
            Change::FieldKind => (
                "FIELD_KIND_CHANGED",
                format!(
                    "The type of a field at path '{path}' in the {reader} schema does not match the {writer} schema"
                ),
            ),
            Change::FieldScalarKind => (
                "FIELD_SCALAR_KIND_CHANGED",
                format!(
                    "The kind of a SCALAR field at path '{path}' in the {reader} schema does not match its kind in the {writer} schema"
                ),
            ),
            Change::FieldNamedType => (
                "FIELD_NAMED_TYPE_CHANGED",
                format!(
                    "The type of a MESSAGE field at path '{path}' in the {reader} schema does not match its type in the {writer} schema"
                ),
            ),
            Change::FieldNumericLabel => (
                "FIELD_NUMERIC_LABEL_CHANGED",
                format!(
                    "The label for a NUMERIC field at path '{path}' in the {reader} schema does not match its label in the {writer} schema"
                ),
            ),
            Change::RequiredFieldAdded => (
                "REQUIRED_FIELD_ADDED",
                format!("A required field  at path '{path}' in the {reader} schema is missing in the {writer} schema"),
            ),
            Change::RequiredFieldRemoved => (
                "REQUIRED_FIELD_REMOVED",
                format!("The {reader} schema is missing a required field at path: '{path}' in the {writer} schema"),
            ),
            Change::OneofFieldRemoved => (
                "ONEOF_FIELD_REMOVED",
                format!("The {reader} schema is missing a oneof field at path '{path}' in the {writer} schema"),
            ),
            Change::MultipleFieldsMovedToOneof => (
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                format!(
                    "Multiple fields in the oneof at path '{path}' in the {reader} schema are outside a oneof in the {writer} schema"
                ),
            ),
            Change::FieldMovedToExistingOneof => (
                "FIELD_MOVED_TO_EXISTING_ONEOF",
                format!(
                    "A field in the oneof at path '{path}' in the {reader} schema is outside an existing oneof in the {writer} schema"
                ),
            ),
        };
        format!("{{errorType:\"{word}\", description:\"{description}\"}}")
    }
}

/// A message's fields, also those in a oneof, by their numbers.
type Fields<'a> = BTreeMap<i32, (&'a Field, Option<&'a str>)>;

fn fields(message: &Message) -> Fields<'_> {
    let plain = message.fields.iter().map(|field| (field.tag, (field, None)));
    let within = message
        .oneofs
        .iter()
        .flat_map(|oneof| oneof.fields.iter().map(|field| (field.tag, (field, Some(oneof.name.as_str())))));
    plain.chain(within).collect()
}

/// Scalar types in the same group are compatible.
fn scalar_group(name: &str) -> &'static str {
    match name {
        "sint32" | "sint64" => "signed",
        "string" | "bytes" => "text",
        "fixed32" | "sfixed32" => "fixed32",
        "fixed64" | "sfixed64" => "fixed64",
        "float" => "float",
        "double" => "double",
        // Includes enums.
        _ => "general",
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Kind {
    Scalar,
    Map,
    Message,
}

impl<'a> Comparison<'a> {
    fn found(&mut self, change: Change) {
        if self.found.len() < DIFFERENCES_MAX {
            self.found.push((change, format!("#/{}", self.path.join("/"))));
        }
    }

    fn at(&mut self, steps: &[&str], each: impl FnOnce(&mut Self)) {
        let depth = self.path.len();
        self.path.extend(steps.iter().map(|step| (*step).to_owned()));
        each(self);
        self.path.truncate(depth);
    }

    fn messages(&mut self, old: &'a [Message], new: &'a [Message]) {
        for ours in old {
            self.scope.push(ours.name.clone());
            self.at(&[&ours.name], |this| match new.iter().find(|theirs| theirs.name == ours.name) {
                Some(theirs) => this.message(ours, theirs),
                None if ours.is_map_entry() => {}
                None => this.found(Change::MessageRemoved),
            });
            self.scope.pop();
        }
    }

    fn message(&mut self, old: &'a Message, new: &'a Message) {
        let (ours, theirs) = (fields(old), fields(new));
        self.oneofs(&ours, new);

        for (tag, (field, oneof)) in &ours {
            let tag_text = tag.to_string();
            match (theirs.get(tag), oneof) {
                (Some((new_field, new_oneof)), _) => {
                    let steps: Vec<&str> = new_oneof.iter().copied().chain([tag_text.as_str()]).collect();
                    self.at(&steps, |this| this.field(field, new_field));
                }
                (None, Some(name)) => {
                    // A oneof may be removed entirely, but not in part.
                    let members =
                        old.oneofs.iter().find(|oneof| oneof.name == *name).into_iter().flat_map(|o| &o.fields);
                    let mut members = members.map(|member| member.tag);
                    let oneof_remains = new.oneofs.iter().any(|oneof| oneof.name == *name)
                        || members.any(|tag| theirs.contains_key(&tag));
                    if oneof_remains {
                        self.at(&[name, &tag_text], |this| this.found(Change::OneofFieldRemoved));
                    }
                }
                (None, None) if field.label == Some(Label::Required) => {
                    self.at(&[&tag_text], |this| this.found(Change::RequiredFieldRemoved));
                }
                (None, None) => {}
            }
        }

        for (tag, (field, oneof)) in &theirs {
            if !ours.contains_key(tag) && oneof.is_none() && field.label == Some(Label::Required) {
                self.at(&[&tag.to_string()], |this| this.found(Change::RequiredFieldAdded));
            }
        }

        self.messages(&old.messages, &new.messages);
    }

    /// Fields that could be set together must not become mutually exclusive.
    fn oneofs(&mut self, old: &Fields<'_>, new: &'a Message) {
        for oneof in &new.oneofs {
            let mut origins = BTreeSet::new();
            let mut moved_in = 0;
            for tag in oneof.fields.iter().map(|field| field.tag) {
                match old.get(&tag) {
                    Some((_, Some(name))) => {
                        origins.insert((Some(*name), 0));
                    }
                    Some((_, None)) => {
                        origins.insert((None, tag));
                        moved_in += 1;
                    }
                    None => {}
                }
            }

            if origins.len() > 1 {
                let change =
                    if moved_in > 1 { Change::MultipleFieldsMovedToOneof } else { Change::FieldMovedToExistingOneof };
                self.at(&[&oneof.name], |this| this.found(change));
            }
        }
    }

    fn field(&mut self, old: &'a Field, new: &'a Field) {
        self.types((old.label, &old.of_type), (new.label, &new.of_type));
    }

    fn types(&mut self, (old_label, old): (Option<Label>, &str), (new_label, new): (Option<Label>, &str)) {
        let (old, new) = (self.expand_map_entry(&self.old, old), self.expand_map_entry(&self.new, new));
        let kind = self.kind(&self.old, &old);
        if kind != self.kind(&self.new, &new) {
            self.found(Change::FieldKind);
            return;
        }

        match kind {
            Kind::Scalar => {
                let group = scalar_group(&old);
                if group != scalar_group(&new) {
                    self.found(Change::FieldScalarKind);
                } else if group != "text" && old_label.is_some() && new_label.is_some() && old_label != new_label {
                    self.found(Change::FieldNumericLabel);
                }
            }
            Kind::Map => {
                if let (Some((old_key, old_value)), Some((new_key, new_value))) = (map_parts(&old), map_parts(&new)) {
                    self.types((None, old_key), (None, new_key));
                    self.types((None, old_value), (None, new_value));
                }
            }
            Kind::Message => self.named_types(&old, &new),
        }
    }

    /// The type name, or `map<K, V>` for the entry message of a map.
    fn expand_map_entry(&self, types: &Types<'_>, name: &str) -> String {
        let found = types.find(name, &self.scope);
        match found.as_ref().and_then(|found| found.map_entry()) {
            Some((key, value)) => format!("map<{}, {}>", key.of_type, value.of_type),
            None => name.to_owned(),
        }
    }

    fn kind(&self, types: &Types<'_>, name: &str) -> Kind {
        if is_scalar(name) {
            Kind::Scalar
        } else if map_parts(name).is_some() {
            Kind::Map
        } else if matches!(types.find(name, &self.scope).map(|found| found.element), Some(Element::Enum)) {
            Kind::Scalar
        } else {
            Kind::Message
        }
    }

    /// Compares message types by their names within their packages, and imported ones also by their fields.
    fn named_types(&mut self, old: &str, new: &str) {
        let full = |types: &Types<'a>, name: &str| {
            let full = types.resolve(name, &self.scope)?;
            let found = types.get(&full)?;
            let local = full.strip_prefix(found.package).and_then(|rest| rest.strip_prefix('.')).unwrap_or(&full);
            Some((local.to_owned(), found))
        };
        let (Some((old_name, old_type)), Some((new_name, new_type))) = (full(&self.old, old), full(&self.new, new))
        else {
            if old != new {
                self.found(Change::FieldNamedType);
            }
            return;
        };
        if old_name != new_name {
            self.found(Change::FieldNamedType);
            return;
        }

        let (Element::Message(ours), Element::Message(theirs)) = (old_type.element, new_type.element) else { return };
        let is_same_file = match (old_type.file, new_type.file) {
            (Some(old), Some(new)) => self.is_own_pair(old, new) || old == new,
            _ => true,
        };
        if !is_same_file && !self.is_compatible((ours, old_type.package), (theirs, new_type.package), &old_name) {
            self.found(Change::FieldNamedType);
        }
    }

    /// Whether both files are the schemas themselves, whose messages are compared anyway.
    fn is_own_pair(&self, old: &super::File, new: &super::File) -> bool {
        std::ptr::eq(old, self.old.own_file()) && std::ptr::eq(new, self.new.own_file())
    }

    fn is_compatible(
        &mut self,
        (old, old_package): (&'a Message, &'a str),
        (new, new_package): (&'a Message, &'a str),
        name: &str,
    ) -> bool {
        let addresses = (std::ptr::from_ref(old).addr(), std::ptr::from_ref(new).addr());
        if let Some(known) = self.compared.get(&addresses) {
            return *known;
        }
        if self.depth >= COMPARE_DEPTH_MAX {
            return false;
        }

        // A pair that recurs inside itself is assumed to be compatible.
        self.compared.insert(addresses, true);
        let (mut old_types, mut new_types) = (self.old.within(old_package), self.new.within(new_package));
        std::mem::swap(&mut self.old, &mut old_types);
        std::mem::swap(&mut self.new, &mut new_types);
        let names: Vec<String> = name.split('.').map(str::to_owned).collect();
        let outer_scope = std::mem::replace(&mut self.scope, names.clone());
        let outer_path = std::mem::replace(&mut self.path, names);

        let before = self.found.len();
        self.depth += 1;
        recurse(|| self.message(old, new));
        self.depth -= 1;
        let is_compatible = self.found.len() == before;

        (self.old, self.new, self.scope, self.path) = (old_types, new_types, outer_scope, outer_path);
        self.compared.insert(addresses, is_compatible);
        is_compatible
    }
}
