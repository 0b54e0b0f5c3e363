//! `from_xml`. A document is converted to a variant with the schema's types, and the variants to a column.

use std::borrow::Cow;
use std::collections::HashMap;

use andiron_codecs::kernel::BoundKernel;
use andiron_codecs::parse_mode::malformed;
use andiron_function_def::table::{ArrayResult, element_of, pair_of, text};
use andiron_values::SparkError;
use andiron_values::error::mismatch;
use andiron_values::keys::contains;
use andiron_values::number::parse_decimal;
use andiron_values::types::{is_text, is_variant, struct_fields, type_name};
use andiron_values::variant::Variant;
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;
use indexmap::IndexMap;

use crate::variant::cast::{FromVariant, is_convertible};
use crate::xml::XmlOptions;
use crate::xml::document::{Document, Kind, Purpose};

pub struct XmlReader {
    returns: Target,
    options: XmlOptions,
    key: String,
}

impl XmlReader {
    pub fn new(returns: DataType, options: XmlOptions) -> Result<Self, SparkError> {
        let name = type_name(&returns);
        let invalid = |class, rule| Err(mismatch(class, "from_xml", format!("Input schema \"{name}\" {rule}")));
        if !matches!(returns, DataType::Struct(_)) {
            return invalid("INVALID_XML_SCHEMA", "must be a struct or a variant");
        }
        if contains(&returns, |inner| matches!(inner, DataType::Map(..)) && !is_text(&pair_of(inner).0)) {
            return invalid("INVALID_XML_MAP_KEY_TYPE", "can only contain STRING as a key type for a MAP");
        }
        if !is_convertible(&returns, true) {
            return Err(SparkError::unsupported(format!("from_xml to the data type {name}")));
        }
        Ok(Self { key: format!("{name} {options:?}"), returns: Target::new(returns, &options), options })
    }

    fn read(&self, xml: &str) -> Result<Option<Variant<'_>>, SparkError> {
        let (options, target) = (&self.options, &self.returns);
        let (has_schema, mut values) = (struct_fields(&target.of).is_some(), vec![None; target.inner.len()]);
        let outcome = match Document::parse(xml, Purpose::Record) {
            Ok(document) if !has_schema => return Ok(Some(options.variant(&document, document.root_element()))),
            Ok(document) => Record { document: &document, options }.fill(document.root_element(), target, &mut values),
            Err(_) => Err(Failure::Malformed),
        };
        let mut fields = target.named(values);
        match outcome {
            Ok(()) => {}
            Err(Failure::Fatal(error)) => return Err(error),
            Err(Failure::Malformed) if options.fails_fast => return Err(malformed(xml)),
            Err(Failure::Malformed) if options.drops_malformed => return Ok(None),
            // The fields before the malformed one are kept.
            Err(Failure::Malformed) => {
                let name = &options.corrupt_record_column;
                fields.retain(|(known, _)| known != name);
                fields.push((name.into(), Variant::Text(xml.to_owned().into())));
            }
        }
        Ok(has_schema.then_some(Variant::Object(fields)))
    }
}

impl BoundKernel for XmlReader {
    fn name(&self) -> &'static str {
        "from_xml"
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn run(&self, args: &[ArrayRef], _: usize) -> ArrayResult {
        let cast = FromVariant {
            fails: false,
            zone: self.options.times.zone,
            cast_atomic: |values, to, _| Ok(arrow::compute::cast(values, to)?),
        };
        cast.cast_rows(text(&args[0])?.iter().map(|xml| xml.map_or(Ok(None), |xml| self.read(xml))), &self.returns.of)
    }
}

enum Failure {
    Malformed,
    /// An error in every parse mode.
    Fatal(SparkError),
}

/// A type to be read, with the types within it.
struct Target {
    of: DataType,
    /// The fields of a struct, the element of a list, or the value of a map.
    inner: Vec<Target>,
    /// The index of a struct's field by its name, both as it is spelled and folded. The last of equal names counts.
    indices: HashMap<String, usize>,
    wildcard: Option<usize>,
}

impl Target {
    fn new(of: DataType, options: &XmlOptions) -> Self {
        let (mut indices, mut wildcard) = (HashMap::new(), None);
        let inner = match &of {
            DataType::Struct(fields) => {
                indices.extend(fields.iter().map(|field| options.folded(field.name()).into_owned()).zip(0..));
                for name in fields.iter().map(|field| field.name()) {
                    indices.insert(name.clone(), indices[&*options.folded(name)]);
                }
                wildcard = fields.find(&options.wildcard_column).map(|(index, _)| index);
                fields.iter().map(|field| field.data_type().clone()).collect()
            }
            DataType::List(_) => vec![element_of(&of)],
            DataType::Map(..) => vec![pair_of(&of).1],
            _ => Vec::new(),
        };
        Self { of, inner: inner.into_iter().map(|of| Self::new(of, options)).collect(), indices, wildcard }
    }

    /// The fields of a struct that have a value.
    fn named<'t>(&'t self, values: Vec<Option<Variant<'t>>>) -> Vec<(Cow<'t, str>, Variant<'t>)> {
        let mut named = Vec::with_capacity(values.len());
        if let DataType::Struct(fields) = &self.of {
            named.extend(fields.iter().zip(values).filter_map(|(field, value)| Some((field.name().into(), value?))));
        }
        named
    }
}

struct Record<'a> {
    document: &'a Document<'a>,
    options: &'a XmlOptions,
}

impl Record<'_> {
    fn fill<'t>(&self, element: usize, target: &'t Target, values: &mut [Option<Variant<'t>>]) -> Result<(), Failure> {
        for (name, part) in self.options.fields(self.document, element) {
            let known = target.indices.get(&*name).or_else(|| target.indices.get(&*self.options.folded(&name)));
            let wildcard = target.wildcard.filter(|_| self.document.nodes[part].kind == Kind::Element);
            let Some(index) = known.copied().or(wildcard) else { continue };
            let field = &target.inner[index];
            if let DataType::List(_) = field.of {
                let value = self.value(part, &field.inner[0])?;
                if let Variant::Array(elements) = values[index].get_or_insert(Variant::Array(Vec::new())) {
                    elements.push(value);
                }
            } else {
                values[index] = Some(self.value(part, field)?);
            }
        }
        Ok(())
    }

    fn value<'t>(&self, index: usize, target: &'t Target) -> Result<Variant<'t>, Failure> {
        let (nodes, of) = (&self.document.nodes, &target.of);
        match of {
            _ if is_variant(of) => return Ok(self.options.variant(self.document, index)),
            _ if nodes[index].kind != Kind::Element => return self.scalar(&nodes[index].value, of),
            DataType::Struct(fields) => {
                let mut values = vec![None; fields.len()];
                return self.fill(index, target, &mut values).map(|()| Variant::Object(target.named(values)));
            }
            DataType::Utf8View => return self.scalar(&self.markup(index), of),
            _ => {}
        }

        let parts = self.options.fields(self.document, index).map(|(_, part)| &nodes[part]);
        let mut content = parts.filter(|part| part.kind != Kind::Attribute);
        match (of, content.next(), content.next()) {
            (_, None, _) => Ok(Variant::Null),
            (_, Some(only), None) if only.kind == Kind::Text => self.scalar(&only.value, of),
            (DataType::Map(..), Some(first), _) if first.kind == Kind::Element => {
                let mut values = IndexMap::new();
                for (name, part) in self.options.fields(self.document, index) {
                    values.insert(Cow::from(name.into_owned()), self.value(part, &target.inner[0])?);
                }
                Ok(Variant::Object(values.into_iter().collect()))
            }
            _ => Err(Failure::Malformed),
        }
    }

    /// The content of an element with its tags. Like Spark, this escapes nothing.
    fn markup(&self, element: usize) -> Cow<'_, str> {
        let (nodes, mut out) = (&self.document.nodes, Cow::from(""));
        for (part, node) in self.document.parts(element).map(|part| (part, &nodes[part])) {
            match node.kind {
                Kind::Text => out += &*node.value,
                Kind::Element => {
                    let attributes = nodes[part + 1..].iter().take_while(|next| next.kind == Kind::Attribute);
                    let attributes: String = attributes.map(|it| format!(" {}=\"{}\"", it.name, it.value)).collect();
                    out += Cow::from(format!("<{0}{attributes}>{1}</{0}>", node.name, self.markup(part)));
                }
                _ => {}
            }
        }
        out
    }

    fn scalar(&self, text: &str, of: &DataType) -> Result<Variant<'static>, Failure> {
        let (Some(text), times) = (self.options.value(text), &self.options.times) else { return Ok(Variant::Null) };
        let value = match of {
            DataType::Utf8View => Some(Variant::Text(text.to_owned().into())),
            DataType::Boolean if text == "1" || text.eq_ignore_ascii_case("true") => Some(Variant::Boolean(true)),
            DataType::Boolean if text == "0" || text.eq_ignore_ascii_case("false") => Some(Variant::Boolean(false)),
            _ if of.is_integer() => {
                let sign_bit = 8 * of.primitive_width().unwrap_or(8) - 1;
                text.parse::<i64>().ok().filter(|value| matches!(value >> sign_bit, 0 | -1)).map(Variant::Long)
            }
            DataType::Float32 => floating(text).map(Variant::Float),
            DataType::Float64 => floating(text).map(Variant::Double),
            DataType::Decimal128(precision, scale) if text.trim() == text => {
                let parse = |text: &str| parse_decimal(text, *precision, *scale);
                parse(text).or_else(|| parse(&text.replace(',', ""))).map(|value| Variant::Decimal(value, *scale))
            }
            DataType::Date32 if times.is_date(text) => {
                times.read_date(text).map_err(Failure::Fatal)?.map(Variant::Date)
            }
            DataType::Timestamp(_, Some(_)) => {
                times.read_timestamp(text).map_err(Failure::Fatal)?.map(Variant::Timestamp)
            }
            DataType::Timestamp(..) => {
                times.read_timestamp_ntz(text).map_err(Failure::Fatal)?.map(Variant::TimestampNtz)
            }
            DataType::BinaryView => {
                let digits = text.trim_start_matches('[').trim_end_matches(']').split_terminator(' ');
                let bytes = digits.map(|byte| u8::from_str_radix(byte, 16).ok().filter(|_| byte.len() == 2));
                bytes.collect::<Option<_>>().map(Variant::Binary)
            }
            _ => None,
        };
        value.ok_or(Failure::Malformed)
    }
}

/// Falls back to the number that the text begins with, as Java's `NumberFormat` does.
fn floating<F: std::str::FromStr>(text: &str) -> Option<F> {
    text.trim().parse().ok().or_else(|| {
        let (sign, rest) = text.split_at(text.starts_with(['+', '-']).into());
        let digits = rest.split(|c| !matches!(c, '0'..='9' | ',' | '.')).next()?;
        format!("{sign}{}", digits.replace(',', "")).parse().ok()
    })
}
