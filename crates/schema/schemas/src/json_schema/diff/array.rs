//! Compares array schemas: lists and tuples. Additional items follow the same rules as additional properties.

use super::super::difference::Change::{self, *};
use super::super::{Additional, ArrayRules, Kind, SchemaId};
use super::{CompareResult, Comparison, Differences, SchemaRef, steps};

impl Comparison<'_> {
    pub(super) fn arrays(
        &mut self,
        out: &mut Differences,
        (old, ours): (SchemaRef, &ArrayRules),
        (new, theirs): (SchemaRef, &ArrayRules),
    ) -> CompareResult<()> {
        let at = |at: SchemaRef, id: Option<SchemaId>| id.map(|id| SchemaRef { id, ..at });
        self.maybe_below(out, &steps(["items"]), at(old, ours.items), at(new, theirs.items))?;
        self.tuples(out, (old, ours), (new, theirs))?;

        self.additional(
            out,
            "additionalItems",
            (old, ours.additional),
            (new, theirs.additional),
            (AdditionalItemsRemoved, AdditionalItemsNarrowed),
        )?;
        self.unevaluated(
            out,
            "unevaluatedItems",
            (old, ours.unevaluated),
            (new, theirs.unevaluated),
            (UnevaluatedItemsRemoved, UnevaluatedItemsNarrowed),
        )?;

        self.limit(out, "maxItems", (ours.max_items, theirs.max_items), (MaxItemsAdded, MaxItemsDecreased));
        self.limit(out, "minItems", (ours.min_items, theirs.min_items), (MinItemsAdded, MinItemsIncreased));
        let maxima = (ours.max_contains, theirs.max_contains);
        self.limit(out, "maxContains", maxima, (MaxContainsAdded, MaxContainsDecreased));
        let minima = (ours.min_contains, theirs.min_contains);
        self.limit(out, "minContains", minima, (MinContainsAdded, MinContainsIncreased));
        if theirs.unique && !ours.unique {
            self.push(out, UniqueItemsAdded, &steps(["uniqueItems"]));
        }
        Ok(())
    }

    fn tuples(
        &mut self,
        out: &mut Differences,
        (old, ours): (SchemaRef, &ArrayRules),
        (new, theirs): (SchemaRef, &ArrayRules),
    ) -> CompareResult<()> {
        for index in 0..ours.tuple.len().max(theirs.tuple.len()) {
            let path = steps([&format!("items/{index}")]);
            let before = ours.tuple.get(index).map(|id| SchemaRef { id: *id, ..old });
            let after = theirs.tuple.get(index).map(|id| SchemaRef { id: *id, ..new });
            match (before, after) {
                (Some(before), Some(after)) => self.below(out, &path, before, after)?,
                (Some(removed), None) if !self.is_open_array(new, theirs) => {
                    match self.covering_rest(new, theirs.additional, theirs.unevaluated) {
                        Some(id) => {
                            let covering = SchemaRef { id, ..new };
                            self.below(out, &path, removed, covering)?;
                            if !self.is_compatible(removed, covering)? {
                                self.push(out, ItemRemovedNotCoveredByPartiallyOpenContentModel, &path);
                            }
                        }
                        None if matches!(self.schema(removed).kind, Kind::False) => {}
                        None => self.push(out, ItemRemovedFromClosedContentModel, &path),
                    }
                }
                (None, Some(added)) if matches!(self.schema(added).kind, Kind::Empty) => {}
                (None, Some(_)) if self.is_open_array(old, ours) => {
                    self.push(out, ItemAddedToOpenContentModel, &path);
                }
                (None, Some(added)) => {
                    if let Some(id) = self.covering_rest(old, ours.additional, ours.unevaluated) {
                        let covering = SchemaRef { id, ..old };
                        self.below(out, &path, covering, added)?;
                        if !self.is_compatible(covering, added)? {
                            self.push(out, ItemAddedNotCoveredByPartiallyOpenContentModel, &path);
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn is_open_array(&self, at: SchemaRef, rules: &ArrayRules) -> bool {
        rules.additional == Additional::Allowed && self.allows_all(at, rules.unevaluated)
    }

    /// Compares `additionalProperties` or `additionalItems`.
    pub(super) fn additional(
        &mut self,
        out: &mut Differences,
        name: &str,
        (old, ours): (SchemaRef, Additional),
        (new, theirs): (SchemaRef, Additional),
        (removed, narrowed): (Change, Change),
    ) -> CompareResult<()> {
        let path = steps([name]);
        match (ours, theirs) {
            (Additional::Allowed | Additional::Schema(_), Additional::Forbidden) => self.push(out, removed, &path),
            (Additional::Allowed, Additional::Schema(_)) => self.push(out, narrowed, &path),
            (Additional::Schema(before), Additional::Schema(after)) => {
                self.below(out, &path, SchemaRef { id: before, ..old }, SchemaRef { id: after, ..new })?;
            }
            (Additional::Forbidden, _) | (_, Additional::Allowed) => {}
        }
        Ok(())
    }

    /// Compares `unevaluatedProperties` or `unevaluatedItems`, where `false` and `true` are compiled as schemas.
    pub(super) fn unevaluated(
        &mut self,
        out: &mut Differences,
        name: &str,
        (old, ours): (SchemaRef, Option<SchemaId>),
        (new, theirs): (SchemaRef, Option<SchemaId>),
        (removed, narrowed): (Change, Change),
    ) -> CompareResult<()> {
        let path = steps([name]);
        let Some(after) = theirs.map(|id| SchemaRef { id, ..new }) else { return Ok(()) };
        let before = ours.map(|id| SchemaRef { id, ..old });
        let kind = |at: SchemaRef| &self.schema(at).kind;
        match (before.map(kind), kind(after)) {
            (Some(Kind::False), _) | (Some(_), Kind::Empty) => {}
            (_, Kind::False) => self.push(out, removed, &path),
            (None | Some(Kind::Empty), _) => self.push(out, narrowed, &path),
            _ => self.maybe_below(out, &path, before, Some(after))?,
        }
        Ok(())
    }
}
