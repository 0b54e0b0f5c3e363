//! Converts a file descriptor to the syntax tree that the text parser produces.

use indexmap::IndexMap;

use super::super::{Constant, Enum, Extend, Field, File, Label, Message, OneOf, Range, Rpc, Service, Setting, Value};
use super::messages::*;

pub(super) fn file(of: &FileDescriptorProto) -> File {
    let is_proto3 = of.syntax.as_deref().map(|syntax| syntax == "proto3");
    let numbered = |numbers: &[i32]| numbers.iter().filter_map(|n| usize::try_from(*n).ok()).collect::<Vec<_>>();
    let (public, weak) = (numbered(&of.public_dependency), numbered(&of.weak_dependency));
    let imports = |wanted: &dyn Fn(usize) -> bool| {
        let wanted = of.dependency.iter().enumerate().filter(|(index, _)| wanted(*index));
        wanted.map(|(_, path)| path.clone()).collect()
    };

    let is_proto3_file = is_proto3 == Some(true);
    File {
        is_proto3,
        package: of.package.clone().filter(|package| !package.is_empty()),
        imports: imports(&|index| !public.contains(&index) && !weak.contains(&index)),
        public_imports: imports(&|index| public.contains(&index)),
        options: of.options.as_ref().map(file_options).unwrap_or_default(),
        messages: of.message_type.iter().map(|inner| message(inner, is_proto3_file)).collect(),
        enums: of.enum_type.iter().map(enumeration).collect(),
        extends: extends(&of.extension, is_proto3_file),
        services: of.service.iter().map(service).collect(),
    }
}

/// Collects the options that are set, in call order.
#[derive(Default)]
struct Options(Vec<Setting>);

impl Options {
    fn text(mut self, name: &str, value: Option<&String>) -> Self {
        self.0.extend(value.map(|text| Setting::new(name, Value::Text(text.clone()))));
        self
    }

    fn word(mut self, name: &str, value: Option<impl ToString>) -> Self {
        self.0.extend(value.map(|word| Setting::new(name, Value::Word(word.to_string()))));
        self
    }

    fn constant(self, name: &str, value: Option<i32>, constants: &[&str]) -> Self {
        let constant = value.and_then(|number| constants.get(usize::try_from(number).ok()?));
        self.word(name, constant)
    }

    fn meta(mut self, name: &str, value: Option<&Meta>) -> Vec<Setting> {
        if let Some(value) = value.map(meta).filter(|members| !members.is_empty()) {
            self.0.push(Setting { name: format!("confluent.{name}"), is_custom: true, value: Value::Map(value) });
        }
        self.0
    }
}

fn meta(of: &Meta) -> IndexMap<String, Value> {
    let text = |text: &str| Value::Text(text.to_owned());
    let mut members = IndexMap::new();
    if !of.doc.is_empty() {
        members.insert("doc".to_owned(), text(&of.doc));
    }
    if !of.params.is_empty() {
        let params = of.params.iter().map(|(key, value)| {
            let mut param = vec![("key".to_owned(), text(key)), ("value".to_owned(), text(value))];
            // Confluent writes the value before the key for the parameters of decimals.
            if matches!(key.as_str(), "precision" | "scale") {
                param.reverse();
            }
            Value::Map(param.into_iter().collect())
        });
        members.insert("params".to_owned(), Value::List(params.collect()));
    }
    if !of.tags.is_empty() {
        members.insert("tags".to_owned(), Value::List(of.tags.iter().map(|tag| text(tag)).collect()));
    }

    let rules = of.rules.iter().map(|rule| {
        let parts = [("name", &rule.name), ("doc", &rule.doc), ("expr", &rule.expr), ("sql", &rule.sql)];
        let parts = parts.into_iter().filter(|(_, value)| !value.is_empty());
        Value::Map(parts.map(|(name, value)| (name.to_owned(), text(value))).collect())
    });
    let rules: Vec<Value> = rules.collect();
    if !rules.is_empty() {
        members.insert("rules".to_owned(), Value::List(rules));
    }
    members
}

fn file_options(of: &FileOptions) -> Vec<Setting> {
    Options::default()
        .text("java_package", of.java_package.as_ref())
        .text("java_outer_classname", of.java_outer_classname.as_ref())
        .word("java_multiple_files", of.java_multiple_files)
        .word("java_string_check_utf8", of.java_string_check_utf8)
        .constant("optimize_for", of.optimize_for, &OPTIMIZE_FOR)
        .text("go_package", of.go_package.as_ref())
        .word("deprecated", of.deprecated)
        .word("cc_enable_arenas", of.cc_enable_arenas)
        .text("objc_class_prefix", of.objc_class_prefix.as_ref())
        .text("csharp_namespace", of.csharp_namespace.as_ref())
        .text("swift_prefix", of.swift_prefix.as_ref())
        .text("php_class_prefix", of.php_class_prefix.as_ref())
        .text("php_namespace", of.php_namespace.as_ref())
        .text("php_metadata_namespace", of.php_metadata_namespace.as_ref())
        .text("ruby_package", of.ruby_package.as_ref())
        .meta("file_meta", of.meta.as_ref())
}

fn text(of: &Option<String>) -> String {
    of.clone().unwrap_or_default()
}

/// Converts a range whose end is exclusive, or inclusive with `includes_end`.
fn range(of: &NumberRange, includes_end: bool) -> Range {
    let (start, end) = (of.start.unwrap_or_default(), of.end.unwrap_or_default());
    let last = if includes_end { end } else { end.saturating_sub(1) };
    if start == last { Range::One(start) } else { Range::Many(start, last) }
}

fn reserved(ranges: &[NumberRange], names: &[String], includes_end: bool) -> Vec<Vec<Range>> {
    let ranges = ranges.iter().map(|of| vec![range(of, includes_end)]);
    ranges.chain(names.iter().map(|name| vec![Range::Name(name.clone())])).collect()
}

fn message(of: &DescriptorProto, is_proto3: bool) -> Message {
    let mut oneofs: Vec<OneOf> = of
        .oneof_decl
        .iter()
        .map(|oneof| OneOf { name: text(&oneof.name), options: Vec::new(), fields: Vec::new(), groups: Vec::new() })
        .collect();
    let mut fields = Vec::new();
    for of in &of.field {
        let mut field = field(of, is_proto3);
        let index = of.oneof_index.filter(|_| !of.proto3_optional.unwrap_or_default());
        match index.and_then(|index| oneofs.get_mut(usize::try_from(index).ok()?)) {
            Some(oneof) => {
                field.label = None;
                oneof.fields.push(field);
            }
            None => fields.push(field),
        }
    }
    // Drop the synthetic oneofs of proto3 `optional` fields.
    oneofs.retain(|oneof| !oneof.fields.is_empty());

    let options = of.options.clone().unwrap_or_default();
    Message {
        name: text(&of.name),
        reserved: reserved(&of.reserved_range, &of.reserved_name, false),
        options: Options::default()
            .word("no_standard_descriptor_accessor", options.no_standard_descriptor_accessor)
            .word("deprecated", options.deprecated)
            .word("map_entry", options.map_entry)
            .meta("message_meta", options.meta.as_ref()),
        fields,
        oneofs,
        groups: Vec::new(),
        extensions: of.extension_range.iter().map(|of| (vec![range(of, false)], Vec::new())).collect(),
        extends: extends(&of.extension, is_proto3),
        messages: of.nested_type.iter().map(|inner| message(inner, is_proto3)).collect(),
        enums: of.enum_type.iter().map(enumeration).collect(),
    }
}

fn field(of: &FieldDescriptorProto, is_proto3: bool) -> Field {
    let scalar = TYPES.iter().find(|(number, _)| Some(*number) == of.r#type).map(|(_, name)| (*name).to_owned());
    let options = of.options.clone().unwrap_or_default();
    let label = match of.label {
        _ if of.proto3_optional == Some(true) => Some(Label::Optional),
        Some(LABEL_REPEATED) => Some(Label::Repeated),
        Some(LABEL_REQUIRED) if !is_proto3 => Some(Label::Required),
        Some(LABEL_OPTIONAL) if !is_proto3 => Some(Label::Optional),
        _ => None,
    };

    Field {
        label,
        of_type: of.type_name.clone().or(scalar).unwrap_or_default(),
        name: text(&of.name),
        tag: of.number.unwrap_or_default(),
        default: of.default_value.clone().filter(|_| !is_proto3),
        json_name: of.json_name.clone(),
        options: Options::default()
            .constant("ctype", options.ctype, &CTYPE)
            .word("packed", options.packed)
            .constant("jstype", options.jstype, &JSTYPE)
            .word("deprecated", options.deprecated)
            .meta("field_meta", options.meta.as_ref()),
    }
}

fn extends(fields: &[FieldDescriptorProto], is_proto3: bool) -> Vec<Extend> {
    let mut by_name: IndexMap<String, Vec<Field>> = IndexMap::new();
    for of in fields {
        by_name.entry(text(&of.extendee)).or_default().push(field(of, is_proto3));
    }
    by_name.into_iter().map(|(name, fields)| Extend { name, fields }).collect()
}

fn enumeration(of: &EnumDescriptorProto) -> Enum {
    let options = of.options.clone().unwrap_or_default();
    let constants = of.value.iter().map(|value| {
        let options = value.options.clone().unwrap_or_default();
        Constant {
            name: text(&value.name),
            tag: value.number.unwrap_or_default(),
            options: Options::default()
                .word("deprecated", options.deprecated)
                .meta("enum_value_meta", options.meta.as_ref()),
        }
    });
    Enum {
        name: text(&of.name),
        reserved: reserved(&of.reserved_range, &of.reserved_name, true),
        constants: constants.collect(),
        options: Options::default()
            .word("allow_alias", options.allow_alias)
            .word("deprecated", options.deprecated)
            .meta("enum_meta", options.meta.as_ref()),
    }
}

fn service(of: &ServiceDescriptorProto) -> Service {
    let rpcs = of.method.iter().map(|method| Rpc {
        name: text(&method.name),
        request: (method.client_streaming.unwrap_or_default(), text(&method.input_type)),
        response: (method.server_streaming.unwrap_or_default(), text(&method.output_type)),
        options: Vec::new(),
    });
    Service { name: text(&of.name), options: Vec::new(), rpcs: rpcs.collect() }
}
