//! Parses the JSON text of a schema. Forward references are allowed.

use std::collections::{HashMap, HashSet};

use indexmap::{IndexMap, IndexSet};

use super::{AvroSchema, Field, Kind, Name, Named, Names, Order, Type, TypeId, primitive, write};
use crate::json::{Json, Members};
use crate::limits::recurse;

const RESERVED: [&str; 10] =
    ["doc", "fields", "items", "name", "namespace", "size", "symbols", "values", "type", "aliases"];
const FIELD_RESERVED: [&str; 6] = ["default", "doc", "name", "order", "type", "aliases"];

/// Maximum number of characters of an invalid part that an error message quotes.
const QUOTED_MAX: usize = 500;

struct Parser {
    types: Vec<Type>,
    names: Names,
    /// Whether namespaces and defaults are checked too.
    strict: bool,
}

pub(super) fn parse(text: &str, references: &[(String, String)], strict: bool) -> Result<AvroSchema, String> {
    let mut parser = Parser { types: Vec::new(), names: Names::new(), strict: false };
    let mut referenced = Vec::new();
    for (_, text) in references {
        referenced.push(parser.document(text)?);
    }
    parser.strict = strict;
    let root = parser.document(text)?;

    let mut schema = AvroSchema { types: parser.types, root, referenced: Vec::new() };
    if let Some(name) =
        schema.types.iter().find_map(|t| if let Kind::Undefined(name) = &t.kind { Some(name) } else { None })
    {
        return Err(format!("Undefined schema: {name}"));
    }
    schema.referenced = referenced.into_iter().map(|root| schema.full_name(root)).collect();

    check_unions(&schema)?;
    if strict {
        check_defaults(&schema)?;
    }
    Ok(schema)
}

fn quoted(part: &Json) -> String {
    shorten(part.to_string())
}

fn shorten(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(QUOTED_MAX) {
        text.truncate(end);
        text.push_str("...");
    }
    text
}

fn text_of<'a>(object: &'a Members, name: &str) -> Option<&'a str> {
    object.get(name).and_then(Json::as_str)
}

fn check_name(name: &str) -> Result<(), String> {
    let mut chars = name.chars();
    match chars.next() {
        None => return Err("Empty name".to_owned()),
        Some(first) if !(first.is_ascii_alphabetic() || first == '_') => {
            return Err(format!("Illegal initial character: {name}"));
        }
        Some(_) => {}
    }
    if chars.all(|c| c.is_ascii_alphanumeric() || c == '_') {
        Ok(())
    } else {
        Err(format!("Illegal character in: {name}"))
    }
}

/// The attributes of an object that the specification does not reserve.
fn props(object: &Members, reserved: &[&str]) -> Members {
    let own = object.iter().filter(|(name, _)| !reserved.contains(&name.as_str()));
    own.map(|(name, value)| (name.clone(), value.clone())).collect()
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<TypeId, String> {
        let json = Json::parse(text).map_err(|error| error.to_string())?;
        self.schema(&json, None)
    }

    fn add(&mut self, kind: Kind, props: Members) -> TypeId {
        self.types.push(Type { kind, props });
        self.types.len() - 1
    }

    fn schema(&mut self, json: &Json, namespace: Option<&str>) -> Result<TypeId, String> {
        match json {
            Json::String(name) => Ok(self.find(name, namespace)),
            Json::Array(branches) => recurse(|| {
                let branches = branches.iter().map(|branch| self.schema(branch, namespace));
                let branches = branches.collect::<Result<_, _>>()?;
                Ok(self.add(Kind::Union(branches), Members::new()))
            }),
            Json::Object(object) => recurse(|| self.object(json, object, namespace)),
            _ => Err(format!("Schema not yet supported: {}", quoted(json))),
        }
    }

    /// Looks up a type by name. An undefined name gets a placeholder, which its definition replaces.
    fn find(&mut self, name: &str, namespace: Option<&str>) -> TypeId {
        if let Some(primitive) = primitive(name) {
            return self.add(Kind::Primitive(primitive), Members::new());
        }
        let full = Name::new(name, namespace).full();
        if let Some(id) = self.names.get(&full).or_else(|| self.names.get(name)) {
            return *id;
        }
        let id = self.add(Kind::Undefined(full.clone()), Members::new());
        self.names.insert(full, id);
        id
    }

    fn object(&mut self, json: &Json, object: &Members, namespace: Option<&str>) -> Result<TypeId, String> {
        let Some(word) = text_of(object, "type") else {
            return Err(format!("No type: {}", quoted(json)));
        };
        if let Some(primitive) = primitive(word) {
            return Ok(self.add(Kind::Primitive(primitive), props(object, &RESERVED)));
        }

        match word {
            "array" | "map" => {
                let (inner, what) = if word == "array" { ("items", "Array has no items") } else { ("values", "Map has no values") };
                let Some(inner) = object.get(inner) else {
                    return Err(format!("{what} type: {}", quoted(json)));
                };
                let inner = self.schema(inner, namespace)?;
                let kind = if word == "array" { Kind::Array(inner) } else { Kind::Map(inner) };
                Ok(self.add(kind, props(object, &RESERVED)))
            }
            "record" | "error" => {
                let named = self.named(json, object, namespace)?;
                let id = self.reserve(&named.name)?;
                let fields = self.fields(json, object, &named)?;
                Ok(self.define(id, Kind::Record { named, is_error: word == "error", fields }, props(object, &RESERVED)))
            }
            "enum" => {
                let named = self.named(json, object, namespace)?;
                let id = self.reserve(&named.name)?;
                let (symbols, default) = symbols(json, object)?;
                let mut props = props(object, &RESERVED);
                props.shift_remove("default");
                Ok(self.define(id, Kind::Enum { named, symbols, default }, props))
            }
            "fixed" => {
                let named = self.named(json, object, namespace)?;
                let id = self.reserve(&named.name)?;
                let Some(size) = object.get("size").and_then(Json::as_int::<i32>) else {
                    return Err(format!("Invalid or no size: {}", quoted(json)));
                };
                if size < 0 {
                    return Err(format!("Malformed data. Length is negative: {size}"));
                }
                Ok(self.define(id, Kind::Fixed { named, size }, props(object, &RESERVED)))
            }
            _ => Err("A schema \"type\" MUST be a primitive type or one of \"enum\", \"fixed\", \"record\", \"error\", \"array\" or \"map\"."
                .to_owned()),
        }
    }

    fn named(&self, json: &Json, object: &Members, namespace: Option<&str>) -> Result<Named, String> {
        let Some(text) = text_of(object, "name") else {
            return Err(format!("No name in schema: {}", quoted(json)));
        };
        let name = Name::new(text, text_of(object, "namespace").or(namespace));
        check_name(&name.name)?;
        if let Some(namespace) = name.namespace.as_deref().filter(|_| self.strict) {
            namespace.split('.').try_for_each(check_name)?;
        }
        if primitive(&name.full()).is_some() {
            return Err(format!("Schemas may not be named after primitives: {}", name.full()));
        }

        let aliases = aliases(json, object)?.iter().map(|alias| Name::new(alias, name.namespace.as_deref())).collect();
        Ok(Named { name, doc: text_of(object, "doc").map(str::to_owned), aliases })
    }

    /// Reserves the id of a type that is about to be defined.
    fn reserve(&mut self, name: &Name) -> Result<TypeId, String> {
        let full = name.full();
        match self.names.get(&full) {
            Some(id) if matches!(self.types[*id].kind, Kind::Undefined(_)) => Ok(*id),
            Some(_) => Err(format!("Can't redefine: {full}")),
            None => {
                let id = self.add(Kind::Undefined(full.clone()), Members::new());
                self.names.insert(full, id);
                Ok(id)
            }
        }
    }

    fn define(&mut self, id: TypeId, kind: Kind, props: Members) -> TypeId {
        self.types[id] = Type { kind, props };
        id
    }

    fn fields(&mut self, json: &Json, object: &Members, of: &Named) -> Result<IndexMap<String, Field>, String> {
        let Some(fields) = object.get("fields").and_then(Json::as_array) else {
            return Err(format!("Record has no fields: {}", quoted(json)));
        };

        let mut parsed = IndexMap::with_capacity(fields.len());
        for json in fields {
            let Some((object, name)) = json.as_object().and_then(|object| Some((object, text_of(object, "name")?)))
            else {
                return Err(format!("No field name: {}", quoted(json)));
            };
            check_name(name)?;
            let Some(of_type) = object.get("type") else {
                return Err(format!("No field type: {}", quoted(json)));
            };

            let id = self.schema(of_type, of.name.namespace.as_deref())?;
            let field = Field {
                of: id,
                doc: text_of(object, "doc").map(str::to_owned),
                default: object.get("default").map(|default| self.default_of(id, default)),
                order: order(object)?,
                aliases: aliases(json, object)?,
                props: props(object, &FIELD_RESERVED),
            };
            if parsed.insert(name.to_owned(), field).is_some() {
                return Err(format!("Duplicate field {name} in record {}", of.name.full()));
            }
        }
        Ok(parsed)
    }

    /// Defaults of floating-point fields may be written as strings.
    fn default_of(&self, id: TypeId, default: &Json) -> Json {
        use super::Primitive::{Double, Float};
        match (&self.types[id].kind, default) {
            (Kind::Primitive(Float | Double), Json::String(text)) => {
                Json::java_double(text.trim()).unwrap_or_else(|| default.clone())
            }
            _ => default.clone(),
        }
    }
}

fn order(field: &Members) -> Result<Order, String> {
    let Some(order) = field.get("order") else { return Ok(Order::Ascending) };
    let word = order.as_str().unwrap_or_default().to_ascii_lowercase();
    let known = [Order::Ascending, Order::Descending, Order::Ignore];
    known.into_iter().find(|known| known.word() == word).ok_or_else(|| format!("No enum constant for order {order}"))
}

fn aliases(json: &Json, object: &Members) -> Result<Vec<String>, String> {
    let Some(aliases) = object.get("aliases") else { return Ok(Vec::new()) };
    let Some(aliases) = aliases.as_array() else {
        return Err(format!("aliases not an array: {}", quoted(json)));
    };
    let texts = aliases
        .iter()
        .map(|alias| alias.as_str().map(str::to_owned).ok_or_else(|| format!("alias not a string: {}", quoted(alias))));
    // Remove duplicates.
    Ok(texts.collect::<Result<IndexSet<_>, _>>()?.into_iter().collect())
}

fn symbols(json: &Json, object: &Members) -> Result<(IndexSet<String>, Option<String>), String> {
    let Some(list) = object.get("symbols").and_then(Json::as_array) else {
        return Err(format!("Enum has no symbols: {}", quoted(json)));
    };
    let mut symbols = IndexSet::with_capacity(list.len());
    for symbol in list {
        let symbol = symbol.as_str().ok_or("Null name")?;
        check_name(symbol)?;
        if !symbols.insert(symbol.to_owned()) {
            return Err(format!("Duplicate enum symbol: {symbol}"));
        }
    }

    let default = text_of(object, "default").map(str::to_owned);
    if let Some(default) = default.as_ref().filter(|default| !symbols.contains(*default)) {
        let all: Vec<&str> = symbols.iter().map(String::as_str).collect();
        return Err(format!("The Enum Default: {default} is not in the enum symbol set: [{}]", all.join(", ")));
    }
    Ok((symbols, default))
}

fn check_unions(schema: &AvroSchema) -> Result<(), String> {
    for of in &schema.types {
        let Kind::Union(branches) = &of.kind else { continue };
        let mut seen = IndexSet::with_capacity(branches.len());
        for branch in branches {
            if matches!(schema.kind(*branch), Kind::Union(_)) {
                return Err("Nested union".to_owned());
            }
            let name = schema.full_name(*branch);
            if !seen.insert(name.clone()) {
                return Err(format!("Duplicate in union:{name}"));
            }
        }
    }
    Ok(())
}

/// Results by record type and address of the JSON value.
type DefaultCache = HashMap<(TypeId, *const Json), bool>;

fn check_defaults(schema: &AvroSchema) -> Result<(), String> {
    for of in &schema.types {
        let Kind::Record { fields, .. } = &of.kind else { continue };
        for (name, field) in fields {
            if let Some(default) = field
                .default
                .as_ref()
                .filter(|default| !is_valid_default(schema, field.of, default, &mut DefaultCache::new()))
            {
                let of = shorten(write::write(schema, field.of, HashSet::new()));
                return Err(format!("Invalid default for field {name}: {} not a {of}", quoted(default)));
            }
        }
    }
    Ok(())
}

/// Whether `value` is a valid default for a type. Omitted record fields need a default, which is validated with its own
/// field. `cache` keeps nested unions of records from taking exponential time.
fn is_valid_default(schema: &AvroSchema, id: TypeId, value: &Json, cache: &mut DefaultCache) -> bool {
    use super::Primitive::{Boolean, Bytes, Double, Float, Int, Long, Null, String};
    match (schema.kind(id), value) {
        (Kind::Primitive(Null), Json::Null) | (Kind::Primitive(Boolean), Json::Bool(_)) => true,
        (Kind::Primitive(Int), _) => value.as_int::<i32>().is_some(),
        (Kind::Primitive(Long), _) => value.as_int::<i64>().is_some(),
        (Kind::Primitive(Float | Double), Json::Number(_)) => true,
        (Kind::Primitive(Bytes | String) | Kind::Enum { .. } | Kind::Fixed { .. }, Json::String(_)) => true,
        (Kind::Array(inner), Json::Array(elements)) => {
            recurse(|| elements.iter().all(|element| is_valid_default(schema, *inner, element, cache)))
        }
        (Kind::Map(inner), Json::Object(members)) => {
            recurse(|| members.values().all(|value| is_valid_default(schema, *inner, value, cache)))
        }
        (Kind::Union(branches), _) => branches.iter().any(|branch| is_valid_default(schema, *branch, value, cache)),
        (Kind::Record { fields, .. }, Json::Object(members)) => recurse(|| {
            let key = (id, std::ptr::from_ref(value));
            if let Some(is_valid) = cache.get(&key) {
                return *is_valid;
            }
            let is_valid = fields.iter().all(|(name, field)| match members.get(name) {
                Some(value) => is_valid_default(schema, field.of, value, cache),
                None => field.default.is_some(),
            });
            cache.insert(key, is_valid);
            is_valid
        }),
        _ => false,
    }
}
