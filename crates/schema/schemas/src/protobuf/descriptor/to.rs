//! Converts a syntax tree to a file descriptor, with fully qualified type names.

use std::collections::BTreeMap;

use super::super::data::camel_case;
use super::super::types::{Element, Types, map_parts};
use super::super::{
    Enum, Extend, Field, Label, Message, ProtobufSchema, Range, Service, Setting, TAG_MAX, Value, known,
};
use super::messages::*;

type WriteResult<T> = Result<T, String>;

struct Writer<'a> {
    types: Types<'a>,
    is_proto3: bool,
    /// The names of the enclosing messages.
    scope: Vec<String>,
}

pub(super) fn file(schema: &ProtobufSchema, name: &str) -> WriteResult<FileDescriptorProto> {
    let file = &schema.file;
    let mut writer = Writer { types: Types::new(schema), is_proto3: file.is_proto3 == Some(true), scope: Vec::new() };

    // Unknown files are left out, as their types are not used.
    let exists = |path: &&String| {
        schema.dependencies.iter().any(|(name, _)| name == *path)
            || known::FILES.iter().any(|file| file.path == path.as_str())
    };
    let mut dependency: Vec<String> = file.imports.iter().filter(exists).cloned().collect();
    let first_public = dependency.len();
    dependency.extend(file.public_imports.iter().filter(exists).cloned());
    let public = (first_public..dependency.len()).filter_map(|index| i32::try_from(index).ok());

    Ok(FileDescriptorProto {
        name: Some(name.to_owned()),
        package: file.package.clone(),
        public_dependency: public.collect(),
        dependency,
        message_type: file.messages.iter().map(|inner| writer.message(inner)).collect::<WriteResult<_>>()?,
        enum_type: file.enums.iter().map(enumeration).collect(),
        service: file.services.iter().map(|service| writer.service(service)).collect::<WriteResult<_>>()?,
        extension: writer.extensions(&file.extends)?,
        options: file_options(&file.options),
        weak_dependency: Vec::new(),
        syntax: file.is_proto3.map(|is_proto3| if is_proto3 { "proto3" } else { "proto2" }.to_owned()),
    })
}

fn option<'o>(options: &'o [Setting], name: &str) -> Option<&'o Value> {
    options.iter().rev().find(|option| option.name == name).map(|option| &option.value)
}

fn text(options: &[Setting], name: &str) -> Option<String> {
    match option(options, name)? {
        Value::Text(text) | Value::Word(text) => Some(text.clone()),
        _ => None,
    }
}

fn flag(options: &[Setting], name: &str) -> Option<bool> {
    text(options, name)?.parse().ok()
}

fn constant(options: &[Setting], name: &str, constants: &[&str]) -> Option<i32> {
    let word = text(options, name)?;
    i32::try_from(constants.iter().position(|constant| *constant == word)?).ok()
}

/// Confluent's own option; its fields may be given one by one.
fn meta(options: &[Setting], name: &str) -> Option<Meta> {
    let own = options.iter().filter(|option| option.name.strip_prefix("confluent.") == Some(name));
    let mut meta = Meta::default();
    for option in own.clone() {
        match &option.value {
            Value::Map(members) => members.iter().for_each(|(name, value)| set_meta(&mut meta, name, value)),
            Value::Field(field) => set_meta(&mut meta, &field.name, &field.value),
            _ => {}
        }
    }
    own.clone().next().map(|_| meta)
}

fn set_meta(meta: &mut Meta, name: &str, value: &Value) {
    let word = |value: &Value| match value {
        Value::Text(text) | Value::Word(text) => text.clone(),
        _ => String::new(),
    };
    let each = |value: &Value| match value {
        Value::List(values) => values.clone(),
        one => vec![one.clone()],
    };
    let part = |of: &Value, name: &str| match of {
        Value::Map(members) => members.get(name).map(word).unwrap_or_default(),
        _ => String::new(),
    };

    match name {
        "doc" => meta.doc = word(value),
        "tags" => meta.tags = each(value).iter().map(word).collect(),
        "params" => {
            meta.params =
                each(value).iter().map(|param| (part(param, "key"), part(param, "value"))).collect::<BTreeMap<_, _>>();
        }
        "rules" => {
            let rules = each(value);
            let rules = rules.iter().map(|rule| MetaRule {
                name: part(rule, "name"),
                doc: part(rule, "doc"),
                expr: part(rule, "expr"),
                sql: part(rule, "sql"),
            });
            meta.rules = rules.collect();
        }
        _ => {}
    }
}

fn file_options(options: &[Setting]) -> Option<FileOptions> {
    let of = FileOptions {
        java_package: text(options, "java_package"),
        java_outer_classname: text(options, "java_outer_classname"),
        java_multiple_files: flag(options, "java_multiple_files"),
        java_string_check_utf8: flag(options, "java_string_check_utf8"),
        optimize_for: constant(options, "optimize_for", &OPTIMIZE_FOR),
        go_package: text(options, "go_package"),
        deprecated: flag(options, "deprecated"),
        cc_enable_arenas: flag(options, "cc_enable_arenas"),
        objc_class_prefix: text(options, "objc_class_prefix"),
        csharp_namespace: text(options, "csharp_namespace"),
        swift_prefix: text(options, "swift_prefix"),
        php_class_prefix: text(options, "php_class_prefix"),
        php_namespace: text(options, "php_namespace"),
        php_metadata_namespace: text(options, "php_metadata_namespace"),
        ruby_package: text(options, "ruby_package"),
        meta: meta(options, "file_meta"),
    };
    (of != FileOptions::default()).then_some(of)
}

/// Converts ranges of numbers. Their ends are exclusive, or inclusive with `includes_end`.
fn numbers(ranges: &[Range], includes_end: bool) -> Vec<NumberRange> {
    let numbers = ranges.iter().filter_map(|range| match range {
        Range::Name(_) => None,
        Range::One(number) => Some((*number, *number)),
        Range::Many(first, last) => Some((*first, if includes_end && *last == TAG_MAX { i32::MAX } else { *last })),
    });
    let range = |(first, last): (i32, i32)| NumberRange {
        start: Some(first),
        end: Some(if includes_end { last } else { last.saturating_add(1) }),
    };
    numbers.map(range).collect()
}

fn names(ranges: &[Range]) -> Vec<String> {
    let names = ranges.iter().filter_map(|range| if let Range::Name(name) = range { Some(name.clone()) } else { None });
    names.collect()
}

/// `FooBarEntry` for the entries of the map `foo_bar`.
fn entry_name(field: &str) -> String {
    camel_case(&format!("_{field}")) + "Entry"
}

impl Writer<'_> {
    fn message(&mut self, of: &Message) -> WriteResult<DescriptorProto> {
        self.scope.push(of.name.clone());
        let written = self.members(of);
        self.scope.pop();
        written
    }

    fn members(&mut self, of: &Message) -> WriteResult<DescriptorProto> {
        if !of.groups.is_empty() {
            return Err(format!("{}: groups are not supported", of.name));
        }

        let mut message = DescriptorProto {
            name: Some(of.name.clone()),
            nested_type: of.messages.iter().map(|inner| self.message(inner)).collect::<WriteResult<_>>()?,
            enum_type: of.enums.iter().map(enumeration).collect(),
            extension: self.extensions(&of.extends)?,
            extension_range: of.extensions.iter().flat_map(|(ranges, _)| numbers(ranges, false)).collect(),
            reserved_range: of.reserved.iter().flat_map(|ranges| numbers(ranges, false)).collect(),
            reserved_name: of.reserved.iter().flat_map(|ranges| names(ranges)).collect(),
            ..DescriptorProto::default()
        };
        let options = MessageOptions {
            no_standard_descriptor_accessor: flag(&of.options, "no_standard_descriptor_accessor"),
            deprecated: flag(&of.options, "deprecated"),
            map_entry: flag(&of.options, "map_entry"),
            meta: meta(&of.options, "message_meta"),
        };
        message.options = (options != MessageOptions::default()).then_some(options);

        for field in &of.fields {
            let written = self.field(field, &mut message.nested_type)?;
            message.field.push(written);
        }
        for (index, oneof) in of.oneofs.iter().enumerate() {
            message.oneof_decl.push(OneofDescriptorProto { name: Some(oneof.name.clone()) });
            for field in &oneof.fields {
                let written = self.field(field, &mut message.nested_type)?;
                message.field.push(FieldDescriptorProto { oneof_index: i32::try_from(index).ok(), ..written });
            }
        }

        // Each proto3 `optional` field gets a synthetic oneof.
        for field in message.field.iter_mut().filter(|field| field.proto3_optional == Some(true)) {
            field.oneof_index = i32::try_from(message.oneof_decl.len()).ok();
            let name = format!("_{}", field.name.as_deref().unwrap_or_default());
            message.oneof_decl.push(OneofDescriptorProto { name: Some(name) });
        }
        Ok(message)
    }

    fn field(&self, of: &Field, nested: &mut Vec<DescriptorProto>) -> WriteResult<FieldDescriptorProto> {
        let options = FieldOptions {
            ctype: constant(&of.options, "ctype", &CTYPE),
            packed: flag(&of.options, "packed"),
            jstype: constant(&of.options, "jstype", &JSTYPE),
            deprecated: flag(&of.options, "deprecated"),
            meta: meta(&of.options, "field_meta"),
        };
        let is_optional = self.is_proto3 && of.label == Some(Label::Optional);
        let mut field = FieldDescriptorProto {
            name: Some(of.name.clone()),
            number: Some(of.tag),
            label: Some(match of.label {
                Some(Label::Repeated) => LABEL_REPEATED,
                Some(Label::Required) => LABEL_REQUIRED,
                Some(Label::Optional) | None => LABEL_OPTIONAL,
            }),
            default_value: of.default.clone(),
            json_name: of.json_name.clone(),
            proto3_optional: is_optional.then_some(true),
            options: (options != FieldOptions::default()).then_some(options),
            ..FieldDescriptorProto::default()
        };

        let Some((key, value)) = map_parts(&of.of_type) else {
            (field.r#type, field.type_name) = self.of_type(&of.of_type)?;
            return Ok(field);
        };

        let part = |name: &str, number, of_type: &str| {
            let (r#type, type_name) = self.of_type(of_type)?;
            let (name, label) = (Some(name.to_owned()), Some(LABEL_OPTIONAL));
            WriteResult::Ok(FieldDescriptorProto {
                name,
                number: Some(number),
                label,
                r#type,
                type_name,
                ..Default::default()
            })
        };
        let name = entry_name(&of.name);
        nested.push(DescriptorProto {
            name: Some(name.clone()),
            field: vec![part("key", 1, key)?, part("value", 2, value)?],
            options: Some(MessageOptions { map_entry: Some(true), ..MessageOptions::default() }),
            ..DescriptorProto::default()
        });

        let package = self.types.own_file().package.as_deref();
        let outer: Vec<&str> = package.into_iter().chain(self.scope.iter().map(String::as_str)).collect();
        field.type_name = Some(format!(".{}.{name}", outer.join(".")));
        (field.label, field.r#type) = (Some(LABEL_REPEATED), Some(TYPE_MESSAGE));
        Ok(field)
    }

    /// The `FieldDescriptorProto.Type` of a type and, for messages and enums, the full name.
    fn of_type(&self, name: &str) -> WriteResult<(Option<i32>, Option<String>)> {
        if let Some((number, _)) = TYPES.iter().find(|(_, scalar)| *scalar == name) {
            return Ok((Some(*number), None));
        }
        let full = self.types.resolve(name, &self.scope).ok_or_else(|| format!("Could not resolve type: {name}"))?;
        let is_enum = matches!(self.types.get(&full).map(|found| found.element), Some(Element::Enum));
        Ok((Some(if is_enum { TYPE_ENUM } else { TYPE_MESSAGE }), Some(format!(".{full}"))))
    }

    fn extensions(&self, extends: &[Extend]) -> WriteResult<Vec<FieldDescriptorProto>> {
        let mut fields = Vec::new();
        for extend in extends {
            let (_, extendee) = self.of_type(&extend.name)?;
            for field in &extend.fields {
                // Extensions cannot be maps.
                let written = self.field(field, &mut Vec::new())?;
                fields.push(FieldDescriptorProto { extendee: extendee.clone(), ..written });
            }
        }
        Ok(fields)
    }

    fn service(&self, of: &Service) -> WriteResult<ServiceDescriptorProto> {
        let methods = of.rpcs.iter().map(|rpc| {
            Ok(MethodDescriptorProto {
                name: Some(rpc.name.clone()),
                input_type: self.of_type(&rpc.request.1)?.1,
                output_type: self.of_type(&rpc.response.1)?.1,
                client_streaming: rpc.request.0.then_some(true),
                server_streaming: rpc.response.0.then_some(true),
            })
        });
        Ok(ServiceDescriptorProto { name: Some(of.name.clone()), method: methods.collect::<WriteResult<_>>()? })
    }
}

fn enumeration(of: &Enum) -> EnumDescriptorProto {
    let values = of.constants.iter().map(|constant| {
        let options = EnumValueOptions {
            deprecated: flag(&constant.options, "deprecated"),
            meta: meta(&constant.options, "enum_value_meta"),
        };
        EnumValueDescriptorProto {
            name: Some(constant.name.clone()),
            number: Some(constant.tag),
            options: (options != EnumValueOptions::default()).then_some(options),
        }
    });

    let options = EnumOptions {
        allow_alias: flag(&of.options, "allow_alias"),
        deprecated: flag(&of.options, "deprecated"),
        meta: meta(&of.options, "enum_meta"),
    };
    EnumDescriptorProto {
        name: Some(of.name.clone()),
        value: values.collect(),
        options: (options != EnumOptions::default()).then_some(options),
        reserved_range: of.reserved.iter().flat_map(|ranges| numbers(ranges, true)).collect(),
        reserved_name: of.reserved.iter().flat_map(|ranges| names(ranges)).collect(),
    }
}
