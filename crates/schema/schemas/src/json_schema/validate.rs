//! Validates data against a JSON schema. Dynamic references are not followed.

#[cfg(test)]
mod tests;
mod unevaluated;

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

use andiron_java::regex::Pattern;

use super::format::{self, Draft};
use super::locate::{Documents, Location, is_meta_schema};
use super::{JsonSchema, decimal};
use crate::json::{Json, Members};
use crate::limits::{VALUE_STEPS_MAX, recurse};
use crate::value::{Mismatch, check_size, parse_json};

/// Bytes of a string whose format check counts as one validation step.
const FORMAT_BYTES_PER_STEP: usize = 256;

type Verdict = Result<(), Mismatch>;

/// A JSON schema with the documents that it refers to, for reading and writing data.
#[derive(Debug)]
pub struct DataSchema {
    root: Json,
    references: Vec<(String, Json)>,
}

impl DataSchema {
    /// Parses a schema and those that it refers to, given with their URIs.
    pub fn parse(text: &str, references: &[(String, String)]) -> Result<DataSchema, String> {
        let root = JsonSchema::parse(text, references, false)?.json;
        let references = references.iter().map(|(name, text)| Ok((name.clone(), parse_json(text)?)));
        Ok(DataSchema { root, references: references.collect::<Result<_, String>>()? })
    }

    pub(super) fn documents(&self) -> Documents<'_> {
        Documents::new(&self.root, &self.references)
    }

    /// A validator for any number of records.
    pub fn validator(&self) -> Validator<'_> {
        let draft = self.root.get("$schema").and_then(Json::as_str).unwrap_or_default();
        let is_modern = draft.contains("/draft/20");
        let documents = self.documents();
        Validator {
            checks_unevaluated: Draft::of(&self.root) == Draft::Modern && !documents.has_embedded_id(),
            documents,
            draft: Draft::of(&self.root),
            is_modern,
            evaluated: None,
            patterns: HashMap::new(),
            steps: 0,
            depth: 0,
            failure: None,
        }
    }
}

/// Checks records against one schema.
pub struct Validator<'a> {
    documents: Documents<'a>,
    draft: Draft,
    /// Whether the draft is 2019-09 or later, where the siblings of `$ref` apply.
    is_modern: bool,
    /// False if a reference may resolve differently than in Confluent's validator, and so evaluate other children.
    checks_unevaluated: bool,
    /// For each child of the current value, whether it has been evaluated. `None` unless a keyword depends on that.
    evaluated: Option<Vec<bool>>,
    patterns: HashMap<&'a str, Option<Pattern>>,
    steps: usize,
    depth: usize,
    /// Why validation was aborted. `not` and `anyOf` must not treat that as a mismatch.
    failure: Option<String>,
}

impl<'a> Validator<'a> {
    /// Validates a JSON text. The error has the path of the first mismatch.
    pub fn validate(&mut self, text: &str) -> Result<(), String> {
        self.check(&parse_json(text)?).map_err(|mismatch| mismatch.to_string())
    }

    pub(crate) fn check(&mut self, value: &Json) -> Verdict {
        self.steps = 0;
        let verdict = self.value(self.documents.root(), value);
        self.failure.take().map_or(verdict, |reason| Err(reason.into()))
    }

    fn give_up(&mut self, reason: String) -> Mismatch {
        self.failure.get_or_insert(reason).as_str().into()
    }

    fn value(&mut self, schema: Location<'a>, value: &Json) -> Verdict {
        self.steps += 1;
        if self.steps > VALUE_STEPS_MAX || self.failure.is_some() {
            return Err(self.give_up("the record is too complex".to_owned()));
        }
        check_size(self.depth, 0).map_err(|reason| self.give_up(reason))?;
        self.depth += 1;
        let verdict = recurse(|| self.keywords(schema, value));
        self.depth -= 1;
        verdict
    }

    /// Validates a member, an element or a property name: a value with its own set of evaluated children.
    fn child(&mut self, schema: Location<'a>, value: &Json) -> Verdict {
        let evaluated = self.evaluated.take();
        let verdict = self.value(schema, value);
        self.evaluated = evaluated;
        verdict
    }

    /// Checks all items and returns the first mismatch. Stops there unless evaluated children are being tracked.
    fn all<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut check: impl FnMut(&mut Self, T) -> Verdict,
    ) -> Verdict {
        let mut verdict = Ok(());
        for item in items {
            verdict = verdict.and(check(self, item));
            if verdict.is_err() && (self.evaluated.is_none() || self.failure.is_some()) {
                break;
            }
        }
        verdict
    }

    fn keywords(&mut self, schema: Location<'a>, value: &Json) -> Verdict {
        if schema.json.as_bool() == Some(false) {
            return Err("the schema does not allow it".into());
        }
        if let Some(verdict) = self.with_tracking(schema, value) {
            return verdict;
        }
        if self.reference(schema, value)? && !self.is_modern {
            return Ok(());
        }

        check_type_and_constants(schema.json, value)?;
        match value {
            Json::Number(digits) => check_number(schema.json, value, digits)?,
            Json::String(text) => self.string(schema, value, text)?,
            Json::Array(elements) => {
                check_count(schema.json, ["minItems", "maxItems"], elements.len())?;
                self.items(schema, elements)?;
                check_unique(schema.json, elements)?;
                self.contains(schema, elements)?;
            }
            Json::Object(members) => self.object(schema, value, members)?,
            Json::Null | Json::Bool(_) => {}
        }

        schema.elements("allOf").try_for_each(|part| self.value(part, value))?;
        self.alternatives(schema, "anyOf", value)?;
        self.alternatives(schema, "oneOf", value)?;
        self.negation(schema, value)?;
        self.conditional(schema, value)
    }

    /// Validates against the target of `$ref`. Returns whether there is one.
    fn reference(&mut self, schema: Location<'a>, value: &Json) -> Result<bool, Mismatch> {
        let uri = schema.json.get("$ref").and_then(Json::as_str).filter(|uri| !is_meta_schema(uri));
        let Some(uri) = uri else { return Ok(false) };
        let (_, target) = self.documents.find(uri, schema.document).map_err(|reason| self.give_up(reason))?;
        self.value(target, value).map(|()| true)
    }

    fn string(&mut self, schema: Location<'a>, value: &Json, text: &str) -> Verdict {
        check_count(schema.json, ["minLength", "maxLength"], text.chars().count())?;
        if let Some(pattern) = schema.json.get("pattern").and_then(Json::as_str)
            && !self.matches(pattern, text)?
        {
            return Err(Mismatch::expected(format_args!("a match of {pattern}"), value));
        }

        let name = schema.json.get("format").and_then(Json::as_str).filter(|_| self.draft != Draft::Modern);
        let Some(name) = name else { return Ok(()) };
        self.steps += text.len() / FORMAT_BYTES_PER_STEP;
        // A referenced document may name another draft than the root. The earlier draft asserts less.
        let draft = self.draft.min(Draft::of(self.documents.json(schema.document)));
        if format::is_valid(name, text, draft) {
            Ok(())
        } else {
            Err(Mismatch::expected(format_args!("the format {name}"), value))
        }
    }

    fn matches(&mut self, pattern: &'a str, text: &str) -> Result<bool, Mismatch> {
        let regex = self.patterns.entry(pattern).or_insert_with(|| Pattern::unicode(pattern).ok());
        let matched = regex.as_ref().and_then(|regex| regex.is_match(text).ok());
        matched.ok_or_else(|| self.give_up(format!("the pattern {pattern} cannot be evaluated")))
    }

    /// `anyOf` or `oneOf`. If no subschema matches, reports the deepest mismatch.
    fn alternatives(&mut self, schema: Location<'a>, keyword: &str, value: &Json) -> Verdict {
        if schema.child(keyword).is_none() {
            return Ok(());
        }

        let (mut matching, mut closest) = (0, Mismatch::expected(format_args!("a match of {keyword}"), value));
        for part in schema.elements(keyword) {
            match self.value(part, value) {
                Ok(()) => matching += 1,
                Err(error) if error.depth() > closest.depth() => closest = error,
                Err(_) => {}
            }
        }

        match matching {
            0 => Err(closest),
            2.. if keyword == "oneOf" => Err("more than one schema of oneOf matches".into()),
            _ => Ok(()),
        }
    }

    fn negation(&mut self, schema: Location<'a>, value: &Json) -> Verdict {
        if schema.child("not").is_some_and(|not| self.value(not, value).is_ok()) {
            return Err("it matches the schema of `not`".into());
        }
        Ok(())
    }

    fn conditional(&mut self, schema: Location<'a>, value: &Json) -> Verdict {
        let Some(condition) = schema.child("if") else { return Ok(()) };
        let branch = if self.value(condition, value).is_ok() { "then" } else { "else" };
        schema.child(branch).map_or(Ok(()), |branch| self.value(branch, value))
    }

    /// `prefixItems` and `items`, or in earlier drafts `items` and `additionalItems`.
    fn items(&mut self, schema: Location<'a>, elements: &[Json]) -> Verdict {
        let is_old_tuple = matches!(schema.json.get("items"), Some(Json::Array(_)));
        let (first, rest) = if is_old_tuple { ("items", "additionalItems") } else { ("prefixItems", "items") };
        let prefix_len = schema.elements(first).count();
        let prefix_verdict = self
            .all(elements.iter().enumerate().zip(schema.elements(first)), |this, ((index, element), item)| {
                this.evaluate(item, index, element).map_err(|error| error.within(index))
            });

        let Some(item) = schema.child(rest).filter(|_| elements.len() > prefix_len) else { return prefix_verdict };
        if prefix_verdict.is_err() && self.evaluated.is_none() {
            return prefix_verdict;
        }
        let mut remaining = elements.iter().enumerate().skip(prefix_len);
        let verdict =
            remaining.try_for_each(|(index, element)| self.child(item, element).map_err(|error| error.within(index)));
        if verdict.is_ok() {
            self.mark_all();
        }
        prefix_verdict.and(verdict)
    }

    fn contains(&mut self, schema: Location<'a>, elements: &[Json]) -> Verdict {
        let Some(contains) = schema.child("contains") else { return Ok(()) };
        let matching =
            elements.iter().enumerate().filter(|(index, element)| self.evaluate(contains, *index, element).is_ok());
        let count = matching.count();
        if count == 0 && schema.child("minContains").is_none() {
            return Err("no element matches the schema of `contains`".into());
        }
        check_count(schema.json, ["minContains", "maxContains"], count)
    }

    fn object(&mut self, schema: Location<'a>, value: &Json, members: &Members) -> Verdict {
        check_object(schema.json, members)?;
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            self.dependencies(schema, keyword, value, members)?;
        }
        members
            .iter()
            .try_for_each(|(name, member)| self.member(schema, name, member).map_err(|error| error.within(name)))
    }

    fn dependencies(&mut self, schema: Location<'a>, keyword: &str, value: &Json, members: &Members) -> Verdict {
        self.all(schema.members(keyword).filter(|(name, _)| members.contains_key(*name)), |this, (_, dependent)| {
            check_required(dependent.json, members)?;
            this.value(dependent, value)
        })
    }

    fn member(&mut self, schema: Location<'a>, name: &str, value: &Json) -> Verdict {
        self.property_name(schema, name)?;
        let mut schemas = self.property_schemas(schema, name)?;
        if schemas.is_empty() {
            schemas.extend(schema.child("additionalProperties"));
        }
        schemas.into_iter().try_for_each(|property| self.child(property, value))
    }

    fn property_name(&mut self, schema: Location<'a>, name: &str) -> Verdict {
        schema.child("propertyNames").map_or(Ok(()), |names| self.child(names, &Json::string(name)))
    }

    /// The subschemas of `properties` and `patternProperties` that apply to a member.
    fn property_schemas(&mut self, schema: Location<'a>, name: &str) -> Result<Vec<Location<'a>>, Mismatch> {
        let mut schemas = Vec::from_iter(schema.child("properties").and_then(|properties| properties.child(name)));
        for (pattern, property) in schema.members("patternProperties") {
            if self.matches(pattern, name)? {
                schemas.push(property);
            }
        }
        Ok(schemas)
    }
}

/// The type names in the keyword `type`.
pub(super) fn type_names(schema: &Json) -> Vec<&str> {
    let names = schema.get("type").map(|names| names.as_array().unwrap_or(std::slice::from_ref(names)));
    names.unwrap_or_default().iter().filter_map(Json::as_str).collect()
}

/// The narrowest type of a value.
pub(super) fn type_of(value: &Json) -> &'static str {
    match value {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(_) if value.as_f64().is_some_and(|number| number.fract() == 0.0) => "integer",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
}

fn check_type_and_constants(schema: &Json, value: &Json) -> Verdict {
    let (names, actual) = (type_names(schema), type_of(value));
    if !(names.is_empty() || names.contains(&actual) || (actual == "integer" && names.contains(&"number"))) {
        return Err(Mismatch::expected(names.join(" or "), value));
    }
    if let Some(constant) = schema.get("const").filter(|constant| identity(constant) != identity(value)) {
        return Err(Mismatch::expected(constant, value));
    }
    if let Some(all @ Json::Array(allowed)) = schema.get("enum") {
        let own = identity(value);
        if allowed.iter().all(|allowed| identity(allowed) != own) {
            return Err(Mismatch::expected(format_args!("one of {all}"), value));
        }
    }
    Ok(())
}

fn check_unique(schema: &Json, elements: &[Json]) -> Verdict {
    if schema.get("uniqueItems") == Some(&Json::Bool(true))
        && elements.iter().map(identity).collect::<HashSet<_>>().len() < elements.len()
    {
        return Err("the elements are not unique".into());
    }
    Ok(())
}

fn check_object(schema: &Json, members: &Members) -> Verdict {
    check_count(schema, ["minProperties", "maxProperties"], members.len())?;
    schema.get("required").map_or(Ok(()), |names| check_required(names, members))
}

fn check_number(schema: &Json, value: &Json, digits: &str) -> Verdict {
    let bounds = [("minimum", "exclusiveMinimum", Ordering::Less), ("maximum", "exclusiveMaximum", Ordering::Greater)];
    for (inclusive, exclusive, beyond) in bounds {
        // In draft 4 the exclusive keyword is a flag on the inclusive one.
        for (keyword, is_exclusive) in
            [(inclusive, schema.get(exclusive) == Some(&Json::Bool(true))), (exclusive, true)]
        {
            let Some(limit @ Json::Number(_)) = schema.get(keyword) else { continue };
            let order = match (value.as_int::<i128>(), limit.as_int()) {
                (Some(value), Some(limit)) => Some(value.cmp(&limit)),
                _ => value.as_f64().partial_cmp(&limit.as_f64()),
            };
            if order == Some(beyond) || (is_exclusive && order == Some(Ordering::Equal)) {
                return Err(format!("{keyword} is {limit}, found {value}").into());
            }
        }
    }

    match schema.get("multipleOf") {
        Some(Json::Number(step)) if decimal::is_multiple(digits, step) == Some(false) => {
            Err(Mismatch::expected(format_args!("a multiple of {step}"), value))
        }
        _ => Ok(()),
    }
}

fn check_count(schema: &Json, keywords: [&str; 2], count: usize) -> Verdict {
    for (keyword, beyond) in keywords.into_iter().zip([Ordering::Less, Ordering::Greater]) {
        let limit = schema.get(keyword).and_then(Json::as_f64);
        if let Some(limit) = limit.filter(|limit| (count as f64).partial_cmp(limit) == Some(beyond)) {
            return Err(format!("{keyword} is {limit}, found {count}").into());
        }
    }
    Ok(())
}

fn check_required(names: &Json, members: &Members) -> Verdict {
    let mut names = names.as_array().unwrap_or_default().iter().filter_map(Json::as_str);
    let missing = names.find(|name| !members.contains_key(*name));
    missing.map_or(Ok(()), |name| Err(Mismatch::from("the required property is missing").within(name)))
}

/// A comparison key that ignores the order of members and the spelling of numbers.
fn identity(value: &Json) -> String {
    let mut text = String::new();
    value.clone().sorted().write_with(&mut text, &|digits, out| match digits.parse::<f64>() {
        Ok(number) if digits.contains(['.', 'e', 'E']) => out.push_str(&(number + 0.0).to_string()),
        _ => out.push_str(digits),
    });
    text
}
