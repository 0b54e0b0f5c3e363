//! Normalization for `normalize=true`: sorts declarations whose order is irrelevant and fully qualifies type names.

use indexmap::IndexMap;

use super::types::{Types, is_scalar, map_parts};
use super::{Enum, Extend, Field, File, Message, ProtobufSchema, Range, Setting, Value};

type NormalizeResult<T> = Result<T, String>;

/// A normalized copy of a schema's file. Fails on an unresolved type, so it also validates new schemas.
pub(super) fn normalize(schema: &ProtobufSchema) -> NormalizeResult<File> {
    let types = Types::new(schema);
    let mut file = schema.file.clone();
    file.is_proto3 = file.is_proto3.filter(|is_proto3| *is_proto3);
    for imports in [&mut file.imports, &mut file.public_imports] {
        imports.sort();
        imports.dedup();
    }

    let scope = &mut Vec::new();
    options(&types, scope, &mut file.options);
    file.messages.retain(|message| !message.is_map_entry());
    file.messages.iter_mut().try_for_each(|inner| message(&types, scope, inner))?;
    file.enums.iter_mut().for_each(|of| enumeration(&types, scope, of));
    file.extends = extends(&types, scope, &file.extends)?;

    for service in &mut file.services {
        options(&types, scope, &mut service.options);
        for rpc in &mut service.rpcs {
            options(&types, scope, &mut rpc.options);
            rpc.request.1 = full_name(&types, scope, &rpc.request.1)?;
            rpc.response.1 = full_name(&types, scope, &rpc.response.1)?;
        }
    }
    Ok(file)
}

fn full_name(types: &Types<'_>, scope: &[String], name: &str) -> NormalizeResult<String> {
    let full = types.resolve(name, scope);
    full.map(|full| format!(".{full}")).ok_or_else(|| format!("Could not resolve type: {name}"))
}

fn message(types: &Types<'_>, scope: &mut Vec<String>, message: &mut Message) -> NormalizeResult<()> {
    scope.push(message.name.clone());
    message.reserved = split_and_sort(&message.reserved);
    options(types, scope, &mut message.options);
    fields(types, scope, &mut message.fields)?;

    message.oneofs.retain(|oneof| !oneof.fields.is_empty());
    for oneof in &mut message.oneofs {
        options(types, scope, &mut oneof.options);
        fields(types, scope, &mut oneof.fields)?;
    }
    message.oneofs.sort_by_key(|oneof| oneof.fields.first().map(|field| field.tag));
    message.groups.sort_by_key(|group| group.tag);
    for group in message.groups.iter_mut().chain(message.oneofs.iter_mut().flat_map(|oneof| &mut oneof.groups)) {
        fields(types, scope, &mut group.fields)?;
    }

    let extensions = std::mem::take(&mut message.extensions)
        .into_iter()
        .flat_map(|(ranges, settings)| ranges.into_iter().map(move |range| (vec![simplify(range)], settings.clone())));
    message.extensions = extensions.collect();
    message.extensions.sort_by_key(|(ranges, _)| ranges.first().map(sort_key));
    message.extends = extends(types, scope, &message.extends)?;

    message.messages.retain(|message| !message.is_map_entry());
    message.messages.iter_mut().try_for_each(|inner| self::message(types, scope, inner))?;
    message.enums.iter_mut().for_each(|of| enumeration(types, scope, of));
    scope.pop();
    Ok(())
}

fn enumeration(types: &Types<'_>, scope: &mut Vec<String>, of: &mut Enum) {
    scope.push(of.name.clone());
    of.reserved = split_and_sort(&of.reserved);
    options(types, scope, &mut of.options);
    of.constants.sort_by(|a, b| (a.tag, &a.name).cmp(&(b.tag, &b.name)));
    of.constants.iter_mut().for_each(|constant| options(types, scope, &mut constant.options));
    scope.pop();
}

fn fields(types: &Types<'_>, scope: &[String], fields: &mut [Field]) -> NormalizeResult<()> {
    fields.sort_by_key(|field| field.tag);
    for field in fields {
        options(types, scope, &mut field.options);
        if is_scalar(&field.of_type) {
            continue;
        }

        let map = match map_parts(&field.of_type) {
            Some((key, value)) => Some((key.to_owned(), value.to_owned())),
            None => {
                field.of_type = full_name(types, scope, &field.of_type)?;
                let entry = types.get(&field.of_type[1..]);
                entry.and_then(|entry| {
                    entry.map_entry().map(|(key, value)| (key.of_type.clone(), value.of_type.clone()))
                })
            }
        };
        if let Some((key, value)) = map {
            let value = if is_scalar(&value) { value } else { full_name(types, scope, &value)? };
            field.of_type = format!("map<{key}, {value}>");
            field.label = None;
        }
    }
    Ok(())
}

/// Merges the `extend` blocks of each type.
fn extends(types: &Types<'_>, scope: &[String], extends: &[Extend]) -> NormalizeResult<Vec<Extend>> {
    let mut by_name: IndexMap<String, Vec<Field>> = IndexMap::new();
    for extend in extends {
        by_name.entry(full_name(types, scope, &extend.name)?).or_default().extend(extend.fields.iter().cloned());
    }
    let extends = by_name.into_iter().map(|(name, mut own)| {
        fields(types, scope, &mut own)?;
        Ok(Extend { name, fields: own })
    });
    extends.collect()
}

/// Qualifies and sorts options, and merges those that set fields of the same message.
fn options(types: &Types<'_>, scope: &[String], options: &mut Vec<Setting>) {
    for option in options.iter_mut().filter(|option| option.is_custom) {
        if let Some(full) = types.resolve_extension(&option.name, scope) {
            option.name = full;
            option.value = normalize_value(std::mem::replace(&mut option.value, Value::List(Vec::new())));
        }
    }
    options.sort_by(|a, b| a.name.cmp(&b.name));

    let mut merged: Vec<Setting> = Vec::with_capacity(options.len());
    for option in std::mem::take(options) {
        match merged.last_mut().filter(|last| last.name == option.name && last.is_custom) {
            Some(Setting { value: Value::Map(all), .. }) if matches!(option.value, Value::Map(_)) => {
                if let Value::Map(more) = option.value {
                    all.extend(more);
                    all.sort_keys();
                }
            }
            _ => merged.push(option),
        }
    }
    *options = merged;
}

/// Rewrites `.field = value` as a message literal, sorts members and unwraps lists of one value.
fn normalize_value(value: Value) -> Value {
    match value {
        Value::Field(inner) => Value::Map(IndexMap::from_iter([(inner.name, normalize_value(inner.value))])),
        Value::Map(members) => {
            let is_empty = |value: &Value| matches!(value, Value::List(values) if values.is_empty());
            let members = members.into_iter().filter(|(_, value)| !is_empty(value));
            let mut members: IndexMap<String, Value> =
                members.map(|(name, value)| (name, normalize_value(value))).collect();
            members.sort_keys();
            Value::Map(members)
        }
        Value::List(mut values) if values.len() == 1 => normalize_value(values.remove(0)),
        Value::List(values) => Value::List(values.into_iter().map(normalize_value).collect()),
        other => other,
    }
}

fn simplify(range: Range) -> Range {
    match range {
        Range::Many(first, last) if first == last => Range::One(first),
        other => other,
    }
}

fn sort_key(range: &Range) -> (i32, String) {
    match range {
        Range::Name(name) => (i32::MAX, name.clone()),
        Range::One(number) => (*number, String::new()),
        Range::Many(first, last) => (*first, format!("{last:>10}")),
    }
}

fn split_and_sort(reserved: &[Vec<Range>]) -> Vec<Vec<Range>> {
    let mut ranges: Vec<Range> = reserved.iter().flatten().cloned().map(simplify).collect();
    ranges.sort_by_key(sort_key);
    ranges.into_iter().map(|range| vec![range]).collect()
}

/// Removes extensions and custom options, except Confluent's.
pub(super) fn drop_extensions(file: &mut File) {
    fn keep(options: &mut Vec<Setting>) {
        options.retain(|option| !option.is_custom || option.name.starts_with("confluent."));
    }
    fn in_fields<'f>(fields: impl Iterator<Item = &'f mut Field>) {
        fields.for_each(|field| keep(&mut field.options));
    }
    fn in_enums(enums: &mut [Enum]) {
        for of in enums {
            keep(&mut of.options);
            of.constants.iter_mut().for_each(|constant| keep(&mut constant.options));
        }
    }
    fn in_messages(messages: &mut [Message]) {
        for message in messages {
            keep(&mut message.options);
            message.extensions.clear();
            message.extends.clear();
            in_fields(message.fields.iter_mut());
            for oneof in &mut message.oneofs {
                keep(&mut oneof.options);
                in_fields(oneof.fields.iter_mut());
            }
            in_messages(&mut message.messages);
            in_enums(&mut message.enums);
        }
    }

    keep(&mut file.options);
    file.extends.clear();
    in_messages(&mut file.messages);
    in_enums(&mut file.enums);
    for service in &mut file.services {
        keep(&mut service.options);
        service.rpcs.iter_mut().for_each(|rpc| keep(&mut rpc.options));
    }
}
