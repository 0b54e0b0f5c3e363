//! Which types and fields of a reader's schema correspond to those of a writer's: names, aliases, promotions and union
//! branches.

use andiron_schemas::avro::{DataKind, DataSchema};

/// The maximum number of record pairs that are compared to choose one branch of a union.
const COMPARISONS_MAX: usize = 200;

/// Whether records resolve only if they have the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordNames {
    /// As in Avro's Java library, which Spark uses. For schemas that the program chose.
    Ignored,
    /// As in Avro's specification. For the schemas of a registry, where a topic can have records of several types.
    Required,
}

/// A writer's schema and a reader's. The methods take a type of each by its index.
#[derive(Debug, Clone, Copy)]
pub(super) struct SchemaPair<'a> {
    pub(super) writer: &'a DataSchema,
    pub(super) reader: &'a DataSchema,
    pub(super) record_names: RecordNames,
}

/// The full name and the aliases of a record, enum or fixed.
fn names(kind: &DataKind) -> Option<(&str, &[String])> {
    match kind {
        DataKind::Record { name, aliases, .. }
        | DataKind::Enum { name, aliases, .. }
        | DataKind::Fixed { name, aliases, .. } => Some((name, aliases)),
        _ => None,
    }
}

fn is_same_kind(from: &DataKind, to: &DataKind) -> bool {
    std::mem::discriminant(from) == std::mem::discriminant(to)
}

fn is_promotion(from: &DataKind, to: &DataKind) -> bool {
    use DataKind::{Bytes, Double, Float, Int, Long, String};
    matches!(
        (from, to),
        (Int, Long | Float | Double) | (Long, Float | Double) | (Float, Double) | (String, Bytes) | (Bytes, String)
    )
}

/// Whether the reader's type has the writer's full name, as its own or as an alias. True for types without names.
fn has_full_name(from: &DataKind, to: &DataKind) -> bool {
    let both = names(from).zip(names(to));
    both.is_none_or(|((name, _), (own, aliases))| name == own || aliases.iter().any(|alias| alias == name))
}

/// Like [`has_full_name`], but the namespaces may differ.
fn has_name(from: &DataKind, to: &DataKind) -> bool {
    let short = |kind| names(kind).and_then(|(name, _)| name.rsplit('.').next());
    has_full_name(from, to) || short(from) == short(to)
}

impl SchemaPair<'_> {
    /// Whether two types other than unions match, ignoring their nested types.
    pub(super) fn matches(&self, writer: usize, reader: usize) -> bool {
        match (&self.writer.of(writer).kind, &self.reader.of(reader).kind) {
            (DataKind::Record { .. }, DataKind::Record { .. }) if self.record_names == RecordNames::Ignored => true,
            (DataKind::Fixed { size, .. }, DataKind::Fixed { size: wanted, .. }) if size != wanted => false,
            (from, to) => is_same_kind(from, to) && has_name(from, to) || is_promotion(from, to),
        }
    }

    /// Returns, for each field of the writer's record, the index of the matching field of the reader's.
    pub(super) fn fields(&self, writer: usize, reader: usize) -> Vec<Option<usize>> {
        let (written, wanted) = (&self.writer.of(writer).kind, &self.reader.of(reader).kind);
        let (DataKind::Record { fields: from, .. }, DataKind::Record { fields: to, .. }) = (written, wanted) else {
            return Vec::new();
        };

        // Java looks up the aliases of fields by the full name of their record.
        let has_aliases = self.record_names == RecordNames::Required || has_full_name(written, wanted);
        let is_written = |name: &str| from.iter().any(|field| field.name == name);
        let mut is_taken = vec![false; to.len()];
        let found = from.iter().map(|field| {
            let renamed =
                to.iter().position(|own| has_aliases && own.aliases.contains(&field.name) && !is_written(&own.name));
            let index = renamed.or_else(|| to.iter().position(|own| own.name == field.name));
            index.filter(|index| !std::mem::replace(&mut is_taken[*index], true))
        });
        found.collect()
    }

    /// Returns the branch of the reader's union that matches a writer's type.
    pub(super) fn branch(&self, writer: usize, branches: &[usize]) -> Option<usize> {
        self.branch_within(writer, branches, &mut Vec::new())
    }

    /// `compared` holds the record pairs already visited, which ends the search in recursive schemas.
    fn branch_within(&self, writer: usize, branches: &[usize], compared: &mut Compared) -> Option<usize> {
        let from = &self.writer.of(writer).kind;
        let kind = |branch: &usize| &self.reader.of(*branch).kind;
        let alike = || branches.iter().copied().filter(|branch| is_same_kind(from, kind(branch)));
        let name = |kind| names(kind).map(|(name, _)| name);

        let exact = alike().find(|branch| name(from) == name(kind(branch)));
        if let Some(branch) = exact.or_else(|| alike().find(|branch| has_full_name(from, kind(branch)))) {
            return Some(branch);
        }

        // Among the records whose fields match, Java prefers one with the same name in another namespace, and otherwise
        // uses the first.
        let mut fitting = Vec::new();
        if self.record_names == RecordNames::Ignored && matches!(from, DataKind::Record { .. }) {
            fitting.extend(alike().filter(|branch| self.fields_fit(writer, *branch, compared)));
        }
        let is_namesake = |branch: &usize| has_name(from, kind(branch));
        let fitting = fitting.iter().copied().rfind(is_namesake).or(fitting.first().copied());

        let promoted = || branches.iter().copied().find(|branch| is_promotion(from, kind(branch)));
        fitting.or_else(|| alike().find(is_namesake)).or_else(promoted)
    }

    /// Whether the writer's record has all required fields of the reader's, and the field types match at their top
    /// level.
    fn fields_fit(&self, writer: usize, reader: usize, compared: &mut Compared) -> bool {
        let (DataKind::Record { fields: from, .. }, DataKind::Record { fields: to, .. }) =
            (&self.writer.of(writer).kind, &self.reader.of(reader).kind)
        else {
            return false;
        };
        if let Some((_, fits)) = compared.iter().find(|(pair, _)| *pair == (writer, reader)) {
            return *fits;
        }
        if compared.len() >= COMPARISONS_MAX {
            return false;
        }
        let entry = compared.len();
        compared.push(((writer, reader), true));

        let fits = self.has_required_fields(writer, reader)
            && from.iter().zip(self.fields(writer, reader)).all(|(field, index)| {
                let Some(own) = index.map(|index| to[index].of) else { return true };
                match (&self.writer.of(field.of).kind, &self.reader.of(own).kind) {
                    (DataKind::Union(_), _) => true,
                    (_, DataKind::Union(branches)) => self.branch_within(field.of, branches, compared).is_some(),
                    _ => self.matches(field.of, own) && self.has_required_fields(field.of, own),
                }
            });
        compared[entry].1 = fits;
        fits
    }

    /// Whether the writer has each of the reader's fields that has no default. True for other types than records.
    fn has_required_fields(&self, writer: usize, reader: usize) -> bool {
        let DataKind::Record { fields, .. } = &self.reader.of(reader).kind else { return true };
        let found = self.fields(writer, reader);
        fields.iter().enumerate().all(|(index, field)| field.default.is_some() || found.contains(&Some(index)))
    }
}

/// Pairs of a writer's and a reader's record, and whether their fields fit.
type Compared = Vec<((usize, usize), bool)>;
