//! Arrays, whose elements have one schema or one each; what is said of further elements works as with objects.

use super::super::difference::Change::{self, *};
use super::super::{ArrayRules, Kind, Others, SchemaId};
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
        self.others(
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
        for place in 0..ours.tuple.len().max(theirs.tuple.len()) {
            let path = steps([&format!("items/{place}")]);
            let before = ours.tuple.get(place).map(|id| SchemaRef { id: *id, ..old });
            let after = theirs.tuple.get(place).map(|id| SchemaRef { id: *id, ..new });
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
        rules.additional == Others::Allowed && self.allows_all(at, rules.unevaluated)
    }

    /// What is said of members or elements that no other keyword names.
    pub(super) fn others(
        &mut self,
        out: &mut Differences,
        name: &str,
        (old, ours): (SchemaRef, Others),
        (new, theirs): (SchemaRef, Others),
        (removed, narrowed): (Change, Change),
    ) -> CompareResult<()> {
        let path = steps([name]);
        match (ours, theirs) {
            (Others::Allowed | Others::Like(_), Others::Refused) => self.push(out, removed, &path),
            (Others::Allowed, Others::Like(_)) => self.push(out, narrowed, &path),
            (Others::Like(before), Others::Like(after)) => {
                self.below(out, &path, SchemaRef { id: before, ..old }, SchemaRef { id: after, ..new })?;
            }
            (Others::Refused, _) | (_, Others::Allowed) => {}
        }
        Ok(())
    }

    /// The same for what is left over after all other keywords; there, `false` and `true` are schemas.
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
