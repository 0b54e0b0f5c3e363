//! Plans the conversion of records from a writer's schema to a reader's. Avro's schema resolution is applied once, not
//! for each record.

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_schemas::avro::{DataField, DataKind, DataSchema, Logical};
use andiron_values::{SparkError, types};

use super::names::{RecordNames, SchemaPair};
use super::types::{Shape, described, member_name, name_of, value_branches};
use crate::records::TYPE_DEPTH_MAX;

/// The maximum number of steps for a pair of schemas. Unions on both sides multiply the number.
const STEPS_MAX: usize = 200_000;

const MICROSECOND_NS: i64 = 1000;
const MILLISECOND_NS: i64 = 1_000_000;
const SECOND_NS: i64 = 1_000_000_000;
const DAY_NS: i64 = 86_400 * SECOND_NS;

/// How the next value of a record is decoded.
#[derive(Debug)]
pub enum Step {
    Null,
    Boolean,
    /// An int or long, multiplied by this factor to get the column's unit.
    Integer(i64),
    /// An int or long, divided by this divisor to get the column's unit.
    Divided(i64),
    Float,
    Double,
    /// A length-prefixed string or bytes.
    Bytes,
    Fixed(usize),
    /// A decimal with the size of its `fixed`, or `None` if it is length-prefixed.
    Decimal(Option<usize>),
    /// The same for a column with another precision or scale than the writer's.
    Rescaled(Option<usize>, Rescale),
    /// The text of each of the writer's symbols, or the error if the reader lacks it.
    Enum(Vec<Result<Box<[u8]>, Box<str>>>),
    Array(Box<Step>),
    Map(Box<Step>),
    Record(Vec<Part>),
    /// The step for each of the writer's branches.
    Union(Vec<Step>),
    /// Fills one field of a union's struct; the others are null.
    Member(usize, Box<Step>),
    /// Fails with this message, because the reader's schema cannot hold the value.
    Refuse(Box<str>),
}

/// How a field of a record is handled.
#[derive(Debug)]
pub enum Part {
    /// Decodes the field into the column with this index.
    Read(usize, Step),
    /// Skips the field, which has this type in the writer's schema.
    Skip(usize),
    /// The writer lacks the field, so the column gets the reader's default.
    Default(usize, Box<[u8]>, Step),
    /// Neither schema has the field, so the column gets null.
    Null(usize),
}

/// Converts a decimal to the scale of its column.
#[derive(Debug, Clone, Copy)]
pub struct Rescale {
    /// The writer's scale.
    pub from: u32,
    /// Whether digits may be lost. Spark rounds if a table's schema has a smaller scale than its files.
    pub(super) rounds: bool,
}

/// How two schemas and the type of the result are matched.
#[derive(Debug, Clone, Copy)]
pub struct Matching {
    pub shape: Shape,
    pub record_names: RecordNames,
    /// Applies to the fields of the result. The fields of two Avro schemas always match case-sensitively.
    pub case_sensitive: bool,
}

struct Planner<'a> {
    schemas: SchemaPair<'a>,
    matching: Matching,
    steps: usize,
    depth: usize,
}

impl Step {
    /// Plans how records of `writer` are read with the schema `reader`. `target` is the reader's Spark type, or a type
    /// that [`check_target`](super::check_target) accepts.
    pub fn new(
        writer: &DataSchema,
        reader: &DataSchema,
        matching: Matching,
        target: &SparkType,
    ) -> Result<Self, SparkError> {
        let schemas = SchemaPair { writer, reader, record_names: matching.record_names };
        Planner { schemas, matching, steps: 0, depth: 0 }.step(writer.root, reader.root, target)
    }
}

/// The unit and origin of a date or time.
#[derive(Debug, Clone, Copy)]
struct TimeUnit {
    length_ns: i64,
    /// Whether it counts from midnight instead of from 1970.
    is_time_of_day: bool,
}

impl TimeUnit {
    fn since_1970(length_ns: i64) -> Self {
        Self { length_ns, is_time_of_day: false }
    }

    fn of(logical: Option<Logical>) -> Option<Self> {
        Some(match logical? {
            Logical::Date => Self::since_1970(DAY_NS),
            Logical::TimestampMillis | Logical::LocalTimestampMillis => Self::since_1970(MILLISECOND_NS),
            Logical::TimestampMicros | Logical::LocalTimestampMicros => Self::since_1970(MICROSECOND_NS),
            Logical::TimestampNanos | Logical::LocalTimestampNanos => Self::since_1970(1),
            Logical::TimeMillis => Self { length_ns: MILLISECOND_NS, is_time_of_day: true },
            Logical::TimeMicros => Self { length_ns: MICROSECOND_NS, is_time_of_day: true },
            Logical::Decimal { .. } => return None,
        })
    }
}

impl Planner<'_> {
    fn step(&mut self, writer: usize, reader: usize, target: &SparkType) -> Result<Step, SparkError> {
        self.steps += 1;
        if self.steps > STEPS_MAX || self.depth > 2 * TYPE_DEPTH_MAX {
            return Err(SparkError::unsupported("Avro schemas that differ in so many ways"));
        }
        self.depth += 1;
        let step = self.pair(writer, reader, target);
        self.depth -= 1;
        step
    }

    fn refuse(&self, writer: usize, reader: usize, why: &str) -> Step {
        let (found, expected) = (name_of(self.schemas.writer, writer), name_of(self.schemas.reader, reader));
        Step::Refuse(format!("Found {found}, expecting {expected}{why}").into())
    }

    fn pair(&mut self, writer: usize, reader: usize, target: &SparkType) -> Result<Step, SparkError> {
        let SchemaPair { writer: writers, reader: readers, .. } = self.schemas;
        let (from, to) = (&writers.of(writer).kind, &readers.of(reader).kind);
        Ok(match (from, to, target) {
            (DataKind::Union(branches), ..) => {
                let steps = branches.iter().map(|branch| self.step(*branch, reader, target));
                Step::Union(steps.collect::<Result<_, _>>()?)
            }
            (_, DataKind::Union(branches), _) => self.union(writer, reader, branches, target)?,
            _ if !self.schemas.matches(writer, reader) => self.mismatch(writer, reader),

            (DataKind::Null, ..) => Step::Null,
            (DataKind::Boolean, ..) => Step::Boolean,
            (DataKind::Int | DataKind::Long, ..) => self.integer(writer, reader, target),
            (DataKind::Float, ..) => Step::Float,
            (DataKind::Double, ..) => Step::Double,
            (DataKind::Bytes | DataKind::String, ..) => self.bytes(writer, reader, None, target),
            (DataKind::Fixed { size, .. }, ..) => self.bytes(writer, reader, Some(*size), target),
            (DataKind::Enum { symbols, .. }, DataKind::Enum { name, symbols: known, default, .. }, _) => {
                let text = |symbol: &String| match (known.contains(symbol), default) {
                    (true, _) => Ok(symbol.as_bytes().into()),
                    (false, Some(default)) => Ok(default.as_bytes().into()),
                    (false, None) => Err(format!("No match for {symbol} in the enum {name}").into()),
                };
                Step::Enum(symbols.iter().map(text).collect())
            }

            (DataKind::Array(from), DataKind::Array(to), SparkType::Array { element, .. }) => {
                Step::Array(Box::new(self.step(*from, *to, element)?))
            }
            (DataKind::Map(from), DataKind::Map(to), SparkType::Map { value, .. }) => {
                Step::Map(Box::new(self.step(*from, *to, value)?))
            }
            (DataKind::Record { fields: from, .. }, DataKind::Record { fields: to, .. }, SparkType::Struct(of)) => {
                self.record(writer, reader, from, to, of)?
            }
            _ => self.refuse(writer, reader, ": the column has another type"),
        })
    }

    fn mismatch(&self, writer: usize, reader: usize) -> Step {
        let why = match (&self.schemas.writer.of(writer).kind, &self.schemas.reader.of(reader).kind) {
            (DataKind::Fixed { size, .. }, DataKind::Fixed { size: wanted, .. }) if size != wanted => {
                format!(": {size} bytes instead of {wanted}")
            }
            (DataKind::Record { .. }, DataKind::Record { .. }) => {
                ": records must have the same name, or the reader's must have the writer's as an alias".to_owned()
            }
            _ => String::new(),
        };
        self.refuse(writer, reader, &why)
    }

    /// Plans an int or long. The writer's logical type gives the unit; the reader's is used only if the writer has
    /// none.
    fn integer(&self, writer: usize, reader: usize, target: &SparkType) -> Step {
        let (from, to) = (self.schemas.writer.of(writer), self.schemas.reader.of(reader));
        let column = match target {
            SparkType::Timestamp | SparkType::TimestampNtz => Some(TimeUnit::since_1970(MICROSECOND_NS)),
            SparkType::Date => Some(TimeUnit::since_1970(DAY_NS)),
            // Spark stores microseconds; the engine keeps intervals of whole days in seconds.
            SparkType::DayTimeInterval { start: 0, end: 0 } => return Step::Divided(SECOND_NS / MICROSECOND_NS),
            _ => TimeUnit::of(to.logical),
        };
        let Some(column) = column else { return Step::Integer(1) };

        // Without any logical type, Spark reads an int as days and a long as milliseconds.
        let plain = TimeUnit::since_1970(if to.kind == DataKind::Int { DAY_NS } else { MILLISECOND_NS });
        let stored = TimeUnit::of(from.logical).or(TimeUnit::of(to.logical)).unwrap_or(plain);
        if stored.is_time_of_day != column.is_time_of_day {
            let (found, expected) = (described(self.schemas.writer, writer), described(self.schemas.reader, reader));
            Step::Refuse(format!("Found {found}, expecting {expected}").into())
        } else if stored.length_ns >= column.length_ns {
            Step::Integer(stored.length_ns / column.length_ns)
        } else {
            Step::Divided(column.length_ns / stored.length_ns)
        }
    }

    /// Plans a string, bytes or fixed. The scale of a decimal is the writer's, or the reader's if the writer has none.
    fn bytes(&self, writer: usize, reader: usize, size: Option<usize>, target: &SparkType) -> Step {
        let (from, to) = (self.schemas.writer.of(writer), self.schemas.reader.of(reader));
        let (
            Some(Logical::Decimal { precision: read_precision, scale: read_scale }),
            SparkType::Decimal { precision, scale },
        ) = (to.logical, target)
        else {
            return size.map_or(Step::Bytes, Step::Fixed);
        };
        let (stored_precision, stored_scale) = match from.logical {
            Some(Logical::Decimal { precision, scale }) => (precision, scale),
            _ if from.kind == DataKind::String && self.matching.record_names == RecordNames::Required => {
                return self.refuse(writer, reader, " with the digits of a decimal");
            }
            _ => (read_precision, read_scale),
        };

        if i64::from(stored_scale) == i64::from(*scale) && stored_precision <= u32::from(*precision) {
            return Step::Decimal(size);
        }
        Step::Rescaled(size, Rescale { from: stored_scale, rounds: i64::from(*scale) < i64::from(read_scale) })
    }

    fn record(
        &mut self,
        writer: usize,
        reader: usize,
        from: &[DataField],
        to: &[DataField],
        target: &StructType,
    ) -> Result<Step, SparkError> {
        // The column index for each of the reader's fields. An entry is taken when a part fills that column.
        let mut columns = vec![None; to.len()];
        let mut parts = Vec::with_capacity(to.len().max(from.len()));
        for (column, wanted) in target.fields.iter().enumerate() {
            let names = to.iter().map(|field| field.name.as_str());
            let found = types::position_by_name(names, &wanted.name, self.matching.case_sensitive)?;
            // If two column names differ only in case, the exact match gets the field.
            let is_own = |index: &usize| {
                let name = &to[*index].name;
                *name == wanted.name || target.fields.iter().all(|other| other.name != *name)
            };
            match found.filter(is_own) {
                Some(index) if columns[index].is_none() => columns[index] = Some(column),
                _ => parts.push(Part::Null(column)),
            }
        }

        for (field, index) in from.iter().zip(self.schemas.fields(writer, reader)) {
            parts.push(match index.and_then(|index| Some((&to[index], columns[index].take()?))) {
                Some((own, column)) => {
                    Part::Read(column, self.step(field.of, own.of, &target.fields[column].data_type)?)
                }
                None => Part::Skip(field.of),
            });
        }

        for (field, column) in to.iter().zip(columns) {
            let Some(column) = column else { continue };
            let Some(default) = &field.default else {
                return Ok(self.refuse(writer, reader, &format!(", missing required field {}", field.name)));
            };
            // A default is encoded with the reader's own schema.
            let mut own = Planner { schemas: SchemaPair { writer: self.schemas.reader, ..self.schemas }, ..*self };
            let step = own.step(field.of, field.of, &target.fields[column].data_type)?;
            self.steps = own.steps;
            parts.push(Part::Default(column, default.as_slice().into(), step));
        }
        Ok(Step::Record(parts))
    }

    fn union(
        &mut self,
        writer: usize,
        reader: usize,
        branches: &[usize],
        target: &SparkType,
    ) -> Result<Step, SparkError> {
        let Some(branch) = self.schemas.branch(writer, branches) else { return Ok(self.refuse(writer, reader, "")) };
        let members = value_branches(self.schemas.reader, branches);
        let Some(position) = members.iter().position(|member| *member == branch) else { return Ok(Step::Null) };
        let of = match target {
            SparkType::Struct(of) if members.len() > 1 => of,
            _ => return self.step(writer, branch, target),
        };

        let name = member_name(self.schemas.reader, branch, position, self.matching.shape);
        let is_complete = of.fields.len() == members.len();
        match if is_complete { Some(position) } else { of.fields.iter().position(|field| field.name == name) } {
            Some(column) => {
                Ok(Step::Member(column, Box::new(self.step(writer, branch, &of.fields[column].data_type)?)))
            }
            None => Ok(self.refuse(writer, reader, ": the record is within itself too often")),
        }
    }
}
