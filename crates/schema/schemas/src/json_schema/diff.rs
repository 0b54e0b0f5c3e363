//! Compares the writer schema with the reader schema, by kind.

mod array;
mod object;

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use super::difference::Change::*;
use super::difference::{Change, Difference};
use super::{
    Combined, Compiled, Criterion, JsonSchema, Kind, NumberRules, Schema, SchemaId, StringRules, decimal, matching,
};
use crate::limits::{COMPARE_DEPTH_MAX, DIFFERENCES_MAX, PAIRS_MAX, recurse};
use crate::sides::Sides;

/// Maximum number of passes over recursive schemas.
const PASSES_MAX: usize = 20;

/// A schema of one of the two documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct SchemaRef {
    is_reader: bool,
    id: SchemaId,
}

type Pair = (SchemaRef, SchemaRef);
type Differences = Vec<Difference>;
type CompareResult<T> = Result<T, String>;

struct Comparison<'a> {
    writer: &'a Compiled,
    reader: &'a Compiled,
    is_lenient: bool,
    /// The result for each pair, or `None` while it is being compared.
    seen: HashMap<Pair, Option<Rc<Differences>>>,
    /// The pairs that an earlier pass found incompatible.
    incompatible: HashMap<Pair, Rc<Differences>>,
    /// Whether a pair in a cycle was assumed to be compatible.
    has_assumed: bool,
    depth: usize,
    /// How many differences may still be copied from one list to another.
    differences_left: usize,
}

/// Returns the reasons why data that is valid for `writer` may be invalid for `reader`.
pub(crate) fn incompatibilities(
    reader: &JsonSchema,
    writer: &JsonSchema,
    is_lenient: bool,
    sides: Sides,
) -> Vec<String> {
    let (reader, writer) = match (&reader.compiled, &writer.compiled) {
        (Ok(reader), Ok(writer)) => (reader, writer),
        (Err(reason), _) | (_, Err(reason)) => return vec![reason.clone()],
    };
    let mut comparison = Comparison {
        writer,
        reader,
        is_lenient,
        seen: HashMap::new(),
        incompatible: HashMap::new(),
        has_assumed: false,
        depth: 0,
        differences_left: DIFFERENCES_MAX,
    };

    match comparison.passes() {
        Ok(differences) => differences.iter().map(|difference| difference.describe(sides)).collect(),
        Err(reason) => vec![reason],
    }
}

/// The steps of a path.
fn steps<const N: usize>(names: [&str; N]) -> [Rc<str>; N] {
    names.map(Rc::from)
}

impl<'a> Comparison<'a> {
    /// A pair that recurs inside itself is assumed to be compatible. If it turns out not to be, the next pass uses that
    /// result.
    fn passes(&mut self) -> CompareResult<Rc<Differences>> {
        let roots =
            (SchemaRef { is_reader: false, id: self.writer.root }, SchemaRef { is_reader: true, id: self.reader.root });
        for _ in 0..PASSES_MAX {
            let differences = self.pair(roots.0, roots.1)?;
            let found = std::mem::take(&mut self.seen).into_iter();
            let found: HashMap<Pair, Rc<Differences>> =
                found.filter_map(|(pair, found)| Some((pair, found.filter(|found| !found.is_empty())?))).collect();
            let is_final = !self.has_assumed || found.len() == self.incompatible.len();
            if is_final {
                return Ok(differences);
            }
            self.incompatible = found;
            (self.has_assumed, self.differences_left) = (false, DIFFERENCES_MAX);
        }
        Err("the schemas are too complex to compare".to_owned())
    }

    fn schema(&self, at: SchemaRef) -> &'a Schema {
        let compiled = if at.is_reader { self.reader } else { self.writer };
        &compiled.schemas[at.id]
    }

    /// Follows references to their target. A cycle of references allows everything.
    fn dereference(&self, mut at: SchemaRef) -> SchemaRef {
        let mut visited = HashSet::new();
        while let Kind::Reference(id) = self.schema(at).kind {
            if !visited.insert(id) {
                break;
            }
            at.id = id;
        }
        at
    }

    fn pair(&mut self, old: SchemaRef, new: SchemaRef) -> CompareResult<Rc<Differences>> {
        let pair = (self.dereference(old), self.dereference(new));
        match self.seen.get(&pair) {
            Some(Some(known)) => return Ok(Rc::clone(known)),
            Some(None) => {
                if let Some(known) = self.incompatible.get(&pair) {
                    return Ok(Rc::clone(known));
                }
                self.has_assumed = true;
                return Ok(Rc::default());
            }
            None => {}
        }

        if self.seen.len() >= PAIRS_MAX || self.depth >= COMPARE_DEPTH_MAX {
            return Err("the schemas are too complex to compare".to_owned());
        }
        self.seen.insert(pair, None);
        self.depth += 1;
        let compared = recurse(|| self.compare(pair.0, pair.1));
        self.depth -= 1;
        let differences = Rc::new(compared?);
        self.seen.insert(pair, Some(Rc::clone(&differences)));
        Ok(differences)
    }

    fn is_compatible(&mut self, old: SchemaRef, new: SchemaRef) -> CompareResult<bool> {
        Ok(self.pair(old, new)?.is_empty())
    }

    fn push(&self, out: &mut Differences, change: Change, path: &[Rc<str>]) {
        if !(self.is_lenient && change.is_lenient()) {
            out.push(Difference::new(change, path));
        }
    }

    /// Compares two subschemas and appends their differences, prefixed with `path`.
    fn below(&mut self, out: &mut Differences, path: &[Rc<str>], old: SchemaRef, new: SchemaRef) -> CompareResult<()> {
        let found = self.pair(old, new)?;
        // Keep at least one difference, so that the result stays incompatible.
        let taken = found.len().min(self.differences_left.max(usize::from(out.is_empty())));
        out.extend(found[..taken].iter().map(|difference| difference.below(path)));
        self.differences_left = self.differences_left.saturating_sub(taken);
        Ok(())
    }

    /// Like `below`, but either schema may be absent.
    fn maybe_below(
        &mut self,
        out: &mut Differences,
        path: &[Rc<str>],
        old: Option<SchemaRef>,
        new: Option<SchemaRef>,
    ) -> CompareResult<()> {
        match (old, new) {
            (Some(old), Some(new)) => self.below(out, path, old, new)?,
            (None, Some(_)) => self.push(out, SchemaAdded, path),
            (_, None) => {}
        }
        Ok(())
    }

    fn compare(&mut self, old: SchemaRef, new: SchemaRef) -> CompareResult<Differences> {
        let (writer, reader) = (self.schema(old), self.schema(new));
        let mut out = Differences::new();

        match (&writer.kind, &reader.kind) {
            (Kind::Combined(ours), Kind::Combined(theirs)) => {
                self.combined(&mut out, (old, ours), (new, theirs))?;
                return Ok(out);
            }
            (_, Kind::Combined(theirs)) => {
                let any = theirs.schemas.len() == 1 || theirs.criterion != Criterion::All;
                for id in theirs.schemas.iter().filter(|_| any) {
                    if self.is_compatible(old, SchemaRef { id: *id, ..new })? {
                        return Ok(out);
                    }
                }
            }
            (Kind::Combined(ours), _) => {
                let any = ours.schemas.len() == 1 || ours.criterion == Criterion::All;
                for id in ours.schemas.iter().filter(|_| any) {
                    if self.is_compatible(SchemaRef { id: *id, ..old }, new)? {
                        return Ok(out);
                    }
                }
            }
            _ => {}
        }

        match (&writer.kind, &reader.kind) {
            (Kind::String(ours), Kind::String(theirs)) => self.strings(&mut out, ours, theirs),
            (Kind::Number(ours), Kind::Number(theirs)) => self.numbers(&mut out, ours, theirs),
            (Kind::Enum(ours), Kind::Enum(theirs)) if !ours.is_subset(theirs) => {
                let change = if theirs.is_subset(ours) { EnumArrayNarrowed } else { EnumArrayChanged };
                self.push(&mut out, change, &steps(["enum"]));
            }
            (Kind::Const(ours), Kind::Const(theirs)) if ours != theirs => {
                self.push(&mut out, EnumArrayChanged, &steps(["const"]));
            }
            (Kind::Not(ours), Kind::Not(theirs)) => {
                // The set of excluded values may only shrink.
                if !self.is_compatible(SchemaRef { id: *theirs, ..new }, SchemaRef { id: *ours, ..old })? {
                    self.push(&mut out, NotTypeExtended, &steps(["not"]));
                }
            }
            (Kind::Object(ours), Kind::Object(theirs)) => self.objects(&mut out, (old, ours), (new, theirs))?,
            (Kind::Array(ours), Kind::Array(theirs)) => self.arrays(&mut out, (old, ours), (new, theirs))?,
            (Kind::False, _) | (_, Kind::Empty) => {}
            (ours, theirs) if std::mem::discriminant(ours) == std::mem::discriminant(theirs) => {}
            _ if writer.is_connect_bytes && reader.is_connect_bytes => {}
            _ => self.push(&mut out, TypeChanged, &[]),
        }
        Ok(out)
    }

    /// Reports a limit that was added or tightened.
    fn limit<T: PartialOrd>(
        &self,
        out: &mut Differences,
        name: &str,
        (old, new): (Option<T>, Option<T>),
        (added, tightened): (Change, Change),
    ) {
        let is_upper = name.to_ascii_lowercase().contains("max");
        match (old, new) {
            (None, Some(_)) => self.push(out, added, &steps([name])),
            (Some(old), Some(new)) if (is_upper && new < old) || (!is_upper && new > old) => {
                self.push(out, tightened, &steps([name]));
            }
            _ => {}
        }
    }

    fn strings(&self, out: &mut Differences, old: &StringRules, new: &StringRules) {
        self.limit(out, "maxLength", (old.max_length, new.max_length), (MaxLengthAdded, MaxLengthDecreased));
        self.limit(out, "minLength", (old.min_length, new.min_length), (MinLengthAdded, MinLengthIncreased));
        match (&old.pattern, &new.pattern) {
            (None, Some(_)) => self.push(out, PatternAdded, &steps(["pattern"])),
            (Some(old), Some(new)) if old != new => self.push(out, PatternChanged, &steps(["pattern"])),
            _ => {}
        }
    }

    fn numbers(&self, out: &mut Differences, old: &NumberRules, new: &NumberRules) {
        self.limit(out, "maximum", (old.maximum, new.maximum), (MaximumAdded, MaximumDecreased));
        self.limit(out, "minimum", (old.minimum, new.minimum), (MinimumAdded, MinimumIncreased));
        let maxima = (old.exclusive_maximum, new.exclusive_maximum);
        self.limit(out, "exclusiveMaximum", maxima, (ExclusiveMaximumAdded, ExclusiveMaximumDecreased));
        let minima = (old.exclusive_minimum, new.exclusive_minimum);
        self.limit(out, "exclusiveMinimum", minima, (ExclusiveMinimumAdded, ExclusiveMinimumIncreased));

        let path = steps(["multipleOf"]);
        match (&old.multiple_of, &new.multiple_of) {
            (None, Some(_)) => self.push(out, MultipleOfAdded, &path),
            (Some(old), Some(new)) => {
                let is_reduced = decimal::is_multiple(old, new) == Some(true);
                let is_expanded = decimal::is_multiple(new, old) == Some(true);
                match (is_reduced, is_expanded) {
                    (true, _) => {}
                    (false, true) => self.push(out, MultipleOfExpanded, &path),
                    (false, false) if old == new => {}
                    (false, false) => self.push(out, MultipleOfChanged, &path),
                }
            }
            _ => {}
        }

        if new.is_integer && !old.is_integer {
            self.push(out, TypeNarrowed, &[]);
        }
    }

    fn combined(
        &mut self,
        out: &mut Differences,
        (old, ours): (SchemaRef, &Combined),
        (new, theirs): (SchemaRef, &Combined),
    ) -> CompareResult<()> {
        let (is_our_single, is_their_single) = (ours.schemas.len() == 1, theirs.schemas.len() == 1);
        let keeps_meaning = ours.criterion == theirs.criterion
            || theirs.criterion == Criterion::Any
            || (is_our_single && (is_their_single || theirs.criterion == Criterion::One))
            || (is_their_single && ours.criterion == Criterion::All);
        if !keeps_meaning {
            self.push(out, CombinedTypeChanged, &[]);
            return Ok(());
        }

        let (our_count, their_count) = (ours.distinct.len(), theirs.distinct.len());
        if our_count < their_count && theirs.criterion == Criterion::All {
            self.push(out, ProductTypeExtended, &[]);
        } else if our_count > their_count && ours.criterion != Criterion::All {
            self.push(out, SumTypeNarrowed, &[]);
        }

        let mut edges = Vec::with_capacity(our_count);
        for our_id in &ours.distinct {
            let mut partners = Vec::new();
            for (index, their_id) in theirs.distinct.iter().enumerate() {
                if self.is_compatible(SchemaRef { id: *our_id, ..old }, SchemaRef { id: *their_id, ..new })? {
                    partners.push(index);
                }
            }
            edges.push(partners);
        }
        if matching::maximum_size(&edges, their_count) < our_count.min(their_count) {
            self.push(out, CombinedTypeSubschemasChanged, &[]);
        }
        Ok(())
    }
}
