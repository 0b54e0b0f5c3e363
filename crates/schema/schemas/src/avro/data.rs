//! The view of a schema for encoders and decoders: types by index, with defaults in binary encoding.

use super::from_json::Encoder;
use super::{AvroSchema, Field, Kind, Primitive, TypeId};
use crate::json::{Json, Members};

/// A resolved schema. Types reference each other by their index in `types`, possibly in cycles.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct DataSchema {
    pub types: Vec<DataType>,
    /// The index of the top-level type.
    pub root: usize,
    /// The canonical text with the referenced schemas inlined.
    pub text: String,
}

/// An Avro type and its logical type.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct DataType {
    pub kind: DataKind,
    pub logical: Option<Logical>,
}

/// The underlying type, which determines the binary encoding.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum DataKind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    /// Holds the index of the item type.
    Array(usize),
    /// Holds the index of the value type.
    Map(usize),
    /// Holds the indexes of the branch types.
    Union(Vec<usize>),
    Record {
        /// The full name.
        name: String,
        /// Full names.
        aliases: Vec<String>,
        fields: Vec<DataField>,
    },
    Enum {
        /// The full name.
        name: String,
        /// Full names.
        aliases: Vec<String>,
        symbols: Vec<String>,
        /// The symbol that a reader substitutes for an unknown one.
        default: Option<String>,
    },
    Fixed {
        /// The full name.
        name: String,
        /// Full names.
        aliases: Vec<String>,
        /// The number of bytes.
        size: usize,
    },
}

/// A field of a record.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct DataField {
    pub name: String,
    pub aliases: Vec<String>,
    /// The index of the field's type.
    pub of: usize,
    /// The default in binary encoding.
    pub default: Option<Vec<u8>>,
}

/// A logical type. As in Java, one that does not match its underlying type is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Logical {
    /// Days since 1970.
    Date,
    /// Milliseconds of the day.
    TimeMillis,
    /// Microseconds of the day.
    TimeMicros,
    /// Milliseconds since 1970 in UTC.
    TimestampMillis,
    /// Microseconds since 1970 in UTC.
    TimestampMicros,
    /// Nanoseconds since 1970 in UTC.
    TimestampNanos,
    /// Milliseconds since 1970 in local time.
    LocalTimestampMillis,
    /// Microseconds since 1970 in local time.
    LocalTimestampMicros,
    /// Nanoseconds since 1970 in local time.
    LocalTimestampNanos,
    /// An unscaled value in big-endian two's complement.
    Decimal { precision: u32, scale: u32 },
}

impl DataSchema {
    /// Parses a schema. `references` are pairs of name and text in dependency order.
    pub fn parse(text: &str, references: &[(String, String)]) -> Result<DataSchema, String> {
        let schema = AvroSchema::parse(text, references, false)?;
        let mut defaults = Encoder::new(&schema);
        let types = (0..schema.types.len()).map(|id| data_type(&schema, id, &mut defaults)).collect();
        Ok(DataSchema { types, root: schema.root, text: schema.resolved() })
    }

    pub fn of(&self, id: usize) -> &DataType {
        &self.types[id]
    }
}

fn data_type(schema: &AvroSchema, id: TypeId, defaults: &mut Encoder<'_>) -> DataType {
    let of = &schema.types[id];
    let aliases = |named: &super::Named| named.aliases.iter().map(super::Name::full).collect();
    let kind = match &of.kind {
        // Parsing leaves no undefined types.
        Kind::Undefined(_) => DataKind::Null,
        Kind::Primitive(primitive) => match primitive {
            Primitive::Null => DataKind::Null,
            Primitive::Boolean => DataKind::Boolean,
            Primitive::Int => DataKind::Int,
            Primitive::Long => DataKind::Long,
            Primitive::Float => DataKind::Float,
            Primitive::Double => DataKind::Double,
            Primitive::Bytes => DataKind::Bytes,
            Primitive::String => DataKind::String,
        },
        Kind::Array(inner) => DataKind::Array(*inner),
        Kind::Map(inner) => DataKind::Map(*inner),
        Kind::Union(branches) => DataKind::Union(branches.clone()),
        Kind::Record { named, fields, .. } => DataKind::Record {
            name: named.name.full(),
            aliases: aliases(named),
            fields: fields.iter().map(|(name, field)| data_field(defaults, name, field)).collect(),
        },
        Kind::Enum { named, symbols, default } => DataKind::Enum {
            name: named.name.full(),
            aliases: aliases(named),
            symbols: symbols.iter().cloned().collect(),
            default: default.clone(),
        },
        Kind::Fixed { named, size } => DataKind::Fixed {
            name: named.name.full(),
            aliases: aliases(named),
            size: usize::try_from(*size).unwrap_or_default(),
        },
    };
    let logical = logical(&kind, &of.props);
    DataType { kind, logical }
}

fn data_field(defaults: &mut Encoder<'_>, name: &str, field: &Field) -> DataField {
    let default = field.default.as_ref().and_then(|default| defaults.default_of(field.of, default));
    DataField { name: name.to_owned(), aliases: field.aliases.clone(), of: field.of, default }
}

fn logical(kind: &DataKind, props: &Members) -> Option<Logical> {
    let name = props.get("logicalType")?.as_str()?;
    match (name, kind) {
        ("date", DataKind::Int) => Some(Logical::Date),
        ("time-millis", DataKind::Int) => Some(Logical::TimeMillis),
        ("time-micros", DataKind::Long) => Some(Logical::TimeMicros),
        ("timestamp-millis", DataKind::Long) => Some(Logical::TimestampMillis),
        ("timestamp-micros", DataKind::Long) => Some(Logical::TimestampMicros),
        ("timestamp-nanos", DataKind::Long) => Some(Logical::TimestampNanos),
        ("local-timestamp-millis", DataKind::Long) => Some(Logical::LocalTimestampMillis),
        ("local-timestamp-micros", DataKind::Long) => Some(Logical::LocalTimestampMicros),
        ("local-timestamp-nanos", DataKind::Long) => Some(Logical::LocalTimestampNanos),
        ("decimal", DataKind::Bytes | DataKind::Fixed { .. }) => {
            let precision = props.get("precision")?.as_int::<u32>()?;
            let scale = props.get("scale").map_or(Some(0), Json::as_int::<u32>)?;
            let fits = match kind {
                DataKind::Fixed { size, .. } => precision <= max_precision(*size),
                _ => true,
            };
            (precision > 0 && scale <= precision && fits).then_some(Logical::Decimal { precision, scale })
        }
        _ => None,
    }
}

/// The maximum decimal precision of a `fixed` of `size` bytes.
fn max_precision(size: usize) -> u32 {
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "small")]
    let digits = ((size.min(1 << 20) * 8).saturating_sub(1) as f64 * std::f64::consts::LOG10_2).floor() as u32;
    digits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defaults(of_type: &str, default: &str) -> Option<Vec<u8>> {
        let text =
            format!(r#"{{"type":"record","name":"R","fields":[{{"name":"f","type":{of_type},"default":{default}}}]}}"#);
        let schema = DataSchema::parse(&text, &[]).unwrap();
        let DataKind::Record { fields, .. } = &schema.of(schema.root).kind else { panic!("{text}") };
        fields[0].default.clone()
    }

    #[test]
    fn defaults_are_encoded_in_binary() {
        let e = r#"{"type":"enum","name":"E","symbols":["A","B"]}"#;
        for (of_type, default, data) in [
            ("\"int\"", "-3", &[5u8][..]),
            ("\"string\"", "\"ab\"", &[4, 97, 98]),
            ("\"bytes\"", "\"\\u00ff\"", &[2, 255]),
            ("[\"null\",\"long\"]", "null", &[0]),
            ("[\"null\",\"long\"]", "64", &[2, 128, 1]),
            (e, "\"B\"", &[2]),
            (r#"{"type":"array","items":"int"}"#, "[1]", &[2, 2, 0]),
            (r#"{"type":"map","values":"int"}"#, "{}", &[0]),
        ] {
            assert_eq!(defaults(of_type, default).as_deref(), Some(data), "{of_type} {default}");
        }
        assert_eq!(defaults("\"int\"", "\"x\""), None);
        // A default that depends on itself is dropped.
        assert_eq!(defaults("\"R\"", "{}"), None);
        // The same with two union branches at every level.
        let two = r#"["R",{"type":"record","name":"S","fields":[{"name":"f","type":["R","S"],"default":{}}]}]"#;
        assert_eq!(defaults(two, "{}"), None);
    }

    #[test]
    fn logical_types_require_their_underlying_type() {
        let of = |text: &str| DataSchema::parse(text, &[]).map(|s| s.of(s.root).logical).unwrap();
        let decimal = |kind: &str, rest: &str| of(&format!(r#"{{"type":{kind},"logicalType":"decimal"{rest}}}"#));
        assert_eq!(of(r#"{"type":"int","logicalType":"date"}"#), Some(Logical::Date));
        assert_eq!(of(r#"{"type":"long","logicalType":"date"}"#), None);
        assert_eq!(decimal("\"bytes\"", ",\"precision\":4"), Some(Logical::Decimal { precision: 4, scale: 0 }));
        assert_eq!(decimal("\"bytes\"", ",\"precision\":4,\"scale\":5"), None);
        assert_eq!(decimal("\"fixed\",\"name\":\"F\",\"size\":2", ",\"precision\":5"), None);
    }
}
