//! Prints a file like Confluent's registry: in a fixed layout, without comments. The schema id depends on this text.

use std::fmt::Write as _;

use super::{
    Constant, Enum, Extend, Field, File, Group, Label, Message, OneOf, Range, Rpc, Service, Setting, TAG_MAX, Value,
};

pub(super) fn print(file: &File) -> String {
    let mut out = String::new();
    if let Some(is_proto3) = file.is_proto3 {
        let _ = writeln!(out, "syntax = \"{}\";", if is_proto3 { "proto3" } else { "proto2" });
    }
    if let Some(package) = &file.package {
        let _ = writeln!(out, "package {package};");
    }

    if !file.imports.is_empty() || !file.public_imports.is_empty() {
        out.push('\n');
    }
    for path in &file.imports {
        let _ = writeln!(out, "import \"{path}\";");
    }
    for path in &file.public_imports {
        let _ = writeln!(out, "import public \"{path}\";");
    }
    section(&mut out, &file.options, |out, option| out.push_str(&option_statement(option)));

    if !file.messages.is_empty() || !file.enums.is_empty() {
        out.push('\n');
    }
    file.messages.iter().for_each(|message| out.push_str(&self::message(message)));
    file.enums.iter().for_each(|of| out.push_str(&enumeration(of)));
    section(&mut out, &file.extends, |out, extend| out.push_str(&self::extend(extend)));
    section(&mut out, &file.services, |out, service| out.push_str(&self::service(service)));
    out
}

/// Appends a newline and the declarations, unless there are none.
fn section<T>(out: &mut String, parts: &[T], each: impl Fn(&mut String, &T)) {
    if !parts.is_empty() {
        out.push('\n');
        parts.iter().for_each(|part| each(out, part));
    }
}

fn indented(out: &mut String, text: &str) {
    for line in text.trim_end_matches('\n').split('\n') {
        let _ = writeln!(out, "  {line}");
    }
}

fn block<T>(out: &mut String, parts: &[T], each: impl Fn(&T) -> String) {
    section(out, parts, |out, part| indented(out, &each(part)));
}

fn message(message: &Message) -> String {
    let mut out = format!("message {} {{", message.name);
    block(&mut out, &message.reserved, |ranges| reserved(ranges));
    block(&mut out, &message.options, option_statement);
    block(&mut out, &message.fields, field);
    block(&mut out, &message.oneofs, oneof);
    block(&mut out, &message.groups, group);
    block(&mut out, &message.extensions, |(values, settings)| {
        format!("extensions {}{};\n", ranges(values), options(settings))
    });
    block(&mut out, &message.extends, extend);

    if !message.messages.is_empty() || !message.enums.is_empty() {
        out.push('\n');
    }
    message.messages.iter().for_each(|inner| indented(&mut out, &self::message(inner)));
    message.enums.iter().for_each(|inner| indented(&mut out, &enumeration(inner)));
    out.push_str("}\n");
    out
}

fn oneof(oneof: &OneOf) -> String {
    let mut out = format!("oneof {} {{", oneof.name);
    block(&mut out, &oneof.options, option_statement);
    block(&mut out, &oneof.fields, field);
    block(&mut out, &oneof.groups, group);
    out.push_str("}\n");
    out
}

fn label(label: Option<Label>) -> &'static str {
    match label {
        Some(Label::Required) => "required ",
        Some(Label::Optional) => "optional ",
        Some(Label::Repeated) => "repeated ",
        None => "",
    }
}

fn group(group: &Group) -> String {
    let mut out = format!("{}group {} = {} {{", label(group.label), group.name, group.tag);
    block(&mut out, &group.fields, field);
    out.push_str("}\n");
    out
}

fn extend(extend: &Extend) -> String {
    let mut out = format!("extend {} {{", extend.name);
    block(&mut out, &extend.fields, field);
    out.push_str("}\n");
    out
}

fn field(field: &Field) -> String {
    let mut settings = field.options.clone();
    if let Some(default) = &field.default {
        let is_text = field.of_type == "string";
        let value = if is_text { Value::Text(default.clone()) } else { Value::Word(default.clone()) };
        settings.push(Setting::new("default", value));
    }
    if let Some(name) = &field.json_name {
        settings.push(Setting::new("json_name", Value::Text(name.clone())));
    }
    format!("{}{} {} = {}{};\n", label(field.label), field.of_type, field.name, field.tag, options(&settings))
}

fn enumeration(of: &Enum) -> String {
    let mut out = format!("enum {} {{", of.name);
    if !(of.reserved.is_empty() && of.options.is_empty() && of.constants.is_empty()) {
        out.push('\n');
    }
    of.reserved.iter().for_each(|ranges| indented(&mut out, &reserved(ranges)));
    of.options.iter().for_each(|option| indented(&mut out, &option_statement(option)));
    of.constants.iter().for_each(|Constant { name, tag, options: settings }| {
        indented(&mut out, &format!("{name} = {tag}{};\n", options(settings)));
    });
    out.push_str("}\n");
    out
}

fn service(service: &Service) -> String {
    let mut out = format!("service {} {{", service.name);
    block(&mut out, &service.options, option_statement);
    block(&mut out, &service.rpcs, rpc);
    out.push_str("}\n");
    out
}

fn rpc(rpc: &Rpc) -> String {
    let rpc_type =
        |(is_stream, of_type): &(bool, String)| format!("({}{of_type})", if *is_stream { "stream " } else { "" });
    let mut out = format!("rpc {} {} returns {}", rpc.name, rpc_type(&rpc.request), rpc_type(&rpc.response));
    if !rpc.options.is_empty() {
        out.push_str(" {\n");
        rpc.options.iter().for_each(|option| indented(&mut out, &option_statement(option)));
        out.push('}');
    }
    out.push_str(";\n");
    out
}

fn reserved(values: &[Range]) -> String {
    format!("reserved {};\n", ranges(values))
}

fn ranges(ranges: &[Range]) -> String {
    let texts = ranges.iter().map(|range| match range {
        Range::Name(name) => format!("\"{name}\""),
        Range::One(number) => number.to_string(),
        Range::Many(first, TAG_MAX..) => format!("{first} to max"),
        Range::Many(first, last) => format!("{first} to {last}"),
    });
    texts.collect::<Vec<_>>().join(", ")
}

fn option_statement(option: &Setting) -> String {
    format!("option {};\n", setting(option))
}

/// Options in brackets, if there are any.
fn options(settings: &[Setting]) -> String {
    if settings.is_empty() {
        return String::new();
    }
    format!(" {}", bracketed(&settings.iter().map(setting).collect::<Vec<_>>()))
}

fn bracketed(parts: &[String]) -> String {
    if let [one] = parts {
        return format!("[{one}]");
    }
    let mut out = "[\n".to_owned();
    lines(&mut out, parts);
    out.push(']');
    out
}

/// Appends comma-separated parts, one per line.
fn lines(out: &mut String, parts: &[String]) {
    for (index, part) in parts.iter().enumerate() {
        let comma = if index + 1 < parts.len() { "," } else { "" };
        indented(out, &format!("{part}{comma}"));
    }
}

fn setting(option: &Setting) -> String {
    let name = if option.is_custom { format!("({})", option.name) } else { option.name.clone() };
    match &option.value {
        Value::Field(inner) => format!("{name}.{}", setting(inner)),
        Value::List(values) => format!("{name} = {}", bracketed(&values.iter().map(value).collect::<Vec<_>>())),
        other => format!("{name} = {}", value(other)),
    }
}

fn value(of: &Value) -> String {
    match of {
        Value::Text(text) => format!("\"{}\"", escaped(text)),
        Value::Word(word) => word.clone(),
        Value::Field(inner) => setting(inner),
        Value::Map(members) => {
            let members: Vec<String> = members.iter().map(|(name, of)| format!("{name}: {}", value(of))).collect();
            let mut out = "{\n".to_owned();
            lines(&mut out, &members);
            out.push('}');
            out
        }
        Value::List(values) => {
            let mut out = "[\n".to_owned();
            lines(&mut out, &values.iter().map(value).collect::<Vec<_>>());
            out.push(']');
            out
        }
    }
}

fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        let escape = match c {
            '\u{7}' => 'a',
            '\u{8}' => 'b',
            '\u{c}' => 'f',
            '\n' => 'n',
            '\r' => 'r',
            '\t' => 't',
            '\u{b}' => 'v',
            '\\' | '\'' | '"' => c,
            _ => {
                out.push(c);
                continue;
            }
        };
        out.push('\\');
        out.push(escape);
    }
    out
}
