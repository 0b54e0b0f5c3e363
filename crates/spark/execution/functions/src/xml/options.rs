//! The options of the XML functions, and the mapping of nodes to fields that they define.

use std::borrow::Cow;

use andiron_codecs::parse_mode::ParseMode;
use andiron_values::conf::Conf;
use andiron_values::datetime::TimeFormats;
use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::{Flag, Only, Refused, Text};
use andiron_values::{Options, SparkError, settings};
use serde::{Deserialize, Serialize};

use crate::xml::document::{Document, Kind, is_space};

const OPTIONS: &OptionTable = &[
    ("rowValidationXSDPath", Refused),
    ("deadLetterTopic", Refused),
    ("singleVariantColumn", Refused),
    ("locale", Only("en-US")),
    ("wildcardColName", Text("xs_any")),
    ("rowTag", Text("ROW")),
    ("valueTag", Text("_VALUE")),
    ("attributePrefix", Text("_")),
    ("arrayElementName", Text("item")),
    ("indent", Text("    ")),
    ("inferSchema", Flag(true)),
    ("prefersDecimal", Flag(false)),
    ("validateName", Flag(true)),
    ("excludeAttribute", Flag(false)),
    ("ignoreNamespace", Flag(false)),
    ("ignoreSurroundingSpaces", Flag(true)),
];

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct XmlOptions {
    pub(crate) times: TimeFormats,
    pub(crate) fails_fast: bool,
    #[serde(default)]
    pub(crate) drops_malformed: bool,
    pub corrupt_record_column: String,
    pub(crate) wildcard_column: String,
    pub(crate) row_tag: String,
    pub(crate) value_tag: String,
    pub(crate) attribute_prefix: String,
    pub(crate) array_element_name: String,
    pub(crate) indent: String,
    pub(crate) null_value: Option<String>,
    pub(crate) infers_types: bool,
    pub(crate) prefers_decimal: bool,
    pub(crate) validates_names: bool,
    excludes_attributes: bool,
    pub(crate) ignores_namespace: bool,
    trims: bool,
    case_sensitive: bool,
}

impl XmlOptions {
    /// `function` is a name in SQL, `reading xml` or `writing xml`.
    pub fn parse(function: &str, options: &Options, conf: &Conf) -> Result<Self, SparkError> {
        options.check(function, OPTIONS)?;
        let (mode, writes) = (ParseMode::parse(options), matches!(function, "to_xml" | "writing xml"));
        if mode == ParseMode::DropMalformed && matches!(function, "from_xml" | "schema_of_xml") {
            let message = format!(
                "The function `{function}` doesn't support the DROPMALFORMED mode. Acceptable modes are PERMISSIVE and FAILFAST."
            );
            return Err(SparkError::analysis("PARSE_MODE_UNSUPPORTED", "42601", message));
        }

        let (typed, times) = (options.typed(OPTIONS), conf.time_settings()?);
        let text = |key| typed.text(key).map(str::to_owned);
        let corrupt = options.get("columnNameOfCorruptRecord").map(str::to_owned);
        let parsed = Self {
            times: if writes {
                TimeFormats::for_writing(options, times)?
            } else {
                TimeFormats::for_reading(options, times)?
            },
            fails_fast: mode == ParseMode::FailFast,
            drops_malformed: mode == ParseMode::DropMalformed,
            corrupt_record_column: corrupt.unwrap_or_else(|| conf.value(settings::CORRUPT_RECORD_COLUMN)),
            wildcard_column: text("wildcardColName")?,
            row_tag: text("rowTag")?.trim().to_owned(),
            value_tag: text("valueTag")?,
            attribute_prefix: text("attributePrefix")?,
            array_element_name: text("arrayElementName")?,
            indent: text("indent")?,
            null_value: options.get("nullValue").map(str::to_owned),
            infers_types: typed.flag("inferSchema")?,
            prefers_decimal: typed.flag("prefersDecimal")?,
            validates_names: typed.flag("validateName")?,
            excludes_attributes: typed.flag("excludeAttribute")?,
            ignores_namespace: typed.flag("ignoreNamespace")?,
            trims: typed.flag("ignoreSurroundingSpaces")?,
            case_sensitive: conf.case_sensitive(),
        };

        let problems = [
            (parsed.row_tag.is_empty(), "'rowTag' option should not be an empty string."),
            (parsed.value_tag.is_empty(), "'valueTag' option should not be empty string."),
            (
                parsed.value_tag == parsed.attribute_prefix,
                "'valueTag' and 'attributePrefix' options should not be the same.",
            ),
            (writes && parsed.attribute_prefix.is_empty(), "'attributePrefix' option should not be empty string."),
        ];
        match problems.iter().find(|(holds, _)| *holds) {
            Some((_, problem)) => Err(SparkError::illegal_argument(format!("requirement failed: {problem}"))),
            None => Ok(parsed),
        }
    }

    /// The attributes, elements and texts of an element, each with the name of its field.
    pub(crate) fn fields<'a>(
        &'a self,
        document: &'a Document<'a>,
        element: usize,
    ) -> impl Iterator<Item = (Cow<'a, str>, usize)> {
        document.parts(element).filter_map(|part| {
            let node = &document.nodes[part];
            let name = if self.ignores_namespace { node.local_name() } else { &node.name };
            let field = match node.kind {
                Kind::Element => name.into(),
                Kind::Attribute if !self.excludes_attributes => format!("{}{name}", self.attribute_prefix).into(),
                Kind::Text if !node.value.chars().all(is_space) => self.value_tag.as_str().into(),
                _ => return None,
            };
            Some((field, part))
        })
    }

    /// The form in which names are compared.
    pub(crate) fn folded<'a>(&self, name: &'a str) -> Cow<'a, str> {
        let is_folded = self.case_sensitive || name.bytes().all(|b| b.is_ascii() && !b.is_ascii_uppercase());
        if is_folded { name.into() } else { name.to_lowercase().into() }
    }

    pub(crate) fn trimmed<'a>(&self, text: &'a str) -> &'a str {
        if self.trims { text.trim_matches(is_space) } else { text }
    }

    /// The value of a text, or `None` if it stands for null.
    pub(crate) fn value<'a>(&self, text: &'a str) -> Option<&'a str> {
        Some(self.trimmed(text)).filter(|text| Some(*text) != self.null_value.as_deref())
    }
}
