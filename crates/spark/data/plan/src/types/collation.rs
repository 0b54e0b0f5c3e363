//! The names of collations, and their place in the JSON form of a schema.

use serde_json::Value;

use super::{DataType, Metadata, StructField, StructType};
use crate::PlanError;

/// The collation of a plain string.
pub const BINARY: &str = "UTF8_BINARY";

/// The collation of a string that is made of strings with different collations.
pub const INDETERMINATE: &str = "null";

/// The collations that can be named, in Spark's order.
pub const SUPPORTED: [&str; 4] = [BINARY, "UTF8_LCASE", "UTF8_BINARY_RTRIM", "UTF8_LCASE_RTRIM"];

/// The catalog and database of all collations.
pub const QUALIFIER: &str = "SYSTEM.BUILTIN.";

/// What the names of ICU's collations start with.
const LANGUAGES: &str = "unicode af am ar as az be bg blo bn bo br bs ca ceb chr cs cy da de dsb dz ee el en eo es et \
    fa ff fi fil fo fr fy ga gl gu ha haw he hi hr hsb hu hy id ig is it ja ka kk kl km kn ko kok ku ky lb lij lkt ln \
    lo lt lv mk ml mn mr ms mt my nb ne nl nn no nso om or pa pl ps pt ro ru sa se si sk sl smn sq sr st sv sw ta te \
    th tk tn to tr ug uk ur uz vi wae wo xh yi yo zh zu";

/// The key in a field's metadata under which JSON has the collations of its strings, by their paths.
const KEY: &str = "__COLLATIONS";

/// Spark's spelling of a collation's name. The collations of ICU are refused.
pub fn named(name: &str) -> Result<&'static str, PlanError> {
    let upper = name.to_ascii_uppercase();
    let bare = upper.strip_prefix(QUALIFIER).unwrap_or(&upper);
    if let Some(known) = SUPPORTED.into_iter().find(|known| *known == bare) {
        return Ok(known);
    }
    let language = bare.split('_').next().unwrap_or_default();
    if LANGUAGES.split(' ').any(|known| known.eq_ignore_ascii_case(language)) {
        return Err(PlanError::unsupported(format!("the collation {name}")));
    }
    let message = format!(
        "The value {name} does not represent a correct collation name. Suggested valid collation names: [{}].",
        SUPPORTED.join(", ")
    );
    Err(PlanError::Analysis { class: "COLLATION_INVALID_NAME", sql_state: "42704", message })
}

/// The type of the strings of a collation.
#[must_use]
pub fn string_type(collation: &str) -> DataType {
    if collation == BINARY { DataType::String } else { DataType::Collated(collation.to_owned()) }
}

impl DataType {
    /// Gives the strings that name no collation the default of their table or view, at any depth.
    pub fn with_default_collation(&self, default: Option<&str>) -> Result<Self, PlanError> {
        let default = default.unwrap_or(BINARY);
        if default != BINARY && self.has_part(|part| matches!(part, Self::Char(_) | Self::VarChar(_))) {
            return Err(PlanError::unsupported(format!("CHAR and VARCHAR with the collation {default}")));
        }
        Ok(self.replaced(&|part| match part {
            Self::String => Some(string_type(default)),
            Self::Collated(name) => Some(string_type(name)),
            _ => None,
        }))
    }
}

impl StructType {
    /// Makes all strings plain ones, at any depth.
    #[must_use]
    pub fn without_collations(&self) -> Self {
        let plain = |part: &DataType| matches!(part, DataType::Collated(_)).then_some(DataType::String);
        self.with_types(|field| field.data_type.replaced(&plain))
    }
}

/// Replaces the strings of a field, but not those of the structs in it, which have metadata of their own.
fn with_strings(data_type: &DataType, path: &str, change: &mut dyn FnMut(&DataType, &str) -> DataType) -> DataType {
    let mut part = |part: &DataType, name: &str| with_strings(part, &format!("{path}.{name}"), change);
    match data_type {
        DataType::Array { element, contains_null } => DataType::array(part(element, "element"), *contains_null),
        DataType::Map { key, value, value_contains_null } => {
            DataType::map(part(key, "key"), part(value, "value"), *value_contains_null)
        }
        DataType::String | DataType::Collated(_) => change(data_type, path),
        other => other.clone(),
    }
}

/// The type and the metadata of a field in JSON.
pub(super) fn to_metadata(field: &StructField) -> (DataType, Metadata) {
    let (mut metadata, mut collations) = (field.metadata.clone(), Metadata::new());
    let data_type = with_strings(&field.data_type, &field.name, &mut |string, path| {
        if let DataType::Collated(name) = string {
            let provider = if SUPPORTED.contains(&name.as_str()) { "spark" } else { "icu" };
            collations.insert(path.to_owned(), format!("{provider}.{name}").into());
        }
        DataType::String
    });
    if !collations.is_empty() {
        metadata.insert(KEY.to_owned(), Value::Object(collations));
    }
    (data_type, metadata)
}

/// The inverse of [`to_metadata`]. It takes any collation, so that such data can be read; comparing it is refused.
pub(super) fn from_metadata(mut field: StructField) -> StructField {
    let Some(collations) = field.metadata.get(KEY).cloned() else { return field };
    field.metadata.retain(|key, _| key != KEY);
    field.data_type = with_strings(&field.data_type, &field.name, &mut |string, path| match collations[path]
        .as_str()
        .and_then(|name| name.split_once('.'))
    {
        Some((_provider, name)) => string_type(name),
        None => string.clone(),
    });
    field
}
