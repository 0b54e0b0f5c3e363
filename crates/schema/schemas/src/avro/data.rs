//! A schema as those see it who read and write data: every type with its place, defaults as data, and nothing of the text.

use super::from_json::Encoder;
use super::{AvroSchema, Field, Kind, Primitive, TypeId};
use crate::json::{Json, Members};

/// A schema. Types refer to one another by their place in `types`, in circles too.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct DataSchema {
    /// All types.
    pub types: Vec<DataType>,
    /// The type of the whole.
    pub root: usize,
    /// The schema as one text, with everything that it refers to.
    pub text: String,
}

/// One type.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct DataType {
    /// How it is written.
    pub kind: DataKind,
    /// What it means, if that is more than its kind says.
    pub logical: Option<Logical>,
}

/// How data of a type is written.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum DataKind {
    /// Nothing.
    Null,
    /// One byte.
    Boolean,
    /// A whole number of 32 bits.
    Int,
    /// A whole number of 64 bits.
    Long,
    /// Four bytes.
    Float,
    /// Eight bytes.
    Double,
    /// Bytes after their number.
    Bytes,
    /// Text after the number of its bytes.
    String,
    /// Elements in blocks.
    Array(usize),
    /// Keys and values in blocks.
    Map(usize),
    /// The number of a branch and its data.
    Union(Vec<usize>),
    /// The fields, one after the other.
    Record {
        /// The full name.
        name: String,
        /// Other full names.
        aliases: Vec<String>,
        /// In order.
        fields: Vec<DataField>,
    },
    /// The number of a symbol.
    Enum {
        /// The full name.
        name: String,
        /// Other full names.
        aliases: Vec<String>,
        /// In order.
        symbols: Vec<String>,
        /// What a reader takes for a symbol that it does not know.
        default: Option<String>,
    },
    /// So many bytes.
    Fixed {
        /// The full name.
        name: String,
        /// Other full names.
        aliases: Vec<String>,
        /// The number of bytes.
        size: usize,
    },
}

/// A field of a record.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct DataField {
    /// Its name.
    pub name: String,
    /// Names that it had.
    pub aliases: Vec<String>,
    /// The place of its type.
    pub of: usize,
    /// The default, written as data of the type.
    pub default: Option<Vec<u8>>,
}

/// A logical type that fits the kind it stands on; any other is ignored, as Java does.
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
    /// Milliseconds of a clock without a zone.
    LocalTimestampMillis,
    /// Microseconds of a clock without a zone.
    LocalTimestampMicros,
    /// Nanoseconds of a clock without a zone.
    LocalTimestampNanos,
    /// The digits of a number, most significant byte first.
    Decimal {
        /// How many digits.
        precision: u32,
        /// How many of them after the point.
        scale: u32,
    },
}

impl DataSchema {
    /// Parses a schema after those that it refers to, given with their names.
    pub fn parse(text: &str, references: &[(String, String)]) -> Result<DataSchema, String> {
        let schema = AvroSchema::parse(text, references, false)?;
        let mut defaults = Encoder::new(&schema);
        let types = (0..schema.types.len()).map(|id| data_type(&schema, id, &mut defaults)).collect();
        Ok(DataSchema { types, root: schema.root, text: schema.resolved() })
    }

    /// A type by its place.
    pub fn of(&self, id: usize) -> &DataType {
        &self.types[id]
    }
}

fn data_type(schema: &AvroSchema, id: TypeId, defaults: &mut Encoder<'_>) -> DataType {
    let of = &schema.types[id];
    let aliases = |named: &super::Named| named.aliases.iter().map(super::Name::full).collect();
    let kind = match &of.kind {
        // None is left after parsing.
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
    let word = props.get("logicalType")?.as_str()?;
    match (word, kind) {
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
                DataKind::Fixed { size, .. } => precision <= digits_of(*size),
                _ => true,
            };
            (precision > 0 && scale <= precision && fits).then_some(Logical::Decimal { precision, scale })
        }
        _ => None,
    }
}

/// Decimal digits that any number of so many bytes can have.
fn digits_of(size: usize) -> u32 {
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
    fn defaults_are_data() {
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
        // A record whose default needs itself has none.
        assert_eq!(defaults("\"R\"", "{}"), None);
        // The same with two ways to go on at every level.
        let two = r#"["R",{"type":"record","name":"S","fields":[{"name":"f","type":["R","S"],"default":{}}]}]"#;
        assert_eq!(defaults(two, "{}"), None);
    }

    #[test]
    fn logical_types_stand_on_their_kinds() {
        let of = |text: &str| DataSchema::parse(text, &[]).map(|s| s.of(s.root).logical).unwrap();
        let decimal = |kind: &str, rest: &str| of(&format!(r#"{{"type":{kind},"logicalType":"decimal"{rest}}}"#));
        assert_eq!(of(r#"{"type":"int","logicalType":"date"}"#), Some(Logical::Date));
        assert_eq!(of(r#"{"type":"long","logicalType":"date"}"#), None);
        assert_eq!(decimal("\"bytes\"", ",\"precision\":4"), Some(Logical::Decimal { precision: 4, scale: 0 }));
        assert_eq!(decimal("\"bytes\"", ",\"precision\":4,\"scale\":5"), None);
        assert_eq!(decimal("\"fixed\",\"name\":\"F\",\"size\":2", ",\"precision\":5"), None);
    }
}
