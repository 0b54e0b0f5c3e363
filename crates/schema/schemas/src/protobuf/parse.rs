//! Parses a `.proto` file like Wire's parser, which Confluent's registry uses.

use indexmap::IndexMap;

use super::read::{ParseResult, Reader};
use super::{
    Constant, DEPTH_MAX, Enum, Extend, Field, File, Group, Label, Message, OneOf, Range, Rpc, Service, Setting,
    TAG_MAX, Value,
};

struct Parser<'a> {
    reader: Reader<'a>,
    is_proto3: bool,
    depth: usize,
}

pub(super) fn parse(text: &str) -> ParseResult<File> {
    let mut parser = Parser { reader: Reader::new(text), is_proto3: false, depth: 0 };
    let mut file = File::default();
    let mut is_first = true;
    while parser.reader.peek()?.is_some() {
        if !parser.reader.take(';')? {
            parser.declaration(&mut file, is_first)?;
        }
        is_first = false;
    }

    if file == File::default() {
        return Err("unexpected end of file".to_owned());
    }
    Ok(file)
}

impl Parser<'_> {
    fn declaration(&mut self, file: &mut File, is_first: bool) -> ParseResult<()> {
        let word = self.reader.word()?;
        match word.as_str() {
            "syntax" => {
                if !is_first {
                    return Err(self.reader.error("'syntax' element must be the first declaration in a file"));
                }
                self.reader.require('=')?;
                self.is_proto3 = match self.reader.string()?.as_str() {
                    "proto2" => false,
                    "proto3" => true,
                    other => return Err(self.reader.error(&format!("unexpected syntax: {other}"))),
                };
                file.is_proto3 = Some(self.is_proto3);
                self.reader.require(';')
            }
            "package" => {
                file.package = Some(self.reader.word()?);
                self.reader.require(';')
            }
            "import" => {
                let imports = match self.reader.peek()? {
                    Some('"' | '\'') => Some(&mut file.imports),
                    _ => match self.reader.word()?.as_str() {
                        "public" => Some(&mut file.public_imports),
                        "weak" => None,
                        _ => return Err(self.reader.error("expected quoted string")),
                    },
                };
                let path = self.reader.string()?;
                imports.into_iter().for_each(|imports| imports.push(path.clone()));
                self.reader.require(';')
            }
            "option" => {
                file.options.push(self.option()?);
                Ok(())
            }
            "message" => {
                let message = self.message()?;
                self.check_unique_name(&message.name, file)?;
                file.messages.push(message);
                Ok(())
            }
            "enum" => {
                let of = self.enumeration()?;
                self.check_unique_name(&of.name, file)?;
                file.enums.push(of);
                Ok(())
            }
            "extend" => {
                file.extends.push(self.extend()?);
                Ok(())
            }
            "service" => {
                file.services.push(self.service()?);
                Ok(())
            }
            "edition" => Err(self.reader.error("edition is not currently supported")),
            other => Err(self.reader.error(&format!("unexpected label: {other}"))),
        }
    }

    fn check_unique_name(&self, name: &str, file: &File) -> ParseResult<()> {
        let mut names = file.messages.iter().map(|m| &m.name).chain(file.enums.iter().map(|e| &e.name));
        if names.any(|known| known == name) {
            return Err(self.reader.error(&format!("{name} is already defined")));
        }
        Ok(())
    }

    fn nested<T>(&mut self, inner: impl FnOnce(&mut Self) -> ParseResult<T>) -> ParseResult<T> {
        if self.depth >= DEPTH_MAX {
            return Err(self.reader.error("nested too deeply"));
        }
        self.depth += 1;
        let read = inner(self);
        self.depth -= 1;
        read
    }

    /// Parses a block in braces, calling `each` for every declaration.
    fn block(&mut self, mut each: impl FnMut(&mut Self) -> ParseResult<()>) -> ParseResult<()> {
        self.reader.require('{')?;
        while !self.reader.take('}')? {
            if !self.reader.take(';')? {
                each(self)?;
            }
        }
        Ok(())
    }

    fn message(&mut self) -> ParseResult<Message> {
        let mut message = Message { name: self.reader.word()?, ..Message::default() };
        self.nested(|parser| parser.block(|parser| parser.member(&mut message)))?;
        Ok(message)
    }

    fn member(&mut self, message: &mut Message) -> ParseResult<()> {
        let word = self.reader.word()?;
        match word.as_str() {
            "option" => message.options.push(self.option()?),
            "reserved" => message.reserved.push(self.reserved()?),
            "message" => message.messages.push(self.message()?),
            "enum" => message.enums.push(self.enumeration()?),
            "extend" => message.extends.push(self.extend()?),
            "oneof" => message.oneofs.push(self.oneof()?),
            "extensions" => message.extensions.push(self.extensions()?),
            _ => match self.field_or_group(word)? {
                Member::Field(field) => message.fields.push(field),
                Member::Group(group) => message.groups.push(group),
            },
        }
        Ok(())
    }

    fn field_or_group(&mut self, word: String) -> ParseResult<Member> {
        let label = match word.as_str() {
            "required" if self.is_proto3 => {
                return Err(self.reader.error("'required' label forbidden in proto3 field declarations"));
            }
            "required" => Some(Label::Required),
            "optional" => Some(Label::Optional),
            "repeated" => Some(Label::Repeated),
            _ => None,
        };

        let word = if label.is_some() { self.reader.word()? } else { word };
        let of_type = self.reader.data_type(word)?;
        let is_map = of_type.starts_with("map<");
        if label.is_none() && !is_map && !self.is_proto3 {
            return Err(self.reader.error(&format!("unexpected label: {of_type}")));
        }
        if label.is_some() && is_map {
            return Err(self.reader.error("'map' type cannot have label"));
        }

        if of_type == "group" {
            Ok(Member::Group(self.group(label)?))
        } else {
            Ok(Member::Field(self.field(label, of_type)?))
        }
    }

    fn field(&mut self, label: Option<Label>, of_type: String) -> ParseResult<Field> {
        let name = self.reader.name()?;
        self.reader.require('=')?;
        let tag = self.reader.int()?;
        let mut options = self.options()?;
        self.reader.require(';')?;

        let mut take_option = |name: &str| {
            let index = options.iter().position(|option| option.name == name && !option.is_custom)?;
            match options.remove(index).value {
                Value::Text(text) | Value::Word(text) => Some(text),
                _ => None,
            }
        };
        let (default, json_name) = (take_option("default"), take_option("json_name"));
        Ok(Field { label, of_type, name, tag, default, json_name, options })
    }

    fn group(&mut self, label: Option<Label>) -> ParseResult<Group> {
        let name = self.reader.word()?;
        self.reader.require('=')?;
        let tag = self.reader.int()?;
        let mut fields = Vec::new();
        self.nested(|parser| {
            parser.block(|parser| {
                let word = parser.reader.word()?;
                match parser.field_or_group(word)? {
                    Member::Field(field) => fields.push(field),
                    Member::Group(_) => return Err(parser.reader.error("expected field declaration, was a group")),
                }
                Ok(())
            })
        })?;
        Ok(Group { label, name, tag, fields })
    }

    fn oneof(&mut self) -> ParseResult<OneOf> {
        let mut oneof =
            OneOf { name: self.reader.word()?, options: Vec::new(), fields: Vec::new(), groups: Vec::new() };
        self.block(|parser| {
            let word = parser.reader.word()?;
            match word.as_str() {
                "option" => oneof.options.push(parser.option()?),
                "group" => oneof.groups.push(parser.group(None)?),
                _ => {
                    let of_type = parser.reader.data_type(word)?;
                    oneof.fields.push(parser.field(None, of_type)?);
                }
            }
            Ok(())
        })?;
        Ok(oneof)
    }

    fn extend(&mut self) -> ParseResult<Extend> {
        let mut extend = Extend { name: self.reader.word()?, fields: Vec::new() };
        self.block(|parser| {
            let word = parser.reader.word()?;
            if let Member::Field(field) = parser.field_or_group(word)? {
                extend.fields.push(field);
            }
            Ok(())
        })?;
        Ok(extend)
    }

    fn enumeration(&mut self) -> ParseResult<Enum> {
        let mut of = Enum { name: self.reader.word()?, ..Enum::default() };
        self.block(|parser| {
            let word = parser.reader.name()?;
            match word.as_str() {
                "option" => of.options.push(parser.option()?),
                "reserved" => of.reserved.push(parser.reserved()?),
                _ => {
                    parser.reader.require('=')?;
                    let tag = parser.reader.int()?;
                    let options = parser.options()?;
                    parser.reader.require(';')?;
                    of.constants.push(Constant { name: word, tag, options });
                }
            }
            Ok(())
        })?;
        Ok(of)
    }

    fn service(&mut self) -> ParseResult<Service> {
        let mut service = Service { name: self.reader.word()?, options: Vec::new(), rpcs: Vec::new() };
        self.block(|parser| {
            match parser.reader.word()?.as_str() {
                "option" => service.options.push(parser.option()?),
                "rpc" => service.rpcs.push(parser.rpc()?),
                other => return Err(parser.reader.error(&format!("unexpected label: {other}"))),
            }
            Ok(())
        })?;
        Ok(service)
    }

    fn rpc(&mut self) -> ParseResult<Rpc> {
        let name = self.reader.word()?;
        let request = self.rpc_type()?;
        if self.reader.word()? != "returns" {
            return Err(self.reader.error("expected 'returns'"));
        }
        let response = self.rpc_type()?;

        let mut options = Vec::new();
        if self.reader.peek()? == Some('{') {
            self.block(|parser| {
                if parser.reader.word()? != "option" {
                    return Err(parser.reader.error("expected an option"));
                }
                options.push(parser.option()?);
                Ok(())
            })?;
        } else {
            self.reader.require(';')?;
        }
        Ok(Rpc { name, request, response, options })
    }

    /// Parses the request or response type of an RPC. Returns whether it is a stream, and its name.
    fn rpc_type(&mut self) -> ParseResult<(bool, String)> {
        self.reader.require('(')?;
        let word = self.reader.word()?;
        let is_stream = word == "stream";
        let of_type = if is_stream { self.reader.word()? } else { word };
        self.reader.require(')')?;
        Ok((is_stream, of_type))
    }

    fn range(&mut self) -> ParseResult<Range> {
        let start = self.reader.int()?;
        if matches!(self.reader.peek()?, Some(',' | ';' | '[')) {
            return Ok(Range::One(start));
        }
        if self.reader.word()? != "to" {
            return Err(self.reader.error("expected ',', ';', or 'to'"));
        }
        let end = self.reader.word()?;
        let last = if end == "max" { Some(TAG_MAX) } else { end.parse().ok() };
        last.map(|last| Range::Many(start, last)).ok_or_else(|| self.reader.error("expected an integer"))
    }

    fn reserved(&mut self) -> ParseResult<Vec<Range>> {
        let mut ranges = Vec::new();
        loop {
            ranges.push(match self.reader.peek()? {
                Some('"' | '\'') => Range::Name(self.reader.string()?),
                _ => self.range()?,
            });
            if !self.reader.take(',')? {
                self.reader.require(';')?;
                return Ok(ranges);
            }
        }
    }

    fn extensions(&mut self) -> ParseResult<(Vec<Range>, Vec<Setting>)> {
        let mut ranges = vec![self.range()?];
        while self.reader.take(',')? {
            ranges.push(self.range()?);
        }
        let options = self.options()?;
        self.reader.require(';')?;
        Ok((ranges, options))
    }

    /// Parses an `option` statement.
    fn option(&mut self) -> ParseResult<Setting> {
        let option = self.setting('=')?;
        self.reader.require(';')?;
        Ok(option)
    }

    /// Options in brackets, if there are any.
    fn options(&mut self) -> ParseResult<Vec<Setting>> {
        let mut options = Vec::new();
        if !self.reader.take('[')? {
            return Ok(options);
        }
        loop {
            options.push(self.setting('=')?);
            if self.reader.take(']')? {
                return Ok(options);
            }
            self.reader.require(',')?;
        }
    }

    fn setting(&mut self, separator: char) -> ParseResult<Setting> {
        let mut names = vec![self.reader.option_name(true)?];
        while self.reader.take('.')? {
            names.push(self.reader.option_name(false)?);
            if names.len() > DEPTH_MAX {
                return Err(self.reader.error("nested too deeply"));
            }
        }

        // In text format the colon may be left out before a message.
        if !(separator == ':' && self.reader.peek()? == Some('{')) {
            self.reader.require(separator)?;
        }
        let mut value = self.nested(Self::value)?;

        let (name, is_custom) = names.remove(0);
        for (name, is_custom) in names.into_iter().rev() {
            value = Value::Field(Box::new(Setting { name, is_custom, value }));
        }
        Ok(Setting { name, is_custom, value })
    }

    fn value(&mut self) -> ParseResult<Value> {
        match self.reader.peek()? {
            Some('{') => self.map(),
            Some('[') => {
                self.reader.require('[')?;
                let mut values = Vec::new();
                while !self.reader.take(']')? {
                    values.push(self.nested(Self::value)?);
                    if !self.reader.take(',')? && self.reader.peek()? != Some(']') {
                        return Err(self.reader.error("expected ',' or ']'"));
                    }
                }
                Ok(Value::List(values))
            }
            Some('"' | '\'') => self.reader.string().map(Value::Text),
            _ => self.reader.word().map(Value::Word),
        }
    }

    fn map(&mut self) -> ParseResult<Value> {
        self.reader.require('{')?;
        let mut map: IndexMap<String, Value> = IndexMap::new();
        while !self.reader.take('}')? {
            let Setting { name, value, .. } = self.setting(':')?;
            match (map.get_mut(&name), value) {
                (None, Value::Field(inner)) => {
                    map.insert(name, Value::Map(IndexMap::from_iter([(inner.name, inner.value)])));
                }
                (Some(Value::Map(outer)), Value::Field(inner)) => {
                    outer.insert(inner.name, inner.value);
                }
                (None, value) => {
                    map.insert(name, value);
                }
                // A repeated name makes a list.
                (Some(Value::List(values)), Value::List(more)) => values.extend(more),
                (Some(Value::List(values)), value) => values.push(value),
                (Some(first), value) => {
                    let mut values = vec![std::mem::replace(first, Value::List(Vec::new()))];
                    match value {
                        Value::List(more) => values.extend(more),
                        value => values.push(value),
                    }
                    *first = Value::List(values);
                }
            }
            let _ = self.reader.take(',')? || self.reader.take(';')?;
        }
        Ok(Value::Map(map))
    }
}

enum Member {
    Field(Field),
    Group(Group),
}
