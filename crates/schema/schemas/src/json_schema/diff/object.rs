//! Compares object schemas. Which properties may be added or removed depends on the content model: an open one allows
//! all unnamed properties, a closed one none, and a partially open one those that match a subschema.

use std::rc::Rc;

use andiron_java::regex::Pattern;

use super::super::difference::Change::*;
use super::super::{Additional, Kind, ObjectRules, SchemaId};
use super::{CompareResult, Comparison, Differences, SchemaRef, steps};

impl Comparison<'_> {
    pub(super) fn objects(
        &mut self,
        out: &mut Differences,
        (old, ours): (SchemaRef, &ObjectRules),
        (new, theirs): (SchemaRef, &ObjectRules),
    ) -> CompareResult<()> {
        self.required(out, ours, (new, theirs));
        for (name, our_id) in &ours.properties {
            let path = steps(["properties", name]);
            match theirs.properties.get(name) {
                Some(their_id) => {
                    self.below(out, &path, SchemaRef { id: *our_id, ..old }, SchemaRef { id: *their_id, ..new })?
                }
                None => self.property_removed(out, &path, SchemaRef { id: *our_id, ..old }, (new, theirs))?,
            }
        }
        for (name, their_id) in theirs.properties.iter().filter(|(name, _)| !ours.properties.contains_key(*name)) {
            let is_required = theirs.required.contains(name);
            self.property_added(out, name, (old, ours), SchemaRef { id: *their_id, ..new }, is_required)?;
        }

        self.dependencies(out, (old, ours), (new, theirs))?;
        self.additional(
            out,
            "additionalProperties",
            (old, ours.additional),
            (new, theirs.additional),
            (AdditionalPropertiesRemoved, AdditionalPropertiesNarrowed),
        )?;
        self.unevaluated(
            out,
            "unevaluatedProperties",
            (old, ours.unevaluated),
            (new, theirs.unevaluated),
            (UnevaluatedPropertiesRemoved, UnevaluatedPropertiesNarrowed),
        )?;

        let maxima = (ours.max_properties, theirs.max_properties);
        self.limit(out, "maxProperties", maxima, (MaxPropertiesAdded, MaxPropertiesDecreased));
        let minima = (ours.min_properties, theirs.min_properties);
        self.limit(out, "minProperties", minima, (MinPropertiesAdded, MinPropertiesIncreased));
        Ok(())
    }

    fn required(&self, out: &mut Differences, ours: &ObjectRules, (new, theirs): (SchemaRef, &ObjectRules)) {
        for name in ours.properties.keys() {
            let Some(id) = theirs.properties.get(name) else { continue };
            let is_new = theirs.required.contains(name) && !ours.required.contains(name);
            if is_new && !self.schema(SchemaRef { id: *id, ..new }).has_default {
                self.push(out, RequiredAttributeAdded, &steps(["required", name]));
            }
        }
    }

    fn property_removed(
        &mut self,
        out: &mut Differences,
        path: &[Rc<str>],
        removed: SchemaRef,
        (new, theirs): (SchemaRef, &ObjectRules),
    ) -> CompareResult<()> {
        if self.is_open(new, theirs) {
            return Ok(());
        }
        let name = path.last().map(|name| &**name).unwrap_or_default();
        match self.covering(new, theirs, name) {
            Some(covering) => {
                let covering = SchemaRef { id: covering, ..new };
                self.below(out, path, removed, covering)?;
                if !self.is_compatible(removed, covering)? {
                    self.push(out, PropertyRemovedNotCoveredByPartiallyOpenContentModel, path);
                }
            }
            None if matches!(self.schema(removed).kind, Kind::False) => {}
            None => self.push(out, PropertyRemovedFromClosedContentModel, path),
        }
        Ok(())
    }

    fn property_added(
        &mut self,
        out: &mut Differences,
        name: &str,
        (old, ours): (SchemaRef, &ObjectRules),
        added: SchemaRef,
        is_required: bool,
    ) -> CompareResult<()> {
        let path = steps(["properties", name]);
        let (has_default, is_empty) = (self.schema(added).has_default, matches!(self.schema(added).kind, Kind::Empty));

        if self.is_open(old, ours) {
            // Existing data may have any value under this name.
            match (is_required, has_default) {
                _ if is_empty => {}
                (true, true) => self.push(out, RequiredPropertyWithDefaultAddedToOpenContentModel, &path),
                (true, false) => self.push(out, RequiredPropertyAddedToOpenContentModel, &path),
                (false, _) => self.push(out, OptionalPropertyAddedToOpenContentModel, &path),
            }
            return Ok(());
        }

        if let Some(covering) = self.covering(old, ours, name) {
            let covering = SchemaRef { id: covering, ..old };
            self.below(out, &path, covering, added)?;
            if !self.is_compatible(covering, added)? {
                self.push(out, PropertyAddedNotCoveredByPartiallyOpenContentModel, &path);
            }
        }
        if is_required && !has_default {
            self.push(out, RequiredPropertyAddedToUnopenContentModel, &path);
        }
        Ok(())
    }

    fn is_open(&self, at: SchemaRef, rules: &ObjectRules) -> bool {
        rules.additional == Additional::Allowed && rules.patterns.is_empty() && self.allows_all(at, rules.unevaluated)
    }

    /// Whether `unevaluatedProperties` or `unevaluatedItems` is absent or allows everything.
    pub(super) fn allows_all(&self, at: SchemaRef, unevaluated: Option<SchemaId>) -> bool {
        unevaluated.is_none_or(|id| matches!(self.schema(SchemaRef { id, ..at }).kind, Kind::Empty))
    }

    /// The subschema that applies to a property that `properties` does not list.
    fn covering(&self, at: SchemaRef, rules: &ObjectRules, name: &str) -> Option<SchemaId> {
        let matches = |pattern: &str| {
            Pattern::unicode(pattern).ok().and_then(|pattern| pattern.is_match(name).ok()).unwrap_or_default()
        };
        let by_pattern = rules.patterns.iter().find(|(pattern, _)| matches(pattern));
        by_pattern.map(|(_, id)| *id).or_else(|| self.covering_rest(at, rules.additional, rules.unevaluated))
    }

    /// The subschema for additional or unevaluated children, if the content model is partially open.
    pub(super) fn covering_rest(
        &self,
        at: SchemaRef,
        additional: Additional,
        unevaluated: Option<SchemaId>,
    ) -> Option<SchemaId> {
        match additional {
            Additional::Schema(id) => Some(id),
            Additional::Forbidden => None,
            Additional::Allowed => unevaluated
                .filter(|id| !matches!(self.schema(SchemaRef { id: *id, ..at }).kind, Kind::Empty | Kind::False)),
        }
    }

    fn dependencies(
        &mut self,
        out: &mut Differences,
        (old, ours): (SchemaRef, &ObjectRules),
        (new, theirs): (SchemaRef, &ObjectRules),
    ) -> CompareResult<()> {
        for (name, needed) in &theirs.dependencies {
            let change = match ours.dependencies.get(name) {
                None => DependencyArrayAdded,
                Some(before) if needed.is_subset(before) => continue,
                Some(before) if before.is_subset(needed) => DependencyArrayExtended,
                Some(_) => DependencyArrayChanged,
            };
            self.push(out, change, &steps(["dependencies", name]));
        }

        for (name, id) in &theirs.schema_dependencies {
            let path = steps(["dependencies", name]);
            match ours.schema_dependencies.get(name) {
                None => self.push(out, DependencySchemaAdded, &path),
                Some(before) => {
                    self.below(out, &path, SchemaRef { id: *before, ..old }, SchemaRef { id: *id, ..new })?
                }
            }
        }
        Ok(())
    }
}
