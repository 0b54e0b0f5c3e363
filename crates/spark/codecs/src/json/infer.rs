//! The schema of records by their values: fields in the order of their names, the common type of all their values, and the
//! column for corrupt records if there are any.

use std::collections::BTreeMap;

use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_values::{Options, SparkError};
use simd_json::{Buffers, Tape};

use super::lenient;
use super::options::JsonReadOptions;
use super::reader::PADDING_BYTES;
use super::records::text_of;
use super::tape::{TapeNode, Token};
use crate::csv::number::whole_digits;
use crate::parse_mode::{ParseMode, malformed};

/// What the schema is made of besides the records.
#[derive(Debug, Clone)]
pub struct InferRules {
    /// How text becomes values.
    pub options: JsonReadOptions,
    /// What is done with records that are none.
    pub mode: ParseMode,
    prefers_decimal: bool,
    infer_timestamp: bool,
    drop_all_null: bool,
}

impl InferRules {
    /// What the user gave.
    pub fn parse(options: &Options, read: JsonReadOptions) -> Result<Self, SparkError> {
        let flag = |key: &str| Ok::<bool, SparkError>(options.bool(key)?.unwrap_or(false));
        Ok(Self {
            options: read,
            mode: ParseMode::parse(options),
            prefers_decimal: flag("prefersDecimal")?,
            infer_timestamp: flag("inferTimestamp")?,
            drop_all_null: flag("dropFieldIfAllNull")?,
        })
    }
}

/// The type of the values seen so far.
#[derive(Debug, Clone, PartialEq)]
enum Shape {
    Null,
    Boolean,
    Long,
    Double,
    Decimal(u8, i8),
    Timestamp,
    Text,
    List(Box<Shape>),
    Struct(BTreeMap<String, Shape>),
}

impl Shape {
    /// Takes a value into account; what is known already costs no new memory.
    fn see<N: TapeNode>(&mut self, tape: &[N], at: usize, rules: &InferRules) {
        let seen = match tape[at].token() {
            // Spark takes an empty string for a missing value of any type.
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
            Token::Text(text) if rules.infer_timestamp && rules.options.times.is_timestamp(text) => Self::Timestamp,
            Token::Text(_) => Self::Text,
            _ if rules.options.primitives_as_string => Self::Text,
            Token::Bool(_) => Self::Boolean,
            Token::Int(_) => Self::Long,
            Token::UInt(value) => Self::number(&value.to_string(), rules),
            Token::Float(_) => Self::Double,
            Token::Number(text) => Self::number(text, rules),
        };
        if *self != seen {
            *self = std::mem::replace(self, Self::Null).with(seen);
        }
    }

    /// A number that is no `bigint`.
    fn number(text: &str, rules: &InferRules) -> Self {
        let is_whole = text.bytes().all(|b| b.is_ascii_digit() || b == b'-');
        if is_whole || rules.prefers_decimal {
            if let Some(precision) = whole_digits(text) {
                return Self::Decimal(precision, 0);
            }
            if let Some((before, behind)) = text.split_once('.')
                && !text.contains(['e', 'E'])
            {
                let digits = before.trim_start_matches(['-', '0']).len() + behind.len();
                if let (Ok(digits), Ok(scale)) = (u8::try_from(digits), i8::try_from(behind.len()))
                    && digits <= 38
                {
                    return Self::Decimal(digits.max(scale.unsigned_abs()), scale);
                }
            }
        }
        Self::Double
    }

    /// The common type of two, neither of which has others in it.
    fn with(self, other: Self) -> Self {
        match (self, other) {
            (Self::Null, other) | (other, Self::Null) => other,
            (a, b) if a == b => a,
            (Self::Long | Self::Decimal(..), Self::Double) | (Self::Double, Self::Long | Self::Decimal(..)) => {
                Self::Double
            }
            (Self::Long, Self::Decimal(p, s)) | (Self::Decimal(p, s), Self::Long) => {
                Self::Decimal(p, s).with(Self::Decimal(20, 0))
            }
            (Self::Decimal(p1, s1), Self::Decimal(p2, s2)) => {
                let scale = s1.max(s2);
                let whole = (i16::from(p1) - i16::from(s1)).max(i16::from(p2) - i16::from(s2));
                match u8::try_from(whole + i16::from(scale)) {
                    Ok(precision) if precision <= 38 => Self::Decimal(precision, scale),
                    _ => Self::Double,
                }
            }
            _ => Self::Text,
        }
    }

    /// The type of a column; none for one that is left out.
    fn data_type(self, rules: &InferRules) -> Option<SparkType> {
        Some(match self {
            Self::Null if rules.drop_all_null => return None,
            Self::Null | Self::Text => SparkType::String,
            Self::Boolean => SparkType::Boolean,
            Self::Long => SparkType::Long,
            Self::Double => SparkType::Double,
            Self::Decimal(precision, scale) => SparkType::Decimal { precision, scale },
            Self::Timestamp => SparkType::Timestamp,
            Self::List(element) => SparkType::array(element.data_type(rules)?, true),
            Self::Struct(fields) => {
                let fields = struct_type(fields, rules);
                // An object without any field is no column.
                if fields.fields.is_empty() {
                    return None;
                }
                SparkType::Struct(fields)
            }
        })
    }
}

fn struct_type(fields: BTreeMap<String, Shape>, rules: &InferRules) -> StructType {
    let fields = fields.into_iter().filter(|(name, _)| !name.is_empty());
    let fields = fields.filter_map(|(name, shape)| Some(StructField::new(name, shape.data_type(rules)?, true)));
    StructType { fields: fields.collect() }
}

/// Takes an object, or each object of a list, into account; false if it is neither.
fn see_record<N: TapeNode>(root: &mut Shape, tape: &[N], rules: &InferRules) -> bool {
    match tape.first().map(TapeNode::token) {
        Some(Token::Object(_)) => root.see(tape, 0, rules),
        Some(Token::Array(len)) => {
            let mut next = 1;
            for _ in 0..len {
                match tape[next].token() {
                    Token::Object(_) => root.see(tape, next, rules),
                    Token::Null => {}
                    _ => return false,
                }
                next += tape[next].size();
            }
        }
        Some(Token::Null) => {}
        _ => return false,
    }
    true
}

/// The type of one value.
pub fn type_of<N: TapeNode>(tape: &[N], rules: &InferRules) -> Option<SparkType> {
    let mut shape = Shape::Null;
    shape.see(tape, 0, rules);
    shape.data_type(rules)
}

/// Collects the schema of records.
pub struct Inference<'r> {
    rules: &'r InferRules,
    /// Always a struct.
    root: Shape,
    buffers: Buffers,
    copy: Vec<u8>,
    spare: Tape<'static>,
}

impl<'r> Inference<'r> {
    /// Nothing is known yet.
    pub fn new(rules: &'r InferRules) -> Self {
        Self {
            rules,
            root: Shape::Struct(BTreeMap::new()),
            buffers: Buffers::new(1024),
            copy: Vec::new(),
            spare: Tape(Vec::new()),
        }
    }

    /// Takes a record into account.
    pub fn see(&mut self, record: &[u8]) -> Result<(), SparkError> {
        if record.iter().all(u8::is_ascii_whitespace) {
            return Ok(());
        }
        let mut done = false;
        let mut is_record = false;
        if !self.rules.prefers_decimal {
            self.copy.clear();
            self.copy.extend_from_slice(record);
            self.copy.resize(record.len() + PADDING_BYTES, b' ');
            let mut tape: Tape<'_> = std::mem::replace(&mut self.spare, Tape(Vec::new())).reset();
            if simd_json::fill_tape_padded(&mut self.copy, record.len(), &mut self.buffers, &mut tape).is_ok() {
                is_record = see_record(&mut self.root, &tape.0, self.rules);
                done = true;
            }
            self.spare = tape.reset();
        }
        if !done {
            let text = text_of(record);
            let tape = text.as_deref().and_then(|text| lenient::parse(text, &self.rules.options));
            is_record = tape.is_some_and(|tape| see_record(&mut self.root, &tape, self.rules));
        }
        if is_record {
            return Ok(());
        }
        match self.rules.mode {
            ParseMode::Permissive => {
                if let Shape::Struct(fields) = &mut self.root {
                    fields.entry(self.rules.options.corrupt_record_column.clone()).or_insert(Shape::Text);
                }
            }
            ParseMode::DropMalformed => {}
            ParseMode::FailFast => return Err(malformed(&String::from_utf8_lossy(record))),
        }
        Ok(())
    }

    /// The schema.
    pub fn finish(self) -> StructType {
        match self.root {
            Shape::Struct(fields) => struct_type(fields, self.rules),
            _ => StructType { fields: Vec::new() },
        }
    }
}
