//! `--schema-registry` of the console tools and `kafka-dump-log`: Avro, Protobuf and JSON Schema records as JSON and back.

use std::collections::BTreeMap;

pub(crate) use andiron_inspect::serdes::{Part, RecordDecoder, RecordEncoder};
use andiron_inspect::serdes::{codec, latest, writable};
use andiron_registry_client::{Reference, RegistryClient, RegistryError, Schema, SchemaId};
use anyhow::{Context as _, anyhow, bail};

use crate::failure::JavaException;
use crate::input::schema_file;

type Properties = BTreeMap<String, String>;

/// A client whose properties may have the prefix `schema.registry.`. In the properties of a Kafka client, `ssl.*` without the
/// prefix is for the brokers.
pub(crate) fn connect(url: &str, properties: &BTreeMap<String, String>) -> Result<RegistryClient, RegistryError> {
    let is_for_kafka_client =
        ["bootstrap.servers", "security.protocol"].iter().any(|name| properties.contains_key(*name));
    let client = RegistryClient::new(url, |name| {
        let bare = properties.get(name).filter(|_| !(is_for_kafka_client && name.starts_with("ssl.")));
        properties.get(&format!("schema.registry.{name}")).or(bare).cloned()
    })?;
    Ok(client.with_headers(properties.iter().map(|(name, value)| (name.as_str(), value.as_str()))))
}

/// The exception of Confluent's serializers.
pub(crate) fn serialization_error(error: impl Into<anyhow::Error>) -> JavaException {
    JavaException::new("org.apache.kafka.common.errors.SerializationException", format!("{:#}", error.into()))
}

/// Fails at once if the registry cannot be reached or refuses the credentials, before any offset is committed.
pub(crate) fn decoder(url: &str, properties: &Properties) -> Result<RecordDecoder, JavaException> {
    let client = connect(url, properties).map_err(serialization_error)?;
    // The client for keys caches unknown ids for a few seconds.
    let mut for_keys = properties.clone();
    for_keys.entry("missing.id.cache.ttl.sec".to_owned()).or_insert_with(|| "5".to_owned());
    let key_client = connect(url, &for_keys).map_err(serialization_error)?;
    match client.get("/schemas/types") {
        // An account may be allowed to read its schemas and nothing else.
        Ok(_) | Err(RegistryError::Refused { status: 403, .. }) => Ok(RecordDecoder::new(client, key_client)),
        Err(error) => Err(serialization_error(error)),
    }
}

/// The encoder for the schema that the properties name, or else for the latest schema of the topic's subject. `None`
/// for keys that have neither.
pub(crate) fn encoder(
    url: &str,
    properties: &Properties,
    topic: &str,
    part: Part,
) -> anyhow::Result<Option<RecordEncoder>> {
    let client = connect(url, properties)?;
    let prefix = part.name();
    let property = |name: &str| properties.get(&format!("{prefix}.{name}")).map(String::as_str);
    let subject = property("subject").map_or_else(|| format!("{topic}-{prefix}"), str::to_owned);
    let kind = property("schema.type").map(schema_file::language).transpose().map_err(|reason| anyhow!(reason))?;
    let setting = |name: &str| properties.get(name).cloned();
    let (id, mut schema) = match (property("schema"), property("schema.file"), property("schema.id")) {
        (Some(text), None, None) if text.trim().is_empty() => bail!("{prefix}.schema is empty"),
        (Some(text), None, None) if std::path::Path::new(text).is_file() => {
            bail!("{prefix}.schema is the text of a schema; for a file use {prefix}.schema.file")
        }
        (Some(text), None, None) => (None, Schema::new(kind.unwrap_or_else(|| schema_file::detect(text)).word(), text)),
        (None, Some(file), None) => (None, schema_file::read_schema(file.as_ref(), kind)?),
        (None, None, Some(id)) => {
            let id = id.trim().parse().with_context(|| format!("{prefix}.schema.id is not a number"))?;
            let json = client.by_id_json(SchemaId::Number(id), &subject)?;
            let json = json.with_context(|| format!("the registry has no schema with the id {id}"))?;
            (Some(id), writable(&json, setting)?)
        }
        (None, None, None) => match latest(&client, &subject, setting)? {
            Some((id, schema)) => (Some(id), schema),
            None if part == Part::Key && property("subject").is_none() => return Ok(None),
            None => bail!(
                "the subject {subject} has no schema: run `andiron schema register {subject} FILE`, or add --reader-property {prefix}.schema.file=FILE"
            ),
        },
        _ => bail!("give only one of {prefix}.schema, {prefix}.schema.file and {prefix}.schema.id"),
    };
    if let Some(text) = property("refs").filter(|_| id.is_none()) {
        let references = serde_json::from_str(text).ok().and_then(|json| Reference::list_from_json(&json));
        schema.references = references
            .with_context(|| format!("{prefix}.refs is a JSON array of objects with name, subject and version"))?;
    }

    let codec = codec(&client, &subject, &schema)?;
    let auto_register =
        properties.get("auto.register.schemas").is_none_or(|value| value.trim().eq_ignore_ascii_case("true"));
    let id = match id {
        Some(id) => id,
        None => client.id_for_writing(&subject, &schema, auto_register, false, setting)?,
    };
    Ok(Some(RecordEncoder { id, codec, message: property("schema.full.name").map(str::to_owned) }))
}
