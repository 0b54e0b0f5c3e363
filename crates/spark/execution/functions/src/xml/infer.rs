//! Finds the types in a document without a schema, for `schema_of_xml` and for variants.

use std::collections::BTreeMap;

use andiron_codecs::parse_mode::malformed;
use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_values::SparkError;
use andiron_values::number::parse_decimal;
use andiron_values::variant::{Variant, key_order, precision_of};

use crate::variant::schema::common_type;
use crate::xml::XmlOptions;
use crate::xml::document::{Document, Kind, Purpose};

pub fn schema_of(text: &str, options: &XmlOptions) -> Result<SparkType, SparkError> {
    let mut inference = Inference::new(options);
    inference.add(text)?;
    Ok(SparkType::Struct(inference.finish()))
}

/// The common schema of several records.
pub struct Inference<'a> {
    options: &'a XmlOptions,
    found: SparkType,
}

impl<'a> Inference<'a> {
    pub fn new(options: &'a XmlOptions) -> Self {
        Self { options, found: SparkType::Null }
    }

    pub fn add(&mut self, text: &str) -> Result<(), SparkError> {
        let options = self.options;
        let own = match Document::parse(text, Purpose::Record) {
            Ok(document) => options.struct_type(&document, document.root_element()),
            Err(_) if options.fails_fast => return Err(malformed(text)),
            Err(_) if options.drops_malformed => return Ok(()),
            Err(_) => SparkType::structure([StructField::new(&options.corrupt_record_column, SparkType::String, true)]),
        };
        if own != self.found {
            self.found = options.merged(std::mem::replace(&mut self.found, SparkType::Null), own);
        }
        Ok(())
    }

    pub fn finish(self) -> StructType {
        if let SparkType::Struct(schema) = without_void(self.found) { schema } else { StructType::new([]) }
    }
}

fn without_void(data_type: SparkType) -> SparkType {
    match data_type {
        SparkType::Null => SparkType::String,
        SparkType::Array { element, .. } => SparkType::array(without_void(*element), true),
        SparkType::Struct(schema) => SparkType::structure(
            schema.fields.into_iter().map(|field| StructField::new(field.name, without_void(field.data_type), true)),
        ),
        other => other,
    }
}

/// Parses a decimal with the scale that its text has.
fn decimal(text: &str) -> Option<(i128, i8)> {
    let text = text.replace(',', "");
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((&text, "0"));
    let scale = digits.split_once('.').map_or(0, |(_, fraction)| fraction.len()) as i64
        - i64::from(exponent.parse::<i8>().ok()?);
    let scale = i8::try_from(scale.max(0)).ok().filter(|scale| *scale <= 38 && text.trim() == text)?;
    Some((parse_decimal(&text, 38, scale)?, scale))
}

impl XmlOptions {
    /// Groups values by their names. A group has the spelling of its first.
    fn grouped<T>(&self, fields: impl Iterator<Item = (String, T)>) -> impl Iterator<Item = (String, Vec<T>)> {
        let mut groups = BTreeMap::new();
        for (name, value) in fields {
            groups.entry(self.folded(&name).into_owned()).or_insert((name, Vec::new())).1.push(value);
        }
        groups.into_values()
    }

    /// With `repeats`, a name that comes more than once is an array.
    fn merged_fields(&self, fields: impl Iterator<Item = (String, SparkType)>, repeats: bool) -> SparkType {
        let fields = self.grouped(fields).map(|(name, types)| {
            let first =
                if repeats && types.len() > 1 { SparkType::array(SparkType::Null, true) } else { SparkType::Null };
            StructField::new(name, types.into_iter().fold(first, |a, b| self.merged(a, b)), true)
        });
        let mut fields: Vec<_> = fields.collect();
        fields.sort_by(|a, b| key_order(&a.name, &b.name));
        SparkType::structure(fields)
    }

    fn merged(&self, a: SparkType, b: SparkType) -> SparkType {
        use SparkType::{Array, Null, Struct};
        match (a, b) {
            (Null, other) | (other, Null) => other,
            (Struct(a), Struct(b)) => self
                .merged_fields(a.fields.into_iter().chain(b.fields).map(|field| (field.name, field.data_type)), false),
            (Array { element: a, .. }, Array { element: b, .. }) => SparkType::array(self.merged(*a, *b), true),
            (Array { element, .. }, other) | (other, Array { element, .. }) => {
                SparkType::array(self.merged(*element, other), true)
            }
            (Struct(schema), other) | (other, Struct(schema)) if schema.field(&self.value_tag).is_some() => {
                self.merged(Struct(schema), SparkType::structure([StructField::new(&self.value_tag, other, true)]))
            }
            (a, b) => common_type(&a, &b).unwrap_or(SparkType::String),
        }
    }

    fn struct_type(&self, document: &Document<'_>, element: usize) -> SparkType {
        self.merged_fields(
            self.fields(document, element).map(|(name, part)| (name.into(), self.type_of(document, part))),
            true,
        )
    }

    fn type_of(&self, document: &Document<'_>, index: usize) -> SparkType {
        let node = &document.nodes[index];
        match (node.kind, &self.fields(document, index).take(2).collect::<Vec<_>>()[..]) {
            (Kind::Attribute, _) => self.text_type(self.value(&node.value).unwrap_or_default()),
            (Kind::Text, _) => self.text_type(self.trimmed(&node.value)),
            (_, []) => SparkType::Null,
            (_, [(_, only)]) if document.nodes[*only].kind == Kind::Text => self.type_of(document, *only),
            _ => self.struct_type(document, index),
        }
    }

    fn text_type(&self, text: &str) -> SparkType {
        let is_number = text.trim_start_matches(['+', '-']).starts_with(|c: char| c.is_ascii_digit() || c == '.');
        match text {
            _ if !self.infers_types => SparkType::String,
            "" => SparkType::Null,
            _ if text.parse::<i64>().is_ok() => SparkType::Long,
            _ if self.prefers_decimal
                && let Some((unscaled, scale)) = decimal(text) =>
            {
                SparkType::Decimal { precision: precision_of(unscaled, scale), scale }
            }
            _ if is_number && text.trim_end().parse::<f64>().is_ok() => SparkType::Double,
            _ if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") => SparkType::Boolean,
            _ if self.times.is_date(text) => SparkType::Date,
            _ => self.times.timestamp_type(text).unwrap_or(SparkType::String),
        }
    }

    /// A node as a variant.
    pub(crate) fn variant(&self, document: &Document<'_>, index: usize) -> Variant<'static> {
        if document.nodes[index].kind != Kind::Element {
            return self.value(&document.nodes[index].value).map_or(Variant::Null, |text| self.text_variant(text));
        }
        let mut fields = Vec::new();
        for (name, part) in self.fields(document, index) {
            fields.push((name.into_owned(), self.variant(document, part)));
        }
        if fields.iter().all(|(name, _)| *name == self.value_tag) {
            return fields.into_iter().next().unwrap_or_default().1;
        }
        let fields = self.grouped(fields.into_iter()).map(|(name, mut values)| {
            (name.into(), if values.len() == 1 { values.remove(0) } else { Variant::Array(values) })
        });
        Variant::Object(fields.collect())
    }

    fn text_variant(&self, text: &str) -> Variant<'static> {
        let typed = text.to_lowercase().parse().map(Variant::Boolean).or_else(|_| text.parse().map(Variant::Long));
        let typed = typed.ok().or_else(|| decimal(text).map(|(unscaled, scale)| Variant::Decimal(unscaled, scale)));
        typed.filter(|_| self.infers_types).unwrap_or_else(|| Variant::Text(text.to_owned().into()))
    }
}
