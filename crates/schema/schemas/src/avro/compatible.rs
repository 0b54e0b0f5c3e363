//! Schema compatibility, with the rules of Java's `SchemaCompatibility` and the messages of Confluent's registry.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use super::{AvroSchema, Field, Kind, Named, Primitive, TypeId};
use crate::limits::{COMPARE_DEPTH_MAX, DIFFERENCES_MAX, PAIRS_MAX, recurse};
use crate::sides::Sides;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Problem {
    NameMismatch,
    FixedSizeMismatch,
    MissingEnumSymbols,
    ReaderFieldMissingDefaultValue,
    TypeMismatch,
    MissingUnionBranch,
}

#[derive(Debug)]
struct Incompatibility {
    problem: Problem,
    /// A JSON pointer into the reader's schema.
    path: String,
    message: String,
}

type Problems = Vec<Rc<Incompatibility>>;

/// The error is the reason why the comparison was aborted.
type CompareResult<T> = Result<T, String>;

struct Checker<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    /// The result for each pair, or `None` while it is being compared.
    seen: HashMap<(TypeId, TypeId), Option<Rc<Problems>>>,
    depth: usize,
    /// The remaining budget of entries in all lists. Shared types would double them at every level.
    problems_left: usize,
}

/// Why `reader` cannot read all data of `writer`; empty if it can.
pub(crate) fn incompatibilities(reader: &AvroSchema, writer: &AvroSchema, sides: Sides) -> Vec<String> {
    let mut checker = Checker { reader, writer, seen: HashMap::new(), depth: 0, problems_left: DIFFERENCES_MAX };
    match checker.compare_as_roots(reader.root, writer.root) {
        Ok(problems) => problems.iter().map(|problem| problem.describe(sides)).collect(),
        Err(reason) => vec![format!("Unexpected exception during compatibility check: {reason}")],
    }
}

impl Incompatibility {
    fn describe(&self, Sides { reader, writer }: Sides) -> String {
        let Incompatibility { problem, path, message } = self;
        let (kind, description) = match problem {
            Problem::FixedSizeMismatch => (
                "FIXED_SIZE_MISMATCH",
                format!(
                    "The size of FIXED type field at path '{path}' in the {reader} schema does not match with the {writer} schema"
                ),
            ),
            Problem::TypeMismatch => (
                "TYPE_MISMATCH",
                format!(
                    "The type (path '{path}') of a field in the {reader} schema does not match with the {writer} schema"
                ),
            ),
            Problem::NameMismatch => ("NAME_MISMATCH", format!("The name of the schema has changed (path '{path}')")),
            Problem::MissingEnumSymbols => (
                "MISSING_ENUM_SYMBOLS",
                format!(
                    "The {reader} schema is missing enum symbols '{message}' at path '{path}' in the {writer} schema"
                ),
            ),
            Problem::MissingUnionBranch => (
                "MISSING_UNION_BRANCH",
                format!(
                    "The {reader} schema is missing a type inside a union field at path '{path}' in the {writer} schema"
                ),
            ),
            Problem::ReaderFieldMissingDefaultValue => (
                "READER_FIELD_MISSING_DEFAULT_VALUE",
                format!(
                    "The field '{message}' at path '{path}' in the {reader} schema has no default value and is missing in the {writer} schema"
                ),
            ),
        };
        format!("{{errorType:'{kind}', description:'{description}', additionalInfo:'{message}'}}")
    }
}

impl Checker<'_> {
    /// Compares two types as top-level schemas, with paths relative to them.
    fn compare_as_roots(&mut self, reader: TypeId, writer: TypeId) -> CompareResult<Rc<Problems>> {
        self.pair(reader, writer, &mut Vec::new())
    }

    fn at(
        &mut self,
        step: &str,
        reader: TypeId,
        writer: TypeId,
        path: &mut Vec<String>,
    ) -> CompareResult<Rc<Problems>> {
        path.push(step.to_owned());
        let compared = self.pair(reader, writer, path);
        path.pop();
        compared
    }

    fn pair(&mut self, reader: TypeId, writer: TypeId, path: &mut Vec<String>) -> CompareResult<Rc<Problems>> {
        if let Some(known) = self.seen.get(&(reader, writer)) {
            // A pair that recurs inside itself is assumed to be compatible.
            return Ok(known.clone().unwrap_or_default());
        }

        if self.seen.len() >= PAIRS_MAX || self.depth >= COMPARE_DEPTH_MAX {
            return Err("the schemas are too complex to compare".to_owned());
        }
        self.seen.insert((reader, writer), None);
        self.depth += 1;
        let compared = recurse(|| self.compare(reader, writer, path));
        self.depth -= 1;
        let problems = Rc::new(compared?);
        self.seen.insert((reader, writer), Some(Rc::clone(&problems)));
        Ok(problems)
    }

    fn merge(&mut self, problems: &mut Problems, more: &Problems) {
        // Keep at least one problem, so that the result stays incompatible.
        let taken = more.len().min(self.problems_left.max(usize::from(problems.is_empty())));
        problems.extend(more[..taken].iter().cloned());
        self.problems_left = self.problems_left.saturating_sub(taken);
    }

    fn compare(&mut self, reader: TypeId, writer: TypeId, path: &mut Vec<String>) -> CompareResult<Problems> {
        let (ours, theirs) = (self.reader.kind(reader), self.writer.kind(writer));
        let mut problems = Problems::new();
        match (ours, theirs) {
            (Kind::Array(ours), Kind::Array(theirs)) => {
                problems.extend_from_slice(&self.at("items", *ours, *theirs, path)?)
            }
            (Kind::Map(ours), Kind::Map(theirs)) => {
                problems.extend_from_slice(&self.at("values", *ours, *theirs, path)?)
            }
            (Kind::Fixed { named, size }, Kind::Fixed { named: their_name, size: their_size }) => {
                check_names(named, their_name, path, &mut problems);
                if size != their_size {
                    let message = format!("expected: {their_size}, found: {size}");
                    problems.push(problem(Problem::FixedSizeMismatch, path, &["size"], message));
                }
            }
            (Kind::Enum { named, symbols, default }, Kind::Enum { named: their_name, symbols: theirs, .. }) => {
                check_names(named, their_name, path, &mut problems);
                let missing: BTreeSet<&str> =
                    theirs.iter().filter(|symbol| !symbols.contains(*symbol)).map(String::as_str).collect();
                if !missing.is_empty() && default.is_none() {
                    let missing = missing.into_iter().collect::<Vec<_>>().join(", ");
                    problems.push(problem(Problem::MissingEnumSymbols, path, &["symbols"], format!("[{missing}]")));
                }
            }
            (Kind::Record { named, .. }, Kind::Record { named: their_name, .. }) => {
                check_names(named, their_name, path, &mut problems);
                self.compare_fields(reader, writer, path, &mut problems)?;
            }
            (Kind::Union(_), Kind::Union(branches)) => {
                for (index, branch) in branches.iter().enumerate() {
                    if !self.compare_as_roots(reader, *branch)?.is_empty() {
                        let message =
                            format!("reader union lacking writer type: {}", type_name(self.writer.kind(*branch)));
                        problems.push(problem(Problem::MissingUnionBranch, path, &[&index.to_string()], message));
                    }
                }
            }
            (_, Kind::Union(branches)) => {
                for (index, branch) in branches.iter().enumerate() {
                    let more = self.at(&index.to_string(), reader, *branch, path)?;
                    self.merge(&mut problems, &more);
                }
            }
            (Kind::Union(branches), _) => {
                for branch in branches {
                    if self.compare_as_roots(*branch, writer)?.is_empty() {
                        return Ok(problems);
                    }
                }
                let message = format!("reader union lacking writer type: {}", type_name(theirs));
                problems.push(problem(Problem::MissingUnionBranch, path, &[], message));
            }
            (Kind::Primitive(ours), Kind::Primitive(theirs)) if promotes(*theirs, *ours) => {}
            _ => {
                let (ours, theirs) = (type_name(ours), type_name(theirs));
                let message = format!("reader type: {ours} not compatible with writer type: {theirs}");
                problems.push(problem(Problem::TypeMismatch, path, &[], message));
            }
        }
        Ok(problems)
    }

    fn compare_fields(
        &mut self,
        reader: TypeId,
        writer: TypeId,
        path: &mut Vec<String>,
        problems: &mut Problems,
    ) -> CompareResult<()> {
        let (our_schema, their_schema) = (self.reader, self.writer);
        let (Kind::Record { fields, .. }, Kind::Record { fields: theirs, .. }) =
            (our_schema.kind(reader), their_schema.kind(writer))
        else {
            return Ok(());
        };

        path.push("fields".to_owned());
        for (index, (name, field)) in fields.iter().enumerate() {
            let index = index.to_string();
            let enum_with_default = matches!(our_schema.kind(field.of), Kind::Enum { default: Some(_), .. });
            let other = match writer_field(name, field, theirs)? {
                Some(written) => written.of,
                None if field.default.is_some() => continue,
                // Java compares the enum with the whole record, and finds that the types differ.
                None if enum_with_default => writer,
                None => {
                    let missing = Problem::ReaderFieldMissingDefaultValue;
                    problems.push(problem(missing, path, &[&index], name.clone()));
                    continue;
                }
            };
            path.push(index);
            let more = self.at("type", field.of, other, path);
            path.pop();
            self.merge(problems, &*more?);
        }
        path.pop();
        Ok(())
    }
}

/// The writer field that matches a reader field by name or alias.
fn writer_field<'f>(
    name: &str,
    field: &Field,
    written: &'f indexmap::IndexMap<String, Field>,
) -> CompareResult<Option<&'f Field>> {
    let names = std::iter::once(name).chain(field.aliases.iter().map(String::as_str));
    let mut found = names.filter_map(|name| written.get(name));
    let first = found.next();
    if found.next().is_some() {
        return Err(format!("Reader record field {name} matches multiple fields in writer record schema"));
    }
    Ok(first)
}

/// Names are compared without their namespaces, but aliases with them.
fn check_names(reader: &Named, writer: &Named, path: &[String], problems: &mut Problems) {
    let full = writer.name.full();
    let is_alias =
        |alias: &super::Name| (alias.namespace.is_some() || reader.name.namespace.is_none()) && full == alias.full();
    if reader.name.name != writer.name.name && !reader.aliases.iter().any(is_alias) {
        problems.push(problem(Problem::NameMismatch, path, &["name"], format!("expected: {full}")));
    }
}

fn problem(problem: Problem, path: &[String], last: &[&str], message: String) -> Rc<Incompatibility> {
    let steps = path.iter().map(String::as_str).chain(last.iter().copied());
    let steps: Vec<String> = steps.map(|step| step.replace('~', "~0").replace('/', "~1")).collect();
    Rc::new(Incompatibility { problem, path: format!("/{}", steps.join("/")), message })
}

fn promotes(from: Primitive, to: Primitive) -> bool {
    use Primitive::{Bytes, Double, Float, Int, Long, String};
    from == to
        || matches!(
            (from, to),
            (Int, Long | Float | Double) | (Long, Float | Double) | (Float, Double) | (String, Bytes) | (Bytes, String)
        )
}

/// The name of Java's `Schema.Type`.
fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Undefined(_) => "UNDEFINED".to_owned(),
        Kind::Primitive(primitive) => primitive.word().to_ascii_uppercase(),
        Kind::Array(_) => "ARRAY".to_owned(),
        Kind::Map(_) => "MAP".to_owned(),
        Kind::Union(_) => "UNION".to_owned(),
        Kind::Record { .. } => "RECORD".to_owned(),
        Kind::Enum { .. } => "ENUM".to_owned(),
        Kind::Fixed { .. } => "FIXED".to_owned(),
    }
}
