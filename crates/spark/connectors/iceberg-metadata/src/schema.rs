//! Types and schemas, and their JSON.

use std::fmt;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value as Json, json};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Type {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Date,
    Time,
    Timestamp,
    TimestampTz,
    String,
    Uuid,
    Fixed(usize),
    Binary,
    TimestampNs,
    TimestampTzNs,
    /// Has only nulls.
    Unknown,
    Variant,
    /// A type that is known only by its text, such as `geometry(..)`.
    Other(String),
    Struct(Vec<Field>),
    /// The field is named `element`.
    List(Box<Field>),
    /// The fields are named `key` and `value`.
    Map(Box<[Field; 2]>),
}

const NAMES: [(Type, &str); 16] = [
    (Type::Boolean, "boolean"),
    (Type::Int, "int"),
    (Type::Long, "long"),
    (Type::Float, "float"),
    (Type::Double, "double"),
    (Type::Date, "date"),
    (Type::Time, "time"),
    (Type::Timestamp, "timestamp"),
    (Type::TimestampTz, "timestamptz"),
    (Type::String, "string"),
    (Type::Uuid, "uuid"),
    (Type::Binary, "binary"),
    (Type::TimestampNs, "timestamp_ns"),
    (Type::TimestampTzNs, "timestamptz_ns"),
    (Type::Unknown, "unknown"),
    (Type::Variant, "variant"),
];

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Field {
    pub id: i32,
    pub name: String,
    pub required: bool,
    #[serde(rename = "type")]
    pub field_type: Type,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doc: Option<String>,
    /// The value in files that lack the field; see [`crate::value::Value::from_json`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub initial_default: Option<Json>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_default: Option<Json>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "type", rename = "struct")]
pub struct Schema {
    #[serde(default)]
    pub schema_id: i32,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub identifier_field_ids: Vec<i32>,
    pub fields: Vec<Field>,
}

impl Field {
    pub fn new(id: i32, name: impl Into<String>, required: bool, field_type: Type) -> Self {
        Self { id, name: name.into(), required, field_type, doc: None, initial_default: None, write_default: None }
    }
}

impl Type {
    /// The fields of a struct, list or map.
    pub fn children(&self) -> &[Field] {
        match self {
            Self::Struct(fields) => fields,
            Self::List(element) => std::slice::from_ref(element),
            Self::Map(entry) => &entry[..],
            _ => &[],
        }
    }

    pub fn children_mut(&mut self) -> &mut [Field] {
        match self {
            Self::Struct(fields) => fields,
            Self::List(element) => std::slice::from_mut(element),
            Self::Map(entry) => &mut entry[..],
            _ => &mut [],
        }
    }

    pub fn is_nested(&self) -> bool {
        matches!(self, Self::Struct(_) | Self::List(_) | Self::Map(_))
    }

    fn parse(text: &str) -> Option<Self> {
        fn number<T: FromStr>(text: &str) -> Option<T> {
            text.trim().parse().ok()
        }
        let lower = text.to_ascii_lowercase();
        if let Some(length) = lower.strip_prefix("fixed[") {
            return number(length.strip_suffix(']')?).map(Self::Fixed);
        }
        if let Some(digits) = lower.strip_prefix("decimal(") {
            let (precision, scale) = digits.strip_suffix(')')?.split_once(',')?;
            let precision = number(precision).filter(|precision| (1..=38).contains(precision))?;
            return Some(Self::Decimal { precision, scale: number(scale).filter(|scale| *scale <= 38)? });
        }
        if lower.starts_with("geometry") || lower.starts_with("geography") {
            return Some(Self::Other(text.to_owned()));
        }
        NAMES.into_iter().find(|(_, name)| *name == lower).map(|(known, _)| known)
    }

    fn from_json(json: &Json) -> Result<Self, String> {
        let child = |name: &str| {
            let id = json[format!("{name}-id")].as_i64().and_then(|id| i32::try_from(id).ok());
            let required = name == "key" || json[format!("{name}-required")] == true;
            let id = id.ok_or_else(|| format!("missing field `{name}-id`"))?;
            Ok::<_, String>(Field::new(id, name, required, Self::from_json(&json[name])?))
        };
        match (json.as_str(), json["type"].as_str()) {
            (Some(text), _) => Self::parse(text).ok_or_else(|| format!("unknown type {text}")),
            (_, Some("struct")) => Vec::deserialize(&json["fields"]).map(Self::Struct).map_err(|why| why.to_string()),
            (_, Some("list")) => Ok(Self::List(Box::new(child("element")?))),
            (_, Some("map")) => Ok(Self::Map(Box::new([child("key")?, child("value")?]))),
            _ => Err(format!("unknown type {json}")),
        }
    }
}

/// The text of Iceberg's messages, which for a type without fields is also its JSON.
/// As Iceberg's messages have it.
impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, name, required, field_type, .. } = self;
        write!(f, "{id}: {name}: {} {field_type}", if *required { "required" } else { "optional" })
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal { precision, scale } => write!(f, "decimal({precision}, {scale})"),
            Self::Fixed(length) => write!(f, "fixed[{length}]"),
            Self::Other(text) => f.write_str(text),
            Self::Struct(fields) => {
                write!(f, "struct<{}>", Vec::from_iter(fields.iter().map(Field::to_string)).join(", "))
            }
            Self::List(element) => write!(f, "list<{}>", element.field_type),
            Self::Map(entry) => write!(f, "map<{}, {}>", entry[0].field_type, entry[1].field_type),
            _ => f.write_str(NAMES.iter().find(|(known, _)| known == self).map_or("", |(_, name)| name)),
        }
    }
}

impl Serialize for Type {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let json = match (self, self.children()) {
            (Self::Struct(fields), _) => json!({"type": "struct", "fields": fields}),
            (_, [item]) => {
                json!({"type": "list", "element-id": item.id, "element": item.field_type, "element-required": item.required})
            }
            (_, [key, value]) => json!({
                "type": "map", "key-id": key.id, "key": key.field_type,
                "value-id": value.id, "value": value.field_type, "value-required": value.required,
            }),
            _ => return serializer.collect_str(self),
        };
        json.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Type {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_json(&Json::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl Schema {
    pub fn new(fields: Vec<Field>) -> Self {
        Self { fields, ..Self::default() }
    }

    /// The fields at every depth, each before its children.
    pub fn all_fields(&self) -> impl Iterator<Item = &Field> {
        let mut pending = Vec::from_iter(self.fields.iter().rev());
        std::iter::from_fn(move || {
            pending.pop().inspect(|field| pending.extend(field.field_type.children().iter().rev()))
        })
    }

    pub fn field(&self, id: i32) -> Option<&Field> {
        self.all_fields().find(|field| field.id == id)
    }

    /// The fields from a column down to the one with this id.
    pub fn path(&self, id: i32) -> Option<Vec<&Field>> {
        fn search(fields: &[Field], id: i32) -> Option<Vec<&Field>> {
            fields.iter().find_map(|field| {
                let mut path = if field.id == id { Vec::new() } else { search(field.field_type.children(), id)? };
                path.insert(0, field);
                Some(path)
            })
        }
        search(&self.fields, id)
    }

    /// The names of [`Schema::path`], joined by dots.
    pub fn name_of(&self, id: i32) -> Option<String> {
        Some(Vec::from_iter(self.path(id)?.iter().map(|field| field.name.as_str())).join("."))
    }

    pub fn highest_id(&self) -> i32 {
        self.all_fields().map(|field| field.id).max().unwrap_or(0)
    }
}
