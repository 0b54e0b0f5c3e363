//! Classifies subschemas into kinds, like the libraries that Confluent's registry uses. The keywords for one data type
//! form one schema, and several such schemas are combined with `allOf`.

use std::collections::{HashMap, HashSet};

use super::locate::{Documents, Location, is_meta_schema};
use super::{
    Additional, ArrayRules, Combined, Compiled, Criterion, Kind, NumberRules, ObjectRules, Schema, SchemaId,
    StringRules,
};
use crate::json::{Json, Members};
use crate::limits::recurse;

/// Larger combinations, such as `anyOf`, are not searched for duplicates.
const DISTINCT_MAX: usize = 500;

type CompileResult<T> = Result<T, String>;

struct Compiler<'a> {
    documents: Documents<'a>,
    schemas: Vec<Schema>,
    /// The reference targets that are already compiled.
    by_uri: HashMap<String, SchemaId>,
    /// Whether the draft is 2019-09 or later, where the siblings of `$ref` apply.
    is_modern: bool,
    is_draft_4: bool,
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
        by_uri: HashMap::new(),
        is_modern: draft.contains("/draft/2019-09/") || draft.contains("/draft/2020-12/"),
        is_draft_4: draft.contains("/draft-04/"),
    };
    let root = compiler.schema(compiler.documents.root())?;
    Ok(Compiled { schemas: compiler.schemas, root })
}

/// The keywords that are specific to each data type.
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
const OBJECT_MODERN: &[&str] = &["dependentRequired", "dependentSchemas", "unevaluatedProperties"];
const ARRAY: &[&str] = &["items", "additionalItems", "minItems", "maxItems", "uniqueItems", "contains"];
const ARRAY_MODERN: &[&str] = &["prefixItems", "unevaluatedItems", "minContains", "maxContains"];

/// A data type that has specific keywords.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Group {
    Array,
    Object,
    Number,
    String,
}

fn type_error(name: &str, expected: &str, found: &Json) -> String {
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

fn integer(members: &Members, name: &str) -> CompileResult<Option<i64>> {
    let Some(value) = members.get(name) else { return Ok(None) };
    let number = value.as_f64().filter(|number| number.fract() == 0.0 && number.abs() < 9e15);
    #[expect(clippy::cast_possible_truncation, reason = "within 2^53")]
    number.map(|number| Some(number as i64)).ok_or_else(|| type_error(name, "a whole number", value))
}

fn text(members: &Members, name: &str) -> CompileResult<Option<String>> {
    let Some(value) = members.get(name) else { return Ok(None) };
    value.as_str().map(|text| Some(text.to_owned())).ok_or_else(|| type_error(name, "a string", value))
}

fn object<'j>(members: &'j Members, name: &str) -> CompileResult<Option<&'j Members>> {
    let Some(value) = members.get(name) else { return Ok(None) };
    value.as_object().map(Some).ok_or_else(|| type_error(name, "an object", value))
}

fn array<'j>(members: &'j Members, name: &str) -> CompileResult<Option<&'j [Json]>> {
    let Some(value) = members.get(name) else { return Ok(None) };
    value.as_array().map(Some).ok_or_else(|| type_error(name, "an array", value))
}

fn strings(value: &Json, name: &str) -> CompileResult<Vec<String>> {
    let elements = value.as_array().ok_or_else(|| type_error(name, "an array", value))?;
    elements.iter().map(|e| e.as_str().map(str::to_owned).ok_or_else(|| type_error(name, "strings", e))).collect()
}

/// A comparison key that ignores the order of members.
fn key(value: &Json) -> String {
    value.clone().sorted().to_string()
}

impl<'a> Compiler<'a> {
    fn add(&mut self, kind: Kind) -> SchemaId {
        self.schemas.push(Schema { kind, ..Schema::default() });
        self.schemas.len() - 1
    }

    fn schema(&mut self, location: Location<'a>) -> CompileResult<SchemaId> {
        match location.json {
            Json::Bool(true) => Ok(self.add(Kind::Empty)),
            Json::Bool(false) => Ok(self.add(Kind::False)),
            Json::Object(members) => recurse(|| self.members(location, members)),
            other => Err(type_error("schema", "an object or a boolean", other)),
        }
    }

    fn child(&mut self, location: Location<'a>, json: &'a Json) -> CompileResult<SchemaId> {
        self.schema(Location { json, ..location })
    }

    fn members(&mut self, location: Location<'a>, members: &'a Members) -> CompileResult<SchemaId> {
        let mut parts = Vec::new();
        if let Some(reference) = text(members, "$ref")? {
            parts.push(Kind::Reference(self.reference_target(&reference, location)?));
        }
        if parts.is_empty() || self.is_modern {
            self.enum_and_const(members, &mut parts);
            self.combinations(location, members, &mut parts)?;
            self.types(location, members, &mut parts)?;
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

    fn reference_target(&mut self, reference: &str, location: Location<'a>) -> CompileResult<SchemaId> {
        let (uri, target) = match self.documents.find(reference, location.document) {
            Ok(found) => found,
            Err(_) if is_meta_schema(reference) => return Ok(self.add(Kind::Empty)),
            Err(reason) => return Err(format!("$ref: {reason}")),
        };
        if let Some(id) = self.by_uri.get(&uri) {
            return Ok(*id);
        }

        // Reserve the id before compiling, because the schema may reference itself.
        let id = self.add(Kind::Empty);
        self.by_uri.insert(uri, id);
        let compiled = self.schema(target)?;
        self.schemas[id].kind = Kind::Reference(compiled);
        Ok(id)
    }

    fn enum_and_const(&mut self, members: &Members, parts: &mut Vec<Kind>) {
        if let Some(Json::Array(values)) = members.get("enum") {
            parts.push(Kind::Enum(values.iter().map(key).collect()));
        }
        if let Some(value) = members.get("const").filter(|_| !self.is_draft_4) {
            parts.push(Kind::Const(key(value)));
        }
    }

    fn combinations(
        &mut self,
        location: Location<'a>,
        members: &'a Members,
        parts: &mut Vec<Kind>,
    ) -> CompileResult<()> {
        for criterion in [Criterion::All, Criterion::Any, Criterion::One] {
            let Some(schemas) = array(members, criterion.keyword())? else { continue };
            let ids = schemas.iter().map(|schema| self.child(location, schema)).collect::<CompileResult<Vec<_>>>()?;
            let mut seen = HashSet::new();
            let distinct = ids
                .iter()
                .zip(schemas)
                .filter(|(_, schema)| schemas.len() == 1 || schemas.len() > DISTINCT_MAX || seen.insert(key(schema)));
            let distinct = distinct.map(|(id, _)| *id).collect();
            parts.push(Kind::Combined(Combined { criterion, schemas: ids, distinct }));
        }

        if let Some(not) = members.get("not") {
            parts.push(Kind::Not(self.child(location, not)?));
        }
        if !self.is_draft_4 && ["if", "then", "else"].iter().any(|keyword| members.contains_key(*keyword)) {
            for schema in ["if", "then", "else"].iter().filter_map(|keyword| members.get(*keyword)) {
                self.child(location, schema)?;
            }
            parts.push(Kind::Conditional);
        }
        Ok(())
    }

    /// Compiles the types in `type`, and those that are only implied by their keywords.
    fn types(&mut self, location: Location<'a>, members: &'a Members, parts: &mut Vec<Kind>) -> CompileResult<()> {
        let mut declared = Vec::new();
        match members.get("type") {
            None => {}
            Some(Json::String(type_name)) => parts.push(self.of_type(type_name, location, members, &mut declared)?),
            Some(Json::Array(type_names)) => {
                let mut schemas = Vec::with_capacity(type_names.len());
                for type_name in type_names {
                    let type_name = type_name.as_str().ok_or_else(|| type_error("type", "strings", type_name))?;
                    let kind = self.of_type(type_name, location, members, &mut declared)?;
                    schemas.push(self.add(kind));
                }
                parts.push(Kind::Combined(Combined { criterion: Criterion::Any, distinct: schemas.clone(), schemas }));
            }
            Some(other) => return Err(type_error("type", "a string or an array", other)),
        }

        for group in [Group::Array, Group::Object, Group::Number, Group::String] {
            if !declared.contains(&group) && self.has_keywords(group, members) {
                parts.push(self.group(group, location, members)?);
            }
        }
        Ok(())
    }

    fn has_keywords(&self, group: Group, members: &Members) -> bool {
        let (legacy, modern): (&[&str], &[&str]) = match group {
            Group::Array => (ARRAY, ARRAY_MODERN),
            Group::Object => (OBJECT, OBJECT_MODERN),
            Group::Number => (NUMBER, &[]),
            // From draft 2019-09 on, `format` is only an annotation and does not imply a string schema.
            Group::String if self.is_modern => (&STRING[..3], &[]),
            Group::String => (STRING, &[]),
        };
        let has = |keywords: &[&str]| keywords.iter().any(|keyword| members.contains_key(*keyword));
        has(legacy) || (self.is_modern && has(modern))
    }

    fn of_type(
        &mut self,
        type_name: &str,
        location: Location<'a>,
        members: &'a Members,
        declared: &mut Vec<Group>,
    ) -> CompileResult<Kind> {
        let group = match type_name {
            "boolean" => return Ok(Kind::Boolean),
            "null" => return Ok(Kind::Null),
            "string" => Group::String,
            "number" | "integer" => Group::Number,
            "object" => Group::Object,
            "array" => Group::Array,
            _ => return Err(format!("unknown type: [{type_name}]")),
        };
        declared.push(group);
        let mut kind = self.group(group, location, members)?;
        if let Kind::Number(rules) = &mut kind {
            rules.is_integer = type_name == "integer";
        }
        Ok(kind)
    }

    fn group(&mut self, group: Group, location: Location<'a>, members: &'a Members) -> CompileResult<Kind> {
        Ok(match group {
            Group::String => Kind::String(StringRules {
                max_length: integer(members, "maxLength")?,
                min_length: integer(members, "minLength")?,
                pattern: text(members, "pattern")?,
            }),
            Group::Number => Kind::Number(number_rules(members)?),
            Group::Object => Kind::Object(Box::new(self.object_rules(location, members)?)),
            Group::Array => Kind::Array(Box::new(self.array_rules(location, members)?)),
        })
    }

    fn additional(&mut self, location: Location<'a>, value: Option<&'a Json>) -> CompileResult<Additional> {
        Ok(match value {
            None | Some(Json::Bool(true)) => Additional::Allowed,
            Some(Json::Bool(false)) => Additional::Forbidden,
            Some(schema) => Additional::Schema(self.child(location, schema)?),
        })
    }

    /// Compiles the subschema of a keyword that exists from draft 2019-09 on.
    fn modern_subschema(
        &mut self,
        location: Location<'a>,
        members: &'a Members,
        name: &str,
    ) -> CompileResult<Option<SchemaId>> {
        let schema = members.get(name).filter(|_| self.is_modern);
        schema.map(|schema| self.child(location, schema)).transpose()
    }

    fn object_rules(&mut self, location: Location<'a>, members: &'a Members) -> CompileResult<ObjectRules> {
        let mut rules = ObjectRules {
            additional: self.additional(location, members.get("additionalProperties"))?,
            unevaluated: self.modern_subschema(location, members, "unevaluatedProperties")?,
            max_properties: integer(members, "maxProperties")?,
            min_properties: integer(members, "minProperties")?,
            ..ObjectRules::default()
        };

        for (name, schema) in object(members, "properties")?.into_iter().flatten() {
            rules.properties.insert(name.clone(), self.child(location, schema)?);
        }
        if let Some(required) = members.get("required") {
            rules.required = strings(required, "required")?.into_iter().collect();
        }
        for (pattern, schema) in object(members, "patternProperties")?.into_iter().flatten() {
            rules.patterns.push((pattern.clone(), self.child(location, schema)?));
        }
        if let Some(names) = members.get("propertyNames").filter(|_| !self.is_draft_4) {
            self.child(location, names)?;
        }

        let legacy = if self.is_modern { None } else { object(members, "dependencies")? };
        for (name, needed) in legacy.into_iter().flatten() {
            if needed.as_array().is_some() {
                rules.dependencies.insert(name.clone(), strings(needed, "dependencies")?.into_iter().collect());
            } else {
                rules.schema_dependencies.insert(name.clone(), self.child(location, needed)?);
            }
        }
        if self.is_modern {
            for (name, needed) in object(members, "dependentRequired")?.into_iter().flatten() {
                rules.dependencies.insert(name.clone(), strings(needed, "dependentRequired")?.into_iter().collect());
            }
            for (name, schema) in object(members, "dependentSchemas")?.into_iter().flatten() {
                rules.schema_dependencies.insert(name.clone(), self.child(location, schema)?);
            }
        }
        Ok(rules)
    }

    fn array_rules(&mut self, location: Location<'a>, members: &'a Members) -> CompileResult<ArrayRules> {
        let unique = members.get("uniqueItems");
        let mut rules = ArrayRules {
            additional: self.additional(location, members.get("additionalItems"))?,
            unevaluated: self.modern_subschema(location, members, "unevaluatedItems")?,
            max_items: integer(members, "maxItems")?,
            min_items: integer(members, "minItems")?,
            unique: unique
                .map_or(Ok(false), |u| u.as_bool().ok_or_else(|| type_error("uniqueItems", "a boolean", u)))?,
            ..ArrayRules::default()
        };

        let prefix = if self.is_modern { array(members, "prefixItems")? } else { None };
        for schema in prefix.unwrap_or_default() {
            rules.tuple.push(self.child(location, schema)?);
        }
        match members.get("items") {
            None => {}
            Some(Json::Array(schemas)) => {
                for schema in schemas {
                    rules.tuple.push(self.child(location, schema)?);
                }
            }
            Some(rest) if prefix.is_some() => rules.additional = self.additional(location, Some(rest))?,
            Some(Json::Bool(true)) if self.is_modern => {}
            Some(Json::Bool(false)) if self.is_modern => rules.additional = Additional::Forbidden,
            Some(schema) => rules.items = Some(self.child(location, schema)?),
        }

        if let Some(contains) = members.get("contains").filter(|_| !self.is_draft_4) {
            self.child(location, contains)?;
            if self.is_modern {
                rules.max_contains = integer(members, "maxContains")?;
                rules.min_contains = Some(integer(members, "minContains")?.unwrap_or(1));
            }
        }
        Ok(rules)
    }
}

fn number_rules(members: &Members) -> CompileResult<NumberRules> {
    let number = |name: &str| match members.get(name) {
        None => Ok(None),
        // In draft 4 these keywords are flags on `minimum` and `maximum`.
        Some(Json::Bool(_)) if name.starts_with("exclusive") => Ok(None),
        Some(value) => value.as_f64().map(Some).ok_or_else(|| type_error(name, "a number", value)),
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
