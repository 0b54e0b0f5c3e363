//! The options of the XML functions, and the mapping of nodes to fields that they define.

use std::borrow::Cow;

use andiron_codecs::options::parsing;
use andiron_codecs::parse_mode::ParseMode;
use andiron_values::conf::Conf;
use andiron_values::datetime::TimeFormats;
use andiron_values::options::Text;
use andiron_values::{Options, SparkError, option_table, settings};
use serde::{Deserialize, Serialize};

use crate::xml::document::{Document, Kind, is_space};

option_table! {
    mod xml_format {
        "rowValidationXSDPath": Refused;
        "deadLetterTopic": Refused;
        "singleVariantColumn": Refused;
        "locale": Only("en-US");
        "wildcardColName" as WILDCARD_COL_NAME: Text("xs_any");
        "rowTag" as ROW_TAG: Text("ROW");
        "valueTag" as VALUE_TAG: Text("_VALUE");
        "attributePrefix" as ATTRIBUTE_PREFIX: Text("_");
        "arrayElementName" as ARRAY_ELEMENT_NAME: Text("item");
        "indent" as INDENT: Text("    ");
        "inferSchema" as INFER_SCHEMA: Flag(true);
        "prefersDecimal" as PREFERS_DECIMAL: Flag(false);
        "validateName" as VALIDATE_NAME: Flag(true);
        "excludeAttribute" as EXCLUDE_ATTRIBUTE: Flag(false);
        "ignoreNamespace" as IGNORE_NAMESPACE: Flag(false);
        "ignoreSurroundingSpaces" as IGNORE_SURROUNDING_SPACES: Flag(true);
        "nullValue" as NULL_VALUE: Text;
    }
}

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
        options.check(function, xml_format::TABLE)?;
        let mode = ParseMode::parse(options);
        let writes = matches!(function, "to_xml" | "writing xml");
        if mode == ParseMode::DropMalformed && matches!(function, "from_xml" | "schema_of_xml") {
            let message = format!(
                "The function `{function}` doesn't support the DROPMALFORMED mode. Acceptable modes are PERMISSIVE and FAILFAST."
            );
            return Err(SparkError::analysis("PARSE_MODE_UNSUPPORTED", "42601", message));
        }

        let times = conf.time_settings()?;
        let text = |option: Text| options.value(option).to_owned();
        let corrupt = options.value(parsing::CORRUPT_COLUMN).map(str::to_owned);
        let parsed = Self {
            times: if writes {
                TimeFormats::for_writing(options, times)?
            } else {
                TimeFormats::for_reading(options, times)?
            },
            fails_fast: mode == ParseMode::FailFast,
            drops_malformed: mode == ParseMode::DropMalformed,
            corrupt_record_column: corrupt.unwrap_or_else(|| conf.value(settings::CORRUPT_RECORD_COLUMN)),
            wildcard_column: text(xml_format::WILDCARD_COL_NAME),
            row_tag: text(xml_format::ROW_TAG).trim().to_owned(),
            value_tag: text(xml_format::VALUE_TAG),
            attribute_prefix: text(xml_format::ATTRIBUTE_PREFIX),
            array_element_name: text(xml_format::ARRAY_ELEMENT_NAME),
            indent: text(xml_format::INDENT),
            null_value: options.value(xml_format::NULL_VALUE).map(str::to_owned),
            infers_types: options.value(xml_format::INFER_SCHEMA)?,
            prefers_decimal: options.value(xml_format::PREFERS_DECIMAL)?,
            validates_names: options.value(xml_format::VALIDATE_NAME)?,
            excludes_attributes: options.value(xml_format::EXCLUDE_ATTRIBUTE)?,
            ignores_namespace: options.value(xml_format::IGNORE_NAMESPACE)?,
            trims: options.value(xml_format::IGNORE_SURROUNDING_SPACES)?,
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
