//! `from_xml`. A document is converted to a variant with the schema's types, and the variants to a column.

use std::borrow::Cow;

use andiron_codecs::kernel::BoundKernel;
use andiron_codecs::parse_mode::malformed;
use andiron_function_def::table::{ArrayResult, element_of, pair_of, text};
use andiron_values::SparkError;
use andiron_values::error::mismatch;
use andiron_values::keys::contains;
use andiron_values::number::parse_decimal;
use andiron_values::types::{is_text, is_variant, struct_fields, type_name};
use andiron_values::variant::Variant;
use andiron_variant::cast::{FromVariant, is_convertible};
use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Fields};
use indexmap::IndexMap;

use crate::XmlOptions;
use crate::document::{Document, Kind, Purpose};

pub struct XmlReader {
    returns: DataType,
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
        Ok(Self { key: format!("{name} {options:?}"), returns, options })
    }

    fn read(&self, xml: &str) -> Result<Option<Variant<'static>>, SparkError> {
        let (options, schema, mut values) = (&self.options, struct_fields(&self.returns), Values::new());
        let outcome = match (Document::parse(xml, Purpose::Record), schema) {
            (Ok(document), None) => return Ok(Some(options.variant(&document, document.root_element()))),
            (Ok(document), Some(fields)) => {
                Record { document: &document, options }.fill(document.root_element(), fields, &mut values)
            }
            (Err(_), _) => Err(Failure::Malformed),
        };
        match outcome {
            Ok(()) => {}
            Err(Failure::Fatal(error)) => return Err(error),
            Err(Failure::Malformed) if options.fails_fast => return Err(malformed(xml)),
            Err(Failure::Malformed) if options.drops_malformed => return Ok(None),
            // The fields before the malformed one are kept.
            Err(Failure::Malformed) => {
                values.insert(options.corrupt_record_column.clone().into(), Variant::Text(xml.to_owned().into()));
            }
        }
        Ok(schema.map(|_| object(values)))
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
        cast.cast_rows(text(&args[0])?.iter().map(|xml| xml.map_or(Ok(None), |xml| self.read(xml))), &self.returns)
    }
}

enum Failure {
    Malformed,
    /// An error in every parse mode.
    Fatal(SparkError),
}

type Values = IndexMap<Cow<'static, str>, Variant<'static>>;

fn object(values: Values) -> Variant<'static> {
    Variant::Object(values.into_iter().collect())
}

struct Record<'a> {
    document: &'a Document,
    options: &'a XmlOptions,
}

impl Record<'_> {
    fn fill(&self, element: usize, fields: &Fields, values: &mut Values) -> Result<(), Failure> {
        let names: Vec<_> = fields.iter().map(|field| self.options.folded(field.name())).collect();
        let wildcard = fields.find(&self.options.wildcard_column).map(|(index, _)| index);
        for (name, part) in self.options.fields(self.document, element) {
            let (name, is_element) = (self.options.folded(&name), self.document.nodes[part].kind == Kind::Element);
            let Some(index) = names.iter().rposition(|known| *known == name).or(wildcard.filter(|_| is_element)) else {
                continue;
            };
            let (of, key) = (fields[index].data_type(), fields[index].name().clone().into());
            if let DataType::List(_) = of {
                let value = self.value(part, &element_of(of))?;
                if let Variant::Array(elements) = values.entry(key).or_insert(Variant::Array(Vec::new())) {
                    elements.push(value);
                }
            } else {
                values.insert(key, self.value(part, of)?);
            }
        }
        Ok(())
    }

    fn value(&self, index: usize, of: &DataType) -> Result<Variant<'static>, Failure> {
        let (nodes, mut values) = (&self.document.nodes, Values::new());
        let mut content = self
            .options
            .fields(self.document, index)
            .map(|(_, part)| &nodes[part])
            .filter(|part| part.kind != Kind::Attribute);
        match (of, content.next(), content.next()) {
            _ if is_variant(of) => Ok(self.options.variant(self.document, index)),
            _ if nodes[index].kind != Kind::Element => self.scalar(&nodes[index].value, of),
            (DataType::Struct(fields), ..) => self.fill(index, fields, &mut values).map(|()| object(values)),
            (DataType::Utf8View, ..) => self.scalar(&self.markup(index), of),
            (_, None, _) => Ok(Variant::Null),
            (_, Some(only), None) if only.kind == Kind::Text => self.scalar(&only.value, of),
            (DataType::Map(..), Some(first), _) if first.kind == Kind::Element => {
                for (name, part) in self.options.fields(self.document, index) {
                    values.insert(name.into_owned().into(), self.value(part, &pair_of(of).1)?);
                }
                Ok(object(values))
            }
            _ => Err(Failure::Malformed),
        }
    }

    /// The content of an element with its tags. Like Spark, this escapes nothing.
    fn markup(&self, element: usize) -> String {
        let (nodes, mut out) = (&self.document.nodes, String::new());
        for (part, node) in self.document.parts(element).map(|part| (part, &nodes[part])) {
            match node.kind {
                Kind::Text => out += &node.value,
                Kind::Element => {
                    let attributes = nodes[part + 1..].iter().take_while(|next| next.kind == Kind::Attribute);
                    let attributes: String = attributes.map(|it| format!(" {}=\"{}\"", it.name, it.value)).collect();
                    out += &format!("<{0}{attributes}>{1}</{0}>", node.name, self.markup(part));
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
            DataType::Boolean => match &*text.to_lowercase() {
                "true" | "1" => Some(Variant::Boolean(true)),
                "false" | "0" => Some(Variant::Boolean(false)),
                _ => None,
            },
            _ if of.is_integer() => {
                let sign_bit = 8 * of.primitive_width().unwrap_or(8) - 1;
                text.parse::<i64>().ok().filter(|value| matches!(value >> sign_bit, 0 | -1)).map(Variant::Long)
            }
            DataType::Float32 => floating(text).map(Variant::Float),
            DataType::Float64 => floating(text).map(Variant::Double),
            DataType::Decimal128(precision, scale) if text.trim() == text => {
                parse_decimal(&text.replace(',', ""), *precision, *scale).map(|value| Variant::Decimal(value, *scale))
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
