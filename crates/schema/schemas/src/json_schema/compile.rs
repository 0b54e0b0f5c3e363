//! Sorts schemas into kinds, as the libraries do that Confluent's registry reads them with: keywords about one type of data
//! make one schema, and several such schemas next to one another all have to hold.

use std::collections::{HashMap, HashSet};

use super::locate::{Documents, Location, is_meta_schema};
use super::{
    ArrayRules, Combined, Compiled, Criterion, Kind, NumberRules, ObjectRules, Others, Schema, SchemaId, StringRules,
};
use crate::json::{Json, Members};
use crate::limits::recurse;

/// More schemas than this in one `anyOf` are not looked through for equal ones.
const DISTINCT_MAX: usize = 500;

type CompileResult<T> = Result<T, String>;

struct Compiler<'a> {
    documents: Documents<'a>,
    schemas: Vec<Schema>,
    /// What was referred to already, by its URI.
    referred: HashMap<String, SchemaId>,
    /// Whether the draft is 2019-09 or later: keywords next to `$ref` count.
    is_modern: bool,
    /// Whether the draft is 4.
    is_first: bool,
}

pub(super) fn compile(json: &Json, references: &[(String, String)]) -> CompileResult<Compiled> {
    let parsed = references.iter().map(|(name, text)| {
        let json = Json::parse(text).map_err(|error| format!("reference '{name}': {error}"))?;
        Ok((name.clone(), json))
    });
    let parsed: Vec<(String, Json)> = parsed.collect::<CompileResult<_>>()?;
    let draft = json.get("$schema").and_then(Json::as_str).unwrap_or_default();
    let mut compiler = Compiler {
        documents: Documents::new(json, &parsed),
        schemas: Vec::new(),
        referred: HashMap::new(),
        is_modern: draft.contains("/draft/2019-09/") || draft.contains("/draft/2020-12/"),
        is_first: draft.contains("/draft-04/"),
    };
    let root = compiler.schema(compiler.documents.root())?;
    Ok(Compiled { schemas: compiler.schemas, root })
}

/// The keywords of a schema that speak of one type of data.
const STRING: &[&str] = &["minLength", "maxLength", "pattern", "format"];
const NUMBER: &[&str] = &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"];
const OBJECT: &[&str] = &[
    "properties",
    "required",
    "minProperties",
    "maxProperties",
    "dependencies",
    "patternProperties",
    "additionalProperties",
    "propertyNames",
];
const OBJECT_LATER: &[&str] = &["dependentRequired", "dependentSchemas", "unevaluatedProperties"];
const ARRAY: &[&str] = &["items", "additionalItems", "minItems", "maxItems", "uniqueItems", "contains"];
const ARRAY_LATER: &[&str] = &["prefixItems", "unevaluatedItems", "minContains", "maxContains"];

/// A type of data that has keywords of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Group {
    Array,
    Object,
    Number,
    String,
}

fn wrong(name: &str, expected: &str, found: &Json) -> String {
    let found = match found {
        Json::Null => "null",
        Json::Bool(_) => "a boolean",
        Json::Number(_) => "a number",
        Json::String(_) => "a string",
        Json::Array(_) => "an array",
        Json::Object(_) => "an object",
    };
    format!("{name}: expected {expected}, found {found}")
}

fn whole(members: &Members, name: &str) -> CompileResult<Option<i64>> {
    let Some(value) = members.get(name) else { return Ok(None) };
    let number = value.as_f64().filter(|number| number.fract() == 0.0 && number.abs() < 9e15);
    #[expect(clippy::cast_possible_truncation, reason = "within 2^53")]
    number.map(|number| Some(number as i64)).ok_or_else(|| wrong(name, "a whole number", value))
}

fn text(members: &Members, name: &str) -> CompileResult<Option<String>> {
    let Some(value) = members.get(name) else { return Ok(None) };
    value.as_str().map(|text| Some(text.to_owned())).ok_or_else(|| wrong(name, "a string", value))
}

fn object<'j>(members: &'j Members, name: &str) -> CompileResult<Option<&'j Members>> {
    let Some(value) = members.get(name) else { return Ok(None) };
    value.as_object().map(Some).ok_or_else(|| wrong(name, "an object", value))
}

fn array<'j>(members: &'j Members, name: &str) -> CompileResult<Option<&'j [Json]>> {
    let Some(value) = members.get(name) else { return Ok(None) };
    value.as_array().map(Some).ok_or_else(|| wrong(name, "an array", value))
}

fn texts(value: &Json, name: &str) -> CompileResult<Vec<String>> {
    let elements = value.as_array().ok_or_else(|| wrong(name, "an array", value))?;
    elements.iter().map(|e| e.as_str().map(str::to_owned).ok_or_else(|| wrong(name, "strings", e))).collect()
}

/// A value as a text by which equal ones are found.
fn key(value: &Json) -> String {
    super::sorted(value.clone()).to_string()
}

impl<'a> Compiler<'a> {
    fn add(&mut self, kind: Kind) -> SchemaId {
        self.schemas.push(Schema { kind, ..Schema::default() });
        self.schemas.len() - 1
    }

    fn schema(&mut self, place: Location<'a>) -> CompileResult<SchemaId> {
        match place.json {
            Json::Bool(true) => Ok(self.add(Kind::Empty)),
            Json::Bool(false) => Ok(self.add(Kind::False)),
            Json::Object(members) => recurse(|| self.members(place, members)),
            other => Err(wrong("schema", "an object or a boolean", other)),
        }
    }

    fn child(&mut self, place: Location<'a>, json: &'a Json) -> CompileResult<SchemaId> {
        self.schema(Location { json, ..place })
    }

    fn members(&mut self, place: Location<'a>, members: &'a Members) -> CompileResult<SchemaId> {
        let mut parts = Vec::new();
        if let Some(reference) = text(members, "$ref")? {
            parts.push(Kind::Reference(self.refer(&reference, place)?));
        }
        if parts.is_empty() || self.is_modern {
            self.whole_values(members, &mut parts);
            self.combinations(place, members, &mut parts)?;
            self.types(place, members, &mut parts)?;
        }
        let kind = match parts.len() {
            0 => Kind::Empty,
            1 => parts.remove(0),
            _ => {
                let schemas: Vec<SchemaId> = parts.into_iter().map(|kind| self.add(kind)).collect();
                Kind::Combined(Combined { criterion: Criterion::All, distinct: schemas.clone(), schemas })
            }
        };
        let id = self.add(kind);
        self.schemas[id].has_default = members.contains_key("default");
        self.schemas[id].is_connect_bytes = members.get("connect.type").and_then(Json::as_str) == Some("bytes");
        Ok(id)
    }

    fn refer(&mut self, reference: &str, place: Location<'a>) -> CompileResult<SchemaId> {
        let (uri, target) = match self.documents.find(reference, place.document) {
            Ok(found) => found,
            Err(_) if is_meta_schema(reference) => return Ok(self.add(Kind::Empty)),
            Err(reason) => return Err(format!("$ref: {reason}")),
        };
        if let Some(id) = self.referred.get(&uri) {
            return Ok(*id);
        }
        // The schema may refer to itself: it has its place before it is read.
        let id = self.add(Kind::Empty);
        self.referred.insert(uri, id);
        let compiled = self.schema(target)?;
        self.schemas[id].kind = Kind::Reference(compiled);
        Ok(id)
    }

    fn whole_values(&mut self, members: &Members, parts: &mut Vec<Kind>) {
        if let Some(Json::Array(values)) = members.get("enum") {
            parts.push(Kind::Enum(values.iter().map(key).collect()));
        }
        if let Some(value) = members.get("const").filter(|_| !self.is_first) {
            parts.push(Kind::Const(key(value)));
        }
    }

    fn combinations(&mut self, place: Location<'a>, members: &'a Members, parts: &mut Vec<Kind>) -> CompileResult<()> {
        for criterion in [Criterion::All, Criterion::Any, Criterion::One] {
            let Some(schemas) = array(members, criterion.word())? else { continue };
            let ids = schemas.iter().map(|schema| self.child(place, schema)).collect::<CompileResult<Vec<_>>>()?;
            let mut seen = HashSet::new();
            let distinct = ids
                .iter()
                .zip(schemas)
                .filter(|(_, schema)| schemas.len() == 1 || schemas.len() > DISTINCT_MAX || seen.insert(key(schema)));
            let distinct = distinct.map(|(id, _)| *id).collect();
            parts.push(Kind::Combined(Combined { criterion, schemas: ids, distinct }));
        }
        if let Some(not) = members.get("not") {
            parts.push(Kind::Not(self.child(place, not)?));
        }
        if !self.is_first && ["if", "then", "else"].iter().any(|word| members.contains_key(*word)) {
            for schema in ["if", "then", "else"].iter().filter_map(|word| members.get(*word)) {
                self.child(place, schema)?;
            }
            parts.push(Kind::Conditional);
        }
        Ok(())
    }

    /// The schemas that come of `type`, and of keywords about types that it does not name.
    fn types(&mut self, place: Location<'a>, members: &'a Members, parts: &mut Vec<Kind>) -> CompileResult<()> {
        let mut told = Vec::new();
        match members.get("type") {
            None => {}
            Some(Json::String(word)) => parts.push(self.of_type(word, place, members, &mut told)?),
            Some(Json::Array(words)) => {
                let mut schemas = Vec::with_capacity(words.len());
                for word in words {
                    let word = word.as_str().ok_or_else(|| wrong("type", "strings", word))?;
                    let kind = self.of_type(word, place, members, &mut told)?;
                    schemas.push(self.add(kind));
                }
                parts.push(Kind::Combined(Combined { criterion: Criterion::Any, distinct: schemas.clone(), schemas }));
            }
            Some(other) => return Err(wrong("type", "a string or an array", other)),
        }
        for group in [Group::Array, Group::Object, Group::Number, Group::String] {
            if !told.contains(&group) && self.has_keywords(group, members) {
                parts.push(self.group(group, place, members)?);
            }
        }
        Ok(())
    }

    fn has_keywords(&self, group: Group, members: &Members) -> bool {
        let (early, late): (&[&str], &[&str]) = match group {
            Group::Array => (ARRAY, ARRAY_LATER),
            Group::Object => (OBJECT, OBJECT_LATER),
            Group::Number => (NUMBER, &[]),
            // Formats are not told apart, and later drafts only annotate with them.
            Group::String if self.is_modern => (&STRING[..3], &[]),
            Group::String => (STRING, &[]),
        };
        let has = |words: &[&str]| words.iter().any(|word| members.contains_key(*word));
        has(early) || (self.is_modern && has(late))
    }

    fn of_type(
        &mut self,
        word: &str,
        place: Location<'a>,
        members: &'a Members,
        told: &mut Vec<Group>,
    ) -> CompileResult<Kind> {
        let group = match word {
            "boolean" => return Ok(Kind::Boolean),
            "null" => return Ok(Kind::Null),
            "string" => Group::String,
            "number" | "integer" => Group::Number,
            "object" => Group::Object,
            "array" => Group::Array,
            _ => return Err(format!("unknown type: [{word}]")),
        };
        told.push(group);
        let mut kind = self.group(group, place, members)?;
        if let Kind::Number(rules) = &mut kind {
            rules.is_integer = word == "integer";
        }
        Ok(kind)
    }

    fn group(&mut self, group: Group, place: Location<'a>, members: &'a Members) -> CompileResult<Kind> {
        Ok(match group {
            Group::String => Kind::String(StringRules {
                max_length: whole(members, "maxLength")?,
                min_length: whole(members, "minLength")?,
                pattern: text(members, "pattern")?,
            }),
            Group::Number => Kind::Number(number_rules(members)?),
            Group::Object => Kind::Object(Box::new(self.object_rules(place, members)?)),
            Group::Array => Kind::Array(Box::new(self.array_rules(place, members)?)),
        })
    }

    fn others(&mut self, place: Location<'a>, value: Option<&'a Json>) -> CompileResult<Others> {
        Ok(match value {
            None | Some(Json::Bool(true)) => Others::Allowed,
            Some(Json::Bool(false)) => Others::Refused,
            Some(schema) => Others::Like(self.child(place, schema)?),
        })
    }

    /// A keyword of the later drafts whose value is a schema.
    fn later(&mut self, place: Location<'a>, members: &'a Members, name: &str) -> CompileResult<Option<SchemaId>> {
        let schema = members.get(name).filter(|_| self.is_modern);
        schema.map(|schema| self.child(place, schema)).transpose()
    }

    fn object_rules(&mut self, place: Location<'a>, members: &'a Members) -> CompileResult<ObjectRules> {
        let mut rules = ObjectRules {
            additional: self.others(place, members.get("additionalProperties"))?,
            unevaluated: self.later(place, members, "unevaluatedProperties")?,
            max_properties: whole(members, "maxProperties")?,
            min_properties: whole(members, "minProperties")?,
            ..ObjectRules::default()
        };
        for (name, schema) in object(members, "properties")?.into_iter().flatten() {
            rules.properties.insert(name.clone(), self.child(place, schema)?);
        }
        if let Some(required) = members.get("required") {
            rules.required = texts(required, "required")?.into_iter().collect();
        }
        for (pattern, schema) in object(members, "patternProperties")?.into_iter().flatten() {
            rules.patterns.push((pattern.clone(), self.child(place, schema)?));
        }
        if let Some(names) = members.get("propertyNames").filter(|_| !self.is_first) {
            self.child(place, names)?;
        }
        let early = if self.is_modern { None } else { object(members, "dependencies")? };
        for (name, needed) in early.into_iter().flatten() {
            if needed.as_array().is_some() {
                rules.dependencies.insert(name.clone(), texts(needed, "dependencies")?.into_iter().collect());
            } else {
                rules.schema_dependencies.insert(name.clone(), self.child(place, needed)?);
            }
        }
        if self.is_modern {
            for (name, needed) in object(members, "dependentRequired")?.into_iter().flatten() {
                rules.dependencies.insert(name.clone(), texts(needed, "dependentRequired")?.into_iter().collect());
            }
            for (name, schema) in object(members, "dependentSchemas")?.into_iter().flatten() {
                rules.schema_dependencies.insert(name.clone(), self.child(place, schema)?);
            }
        }
        Ok(rules)
    }

    fn array_rules(&mut self, place: Location<'a>, members: &'a Members) -> CompileResult<ArrayRules> {
        let unique = members.get("uniqueItems");
        let mut rules = ArrayRules {
            additional: self.others(place, members.get("additionalItems"))?,
            unevaluated: self.later(place, members, "unevaluatedItems")?,
            max_items: whole(members, "maxItems")?,
            min_items: whole(members, "minItems")?,
            unique: unique.map_or(Ok(false), |u| u.as_bool().ok_or_else(|| wrong("uniqueItems", "a boolean", u)))?,
            ..ArrayRules::default()
        };
        let prefix = if self.is_modern { array(members, "prefixItems")? } else { None };
        for schema in prefix.unwrap_or_default() {
            rules.tuple.push(self.child(place, schema)?);
        }
        match members.get("items") {
            None => {}
            Some(Json::Array(schemas)) => {
                for schema in schemas {
                    rules.tuple.push(self.child(place, schema)?);
                }
            }
            Some(rest) if prefix.is_some() => rules.additional = self.others(place, Some(rest))?,
            Some(Json::Bool(true)) if self.is_modern => {}
            Some(Json::Bool(false)) if self.is_modern => rules.additional = Others::Refused,
            Some(schema) => rules.items = Some(self.child(place, schema)?),
        }
        if let Some(contains) = members.get("contains").filter(|_| !self.is_first) {
            self.child(place, contains)?;
            if self.is_modern {
                rules.max_contains = whole(members, "maxContains")?;
                rules.min_contains = Some(whole(members, "minContains")?.unwrap_or(1));
            }
        }
        Ok(rules)
    }
}

fn number_rules(members: &Members) -> CompileResult<NumberRules> {
    let number = |name: &str| match members.get(name) {
        None => Ok(None),
        // Draft 4 only says whether the limit itself is left out.
        Some(Json::Bool(_)) if name.starts_with("exclusive") => Ok(None),
        Some(value) => value.as_f64().map(Some).ok_or_else(|| wrong(name, "a number", value)),
    };
    let multiple_of = number("multipleOf")?;
    if multiple_of == Some(0.0) {
        return Err("multipleOf should not be 0".to_owned());
    }
    Ok(NumberRules {
        is_integer: false,
        maximum: number("maximum")?,
        minimum: number("minimum")?,
        exclusive_maximum: number("exclusiveMaximum")?,
        exclusive_minimum: number("exclusiveMinimum")?,
        multiple_of: multiple_of.and(members.get("multipleOf")).map(ToString::to_string),
    })
}
