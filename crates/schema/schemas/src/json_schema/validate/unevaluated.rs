//! `unevaluatedProperties` and `unevaluatedItems`, as in json-sKema, which Confluent uses from draft 2019-09 on.
//!
//! It is more permissive than the specification. All subschemas that apply to one value share one set of evaluated
//! children, and a child stays evaluated even if the subschema that accepted it fails for another reason. Therefore
//! the order of the keywords matters, and validation continues after a mismatch.

use super::{Validator, Verdict, check_count, check_object, check_type_and_constants, check_unique};
use crate::json::{Json, Members};
use crate::json_schema::locate::{Location, is_meta_schema};

/// Children of a value, or keywords of a schema, whose traversal counts as one validation step.
const ENTRIES_PER_STEP: usize = 16;

/// The keyword for the unevaluated children of an object or array, and the number of its children.
fn keyword_and_len(value: &Json) -> Option<(&'static str, usize)> {
    match value {
        Json::Object(members) => Some(("unevaluatedProperties", members.len())),
        Json::Array(elements) => Some(("unevaluatedItems", elements.len())),
        _ => None,
    }
}

impl<'a> Validator<'a> {
    /// Validates `value` if this schema or an enclosing one needs to know its evaluated children. Otherwise `None`.
    pub(super) fn with_tracking(&mut self, schema: Location<'a>, value: &Json) -> Option<Verdict> {
        let (keyword, len) = keyword_and_len(value).filter(|_| self.checks_unevaluated)?;
        let unevaluated = schema.child(keyword);
        let is_outermost = self.evaluated.is_none();
        if is_outermost {
            self.evaluated = Some(unevaluated.map(|_| vec![false; len])?);
        }
        self.steps += (len + schema.json.as_object().map_or(0, Members::len)) / ENTRIES_PER_STEP;

        let mut verdict = self.keywords_in_order(schema, value);
        if let Some(unevaluated) = unevaluated.filter(|_| verdict.is_ok()) {
            verdict = self.unevaluated(unevaluated, value);
        }

        if is_outermost {
            self.evaluated = None;
        }
        Some(verdict)
    }

    /// Applies the keywords in the order of the document, but `properties` and `patternProperties` last.
    fn keywords_in_order(&mut self, schema: Location<'a>, value: &Json) -> Verdict {
        // References that are not followed may evaluate any child.
        if schema.child("$dynamicRef").or(schema.child("$recursiveRef")).is_some()
            || schema.json.get("$ref").and_then(Json::as_str).is_some_and(is_meta_schema)
        {
            self.mark_all();
        }

        let mut verdict = check_type_and_constants(schema.json, value);
        for keyword in schema.json.as_object().into_iter().flat_map(Members::keys) {
            verdict = verdict.and(self.applicator(schema, keyword, value));
        }

        match value {
            Json::Object(members) => {
                verdict.and(check_object(schema.json, members)).and(self.tracked_members(schema, members, false))
            }
            Json::Array(elements) => verdict
                .and(check_count(schema.json, ["minItems", "maxItems"], elements.len()))
                .and(check_unique(schema.json, elements)),
            _ => verdict,
        }
    }

    fn applicator(&mut self, schema: Location<'a>, keyword: &str, value: &Json) -> Verdict {
        match (keyword, value) {
            ("$ref", _) => self.reference(schema, value).map(|_| ()),
            ("allOf", _) => self.all(schema.elements(keyword), |this, part| this.value(part, value)),
            ("anyOf" | "oneOf", _) => self.alternatives(schema, keyword, value),
            ("not", _) => self.negation(schema, value),
            ("if", _) => self.conditional(schema, value),
            ("dependencies" | "dependentRequired" | "dependentSchemas", Json::Object(members)) => {
                self.dependencies(schema, keyword, value, members)
            }
            ("additionalProperties", Json::Object(members)) => self.tracked_members(schema, members, true),
            ("prefixItems" | "items", Json::Array(elements)) => {
                // Both keywords are applied together, at the position of the first.
                let mut keywords = schema.json.as_object().into_iter().flat_map(Members::keys);
                let first = keywords.find(|name| matches!(name.as_str(), "prefixItems" | "items"));
                if first.is_some_and(|first| first == keyword) { self.items(schema, elements) } else { Ok(()) }
            }
            ("contains", Json::Array(elements)) => self.contains(schema, elements),
            _ => Ok(()),
        }
    }

    /// Validates the members that only `additionalProperties` covers, or else the other members and all names.
    fn tracked_members(&mut self, schema: Location<'a>, members: &Members, additional: bool) -> Verdict {
        self.all(members.iter().enumerate(), |this, (index, (name, member))| {
            let mut schemas = this.property_schemas(schema, name)?;
            if additional {
                schemas = Vec::from_iter(schema.child("additionalProperties").filter(|_| schemas.is_empty()));
            }
            let name_verdict = if additional { Ok(()) } else { this.property_name(schema, name) };
            let verdict = this.all(schemas, |this, property| this.evaluate(property, index, member));
            name_verdict.and(verdict).map_err(|error| error.within(name))
        })
    }

    fn unevaluated(&mut self, schema: Location<'a>, value: &Json) -> Verdict {
        let evaluated = self.evaluated.clone().unwrap_or_default();
        let mut indexes = evaluated.iter().enumerate().filter(|(_, is_evaluated)| !**is_evaluated);
        self.mark_all();
        indexes.try_for_each(|(index, _)| match value {
            Json::Object(members) => members
                .get_index(index)
                .map_or(Ok(()), |(name, member)| self.child(schema, member).map_err(|error| error.within(name))),
            Json::Array(elements) => elements
                .get(index)
                .map_or(Ok(()), |element| self.child(schema, element).map_err(|error| error.within(index))),
            _ => Ok(()),
        })
    }

    /// Validates a member or element and, if it is valid, marks it as evaluated.
    pub(super) fn evaluate(&mut self, schema: Location<'a>, index: usize, child: &Json) -> Verdict {
        self.child(schema, child)?;
        if let Some(is_evaluated) = self.evaluated.as_mut().and_then(|evaluated| evaluated.get_mut(index)) {
            *is_evaluated = true;
        }
        Ok(())
    }

    pub(super) fn mark_all(&mut self) {
        if let Some(evaluated) = &mut self.evaluated {
            evaluated.fill(true);
        }
    }
}
