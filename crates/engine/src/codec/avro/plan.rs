//! How data of one schema becomes values of another: Avro's rules of resolution, applied once for all records.

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_registry::avro::{DataField, DataKind, DataSchema, Logical};

use super::super::TYPE_DEPTH_MAX;
use super::types::{Shape, UnionShape, joined, member_name, name_of};
use crate::SparkError;

/// Steps for one pair of schemas; unions on both sides multiply.
const STEPS_MAX: usize = 200_000;

/// What is done with the next value of a record.
#[derive(Debug)]
pub(crate) enum Step {
    Null,
    Boolean,
    /// A whole number, multiplied into the column's unit.
    Whole(i64),
    Float,
    Double,
    /// Bytes after their number, as text or bytes.
    Bytes,
    Fixed(usize),
    /// The digits of a number; none if their length comes first.
    Decimal(Option<usize>),
    /// The text for each symbol, or why there is none.
    Enum(Vec<Result<Box<[u8]>, Box<str>>>),
    Array(Box<Step>),
    Map(Box<Step>),
    Record(Vec<Part>),
    /// By the number of the branch.
    Union(Vec<Step>),
    /// A field of a struct that has a value; the others are null.
    Member(usize, Box<Step>),
    /// Data that the reader's schema has no place for.
    Refuse(Box<str>),
}

/// What is done with a field.
#[derive(Debug)]
pub(crate) enum Part {
    /// It goes to a column.
    Read(usize, Step),
    /// It is not read; the writer's type says how long it is.
    Skip(usize),
    /// The record has it not: the column gets the default.
    Default(usize, Box<[u8]>, Step),
}

struct Planner<'a> {
    writer: &'a DataSchema,
    reader: &'a DataSchema,
    shape: Shape,
    steps: usize,
    depth: usize,
}

impl Step {
    /// How records of `writer` become values as `reader` says, of the type that this schema has or with fewer fields.
    pub(crate) fn new(
        writer: &DataSchema,
        reader: &DataSchema,
        shape: Shape,
        target: &SparkType,
    ) -> Result<Self, SparkError> {
        let mut planner = Planner { writer, reader, shape, steps: 0, depth: 0 };
        planner.step(writer.root, reader.root, target)
    }
}

/// The part of a name behind its namespace.
fn short(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Whether the writer's name means the reader's type: by itself, by an alias, or in another namespace.
fn is_called(writer: &str, reader: &str, aliases: &[String]) -> bool {
    writer == reader || aliases.iter().any(|alias| alias == writer) || short(writer) == short(reader)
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
        let (found, expected) = (name_of(self.writer, writer), name_of(self.reader, reader));
        Step::Refuse(format!("Found {found}, expecting {expected}{why}").into())
    }

    fn pair(&mut self, writer: usize, reader: usize, target: &SparkType) -> Result<Step, SparkError> {
        let (writers, readers) = (self.writer, self.reader);
        let (from, to) = (writers.of(writer), readers.of(reader));
        if let DataKind::Union(branches) = &from.kind {
            let steps = branches.iter().map(|branch| self.step(*branch, reader, target));
            return Ok(Step::Union(steps.collect::<Result<_, _>>()?));
        }
        if let DataKind::Union(branches) = &to.kind {
            return self.union(writer, reader, branches, target);
        }
        let unit = match to.logical {
            Some(Logical::TimestampMillis | Logical::LocalTimestampMillis) => 1000,
            _ => 1,
        };
        let is_decimal = matches!(to.logical, Some(Logical::Decimal { .. }));
        Ok(match (&from.kind, &to.kind) {
            (DataKind::Null, DataKind::Null) => Step::Null,
            (DataKind::Boolean, DataKind::Boolean) => Step::Boolean,
            (DataKind::Int, DataKind::Int | DataKind::Long | DataKind::Float | DataKind::Double)
            | (DataKind::Long, DataKind::Long | DataKind::Float | DataKind::Double) => Step::Whole(unit),
            (DataKind::Float, DataKind::Float | DataKind::Double) => Step::Float,
            (DataKind::Double, DataKind::Double) => Step::Double,
            (DataKind::Bytes | DataKind::String, DataKind::Bytes) if is_decimal => Step::Decimal(None),
            (DataKind::Bytes | DataKind::String, DataKind::Bytes | DataKind::String) => Step::Bytes,
            (DataKind::Fixed { name, size, .. }, DataKind::Fixed { name: own, aliases, size: wanted }) => {
                if !is_called(name, own, aliases) {
                    self.refuse(writer, reader, "")
                } else if size != wanted {
                    self.refuse(writer, reader, &format!(": {size} bytes instead of {wanted}"))
                } else if is_decimal {
                    Step::Decimal(Some(*size))
                } else {
                    Step::Fixed(*size)
                }
            }
            (DataKind::Enum { name, symbols, .. }, DataKind::Enum { name: own, aliases, symbols: known, default })
                if is_called(name, own, aliases) =>
            {
                let text = |symbol: &String| match (known.contains(symbol), default) {
                    (true, _) => Ok(symbol.as_bytes().into()),
                    (false, Some(default)) => Ok(default.as_bytes().into()),
                    (false, None) => Err(format!("No match for {symbol} in the enum {own}").into()),
                };
                Step::Enum(symbols.iter().map(text).collect())
            }
            (DataKind::Array(from), DataKind::Array(to)) => match target {
                SparkType::Array { element, .. } => Step::Array(Box::new(self.step(*from, *to, element)?)),
                _ => return Err(SparkError::internal("an array of Avro that is none of Spark")),
            },
            (DataKind::Map(from), DataKind::Map(to)) => match target {
                SparkType::Map { value, .. } => Step::Map(Box::new(self.step(*from, *to, value)?)),
                _ => return Err(SparkError::internal("a map of Avro that is none of Spark")),
            },
            (DataKind::Record { fields: from, .. }, DataKind::Record { fields: to, .. }) => match target {
                SparkType::Struct(of) => self.record(writer, reader, from, to, of)?,
                _ => return Err(SparkError::internal("a record of Avro that is no struct of Spark")),
            },
            _ => self.refuse(writer, reader, ""),
        })
    }

    fn record(
        &mut self,
        writer: usize,
        reader: usize,
        from: &[DataField],
        to: &[DataField],
        target: &StructType,
    ) -> Result<Step, SparkError> {
        // A field of the reader is found by its own name first, then by the names that it had.
        let mut taken = vec![false; to.len()];
        let mut parts = Vec::with_capacity(to.len().max(from.len()));
        for field in from {
            let own = to.iter().position(|known| known.name == field.name);
            let found = own.or_else(|| {
                to.iter().position(|known| {
                    known.aliases.contains(&field.name) && !from.iter().any(|other| other.name == known.name)
                })
            });
            let found = found.filter(|place| !std::mem::replace(&mut taken[*place], true));
            // A record within itself may have been left out of the target.
            let column = found.and_then(|at| Some((at, target.fields.iter().position(|f| f.name == to[at].name)?)));
            parts.push(match column {
                Some((at, column)) => {
                    Part::Read(column, self.step(field.of, to[at].of, &target.fields[column].data_type)?)
                }
                None => Part::Skip(field.of),
            });
        }
        for (field, _) in to.iter().zip(taken).filter(|(_, taken)| !taken) {
            let Some(column) = target.fields.iter().position(|known| known.name == field.name) else { continue };
            let Some(default) = &field.default else {
                return Ok(self.refuse(writer, reader, &format!(", missing required field {}", field.name)));
            };
            // Defaults are data of the reader's own schema.
            let mut own = Planner { writer: self.reader, steps: self.steps, ..*self };
            let step = own.step(field.of, field.of, &target.fields[column].data_type)?;
            self.steps = own.steps;
            parts.push(Part::Default(column, default.as_slice().into(), step));
        }
        Ok(Step::Record(parts))
    }

    /// The branch of the reader's union that takes a type: the same one, else one that the numbers or texts fit.
    fn branch(&self, writer: usize, branches: &[usize]) -> Option<usize> {
        use DataKind::{Bytes, Double, Enum, Fixed, Float, Int, Long, Record, String};
        let from = &self.writer.of(writer).kind;
        let of = |branch: &&usize| &self.reader.of(**branch).kind;
        let named = |is_exact: bool| {
            branches.iter().find(|branch| match (from, of(branch)) {
                (Record { name, .. }, Record { name: own, aliases, .. })
                | (Enum { name, .. }, Enum { name: own, aliases, .. })
                | (Fixed { name, .. }, Fixed { name: own, aliases, .. }) => {
                    if is_exact {
                        name == own
                    } else {
                        is_called(name, own, aliases)
                    }
                }
                (Record { .. } | Enum { .. } | Fixed { .. }, _) => false,
                (from, to) => std::mem::discriminant(from) == std::mem::discriminant(to),
            })
        };
        let promoted = || {
            let wider: &[DataKind] = match from {
                Int => &[Long, Float, Double],
                Long => &[Float, Double],
                Float => &[Double],
                String => &[Bytes],
                Bytes => &[String],
                _ => &[],
            };
            wider.iter().find_map(|kind| branches.iter().find(|branch| of(branch) == kind))
        };
        let any_record = || branches.iter().find(|branch| matches!((from, of(branch)), (Record { .. }, Record { .. })));
        named(true).or_else(|| named(false)).or_else(any_record).or_else(promoted).copied()
    }

    fn union(
        &mut self,
        writer: usize,
        reader: usize,
        branches: &[usize],
        target: &SparkType,
    ) -> Result<Step, SparkError> {
        let Some(branch) = self.branch(writer, branches) else { return Ok(self.refuse(writer, reader, "")) };
        if self.reader.of(branch).kind == DataKind::Null {
            return Ok(Step::Null);
        }
        let UnionShape::Members(members) = joined(self.reader, branches) else {
            return self.step(writer, branch, target);
        };
        let SparkType::Struct(of) = target else { return Err(SparkError::internal("a union that is no struct")) };
        let place = members.iter().position(|member| *member == branch).unwrap_or_default();
        let name = member_name(self.reader, branch, place, self.shape);
        match of.fields.iter().position(|field| field.name == name) {
            Some(column) => {
                Ok(Step::Member(column, Box::new(self.step(writer, branch, &of.fields[column].data_type)?)))
            }
            None => Ok(self.refuse(writer, reader, ": the record is within itself too often")),
        }
    }
}
