//! A stored schema: its text, references, metadata and rules, and the GUID derived from them.

mod rules;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use andiron_schemas::SchemaType;
use andiron_schemas::json::{Json, ObjectBuilder};
use md5::{Digest as _, Md5};

pub(crate) use rules::RuleSet;

/// A reference to a version of another subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// A type's name in Avro, the path of an import in Protobuf, a URI in JSON Schema.
    pub name: String,
    pub subject: String,
    /// In a request, -1 means the latest version.
    pub version: i32,
}

/// User-defined tags and properties of a schema.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Metadata {
    tags: BTreeMap<String, BTreeSet<String>>,
    pub(crate) properties: BTreeMap<String, String>,
    sensitive: BTreeSet<String>,
}

/// A schema, independent of the subjects that use it.
#[derive(Clone, Debug, PartialEq)]
pub struct Schema {
    pub kind: SchemaType,
    pub text: String,
    pub references: Vec<Reference>,
    pub(crate) metadata: Option<Metadata>,
    pub(crate) rule_set: Option<RuleSet>,
}

/// The MD5 digest of a schema, printed as a UUID. Equal schemas have the same one in every registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Guid([u8; 16]);

impl Guid {
    pub(crate) fn from_bytes(bytes: [u8; 16]) -> Guid {
        Guid(bytes)
    }

    pub(crate) fn bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            if matches!(index, 4 | 6 | 8 | 10) {
                f.write_str("-")?;
            }
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

impl FromStr for Guid {
    type Err = ();

    fn from_str(text: &str) -> Result<Guid, ()> {
        let digits: Vec<u8> = text.bytes().filter(|byte| *byte != b'-').collect();
        if digits.len() != 32 || !digits.iter().all(u8::is_ascii_hexdigit) {
            return Err(());
        }
        let mut bytes = [0; 16];
        for (byte, pair) in bytes.iter_mut().zip(digits.chunks(2)) {
            let pair = std::str::from_utf8(pair).map_err(|_| ())?;
            *byte = u8::from_str_radix(pair, 16).map_err(|_| ())?;
        }
        Ok(Guid(bytes))
    }
}

impl Schema {
    /// Computes the GUID. Within a context, schemas with the same GUID have the same id.
    pub fn guid(&self) -> Guid {
        let mut hash = Md5::new();
        hash.update(&self.text);
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            hash.update([1]);
            metadata.visit_strings(&mut |text| hash.update(text));
        }
        if let Some(rules) = &self.rule_set {
            hash.update([1]);
            rules.visit_strings(&mut |text| hash.update(text));
        }
        Guid(hash.finalize().into())
    }

    pub(crate) fn references_json(&self) -> Json {
        let references = self.references.iter().map(|reference| {
            ObjectBuilder::default()
                .with("name", Json::string(&reference.name))
                .with("subject", Json::string(&reference.subject))
                .with("version", Json::number(reference.version))
                .build()
        });
        Json::Array(references.collect())
    }
}

impl Reference {
    /// Parses a reference. All three members are required.
    pub(crate) fn read(json: &Json) -> Result<Reference, String> {
        let text = |name| json.get(name).and_then(Json::as_str).map(str::to_owned);
        match (text("name"), text("subject"), json.get("version").and_then(Json::as_int)) {
            (Some(name), Some(subject), Some(version)) => Ok(Reference { name, subject, version }),
            _ => Err(format!("Invalid reference: {json}")),
        }
    }
}

/// The metadata property that holds the version number.
const CONFLUENT_VERSION: &str = "confluent:version";

impl Metadata {
    pub(crate) fn read(json: &Json) -> Result<Option<Metadata>, String> {
        let Some(members) = optional_object(json, "metadata")? else { return Ok(None) };
        let mut metadata = Metadata::default();
        if let Some(tags) = members.get("tags").map(|tags| optional_object(tags, "tags")).transpose()?.flatten() {
            for (name, values) in tags {
                metadata.tags.insert(name.clone(), strings(values, "tags")?.into_iter().collect());
            }
        }
        if let Some(properties) = members.get("properties") {
            metadata.properties = string_map(properties, "properties")?;
        }
        if let Some(sensitive) = members.get("sensitive") {
            metadata.sensitive = strings(sensitive, "sensitive")?.into_iter().collect();
        }
        Ok(Some(metadata))
    }

    pub(crate) fn json(&self) -> Json {
        let set = |strings: &BTreeSet<String>| Json::Array(strings.iter().map(Json::string).collect());
        let tags = self.tags.iter().map(|(name, values)| (name.clone(), set(values))).collect();
        let properties = self.properties.iter().map(|(name, value)| (name.clone(), Json::string(value))).collect();
        ObjectBuilder::default()
            .maybe("tags", Some(Json::Object(tags)))
            .maybe("properties", Some(Json::Object(properties)))
            .maybe("sensitive", Some(set(&self.sensitive)))
            .build()
    }

    fn visit_strings(&self, visit: &mut dyn FnMut(&str)) {
        for (name, values) in &self.tags {
            visit(name);
            values.iter().for_each(|value| visit(value));
        }
        for (name, value) in &self.properties {
            visit(name);
            visit(value);
        }
        self.sensitive.iter().for_each(|name| visit(name));
    }

    /// Merges two sets of metadata. `newer` takes precedence.
    pub(crate) fn merge(older: Option<Metadata>, newer: Option<Metadata>) -> Option<Metadata> {
        let (Some(mut merged), Some(newer)) = (older.clone(), newer.clone()) else { return newer.or(older) };
        merged.tags.extend(newer.tags);
        merged.properties.extend(newer.properties);
        merged.sensitive.extend(newer.sensitive);
        Some(merged)
    }

    pub(crate) fn confluent_version(&self) -> Option<&str> {
        self.properties.get(CONFLUENT_VERSION).map(String::as_str)
    }

    pub(crate) fn set_confluent_version(&mut self, version: Option<i32>) {
        match version {
            Some(version) => self.properties.insert(CONFLUENT_VERSION.to_owned(), version.to_string()),
            None => self.properties.remove(CONFLUENT_VERSION),
        };
    }
}

fn optional_object<'j>(json: &'j Json, what: &str) -> Result<Option<&'j andiron_schemas::json::Members>, String> {
    match json {
        Json::Null => Ok(None),
        Json::Object(members) => Ok(Some(members)),
        _ => Err(format!("{what} is not an object")),
    }
}

fn strings(json: &Json, what: &str) -> Result<Vec<String>, String> {
    let elements = match json {
        Json::Null => return Ok(Vec::new()),
        Json::Array(elements) => elements,
        _ => return Err(format!("{what} is not an array")),
    };
    let strings = elements.iter().map(|element| element.as_str().map(str::to_owned));
    strings.collect::<Option<_>>().ok_or_else(|| format!("{what} holds something that is no string"))
}

fn string_map(json: &Json, what: &str) -> Result<BTreeMap<String, String>, String> {
    let Some(members) = optional_object(json, what)? else { return Ok(BTreeMap::new()) };
    let strings = members.iter().map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));
    strings.collect::<Option<_>>().ok_or_else(|| format!("{what} holds something that is no string"))
}
