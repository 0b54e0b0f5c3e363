//! Write requests and their replies.

use std::sync::Arc;

use andiron_schemas::SchemaType;
use andiron_schemas::json::{Json, Members, ObjectBuilder};

use crate::config::{Config, Mode};
use crate::error::RegistryError;
use crate::limits::SCHEMA_BYTES_MAX;
use crate::schema::{Guid, Metadata, Reference, RuleSet, Schema};
use crate::state::Version;

/// A request that changes the registry state. Subjects are qualified names.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Registers a schema as a version of a subject.
    Register {
        subject: Arc<str>,
        request: Box<SchemaRequest>,
        /// Whether to normalize the schema first.
        normalize: bool,
        /// Whether to skip the compatibility check.
        force: bool,
    },
    /// Deletes one version, or the latest if `number` is `None`.
    DeleteVersion {
        subject: Arc<str>,
        number: Option<i32>,
        permanent: bool,
    },
    /// Deletes all versions.
    DeleteSubject {
        subject: Arc<str>,
        permanent: bool,
    },
    /// Updates a config. An empty subject denotes the global one.
    SetConfig {
        subject: Arc<str>,
        settings: Members,
    },
    DeleteConfig {
        subject: Arc<str>,
    },
    SetMode {
        subject: Arc<str>,
        /// `None` deletes the mode.
        mode: Option<Mode>,
        /// Whether to switch to `IMPORT` even if versions exist.
        force: bool,
    },
    DeleteMode {
        subject: Arc<str>,
        /// Whether to delete the modes of all subjects in the context too.
        recursive: bool,
    },
    /// Deletes an empty context.
    DeleteContext {
        /// In the form `:.context:`.
        context: Arc<str>,
    },
}

/// The result of a successful change.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// The schema is registered, now or from before.
    Registered {
        /// The stored form.
        schema: Arc<Schema>,
        /// The version number.
        number: i32,
        /// The schema id in the subject's context.
        id: i32,
        guid: Guid,
    },
    /// The deleted version.
    Version(i32),
    /// The deleted versions.
    Versions(Vec<i32>),
    /// The updated config.
    Config(Config),
    /// The deleted config.
    OldConfig(Config),
    /// The mode that was set or deleted.
    Mode(Option<Mode>),
    /// A response without a body.
    Done,
}

/// The body of a registration, lookup or compatibility request.
#[derive(Clone, Debug, PartialEq)]
pub struct SchemaRequest {
    /// If its text is empty, the latest version's text is reused with new metadata or rules.
    pub(crate) schema: Schema,
    /// The requested version: 0 lets the registry assign it, -1 means the latest.
    pub(crate) version: i32,
    /// The id that the client supplies.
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

        let type_name = text("schemaType")?.filter(|type_name| !type_name.is_empty()).unwrap_or("AVRO");
        let Some(kind) = SchemaType::from_word(type_name) else {
            return Err(RegistryError::InvalidSchema(format!("Invalid schema type {type_name}")));
        };

        let schema_text = text("schema")?.unwrap_or_default();
        if schema_text.len() > SCHEMA_BYTES_MAX
            && schema_text.bytes().filter(|byte| !byte.is_ascii_whitespace()).count() > SCHEMA_BYTES_MAX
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
            text: schema_text.to_owned(),
            references,
            metadata: members.get("metadata").map_or(Ok(None), Metadata::read).map_err(bad)?,
            rule_set,
        };
        let id = number("id")?.filter(|id| *id >= 0);
        Ok(SchemaRequest { schema, version: number("version")?.unwrap_or_default(), id })
    }
}

/// Adds the members that describe a schema in every response.
fn with_schema(object: ObjectBuilder, schema: &Schema, text: &str) -> ObjectBuilder {
    object
        .with("schemaType", Json::string(schema.kind.word()))
        .maybe("references", Some(schema.references_json()))
        .maybe("metadata", schema.metadata.as_ref().map(Metadata::json))
        .maybe("ruleSet", schema.rule_set.as_ref().map(RuleSet::json))
        .maybe("schema", Some(Json::string(text)))
}

impl Version {
    /// The representation in responses of `/subjects`.
    pub(crate) fn json(&self, text: &str) -> ObjectBuilder {
        let object = ObjectBuilder::default()
            .with("subject", Json::string(&*self.subject))
            .with("version", Json::number(self.number))
            .with("id", Json::number(self.id))
            .with("guid", Json::string(self.guid.to_string()));
        with_schema(object, &self.schema, text)
            .with("ts", Json::number(self.timestamp))
            .with("deleted", Json::Bool(self.deleted))
    }

    /// The representation in responses of `/schemas/ids`. Subject and version appear only if requested.
    pub(crate) fn json_by_id(&self, text: &str, with_subject: bool) -> ObjectBuilder {
        let if_requested = |value| if with_subject { Some(value) } else { None };
        let object = ObjectBuilder::default()
            .maybe("subject", if_requested(Json::string(&*self.subject)))
            .maybe("version", if_requested(Json::number(self.number)))
            .with("guid", Json::string(self.guid.to_string()));
        with_schema(object, &self.schema, text)
            .with("ts", Json::number(self.timestamp))
            .with("deleted", Json::Bool(self.deleted))
    }
}

impl Reply {
    /// The response body, if there is one.
    pub(crate) fn json(&self) -> Option<Json> {
        let mode = |mode: &Option<Mode>| mode.map(|mode| Json::string(mode.to_string()));
        Some(match self {
            Reply::Registered { schema, number, id, guid } => {
                let object = ObjectBuilder::default()
                    .with("id", Json::number(id))
                    .with("version", Json::number(number))
                    .with("guid", Json::string(guid.to_string()));
                with_schema(object, schema, &schema.text).build()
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
