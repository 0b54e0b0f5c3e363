//! Checks data against a JSON schema. `format`, `unevaluatedProperties`, `unevaluatedItems` and dynamic references are not checked.

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

use fancy_regex::Regex;

use super::locate::{Documents, Place, is_meta_schema};
use super::{JsonSchema, decimal};
use crate::json::{Json, Members};
use crate::limits::{VALUE_STEPS_MAX, recurse};
use crate::value::{Mismatch, check_size, parse_json};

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
        Validator {
            documents: self.documents(),
            is_modern,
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
    /// Whether the draft is 2019-09 or later: keywords next to `$ref` count.
    is_modern: bool,
    patterns: HashMap<&'a str, Option<Regex>>,
    steps: usize,
    depth: usize,
    /// Why there is no verdict; `not` and `anyOf` must not take that for a mismatch.
    failure: Option<String>,
}

impl<'a> Validator<'a> {
    /// Says where a JSON text breaks the schema.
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

    fn value(&mut self, schema: Place<'a>, value: &Json) -> Verdict {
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

    fn keywords(&mut self, schema: Place<'a>, value: &Json) -> Verdict {
        if schema.json.as_bool() == Some(false) {
            return Err("the schema does not allow it".into());
        }
        if let Some(uri) = schema.json.get("$ref").and_then(Json::as_str).filter(|uri| !is_meta_schema(uri)) {
            let (_, target) = self.documents.find(uri, schema.document).map_err(|reason| self.give_up(reason))?;
            self.value(target, value)?;
            if !self.is_modern {
                return Ok(());
            }
        }
        check_type_and_constants(schema.json, value)?;
        match value {
            Json::Number(digits) => check_number(schema.json, value, digits)?,
            Json::String(text) => {
                check_count(schema.json, ["minLength", "maxLength"], text.chars().count())?;
                if let Some(pattern) = schema.json.get("pattern").and_then(Json::as_str)
                    && !self.matches(pattern, text)?
                {
                    return Err(Mismatch::expected(format_args!("a match of {pattern}"), value));
                }
            }
            Json::Array(elements) => self.array(schema, elements)?,
            Json::Object(members) => self.object(schema, value, members)?,
            Json::Null | Json::Bool(_) => {}
        }
        self.combinations(schema, value)
    }

    fn matches(&mut self, pattern: &'a str, text: &str) -> Result<bool, Mismatch> {
        let regex = self.patterns.entry(pattern).or_insert_with(|| Regex::new(pattern).ok());
        let matched = regex.as_ref().and_then(|regex| regex.is_match(text).ok());
        matched.ok_or_else(|| self.give_up(format!("the pattern {pattern} cannot be evaluated")))
    }

    fn combinations(&mut self, schema: Place<'a>, value: &Json) -> Verdict {
        schema.elements("allOf").try_for_each(|part| self.value(part, value))?;
        for keyword in ["anyOf", "oneOf"].into_iter().filter(|keyword| schema.child(keyword).is_some()) {
            let (mut fitting, mut closest) = (0, Mismatch::expected(format_args!("a match of {keyword}"), value));
            for part in schema.elements(keyword) {
                match self.value(part, value) {
                    Ok(()) => fitting += 1,
                    Err(error) if error.depth() > closest.depth() => closest = error,
                    Err(_) => {}
                }
            }
            match fitting {
                0 => return Err(closest),
                2.. if keyword == "oneOf" => return Err("more than one schema of oneOf matches".into()),
                _ => {}
            }
        }
        if schema.child("not").is_some_and(|not| self.value(not, value).is_ok()) {
            return Err("it matches the schema of `not`".into());
        }
        let branch =
            schema.child("if").map(|condition| if self.value(condition, value).is_ok() { "then" } else { "else" });
        branch.and_then(|branch| schema.child(branch)).map_or(Ok(()), |branch| self.value(branch, value))
    }

    fn array(&mut self, schema: Place<'a>, elements: &[Json]) -> Verdict {
        check_count(schema.json, ["minItems", "maxItems"], elements.len())?;
        let is_old_tuple = matches!(schema.json.get("items"), Some(Json::Array(_)));
        let (first, rest) = if is_old_tuple { ("items", "additionalItems") } else { ("prefixItems", "items") };
        let schemas = schema.elements(first).chain(schema.child(rest).into_iter().cycle());
        for (index, (element, item)) in elements.iter().zip(schemas).enumerate() {
            self.value(item, element).map_err(|error| error.within(index))?;
        }
        if schema.json.get("uniqueItems") == Some(&Json::Bool(true))
            && elements.iter().map(identity).collect::<HashSet<_>>().len() < elements.len()
        {
            return Err("the elements are not unique".into());
        }
        let Some(contains) = schema.child("contains") else { return Ok(()) };
        let count = elements.iter().filter(|element| self.value(contains, element).is_ok()).count();
        if count == 0 && schema.child("minContains").is_none() {
            return Err("no element matches the schema of `contains`".into());
        }
        check_count(schema.json, ["minContains", "maxContains"], count)
    }

    fn object(&mut self, schema: Place<'a>, value: &Json, members: &Members) -> Verdict {
        check_count(schema.json, ["minProperties", "maxProperties"], members.len())?;
        schema.json.get("required").map_or(Ok(()), |names| check_required(names, members))?;
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (_, dependent) in schema.members(keyword).filter(|(name, _)| members.contains_key(*name)) {
                check_required(dependent.json, members)?;
                self.value(dependent, value)?;
            }
        }
        members
            .iter()
            .try_for_each(|(name, member)| self.member(schema, name, member).map_err(|error| error.within(name)))
    }

    fn member(&mut self, schema: Place<'a>, name: &str, value: &Json) -> Verdict {
        if let Some(names) = schema.child("propertyNames") {
            self.value(names, &Json::string(name))?;
        }
        let mut schemas = Vec::from_iter(schema.child("properties").and_then(|properties| properties.child(name)));
        for (pattern, property) in schema.members("patternProperties") {
            if self.matches(pattern, name)? {
                schemas.push(property);
            }
        }
        if schemas.is_empty() {
            schemas.extend(schema.child("additionalProperties"));
        }
        schemas.into_iter().try_for_each(|property| self.value(property, value))
    }
}

/// The words of the keyword `type`.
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

/// A text that equal values share, whatever the order of their members and the spelling of their numbers.
fn identity(value: &Json) -> String {
    let mut text = String::new();
    super::sorted(value.clone()).write_with(&mut text, &|digits, out| match digits.parse::<f64>() {
        Ok(number) if digits.contains(['.', 'e', 'E']) => out.push_str(&(number + 0.0).to_string()),
        _ => out.push_str(digits),
    });
    text
}
