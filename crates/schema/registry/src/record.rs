//! The records of the topic `_schemas`, in Confluent's JSON format. Compaction compares keys bytewise, so the order of
//! their members is part of the format.

use std::sync::Arc;

use andiron_schemas::SchemaType;
use andiron_schemas::json::{Json, JsonError, Members, ObjectBuilder};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::config::{Config, Mode};
use crate::schema::{Guid, Metadata, Reference, RuleSet, Schema};

/// The topic that stores the registry state.
pub const TOPIC: &str = "_schemas";

/// A serialized record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The key, as JSON.
    pub key: String,
    /// The value, as JSON. `None` is a tombstone.
    pub value: Option<String>,
    /// In milliseconds.
    pub timestamp: i64,
}

/// A parsed record key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Schema {
        subject: Arc<str>,
        version: i32,
    },
    /// An empty subject denotes the global config.
    Config {
        subject: Arc<str>,
    },
    Mode {
        subject: Arc<str>,
    },
    DeleteSubject {
        subject: Arc<str>,
    },
    ClearSubject {
        subject: Arc<str>,
    },
    Context {
        context: Arc<str>,
    },
    /// A `NOOP` record, with which a new leader finds the end of the log, or a record of an unknown type.
    Other,
}

/// The value of a `SCHEMA` record.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SchemaValue {
    pub(crate) id: i32,
    pub(crate) guid: Guid,
    pub(crate) schema: Schema,
    pub(crate) deleted: bool,
}

impl Key {
    pub(crate) fn text(&self) -> String {
        let (key_type, magic) = match self {
            Key::Schema { .. } => ("SCHEMA", 1),
            Key::Config { .. } => ("CONFIG", 0),
            Key::Mode { .. } => ("MODE", 0),
            Key::DeleteSubject { .. } => ("DELETE_SUBJECT", 0),
            Key::ClearSubject { .. } => ("CLEAR_SUBJECT", 0),
            Key::Context { .. } => ("CONTEXT", 0),
            Key::Other => ("NOOP", 0),
        };

        let key = ObjectBuilder::default().with("keytype", Json::string(key_type));
        let key = match self {
            Key::Schema { subject, version } => {
                key.with("subject", Json::string(&**subject)).with("version", Json::number(version))
            }
            Key::Config { subject }
            | Key::Mode { subject }
            | Key::DeleteSubject { subject }
            | Key::ClearSubject { subject } => key.maybe("subject", Some(Json::string(&**subject))),
            Key::Context { context } => {
                key.with("tenant", Json::string("default")).with("context", Json::string(&**context))
            }
            Key::Other => key,
        };
        key.with("magic", Json::number(magic)).build().to_string()
    }

    pub(crate) fn read(text: &str) -> Result<Key, JsonError> {
        let key = Json::parse(text)?;
        let text = |name| Arc::from(key.get(name).and_then(Json::as_str).unwrap_or_default());
        Ok(match key.get("keytype").and_then(Json::as_str).unwrap_or_default() {
            "SCHEMA" => match key.get("version").and_then(Json::as_int) {
                Some(version) => Key::Schema { subject: text("subject"), version },
                None => Key::Other,
            },
            "CONFIG" => Key::Config { subject: text("subject") },
            "MODE" => Key::Mode { subject: text("subject") },
            "DELETE_SUBJECT" => Key::DeleteSubject { subject: text("subject") },
            "CLEAR_SUBJECT" => Key::ClearSubject { subject: text("subject") },
            "CONTEXT" => Key::Context { context: text("context") },
            _ => Key::Other,
        })
    }
}

impl Record {
    pub(crate) fn tombstone(now: i64, key: &Key) -> Record {
        Record { key: key.text(), value: None, timestamp: now }
    }

    fn of(now: i64, key: &Key, value: Json) -> Record {
        Record { key: key.text(), value: Some(value.to_string()), timestamp: now }
    }

    pub(crate) fn schema(now: i64, subject: &Arc<str>, version: i32, value: &SchemaValue) -> Record {
        let schema = &value.schema;
        let json = ObjectBuilder::default()
            .with("subject", Json::string(&**subject))
            .with("version", Json::number(version))
            .with("id", Json::number(value.id))
            .with("md5", Json::string(BASE64.encode(value.guid.bytes())))
            .with("schemaType", Json::string(schema.kind.word()))
            .maybe("references", Some(schema.references_json()))
            .maybe("metadata", schema.metadata.as_ref().map(Metadata::json))
            .maybe("ruleSet", schema.rule_set.as_ref().map(RuleSet::json))
            .with("schema", Json::string(&schema.text))
            .with("deleted", Json::Bool(value.deleted));
        Record::of(now, &Key::Schema { subject: Arc::clone(subject), version }, json.build())
    }

    pub(crate) fn config(now: i64, subject: &Arc<str>, config: &Config) -> Record {
        Record::of(now, &Key::Config { subject: Arc::clone(subject) }, config.record_value(subject))
    }

    pub(crate) fn mode(now: i64, subject: &Arc<str>, mode: Mode) -> Record {
        let value = ObjectBuilder::default().maybe("subject", Some(Json::string(&**subject)));
        let value = value.with("mode", Json::string(mode.to_string())).build();
        Record::of(now, &Key::Mode { subject: Arc::clone(subject) }, value)
    }

    /// Soft-deletes all versions up to and including `version`.
    pub(crate) fn delete_subject(now: i64, subject: &Arc<str>, version: i32) -> Record {
        let value = ObjectBuilder::default().with("subject", Json::string(&**subject));
        let value = value.with("version", Json::number(version)).build();
        Record::of(now, &Key::DeleteSubject { subject: Arc::clone(subject) }, value)
    }

    pub(crate) fn clear_subject(now: i64, subject: &Arc<str>) -> Record {
        let value = ObjectBuilder::default().maybe("subject", Some(Json::string(&**subject))).build();
        Record::of(now, &Key::ClearSubject { subject: Arc::clone(subject) }, value)
    }

    pub(crate) fn context(now: i64, context: &Arc<str>) -> Record {
        let value = ObjectBuilder::default().with("tenant", Json::string("default"));
        let value = value.with("context", Json::string(&**context)).build();
        Record::of(now, &Key::Context { context: Arc::clone(context) }, value)
    }
}

impl SchemaValue {
    pub(crate) fn read(members: &Members) -> Option<SchemaValue> {
        let text = |name: &str| members.get(name).and_then(Json::as_str);
        let references = members.get("references").and_then(Json::as_array).unwrap_or_default();
        let schema = Schema {
            kind: SchemaType::from_word(text("schemaType").unwrap_or("AVRO"))?,
            text: text("schema")?.to_owned(),
            references: references.iter().filter_map(|reference| Reference::read(reference).ok()).collect(),
            metadata: members.get("metadata").and_then(|json| Metadata::read(json).ok().flatten()),
            rule_set: members.get("ruleSet").and_then(|json| RuleSet::read(json).ok().flatten()),
        };

        let digest = text("md5").and_then(|md5| <[u8; 16]>::try_from(BASE64.decode(md5).ok()?).ok());
        Some(SchemaValue {
            id: members.get("id").and_then(Json::as_int)?,
            guid: digest.map_or_else(|| schema.guid(), Guid::from_bytes),
            schema,
            deleted: members.get("deleted").and_then(Json::as_bool).unwrap_or_default(),
        })
    }
}
