//! Schema inference for JSON. Fields are sorted by name and get the common type of their values. The corrupt record
//! column is added if any record is malformed.

use std::collections::BTreeMap;

use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_values::{Options, SparkError};

use super::lenient;
use super::options::JsonReadOptions;
use super::strict::StrictParser;
use super::tape::{TapeNode, Token};
use crate::csv::number::precision_and_scale;
use crate::options::json_read;
use crate::parse_mode::{ParseMode, malformed};

/// The options of schema inference.
#[derive(Debug, Clone)]
pub struct InferRules {
    pub options: JsonReadOptions,
    pub mode: ParseMode,
    prefers_decimal: bool,
    infer_timestamp: bool,
    drop_all_null: bool,
}

impl InferRules {
    pub fn parse(options: &Options, read: JsonReadOptions) -> Result<Self, SparkError> {
        Ok(Self {
            options: read,
            mode: ParseMode::parse(options),
            prefers_decimal: options.value(json_read::PREFERS_DECIMAL)?,
            infer_timestamp: options.value(json_read::INFER_TIMESTAMP)?,
            drop_all_null: options.value(json_read::DROP_FIELD_IF_ALL_NULL)?,
        })
    }
}

/// The type of the values seen so far.
#[derive(Debug, Clone, PartialEq)]
enum Inferred {
    Null,
    Boolean,
    Long,
    Double,
    Decimal(u8, i8),
    Timestamp { has_zone: bool },
    Text,
    List(Box<Inferred>),
    Struct(BTreeMap<String, Inferred>),
}

impl Inferred {
    /// Merges in the type of a value. Allocates only if the type changes.
    fn see<N: TapeNode>(&mut self, tape: &[N], at: usize, rules: &InferRules) {
        let seen = match tape[at].token() {
            // Spark treats an empty string as a missing value of any type.
            Token::Null | Token::Text("") => return,
            Token::Array(len) => {
                if *self == Self::Null {
                    *self = Self::List(Box::new(Self::Null));
                }
                let Self::List(element) = self else { return *self = Self::Text };
                let mut next = at + 1;
                for _ in 0..len {
                    element.see(tape, next, rules);
                    next += tape[next].size();
                }
                return;
            }
            Token::Object(len) => {
                if *self == Self::Null {
                    *self = Self::Struct(BTreeMap::new());
                }
                let Self::Struct(fields) = self else { return *self = Self::Text };
                let mut next = at + 1;
                for _ in 0..len {
                    if let Token::Text(name) = tape[next].token() {
                        match fields.get_mut(name) {
                            Some(field) => field.see(tape, next + 1, rules),
                            None => {
                                let mut field = Self::Null;
                                field.see(tape, next + 1, rules);
                                fields.insert(name.to_owned(), field);
                            }
                        }
                    }
                    next += 1 + tape[next + 1].size();
                }
                return;
            }
            Token::Text(text)
                if rules.prefers_decimal
                    && let Some(decimal) = Self::decimal_in_string(text) =>
            {
                decimal
            }
            Token::Text(text)
                if rules.infer_timestamp
                    && let Some(found) = rules.options.times.timestamp_type(text) =>
            {
                Self::Timestamp { has_zone: found == SparkType::Timestamp }
            }
            Token::Text(_) => Self::Text,
            _ if rules.options.primitives_as_string => Self::Text,
            Token::Bool(_) => Self::Boolean,
            Token::Int(_) => Self::Long,
            Token::UInt(value) => Self::number(&value.to_string(), rules),
            Token::Float(_) => Self::Double,
            Token::Number(text) => Self::number(text, rules),
        };

        if *self != seen {
            *self = std::mem::replace(self, Self::Null).common_type(seen);
        }
    }

    /// Returns the type of a number that is not a `bigint`.
    fn number(text: &str, rules: &InferRules) -> Self {
        let is_integer = text.bytes().all(|b| b.is_ascii_digit() || b == b'-');
        (is_integer || rules.prefers_decimal).then(|| Self::decimal(text)).flatten().unwrap_or(Self::Double)
    }

    /// Spark takes a string such as "0.001", whose scale exceeds its precision, for no decimal.
    fn decimal_in_string(text: &str) -> Option<Self> {
        let text = text.replace(',', "");
        precision_and_scale(&text)
            .filter(|(precision, scale)| *scale <= i64::from(*precision))
            .and_then(|_| Self::decimal(&text))
    }

    /// Returns the smallest decimal type that has all digits of the text.
    fn decimal(text: &str) -> Option<Self> {
        let (precision, scale) = precision_and_scale(text)?;
        let scale = i8::try_from(scale).ok().filter(|scale| (0..=38).contains(scale))?;
        Some(Self::Decimal(precision.max(scale.unsigned_abs()), scale))
    }

    /// Returns the common type of two scalar types.
    fn common_type(self, other: Self) -> Self {
        match (self, other) {
            (Self::Null, other) | (other, Self::Null) => other,
            (a, b) if a == b => a,
            (Self::Timestamp { .. }, Self::Timestamp { .. }) => Self::Timestamp { has_zone: true },
            (Self::Long | Self::Decimal(..), Self::Double) | (Self::Double, Self::Long | Self::Decimal(..)) => {
                Self::Double
            }
            (Self::Long, Self::Decimal(p, s)) | (Self::Decimal(p, s), Self::Long) => {
                Self::Decimal(p, s).common_type(Self::Decimal(20, 0))
            }
            (Self::Decimal(p1, s1), Self::Decimal(p2, s2)) => {
                let scale = s1.max(s2);
                let integer_digits = (i16::from(p1) - i16::from(s1)).max(i16::from(p2) - i16::from(s2));
                match u8::try_from(integer_digits + i16::from(scale)) {
                    Ok(precision) if precision <= 38 => Self::Decimal(precision, scale),
                    _ => Self::Double,
                }
            }
            _ => Self::Text,
        }
    }

    /// Returns the column type, or `None` if the column is dropped.
    fn data_type(self, rules: &InferRules) -> Option<SparkType> {
        Some(match self {
            Self::Null if rules.drop_all_null => return None,
            Self::Null | Self::Text => SparkType::String,
            Self::Boolean => SparkType::Boolean,
            Self::Long => SparkType::Long,
            Self::Double => SparkType::Double,
            Self::Decimal(precision, scale) => SparkType::Decimal { precision, scale },
            Self::Timestamp { has_zone: true } => SparkType::Timestamp,
            Self::Timestamp { has_zone: false } => SparkType::TimestampNtz,
            Self::List(element) => SparkType::array(element.data_type(rules)?, true),
            Self::Struct(fields) => {
                let fields = struct_type(fields, rules);
                // An object that never has a field is dropped.
                if fields.fields.is_empty() {
                    return None;
                }
                SparkType::Struct(fields)
            }
        })
    }
}

fn struct_type(fields: BTreeMap<String, Inferred>, rules: &InferRules) -> StructType {
    let fields = fields.into_iter().filter(|(name, _)| !name.is_empty());
    let fields = fields.filter_map(|(name, shape)| Some(StructField::new(name, shape.data_type(rules)?, true)));
    StructType { fields: fields.collect() }
}

/// Merges in an object, or the objects within arrays. Returns false, and merges nothing, if the record is malformed.
fn merge_record<N: TapeNode>(root: &mut Inferred, tape: &[N], rules: &InferRules) -> bool {
    match tape.first().map(TapeNode::token) {
        None => return false,
        Some(Token::Object(_)) => {
            root.see(tape, 0, rules);
            return true;
        }
        Some(_) => {}
    }

    // The values at one depth must be all objects or all arrays.
    let mut values = vec![0];
    loop {
        values.retain(|at| !matches!(tape[*at].token(), Token::Null | Token::Text("")));
        if values.iter().all(|at| matches!(tape[*at].token(), Token::Object(_))) {
            values.into_iter().for_each(|at| root.see(tape, at, rules));
            return true;
        }
        for at in std::mem::take(&mut values) {
            let Token::Array(len) = tape[at].token() else { return false };
            let mut next = at + 1;
            for _ in 0..len {
                values.push(next);
                next += tape[next].size();
            }
        }
    }
}

/// Infers the type of one value.
pub fn type_of<N: TapeNode>(tape: &[N], rules: &InferRules) -> Option<SparkType> {
    let mut shape = Inferred::Null;
    shape.see(tape, 0, rules);
    shape.data_type(rules)
}

/// Infers the schema of a sequence of records.
pub struct Inference<'r> {
    rules: &'r InferRules,
    /// Always a struct.
    root: Inferred,
    strict: StrictParser,
}

impl<'r> Inference<'r> {
    pub fn new(rules: &'r InferRules) -> Self {
        Self { rules, root: Inferred::Struct(BTreeMap::new()), strict: StrictParser::new() }
    }

    /// Merges a record into the schema.
    pub fn see(&mut self, record: &[u8]) -> Result<(), SparkError> {
        if record.iter().all(u8::is_ascii_whitespace) {
            return Ok(());
        }

        let Self { rules, root, strict } = self;
        let is_valid =
            if rules.prefers_decimal { None } else { strict.parse(record, |tape| merge_record(root, tape, rules)) };
        let is_valid = is_valid.unwrap_or_else(|| {
            let text = andiron_text::decode_json(record);
            let tape = text.as_deref().and_then(|text| lenient::parse(text, &rules.options));
            tape.is_some_and(|tape| merge_record(root, &tape, rules))
        });
        if is_valid {
            return Ok(());
        }

        match self.rules.mode {
            ParseMode::Permissive => {
                if let Inferred::Struct(fields) = &mut self.root {
                    fields.entry(self.rules.options.corrupt_record_column.clone()).or_insert(Inferred::Text);
                }
            }
            ParseMode::DropMalformed => {}
            ParseMode::FailFast => return Err(malformed(&String::from_utf8_lossy(record))),
        }
        Ok(())
    }

    pub fn finish(self) -> StructType {
        match self.root {
            Inferred::Struct(fields) => struct_type(fields, self.rules),
            _ => StructType { fields: Vec::new() },
        }
    }
}
