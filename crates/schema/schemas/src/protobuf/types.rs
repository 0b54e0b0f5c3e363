//! The types that a schema can use, by full name, and the resolution of names in a scope.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use super::{Enum, Extend, Field, File, Message, ProtobufSchema, known};

/// The types of a schema and of its dependencies.
#[derive(Clone)]
pub(super) struct Types<'a> {
    by_name: Rc<HashMap<String, Type<'a>>>,
    /// The full names of the extension fields, which define custom options.
    extensions: Rc<HashSet<String>>,
    /// The package in which names are resolved.
    package: &'a str,
    own: &'a File,
}

#[derive(Default)]
struct TypeTable<'a> {
    by_name: HashMap<String, Type<'a>>,
    extensions: HashSet<String>,
}

/// A type and its origin.
#[derive(Clone, Copy)]
pub(super) struct Type<'a> {
    pub(super) element: Element<'a>,
    pub(super) package: &'a str,
    /// `None` for well-known types.
    pub(super) file: Option<&'a File>,
}

#[derive(Clone, Copy)]
pub(super) enum Element<'a> {
    Message(&'a Message),
    Enum,
    KnownMessage,
}

const SCALARS: [&str; 15] = [
    "bool", "bytes", "double", "fixed32", "fixed64", "float", "int32", "int64", "sfixed32", "sfixed64", "sint32",
    "sint64", "string", "uint32", "uint64",
];

pub(super) fn is_scalar(name: &str) -> bool {
    SCALARS.contains(&name)
}

/// Key and value of a map's type.
pub(super) fn map_parts(of_type: &str) -> Option<(&str, &str)> {
    let (key, value) = of_type.strip_prefix("map<")?.strip_suffix('>')?.split_once(',')?;
    Some((key.trim(), value.trim()))
}

pub(super) fn join(outer: &str, name: &str) -> String {
    if outer.is_empty() { name.to_owned() } else { format!("{outer}.{name}") }
}

impl<'a> Types<'a> {
    pub(super) fn new(schema: &'a ProtobufSchema) -> Types<'a> {
        let mut types = TypeTable::default();
        for file in &known::FILES {
            let mut add = |name: &str, element| {
                types.by_name.insert(join(file.package, name), Type { element, package: file.package, file: None });
            };
            file.messages.iter().for_each(|name| add(name, Element::KnownMessage));
            file.enums.iter().for_each(|name| add(name, Element::Enum));
        }
        types.extensions.extend(known::EXTENSIONS.map(str::to_owned));

        schema.dependencies.iter().for_each(|(_, file)| types.add_file(file));
        types.add_file(&schema.file);
        Types {
            by_name: Rc::new(types.by_name),
            extensions: Rc::new(types.extensions),
            package: schema.file.package.as_deref().unwrap_or_default(),
            own: &schema.file,
        }
    }

    /// The file of the schema itself.
    pub(super) fn own_file(&self) -> &'a File {
        self.own
    }

    fn search(&self, name: &str, scope: &[String], exists: impl Fn(&str) -> bool) -> Option<String> {
        if let Some(full) = name.strip_prefix('.') {
            return exists(full).then(|| full.to_owned());
        }
        let mut outer: Vec<&str> = self.package.split('.').filter(|part| !part.is_empty()).collect();
        outer.extend(scope.iter().map(String::as_str));
        loop {
            let full = join(&outer.join("."), name);
            if exists(&full) {
                return Some(full);
            }
            outer.pop()?;
        }
    }

    /// Resolves a type name to its full name, from the innermost scope outwards.
    pub(super) fn resolve(&self, name: &str, scope: &[String]) -> Option<String> {
        self.search(name, scope, |full| self.by_name.contains_key(full))
    }

    /// Resolves the name of a custom option.
    pub(super) fn resolve_extension(&self, name: &str, scope: &[String]) -> Option<String> {
        self.search(name, scope, |full| self.extensions.contains(full))
    }

    /// A type by its full name.
    pub(super) fn get(&self, full_name: &str) -> Option<Type<'a>> {
        self.by_name.get(full_name).copied()
    }

    /// Looks up a type by its name in a scope.
    pub(super) fn find(&self, name: &str, scope: &[String]) -> Option<Type<'a>> {
        self.get(&self.resolve(name, scope)?)
    }

    /// The same types, with names resolved in another package.
    pub(super) fn within(&self, package: &'a str) -> Types<'a> {
        Types { package, ..self.clone() }
    }
}

impl<'a> TypeTable<'a> {
    fn add_file(&mut self, file: &'a File) {
        let package = file.package.as_deref().unwrap_or_default();
        self.add(file, package, package, &file.messages, &file.enums);
        self.add_extensions(package, &file.extends);
    }

    fn add(&mut self, file: &'a File, package: &'a str, outer: &str, messages: &'a [Message], enums: &'a [Enum]) {
        for message in messages {
            let name = join(outer, &message.name);
            self.add(file, package, &name, &message.messages, &message.enums);
            self.add_extensions(&name, &message.extends);
            self.by_name.insert(name, Type { element: Element::Message(message), package, file: Some(file) });
        }
        for of in enums {
            self.by_name.insert(join(outer, &of.name), Type { element: Element::Enum, package, file: Some(file) });
        }
    }

    fn add_extensions(&mut self, outer: &str, extends: &[Extend]) {
        let fields = extends.iter().flat_map(|extend| &extend.fields);
        self.extensions.extend(fields.map(|field| join(outer, &field.name)));
    }
}

impl Type<'_> {
    /// The key and value fields, if this is the entry message of a map.
    pub(super) fn map_entry(&self) -> Option<(&Field, &Field)> {
        match self.element {
            Element::Message(message) if message.is_map_entry() => {
                Some((message.field("key")?, message.field("value")?))
            }
            _ => None,
        }
    }
}
