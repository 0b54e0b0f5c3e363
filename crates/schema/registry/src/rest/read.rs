//! Handlers of `GET` requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_schemas::json::{Json, ObjectBuilder};

use super::path::{Endpoint, Query};
use super::{HandlerResult, Outcome, View};
use crate::compatibility::parse_registered;
use crate::error::RegistryError;
use crate::schema::Guid;
use crate::state::{State, Version};
use crate::subject::{ANY_CONTEXT, DEFAULT_CONTEXT, Subject};

/// The version of Confluent's registry whose API is implemented. Some clients check it.
const API_VERSION: &str = "8.3.1";
/// The maximum page size of `GET /schemas`.
const SCHEMAS_MAX: usize = 1000;

pub(super) fn get(endpoint: &Endpoint, query: &Query, view: View<'_>) -> HandlerResult {
    let state = view.state;
    let json = match endpoint {
        Endpoint::Root => ObjectBuilder::default().build(),
        Endpoint::Types => Json::Array(["JSON", "PROTOBUF", "AVRO"].map(Json::string).into()),
        Endpoint::Subjects => subjects(state, query),
        Endpoint::Schemas => schemas(state, query),
        Endpoint::Versions(subject) => versions(state, subject, query)?,
        Endpoint::Version(subject, number) => {
            let version = version(state, subject, number, query.flag("deleted"))?;
            with_references(version.json(&text(state, version, query)?), version, query)
        }
        Endpoint::VersionSchema(subject, number) => {
            let version = version(state, subject, number, query.flag("deleted"))?;
            return Ok(Outcome::Text(text(state, version, query)?));
        }
        Endpoint::ReferencedBy(subject, number) => {
            let version = version(state, subject, number, true)?;
            let ids = state.referenced_by(&version.subject, version.number, query.flag("deleted"));
            Json::Array(query.page(ids.iter().map(|(_, id)| Json::number(id)), SCHEMAS_MAX))
        }
        Endpoint::Metadata(subject) => latest_with_metadata(state, subject, query)?,
        Endpoint::Id(id) => {
            let version = by_id(state, *id, query)?;
            let object = version.json_by_id(&text(state, version, query)?, query.get("subject").is_some());
            let context = Subject::parse(&version.subject).context;
            let last = query.flag("fetchMaxId").then(|| Json::number(state.last_id(context)));
            with_references(object.maybe("maxId", last), version, query)
        }
        Endpoint::IdSchema(id) => return Ok(Outcome::Text(text(state, by_id(state, *id, query)?, query)?)),
        Endpoint::IdSubjects(id) => {
            Json::Array(query.page(usages(state, *id, query)?.map(|v| Json::string(&*v.subject)), usize::MAX))
        }
        Endpoint::IdVersions(id) => {
            let usages = usages(state, *id, query)?.map(|version| {
                let subject = ObjectBuilder::default().with("subject", Json::string(&*version.subject));
                subject.with("version", Json::number(version.number)).build()
            });
            Json::Array(query.page(usages, usize::MAX))
        }
        Endpoint::Guid(guid) => {
            let (context, id) =
                ids_by_guid(state, guid).next().ok_or_else(|| RegistryError::IdNotFound(guid.clone()))?;
            let context = Subject { context: &context, name: "" }.prefix();
            let version = state.version_by_id(id, &context).ok_or_else(|| RegistryError::IdNotFound(guid.clone()))?;
            version.json_by_id(&text(state, version, query)?, false).build()
        }
        Endpoint::GuidIds(guid) => {
            let ids = ids_by_guid(state, guid).map(|(context, id)| {
                ObjectBuilder::default().with("context", Json::string(&*context)).with("id", Json::number(id)).build()
            });
            Json::Array(ids.collect())
        }
        Endpoint::Config(subject) => config(state, subject, query)?,
        Endpoint::Mode(subject) => mode(state, subject, query)?,
        Endpoint::Contexts => contexts(state, query),
        Endpoint::ClusterId => cluster_id(view.cluster_id),
        Endpoint::ServerVersion => ObjectBuilder::default()
            .with("version", Json::string(API_VERSION))
            .with("commitId", Json::string(concat!("andiron-", env!("CARGO_PKG_VERSION"))))
            .build(),
        Endpoint::Subject(_)
        | Endpoint::Tags(..)
        | Endpoint::CompatibilityWithAll(_)
        | Endpoint::CompatibilityWithOne(..)
        | Endpoint::Context(_) => return Err(RegistryError::MethodNotAllowed),
    };
    Ok(Outcome::Json(json))
}

/// Parses the version in a path. `None` means the latest.
pub(super) fn number(text: &str) -> Result<Option<i32>, RegistryError> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("latest") {
        return Ok(None);
    }
    match text.parse::<i32>() {
        Ok(-1) => Ok(None),
        Ok(number) if number > 0 => Ok(Some(number)),
        _ => Err(RegistryError::InvalidVersion(text.to_owned())),
    }
}

/// The candidates for a lookup: the subject itself and, if it is unqualified, the same name in every other context.
pub(super) fn in_contexts(state: &State, subject: &str) -> Vec<Arc<str>> {
    let parsed = Subject::parse(subject);
    let mut subjects = vec![Arc::from(subject)];
    if parsed.context == DEFAULT_CONTEXT && !parsed.is_context() {
        subjects.extend(state.contexts().map(|context| Subject { context, name: parsed.name }.qualified()));
    }
    subjects
}

fn version<'s>(state: &'s State, subject: &str, text: &str, deleted: bool) -> Result<&'s Version, RegistryError> {
    let number = number(text)?;
    let found = in_contexts(state, subject).into_iter().find_map(|subject| state.version(&subject, number, deleted));
    found.ok_or_else(|| {
        if state.has_subject(subject, deleted) {
            RegistryError::VersionNotFound(number.unwrap_or(-1))
        } else {
            RegistryError::SubjectNotFound(subject.to_owned())
        }
    })
}

/// The schema's text, in the format that the parameter `format` requests.
pub(super) fn text(state: &State, version: &Version, query: &Query) -> Result<String, RegistryError> {
    match query.get("format").map(str::trim).filter(|format| !format.is_empty()) {
        None => Ok(version.schema.text.clone()),
        Some(format) => parse_registered(state, &version.subject, &version.schema)
            .and_then(|parsed| parsed.formatted(format))
            .map_err(RegistryError::InvalidSchema),
    }
}

/// Finishes a response, with qualified subjects in its references if `referenceFormat` requests that.
fn with_references(object: ObjectBuilder, version: &Version, query: &Query) -> Json {
    let subject = Subject::parse(&version.subject);
    let is_requested = query.get("referenceFormat") == Some("qualified") && subject.context != DEFAULT_CONTEXT;
    if !is_requested || version.schema.references.is_empty() {
        return object.build();
    }
    let mut schema = (*version.schema).clone();
    for reference in &mut schema.references {
        reference.subject = subject.relative(&reference.subject).qualified().to_string();
    }
    object.with("references", schema.references_json()).build()
}

fn by_id<'s>(state: &'s State, id: i32, query: &Query) -> Result<&'s Version, RegistryError> {
    let subject = query.get("subject").unwrap_or_default();
    let found = in_contexts(state, subject).into_iter().find_map(|subject| state.version_by_id(id, &subject));
    let has_own_context = Subject::parse(subject).context != DEFAULT_CONTEXT;
    found
        .or_else(|| state.version_by_id(id, "").filter(|_| !has_own_context))
        .ok_or_else(|| RegistryError::IdNotFound(id.to_string()))
}

fn usages<'s>(
    state: &'s State,
    id: i32,
    query: &Query,
) -> Result<impl Iterator<Item = &'s Version> + use<'s>, RegistryError> {
    let version = by_id(state, id, query).map_err(|_| RegistryError::SchemaNotFound)?;
    let deleted = query.flag("deleted");
    let context: Arc<str> = Subject::parse(&version.subject).context.into();
    let usages: Vec<&Version> =
        state.usages(&context, version.id).filter(|version| deleted || !version.deleted).collect();
    Ok(usages.into_iter())
}

fn ids_by_guid<'s>(state: &'s State, guid: &str) -> impl Iterator<Item = (Arc<str>, i32)> + use<'s> {
    let guid: Option<Guid> = guid.parse().ok();
    let contexts = std::iter::once(Arc::from(DEFAULT_CONTEXT)).chain(state.contexts().cloned());
    contexts.filter_map(move |context: Arc<str>| {
        let (id, _) = state.by_guid(&context, guid?)?;
        Some((context, id))
    })
}

/// Whether a subject matches the parameter `subjectPrefix`.
fn has_prefix(subject: &str, prefix: &str) -> bool {
    match prefix.strip_prefix(ANY_CONTEXT) {
        Some(prefix) => Subject::parse(subject).name.starts_with(prefix),
        None => subject.starts_with(prefix),
    }
}

fn subjects(state: &State, query: &Query) -> Json {
    let prefix = query.get("subjectPrefix").unwrap_or(ANY_CONTEXT);
    let (deleted_only, include_deleted) = (query.flag("deletedOnly"), query.flag("deleted"));
    let is_shown = |versions: &BTreeMap<i32, Version>| {
        let is_deleted = versions.values().all(|version| version.deleted);
        if deleted_only { is_deleted } else { include_deleted || !is_deleted }
    };
    let subjects = state.subjects().filter(|(subject, versions)| has_prefix(subject, prefix) && is_shown(versions));
    Json::Array(query.page(subjects.map(|(subject, _)| Json::string(&**subject)), usize::MAX))
}

fn schemas(state: &State, query: &Query) -> Json {
    let prefix = query.get("subjectPrefix").unwrap_or(ANY_CONTEXT);
    let (deleted, latest_only) = (query.flag("deleted"), query.flag("latestOnly"));
    let rule_type = query.get("ruleType").filter(|rule_type| !rule_type.is_empty());

    let mut aliases: BTreeMap<Arc<str>, Vec<Json>> = BTreeMap::new();
    if query.flag("aliases") {
        for (name, alias) in state.aliases().filter(|(name, _)| has_prefix(name, prefix)) {
            let subject = Subject::parse(name).relative(alias).qualified();
            aliases.entry(subject).or_default().push(Json::string(&**name));
        }
    }

    let wanted = state.subjects().filter(|(subject, _)| has_prefix(subject, prefix) || aliases.contains_key(*subject));
    let versions = wanted.flat_map(|(_, versions)| {
        let shown = versions.values().filter(|version| deleted || !version.deleted);
        let count = shown.clone().count();
        shown.skip(if latest_only { count.saturating_sub(1) } else { 0 })
    });
    let versions = versions.filter(|v| {
        rule_type.is_none_or(|rule_type| v.schema.rule_set.as_ref().is_some_and(|rules| rules.has_type(rule_type)))
    });

    let page = query.page(versions, SCHEMAS_MAX).into_iter().map(|version| {
        let names = aliases.get(&version.subject).map(|names| Json::Array(names.clone()));
        version.json(&version.schema.text).maybe("aliases", names).build()
    });
    Json::Array(page.collect())
}

fn versions(state: &State, subject: &str, query: &Query) -> Result<Json, RegistryError> {
    let (deleted_only, include_deleted) = (query.flag("deletedOnly"), query.flag("deleted"));
    let as_negative = query.flag("deletedAsNegative");
    if !state.has_subject(subject, deleted_only || include_deleted) {
        return Err(RegistryError::SubjectNotFound(subject.to_owned()));
    }
    let shown = state.versions(subject).filter(|version| match version.deleted {
        _ if as_negative => true,
        true => deleted_only || include_deleted,
        false => !deleted_only,
    });
    let numbers = shown.map(|v| Json::number(if as_negative && v.deleted { -v.number } else { v.number }));
    Ok(Json::Array(query.page(numbers, usize::MAX)))
}

fn latest_with_metadata(state: &State, subject: &str, query: &Query) -> Result<Json, RegistryError> {
    let wanted: Vec<(&str, &str)> = query.all("key").zip(query.all("value")).collect();
    let deleted = query.flag("deleted");
    let has_wanted = |version: &&Version| {
        version.schema.metadata.as_ref().is_some_and(|metadata| {
            wanted.iter().all(|(key, value)| metadata.properties.get(*key).is_some_and(|actual| actual == value))
        })
    };
    let found = state.versions(subject).rev().filter(|version| deleted || !version.deleted).find(has_wanted);
    match found {
        Some(version) => Ok(version.json(&text(state, version, query)?).build()),
        None if state.has_subject(subject, deleted) => Err(RegistryError::SchemaNotFound),
        None => Err(RegistryError::SubjectNotFound(subject.to_owned())),
    }
}

fn config(state: &State, subject: &str, query: &Query) -> Result<Json, RegistryError> {
    if query.flag("defaultToGlobal") {
        return Ok(state.config_in_scope(subject).json());
    }
    let config = state.config(subject).ok_or_else(|| RegistryError::NoSubjectConfig(subject.to_owned()))?;
    Ok(config.json())
}

fn mode(state: &State, subject: &str, query: &Query) -> Result<Json, RegistryError> {
    let mode = if query.flag("defaultToGlobal") { Some(state.mode_in_scope(subject)) } else { state.mode(subject) };
    let mode = mode.ok_or_else(|| RegistryError::NoSubjectMode(subject.to_owned()))?;
    Ok(ObjectBuilder::default().with("mode", Json::string(mode.to_string())).build())
}

fn contexts(state: &State, query: &Query) -> Json {
    let prefix = query.get("contextPrefix").unwrap_or_default();
    let contexts = std::iter::once(DEFAULT_CONTEXT).chain(state.contexts().map(|context| &**context));
    Json::Array(query.page(contexts.filter(|context| context.starts_with(prefix)).map(Json::string), usize::MAX))
}

fn cluster_id(kafka: &str) -> Json {
    let clusters = ObjectBuilder::default()
        .with("kafka-cluster", Json::string(kafka))
        .with("schema-registry-cluster", Json::string("schema-registry"));
    let scope = ObjectBuilder::default().with("path", Json::Array(Vec::new())).with("clusters", clusters.build());
    ObjectBuilder::default().with("scope", scope.build()).build()
}
