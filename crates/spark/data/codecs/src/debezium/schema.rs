//! Connect's schemas, from their forms in JSON and in Avro, and what the names of Debezium's types mean.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructField};
use andiron_values::datetime::{Zone, parse_date, parse_parts};

use super::value::{DAY_NS, SECOND_NS, Value, decimal_text, time_text};

/// Named types of Avro can multiply a schema's size.
const TYPES_MAX: usize = 20_000;

/// What Debezium writes for PostgreSQL's `infinity` and `-infinity`: numbers of any unit, and the beginnings of texts.
const INFINITIES: [([i64; 3], [&str; 3]); 2] = [
    ([i64::MAX, 9_223_372_036_825_200_000, 2_146_033_979], ["infinity", "+292278994-08-16", "+5877611-06-21"]),
    ([i64::MIN, -9_223_372_036_832_400_000, -2_147_472_691], ["-infinity", "-292275055-05-16", "-5877611-06-22"]),
];

/// The last and the first day of the years 1 to 9999, which stand for infinity.
const LAST_DAY: i32 = 2_932_896;
const FIRST_DAY: i32 = -719_162;

#[derive(Debug)]
pub(super) struct Schema {
    pub(super) kind: Kind,
    logical: Option<Logical>,
    /// The number of types in it.
    size: usize,
}

#[derive(Debug)]
pub(super) enum Kind {
    Null,
    Scalar(SparkType),
    Array(Arc<Schema>),
    /// Its keys become strings.
    Map(Arc<Schema>),
    Struct(Vec<(String, Arc<Schema>)>),
    /// Avro's union of null and another type.
    Optional {
        null_index: i64,
        of: Arc<Schema>,
    },
}

#[derive(Debug, Clone, Copy)]
enum Logical {
    Decimal {
        precision: Option<i64>,
        scale: i64,
    },
    VariableDecimal,
    Date,
    Time {
        unit_ns: i128,
    },
    /// A number of units, or text.
    Timestamp {
        unit_ns: i128,
        has_zone: bool,
    },
}

impl Logical {
    fn named(name: Option<&str>, parameters: Option<&Value>) -> Option<Self> {
        let parameter = |name| parameters?.integer(name);
        let prefixes = ["io.debezium.time.", "io.debezium.data.", "org.apache.kafka.connect.data."];
        let name = prefixes.iter().find_map(|prefix| name?.strip_prefix(prefix))?;
        Some(match name {
            "Decimal" => {
                Self::Decimal { precision: parameter("connect.decimal.precision"), scale: parameter("scale")? }
            }
            "VariableScaleDecimal" => Self::VariableDecimal,
            "Date" | "IsoDate" => Self::Date,
            "Time" | "IsoTime" => Self::Time { unit_ns: 1_000_000 },
            "MicroTime" => Self::Time { unit_ns: 1000 },
            "NanoTime" => Self::Time { unit_ns: 1 },
            "Timestamp" | "IsoTimestamp" => Self::Timestamp { unit_ns: 1_000_000, has_zone: false },
            "MicroTimestamp" => Self::Timestamp { unit_ns: 1000, has_zone: false },
            "NanoTimestamp" => Self::Timestamp { unit_ns: 1, has_zone: false },
            "ZonedTimestamp" => Self::Timestamp { unit_ns: 1, has_zone: true },
            _ => return None,
        })
    }
}

fn scalar(name: &str) -> Option<Kind> {
    Some(Kind::Scalar(match name {
        "null" => return Some(Kind::Null),
        "boolean" => SparkType::Boolean,
        "int8" => SparkType::Byte,
        "int16" => SparkType::Short,
        "int32" | "int" => SparkType::Integer,
        "int64" | "long" => SparkType::Long,
        "float" => SparkType::Float,
        "double" => SparkType::Double,
        "string" => SparkType::String,
        "bytes" => SparkType::Binary,
        _ => return None,
    }))
}

impl Schema {
    fn new(kind: Kind, logical: Option<Logical>) -> Option<Arc<Self>> {
        let size = 1 + match &kind {
            Kind::Null | Kind::Scalar(_) => 0,
            Kind::Array(of) | Kind::Map(of) | Kind::Optional { of, .. } => of.size,
            Kind::Struct(fields) => fields.iter().map(|(_, of)| of.size).sum(),
        };
        (size <= TYPES_MAX).then(|| Arc::new(Self { kind, logical, size }))
    }

    /// The schema that Connect's JSON converter puts before a payload.
    pub(super) fn of_json(json: &Value) -> Option<Arc<Self>> {
        let kind = match (json.text("type")?, json.get("fields")) {
            ("struct", Some(Value::List(fields))) => {
                let field = |field: &Value| Some((field.text("field")?.to_owned(), Self::of_json(field)?));
                Kind::Struct(fields.iter().map(field).collect::<Option<_>>()?)
            }
            ("array", _) => Kind::Array(Self::of_json(json.get("items")?)?),
            ("map", _) => Kind::Map(Self::of_json(json.get("values")?)?),
            (name, _) => scalar(name)?,
        };
        Self::new(kind, Logical::named(json.text("name"), json.get("parameters")))
    }

    /// The schema that a converter to Avro has registered. `named` collects the records by their full names.
    pub(super) fn of_avro(json: &Value, namespace: &str, named: &mut HashMap<String, Arc<Self>>) -> Option<Arc<Self>> {
        let full = |namespace: &str, name: &str| match name.contains('.') || namespace.is_empty() {
            true => name.to_owned(),
            false => format!("{namespace}.{name}"),
        };
        let mut name = None;
        let kind = match (json, json.text("type"), json.get("fields")) {
            (Value::Text(name), ..) => match scalar(name) {
                Some(kind) => kind,
                None => return named.get(&full(namespace, name)).cloned(),
            },
            (Value::List(branches), ..) if branches.len() == 2 => {
                let null = branches.iter().position(|branch| matches!(branch, Value::Text(name) if name == "null"))?;
                Kind::Optional { null_index: null as i64, of: Self::of_avro(&branches[1 - null], namespace, named)? }
            }
            (_, Some("record"), Some(Value::List(fields))) => {
                let name = name.insert(full(json.text("namespace").unwrap_or(namespace), json.text("name")?));
                let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
                let field =
                    |it: &Value| Some((it.text("name")?.to_owned(), Self::of_avro(it.get("type")?, namespace, named)?));
                Kind::Struct(fields.iter().map(field).collect::<Option<_>>()?)
            }
            (_, Some("array"), _) => Kind::Array(Self::of_avro(json.get("items")?, namespace, named)?),
            (_, Some("map"), _) => Kind::Map(Self::of_avro(json.get("values")?, namespace, named)?),
            (_, Some("int"), _) => {
                scalar(json.text("connect.type").filter(|it| matches!(*it, "int8" | "int16")).unwrap_or("int"))?
            }
            (_, of, _) => scalar(of?)?,
        };
        let logical = Logical::named(json.text("connect.name").or(name.as_deref()), json.get("connect.parameters"));
        let schema = Self::new(kind, logical)?;
        named.extend(name.map(|name| (name, Arc::clone(&schema))));
        Some(schema)
    }

    /// The fields of a struct that may be optional.
    pub(super) fn fields(&self) -> &[(String, Arc<Self>)] {
        match &self.kind {
            Kind::Struct(fields) => fields,
            Kind::Optional { of, .. } => of.fields(),
            _ => &[],
        }
    }

    pub(super) fn field(&self, name: &str) -> Option<&Arc<Self>> {
        self.fields().iter().find(|(own, _)| own == name).map(|(_, of)| of)
    }

    /// The type of a column for all its values. Numbers that no DECIMAL is sure to hold are text.
    pub(super) fn spark_type(&self) -> SparkType {
        match (self.logical, &self.kind) {
            (Some(Logical::Decimal { precision, scale }), _) => match precision.unwrap_or(38).max(scale) {
                precision @ 1..=38 if scale >= 0 => {
                    SparkType::Decimal { precision: precision as u8, scale: scale as i8 }
                }
                _ => SparkType::String,
            },
            (Some(Logical::VariableDecimal | Logical::Time { .. }), _) | (None, Kind::Null) => SparkType::String,
            (Some(Logical::Date), _) => SparkType::Date,
            (Some(Logical::Timestamp { has_zone: true, .. }), _) => SparkType::Timestamp,
            (Some(Logical::Timestamp { .. }), _) => SparkType::TimestampNtz,
            (None, Kind::Scalar(of)) => of.clone(),
            (None, Kind::Optional { of, .. }) => of.spark_type(),
            (None, Kind::Array(of)) => SparkType::array(of.spark_type(), true),
            (None, Kind::Map(of)) => SparkType::map(SparkType::String, of.spark_type(), true),
            // Parquet cannot store a struct without fields.
            (None, Kind::Struct(fields)) if fields.is_empty() => SparkType::String,
            (None, Kind::Struct(fields)) => {
                SparkType::structure(fields.iter().map(|(name, of)| StructField::new(name, of.spark_type(), true)))
            }
        }
    }

    /// Whether the value is a timestamp with a fraction of a microsecond, which only text can hold.
    pub(super) fn has_nanoseconds(&self, value: &Value) -> bool {
        match (self.logical, &self.kind) {
            (_, Kind::Optional { of, .. }) => of.has_nanoseconds(value),
            (Some(Logical::Timestamp { unit_ns, has_zone }), _) => {
                matches!(timestamp(value, unit_ns, has_zone), Some(Value::Timestamp { ns, .. }) if ns % 1000 != 0)
            }
            _ => false,
        }
    }

    /// What a value of JSON or Avro stands for. None if it is not of this schema.
    pub(super) fn meaning(&self, value: Value) -> Option<Value> {
        use SparkType::{Binary, Boolean, Byte, Double, Float, Integer, Long, Short};
        Some(match (self.logical, &self.kind, value) {
            (_, _, Value::Null) => Value::Null,
            (_, Kind::Optional { of, .. }, value) => of.meaning(value)?,
            (Some(Logical::Decimal { .. }), _, number @ (Value::Int(_) | Value::Number(_))) => number,
            (Some(Logical::Decimal { scale, .. }), _, value) => Value::Number(decimal_text(&value.bytes()?, scale)?),
            (Some(Logical::VariableDecimal), _, value) => variable_decimal(&value)?,
            (Some(Logical::Date), _, value) => date(&value)?,
            (Some(Logical::Time { unit_ns }), _, Value::Int(units)) => {
                Value::Text(time_text(i128::from(units) * unit_ns))
            }
            (Some(Logical::Time { .. }), _, Value::Text(text)) => Value::Text(text.trim_end_matches('Z').to_owned()),
            (Some(Logical::Timestamp { unit_ns, has_zone }), _, value) => timestamp(&value, unit_ns, has_zone)?,
            (None, Kind::Scalar(Boolean), value @ Value::Bool(_))
            | (None, Kind::Scalar(Byte | Short | Integer | Long | Float | Double), value @ Value::Int(_))
            | (None, Kind::Scalar(Float | Double), value @ Value::Float(_))
            | (None, Kind::Scalar(SparkType::String), value @ Value::Text(_)) => value,
            (None, Kind::Scalar(Float), Value::Number(text) | Value::Text(text)) => {
                Value::Float(text.parse::<f32>().ok()?.into())
            }
            (None, Kind::Scalar(Double), Value::Number(text) | Value::Text(text)) => Value::Float(text.parse().ok()?),
            (None, Kind::Scalar(Binary), value) => Value::Bytes(value.bytes()?),
            (None, Kind::Array(of), Value::List(values)) => {
                Value::List(values.into_iter().map(|value| of.meaning(value)).collect::<Option<_>>()?)
            }
            // JSON has a list of pairs for a map whose keys are no strings, as in a sparse vector.
            (None, Kind::Map(of), Value::List(pairs)) => {
                let entry = |pair| {
                    let Value::List(pair) = pair else { return None };
                    let [Value::Int(key), value] = <[Value; 2]>::try_from(pair).ok()? else { return None };
                    Some((key.to_string(), of.meaning(value)?))
                };
                Value::Object(pairs.into_iter().map(entry).collect::<Option<_>>()?)
            }
            (None, kind @ (Kind::Map(_) | Kind::Struct(_)), Value::Object(entries)) => {
                let entry = |(name, value): (String, Value)| {
                    let value = if let Kind::Map(of) = kind { of } else { self.field(&name)? }.meaning(value)?;
                    Some((name, value))
                };
                Value::Object(entries.into_iter().map(entry).collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }
}

/// A struct of `scale` and `value`.
pub(super) fn variable_decimal(value: &Value) -> Option<Value> {
    Some(Value::Number(decimal_text(&value.get("value")?.bytes()?, value.integer("scale")?)?))
}

/// Some(true) for infinity, and Some(false) for negative infinity. The last of the numbers is one of days.
fn infinity(value: &Value, is_date: bool) -> Option<bool> {
    let matches = |(numbers, texts): &([i64; 3], [&str; 3])| match value {
        Value::Int(number) => numbers[..2 + usize::from(is_date)].contains(number),
        Value::Text(text) => texts.iter().any(|start| text.starts_with(start)),
        _ => false,
    };
    INFINITIES.iter().position(matches).map(|at| at == 0)
}

/// Days, or text such as `2024-01-31Z`.
pub(super) fn date(value: &Value) -> Option<Value> {
    Some(Value::Date(match (infinity(value, true), value) {
        (Some(true), _) => LAST_DAY,
        (Some(false), _) => FIRST_DAY,
        (None, Value::Int(days)) => i32::try_from(*days).ok()?,
        (None, Value::Text(text)) if text.matches('-').count() >= 2 && !text.contains([' ', 'T']) => {
            parse_date(text.trim_end_matches('Z'))?
        }
        _ => return None,
    }))
}

/// Units since 1970, or text. Debezium writes a local time with the zone Z.
pub(super) fn timestamp(value: &Value, unit_ns: i128, has_zone: bool) -> Option<Value> {
    let ns = match (infinity(value, false), value) {
        (Some(true), _) => i128::from(LAST_DAY + 1) * DAY_NS - 1000,
        (Some(false), _) => i128::from(FIRST_DAY) * DAY_NS,
        (None, Value::Int(units)) => i128::from(*units) * unit_ns,
        (None, Value::Text(text)) if text.contains(':') => {
            let (local_us, zone) = parse_parts(text)?;
            let us = if has_zone { zone?.to_utc(local_us) } else { zone.unwrap_or(Zone::UTC).to_utc(local_us) };
            let fraction = text.split_once('.').map_or("", |(_, rest)| rest);
            let digits = fraction.bytes().take_while(u8::is_ascii_digit).chain(std::iter::repeat(b'0')).take(9);
            let fraction_ns = digits.fold(0, |high, digit| high * 10 + i128::from(digit - b'0'));
            (has_zone || us == local_us)
                .then_some((i128::from(us) * 1000).div_euclid(SECOND_NS) * SECOND_NS + fraction_ns)?
        }
        _ => return None,
    };
    Some(Value::Timestamp { ns, has_zone })
}
