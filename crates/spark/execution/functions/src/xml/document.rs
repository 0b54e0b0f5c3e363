//! An XML document as a list of nodes in document order. As in Spark, a prefix is just a part of a name. Document type
//! definitions are not read, so a document cannot define entities or refer to other files.

use std::borrow::Cow;
use std::error::Error;

use andiron_values::limits::XML_DEPTH_MAX;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

use crate::xml::plain::{self, Token};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Root,
    Element,
    Attribute,
    Text,
    Comment,
    Instruction,
}

pub(crate) struct Node<'a> {
    pub kind: Kind,
    pub name: Cow<'a, str>,
    pub value: Cow<'a, str>,
    pub parent: Option<usize>,
    /// The index after the node's last attribute or descendant.
    pub end: usize,
}

impl Node<'_> {
    pub fn local_name(&self) -> &str {
        self.name.rsplit(':').next().unwrap_or_default()
    }
}

/// Spark uses two parsers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Attributes are sorted by name, and declarations of namespaces are not among them.
    XPath,
    /// Whatever follows the root element is ignored.
    Record,
}

/// The first node is the root.
pub(crate) struct Document<'a> {
    pub nodes: Vec<Node<'a>>,
}

type Parsed<T> = Result<T, Box<dyn Error>>;

pub(crate) fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r')
}

pub(crate) fn is_forbidden(c: char) -> bool {
    c < ' ' && !is_space(c)
}

pub(crate) fn is_name_part(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | '·' | 'À'..)
}

pub(crate) fn is_name(name: &str) -> bool {
    name.starts_with(|c| !matches!(c, '0'..='9' | '-' | '.')) && name.chars().all(|c| c == ':' || is_name_part(c))
}

impl<'a> Document<'a> {
    /// A record with plain markup, whose nodes borrow from its text.
    fn of_plain(text: &'a str) -> Option<Self> {
        let (mut nodes, mut open) = (Vec::with_capacity(64), 0);
        nodes.push(Node { kind: Kind::Root, name: "".into(), value: "".into(), parent: None, end: 0 });
        plain::scan(text.as_bytes(), |token| {
            let (parent, index) = (Some(open), nodes.len());
            let (kind, name, value) = match token {
                Token::Start(name) => {
                    open = index;
                    (Kind::Element, &text[name], "")
                }
                Token::Attribute(name, value) => (Kind::Attribute, &text[name], &text[value]),
                Token::Text(value) => (Kind::Text, "", &text[value]),
                Token::End => {
                    nodes[open].end = index;
                    open = nodes[open].parent.unwrap_or(0);
                    return;
                }
            };
            nodes.push(Node { kind, name: name.into(), value: value.into(), parent, end: index + 1 });
        })?;
        nodes[0].end = nodes.len();
        Some(Self { nodes })
    }

    pub fn parse(text: &'a str, purpose: Purpose) -> Parsed<Self> {
        if purpose == Purpose::Record
            && let Some(document) = Self::of_plain(text)
        {
            return Ok(document);
        }

        let mut reader = Reader::from_str(text);
        reader.config_mut().expand_empty_elements = true;
        reader.config_mut().check_comments = true;
        let (mut document, mut open, mut has_element) = (Self { nodes: Vec::new() }, vec![0], false);
        document.add(None, Kind::Root, "", "")?;

        loop {
            let (parent, is_outside) = (open.last().copied(), open.len() == 1);
            match reader.read_event()? {
                Event::Start(_) if is_outside && has_element => return Err("a second root element".into()),
                Event::Start(_) if open.len() > XML_DEPTH_MAX => {
                    return Err(format!("more than {XML_DEPTH_MAX} levels").into());
                }
                Event::Start(start) => {
                    open.push(document.nodes.len());
                    document.add_element(parent, &start, purpose)?;
                    has_element = true;
                }
                Event::End(_) => {
                    document.nodes[open.pop().unwrap_or(0)].end = document.nodes.len();
                    if open.len() == 1 && purpose == Purpose::Record {
                        break;
                    }
                }
                Event::Text(text) if is_outside && text.iter().all(|byte| is_space(char::from(*byte))) => {}
                Event::Text(_) | Event::CData(_) | Event::GeneralRef(_) if is_outside => {
                    return Err("text outside the root element".into());
                }
                Event::Text(text) => document.add(parent, Kind::Text, "", &text.xml10_content()?)?,
                Event::CData(text) => document.add(parent, Kind::Text, "", &text.xml10_content()?)?,
                Event::GeneralRef(name) => {
                    document.add(parent, Kind::Text, "", &unescape(&format!("&{};", name.decode()?))?)?
                }
                Event::Comment(text) => document.add(parent, Kind::Comment, "", &text.xml10_content()?)?,
                Event::PI(it) => {
                    document.add(
                        parent,
                        Kind::Instruction,
                        str::from_utf8(it.target())?,
                        str::from_utf8(it.content())?.trim_start(),
                    )?;
                }
                Event::DocType(definition) if purpose == Purpose::XPath && definition.contains(&b'[') => {
                    return Err("declarations in a DOCTYPE are not supported".into());
                }
                Event::Decl(_) | Event::DocType(_) | Event::Empty(_) => {}
                Event::Eof if is_outside && has_element => break,
                Event::Eof => return Err("unexpected end".into()),
            }
        }
        document.nodes[0].end = document.nodes.len();
        Ok(document)
    }

    fn add_element(&mut self, parent: Option<usize>, start: &BytesStart<'_>, purpose: Purpose) -> Parsed<()> {
        let element = Some(self.nodes.len());
        self.add(parent, Kind::Element, str::from_utf8(start.name().0)?, "")?;
        // The library's check for duplicates takes quadratic time.
        let mut attributes = start.attributes().with_checks(false).collect::<Result<Vec<_>, _>>()?;
        let mut names = std::collections::HashSet::new();
        if attributes.iter().any(|attribute| !names.insert(attribute.key.0) || attribute.value.contains(&b'<')) {
            return Err("a repeated or invalid attribute".into());
        }
        if purpose == Purpose::XPath {
            attributes.retain(|attribute| attribute.key.as_namespace_binding().is_none());
            attributes.sort_by_key(|attribute| attribute.key.0);
        }
        attributes.iter().try_for_each(|attribute| {
            let value = str::from_utf8(&attribute.value)?.replace("\r\n", " ").replace(is_space, " ");
            self.add(element, Kind::Attribute, str::from_utf8(attribute.key.0)?, &unescape(&value)?)
        })
    }

    fn add(&mut self, parent: Option<usize>, kind: Kind, name: &str, value: &str) -> Parsed<()> {
        if value.contains(is_forbidden) || (matches!(kind, Kind::Element | Kind::Attribute) && !is_name(name)) {
            return Err("an invalid name or character".into());
        }
        let end = self.nodes.len() + 1;
        match self.nodes.last_mut() {
            Some(last) if kind == Kind::Text && (last.kind, last.parent) == (kind, parent) => {
                last.value.to_mut().push_str(value)
            }
            _ => self.nodes.push(Node {
                kind,
                name: name.to_owned().into(),
                value: value.to_owned().into(),
                parent,
                end,
            }),
        }
        Ok(())
    }

    /// The attributes and then the children of a node.
    pub fn parts(&self, node: usize) -> impl Iterator<Item = usize> {
        let within = move |index: usize| (index < self.nodes[node].end).then_some(index);
        std::iter::successors(within(node + 1), move |part| within(self.nodes[*part].end))
    }

    pub fn root_element(&self) -> usize {
        self.nodes.iter().position(|node| node.kind == Kind::Element).unwrap_or(0)
    }

    /// XPath's string value of a node.
    pub fn text_of(&self, node: usize) -> String {
        let inner = self.nodes[node + 1..self.nodes[node].end].iter().filter(|inner| inner.kind == Kind::Text);
        inner.fold(self.nodes[node].value.to_string(), |text, inner| text + &inner.value)
    }
}
