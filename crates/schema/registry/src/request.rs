//! What clients ask for, and what they are answered.

use std::sync::Arc;

use andiron_schemas::SchemaType;
use andiron_schemas::json::{Json, Members, ObjectBuilder};

use crate::config::{Config, Mode};
use crate::error::RegistryError;
use crate::limits::SCHEMA_BYTES_MAX;
use crate::schema::{Guid, Metadata, Reference, RuleSet, Schema};
use crate::state::Version;

/// A change of what is registered.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Gives a schema an id and a subject a version.
    Register {
        /// Its qualified name, as in all others.
        subject: Arc<str>,
        /// The schema with its wishes.
        request: Box<SchemaRequest>,
        /// Puts the text in order first.
        normalize: bool,
        /// Skips the check of compatibility.
        force: bool,
    },
    /// Deletes one version; the latest if there is no number.
    DeleteVersion {
        /// Whose version.
        subject: Arc<str>,
        /// Which.
        number: Option<i32>,
        /// For good.
        permanent: bool,
    },
    /// Deletes all versions.
    DeleteSubject {
        /// Whose versions.
        subject: Arc<str>,
        /// For good.
        permanent: bool,
    },
    /// Changes settings; an empty subject is the whole registry.
    SetConfig {
        /// Of what.
        subject: Arc<str>,
        /// The new values.
        settings: Members,
    },
    /// Takes settings back.
    DeleteConfig {
        /// Of what.
        subject: Arc<str>,
    },
    /// Changes what may be done.
    SetMode {
        /// With what.
        subject: Arc<str>,
        /// None takes it back.
        mode: Option<Mode>,
        /// Also where it makes no sense any more.
        force: bool,
    },
    /// Takes the mode back.
    DeleteMode {
        /// Of what.
        subject: Arc<str>,
        /// Also of the subjects in a context.
        recursive: bool,
    },
    /// Forgets an empty context.
    DeleteContext {
        /// As in `:.context:`.
        context: Arc<str>,
    },
}

/// What came of a change.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// The schema has this id and this version.
    Registered {
        /// As it is kept.
        schema: Arc<Schema>,
        /// Of the subject.
        number: i32,
        /// In the subject's context.
        id: i32,
        /// The schema's identity.
        guid: Guid,
    },
    /// This version is deleted.
    Version(i32),
    /// These versions are deleted.
    Versions(Vec<i32>),
    /// The settings as they are now.
    Config(Config),
    /// The settings as they were.
    OldConfig(Config),
    /// The mode that was set.
    Mode(Option<Mode>),
    /// Nothing is left to say.
    Done,
}

/// A schema in a request, with what else the request says about it.
#[derive(Clone, Debug, PartialEq)]
pub struct SchemaRequest {
    /// Empty to change only what belongs to the latest version.
    pub(crate) schema: Schema,
    /// What the client wants as version; 0 if it leaves that to the registry, -1 for the latest.
    pub(crate) version: i32,
    /// What the client brings as id.
    pub(crate) id: Option<i32>,
}

impl SchemaRequest {
    pub(crate) fn read(body: &Json) -> Result<SchemaRequest, RegistryError> {
        let bad = RegistryError::BadRequest;
        let Some(members) = body.as_object() else { return Err(bad("the body is not an object".to_owned())) };
        let text = |name: &str| match members.get(name) {
            None | Some(Json::Null) => Ok(None),
            Some(Json::String(text)) => Ok(Some(text.as_str())),
            Some(_) => Err(bad(format!("{name} is not a string"))),
        };
        let number = |name: &str| match members.get(name) {
            None | Some(Json::Null) => Ok(None),
            Some(value) => value.as_int::<i32>().map(Some).ok_or_else(|| bad(format!("{name} is not a number"))),
        };
        let word = text("schemaType")?.filter(|word| !word.is_empty()).unwrap_or("AVRO");
        let Some(kind) = SchemaType::from_word(word) else {
            return Err(RegistryError::InvalidSchema(format!("Invalid schema type {word}")));
        };
        let sent = text("schema")?.unwrap_or_default();
        if sent.len() > SCHEMA_BYTES_MAX
            && sent.bytes().filter(|byte| !byte.is_ascii_whitespace()).count() > SCHEMA_BYTES_MAX
        {
            return Err(RegistryError::SchemaTooLarge);
        }
        let references = match members.get("references") {
            None | Some(Json::Null) => Vec::new(),
            Some(Json::Array(references)) => references
                .iter()
                .map(Reference::read)
                .collect::<Result<_, _>>()
                .map_err(RegistryError::InvalidSchema)?,
            Some(_) => return Err(bad("references is not an array".to_owned())),
        };
        let rule_set = members.get("ruleSet").map_or(Ok(None), RuleSet::read).map_err(bad)?;
        if let Some(problem) = rule_set.as_ref().and_then(RuleSet::problem) {
            return Err(RegistryError::InvalidRuleSet(problem));
        }
        let schema = Schema {
            kind,
            text: sent.to_owned(),
            references,
            metadata: members.get("metadata").map_or(Ok(None), Metadata::read).map_err(bad)?,
            rule_set,
        };
        let id = number("id")?.filter(|id| *id >= 0);
        Ok(SchemaRequest { schema, version: number("version")?.unwrap_or_default(), id })
    }
}

/// A schema's members as all answers have them.
fn described(object: ObjectBuilder, schema: &Schema, text: &str) -> ObjectBuilder {
    object
        .with("schemaType", Json::string(schema.kind.word()))
        .maybe("references", Some(schema.references_json()))
        .maybe("metadata", schema.metadata.as_ref().map(Metadata::json))
        .maybe("ruleSet", schema.rule_set.as_ref().map(RuleSet::json))
        .maybe("schema", Some(Json::string(text)))
}

impl Version {
    /// As an endpoint of subjects shows it.
    pub(crate) fn json(&self, text: &str) -> ObjectBuilder {
        let object = ObjectBuilder::default()
            .with("subject", Json::string(&*self.subject))
            .with("version", Json::number(self.number))
            .with("id", Json::number(self.id))
            .with("guid", Json::string(self.guid.to_string()));
        described(object, &self.schema, text)
            .with("ts", Json::number(self.timestamp))
            .with("deleted", Json::Bool(self.deleted))
    }

    /// As an endpoint of ids shows it: with a place only if one was asked for.
    pub(crate) fn json_by_id(&self, text: &str, with_place: bool) -> ObjectBuilder {
        let place = |value| if with_place { Some(value) } else { None };
        let object = ObjectBuilder::default()
            .maybe("subject", place(Json::string(&*self.subject)))
            .maybe("version", place(Json::number(self.number)))
            .with("guid", Json::string(self.guid.to_string()));
        described(object, &self.schema, text)
            .with("ts", Json::number(self.timestamp))
            .with("deleted", Json::Bool(self.deleted))
    }
}

impl Reply {
    /// The body of the answer; none for an answer without one.
    pub(crate) fn json(&self) -> Option<Json> {
        let mode = |mode: &Option<Mode>| mode.map(|mode| Json::string(mode.to_string()));
        Some(match self {
            Reply::Registered { schema, number, id, guid } => {
                let object = ObjectBuilder::default()
                    .with("id", Json::number(id))
                    .with("version", Json::number(number))
                    .with("guid", Json::string(guid.to_string()));
                described(object, schema, &schema.text).build()
            }
            Reply::Version(number) => Json::number(number),
            Reply::Versions(numbers) => Json::Array(numbers.iter().map(Json::number).collect()),
            Reply::Config(config) => config.update_json(),
            Reply::OldConfig(config) => config.json(),
            Reply::Mode(set) => ObjectBuilder::default().maybe("mode", mode(set)).build(),
            Reply::Done => return None,
        })
    }
}
