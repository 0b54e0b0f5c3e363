//! Single keys and values in Confluent's wire format as JSON and back, by the schemas of a registry. The shell tools and the
//! console share this; the engine has its own columnar decoders.

use std::cell::RefCell;
use std::collections::HashMap;
use std::collections::hash_map::Entry;

use andiron_registry::lines::indented;
use andiron_registry::{JsonCodec, KEY_HEADER, SchemaType, VALUE_HEADER, canonical_text};
use andiron_registry_client::{
    RegistryClient, RegistryError, RuleMode, Schema, SchemaId, check_rules, frame, optional,
};
use anyhow::{Context as _, anyhow};

/// A language by its name.
pub fn language(word: &str) -> Result<SchemaType, String> {
    SchemaType::from_word(&word.to_uppercase())
        .ok_or_else(|| format!("the schema type {word} is not avro, protobuf or json"))
}

/// A half of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    pub fn name(self) -> &'static str {
        if self == Part::Key { "key" } else { "value" }
    }
}

/// The schema of a response, and the subject from whose context its references are resolved.
fn schema_of<'a>(json: &'a serde_json::Value, subject: &'a str) -> anyhow::Result<(Schema, &'a str)> {
    let schema = Schema::from_json(json).context("the response of the registry has no schema")?;
    Ok((schema, json["subject"].as_str().unwrap_or(subject)))
}

/// Parses a schema of `subject` with its references.
pub fn codec(client: &RegistryClient, subject: &str, schema: &Schema) -> anyhow::Result<JsonCodec> {
    let references = client.resolve(subject, schema)?;
    let codec = language(&schema.kind).and_then(|kind| JsonCodec::new(kind, &schema.text, &references));
    codec.map_err(|reason| anyhow!("invalid {} schema: {reason}", schema.kind))
}

/// The references and the canonical text of a schema, on lines for a diff.
pub fn comparable_text(client: &RegistryClient, subject: &str, schema: &Schema) -> anyhow::Result<String> {
    let kind = language(&schema.kind).map_err(|reason| anyhow!(reason))?;
    let canonical = canonical_text(kind, &schema.text, &client.resolve(subject, schema)?);
    let references =
        schema.references.iter().map(|of| format!("reference {}={}:{}\n", of.name, of.subject, of.version));
    Ok(references.chain([indented(canonical.as_ref().unwrap_or(&schema.text))]).collect())
}

/// A key or value that names a schema.
#[derive(Debug)]
pub struct Decoded {
    pub id: SchemaId,
    pub kind: SchemaType,
    pub json: String,
}

/// Prints records by the schemas that they name.
#[derive(Debug)]
pub struct RecordDecoder {
    client: RegistryClient,
    /// Separate, because a binary number as a key may look like an id in every record.
    key_client: RegistryClient,
    /// By subject, which is empty where the topic is not known.
    codecs: RefCell<HashMap<(String, SchemaId), (SchemaType, JsonCodec)>>,
}

impl RecordDecoder {
    /// Looks up the schemas of values with `client`, and those of keys with `key_client`.
    pub fn new(client: RegistryClient, key_client: RegistryClient) -> RecordDecoder {
        RecordDecoder { client, key_client, codecs: RefCell::default() }
    }

    /// The JSON of a key or value; none if it names no schema. A failure of the registry is a [`RegistryError`].
    pub fn decode<'h>(
        &self,
        topic: Option<&str>,
        part: Part,
        data: &[u8],
        headers: impl Iterator<Item = (&'h [u8], Option<&'h [u8]>)>,
    ) -> anyhow::Result<Option<Decoded>> {
        let name = if part == Part::Key { KEY_HEADER } else { VALUE_HEADER };
        let header = headers.filter(|(key, _)| *key == name).last().and_then(|(_, value)| value);
        let whole = [header.unwrap_or_default(), data].concat();
        let named = SchemaId::split(&whole).filter(|(id, _)| header.is_some() || matches!(id, SchemaId::Number(1..)));
        let Some((id, record)) = named else { return Ok(None) };
        let subject = topic.map(|topic| format!("{topic}-{}", part.name())).unwrap_or_default();
        match self.by_id(part, &subject, id, record) {
            // A binary number as a key also begins with a zero.
            Err(error) if part == Part::Key && !error.is::<RegistryError>() => Ok(None),
            result => result.map(Some),
        }
    }

    fn by_id(&self, part: Part, subject: &str, id: SchemaId, record: &[u8]) -> anyhow::Result<Decoded> {
        let mut codecs = self.codecs.borrow_mut();
        let (kind, codec) = match codecs.entry((subject.to_owned(), id)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(slot) => {
                let client = if part == Part::Key { &self.key_client } else { &self.client };
                let json = client.by_id_json(id, subject)?;
                let json = json.with_context(|| format!("the registry has no schema with the id {id}"))?;
                let (schema, subject) = schema_of(&json, subject)?;
                let codec = codec(client, subject, &schema)?;
                slot.insert((language(&schema.kind).map_err(|reason| anyhow!(reason))?, codec))
            }
        };
        let json =
            codec.decode(record).map_err(|reason| anyhow!("the record does not fit its schema, id {id}: {reason}"))?;
        Ok(Decoded { id, kind: *kind, json })
    }
}

/// The schema of a registry's response, unless it has rules for writing. `setting` is the `property` of [`check_rules`].
pub fn writable(json: &serde_json::Value, setting: impl Fn(&str) -> Option<String>) -> anyhow::Result<Schema> {
    check_rules(json, RuleMode::Write, setting)?;
    Ok(schema_of(json, "")?.0)
}

/// The id and the [`writable`] schema of a subject's latest version.
pub fn latest(
    client: &RegistryClient,
    subject: &str,
    setting: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<Option<(i32, Schema)>> {
    let Some(json) = optional(client.version_json(subject, -1))? else { return Ok(None) };
    let id = json["id"].as_i64().and_then(|id| i32::try_from(id).ok());
    Ok(Some((id.context("the response of the registry has no id")?, writable(&json, setting)?)))
}

/// Writes keys or values by one schema.
#[derive(Debug)]
pub struct RecordEncoder {
    pub id: i32,
    pub codec: JsonCodec,
    /// The Protobuf message, if not the first.
    pub message: Option<String>,
}

impl RecordEncoder {
    /// The record for a JSON text.
    pub fn encode(&self, text: &str) -> Result<Vec<u8>, String> {
        Ok(frame(self.id, &self.codec.encode(text, self.message.as_deref())?))
    }
}
