//! Handlers of `POST`, `PUT` and `DELETE` requests.

use std::sync::Arc;

use andiron_schemas::Strictness;
use andiron_schemas::json::{Json, ObjectBuilder};

use super::path::{Endpoint, Query};
use super::read::{self, number};
use super::{HandlerResult, Outcome, View};
use crate::config::Mode;
use crate::error::RegistryError;
use crate::register::{canonical, find, incompatibilities, merge_settings};
use crate::request::{Change, Reply, SchemaRequest};
use crate::state::State;
use crate::subject::{GLOBAL_CONTEXT, Subject, is_valid};

pub(super) fn delete(endpoint: &Endpoint, query: &Query) -> HandlerResult {
    let permanent = query.flag("permanent");
    Ok(Outcome::Change(match endpoint {
        Endpoint::Subject(subject) => Change::DeleteSubject { subject: Arc::clone(subject), permanent },
        Endpoint::Version(subject, version) => {
            Change::DeleteVersion { subject: Arc::clone(subject), number: number(version)?, permanent }
        }
        Endpoint::Config(subject) => Change::DeleteConfig { subject: Arc::clone(subject) },
        Endpoint::Mode(subject) => {
            Change::DeleteMode { subject: Arc::clone(subject), recursive: query.flag("recursive") }
        }
        Endpoint::Context(context) => Change::DeleteContext { context: Arc::clone(context) },
        _ => return Err(RegistryError::MethodNotAllowed),
    }))
}

fn check_subject(subject: &str, allow_global: bool) -> Result<(), RegistryError> {
    if is_valid(subject, allow_global) { Ok(()) } else { Err(RegistryError::InvalidSubject(subject.to_owned())) }
}

pub(super) fn put(endpoint: &Endpoint, query: &Query, body: &Json) -> HandlerResult {
    let Some(members) = body.as_object() else {
        return Err(RegistryError::BadRequest("the body is not an object".to_owned()));
    };
    match endpoint {
        Endpoint::Config(subject) => {
            check_subject(subject, true)?;
            Ok(Outcome::Change(Change::SetConfig { subject: Arc::clone(subject), settings: members.clone() }))
        }
        Endpoint::Mode(subject) => {
            check_subject(subject, true)?;
            let mode = match members.get("mode") {
                None | Some(Json::Null) => None,
                Some(word) => Some(word.as_str().and_then(Mode::from_word).ok_or(RegistryError::InvalidMode)?),
            };
            let parsed = Subject::parse(subject);
            if mode == Some(Mode::Forward) && !(parsed.is_context() && parsed.context == GLOBAL_CONTEXT) {
                return Err(RegistryError::ForwardModeOfSubject);
            }
            Ok(Outcome::Change(Change::SetMode { subject: Arc::clone(subject), mode, force: query.flag("force") }))
        }
        _ => Err(RegistryError::MethodNotAllowed),
    }
}

pub(super) fn post(endpoint: &Endpoint, query: &Query, body: &Json, view: View<'_>) -> HandlerResult {
    let state = view.state;
    match endpoint {
        Endpoint::Root => Ok(Outcome::Json(ObjectBuilder::default().build())),
        Endpoint::Subject(subject) => look_up(state, subject, query, body).map(Outcome::Json),
        Endpoint::Versions(subject) => register(state, subject, query, body),
        Endpoint::CompatibilityWithAll(subject) => compatibility(state, subject, None, query, body).map(Outcome::Json),
        Endpoint::CompatibilityWithOne(subject, version) => {
            compatibility(state, subject, Some(version), query, body).map(Outcome::Json)
        }
        Endpoint::Tags(..) => Err(RegistryError::NotPermitted("Modifying tags is not supported".to_owned())),
        _ => Err(RegistryError::MethodNotAllowed),
    }
}

/// Whether the request or the subject's config enables normalization.
fn normalizes(state: &State, subject: &str, query: &Query) -> bool {
    query.flag("normalize") || state.config_in_scope(subject).flag("normalize").unwrap_or_default()
}

fn register(state: &State, subject: &Arc<str>, query: &Query, body: &Json) -> HandlerResult {
    for member in ["schemaTagsToAdd", "schemaTagsToRemove"] {
        if body.get(member).and_then(Json::as_array).is_some_and(|tags| !tags.is_empty()) {
            return Err(RegistryError::NotPermitted(format!("{member} is not supported")));
        }
    }

    let request = SchemaRequest::read(body)?;
    check_subject(subject, false)?;
    let normalize = normalizes(state, subject, query);

    // Most registrations repeat an existing schema and need no write.
    if request.version == 0
        && request.id.is_none()
        && let Ok(wanted) = canonical(state, subject, &request.schema, normalize, Strictness::Known)
        && let Some((id, usages)) = state.by_guid(Subject::parse(subject).context, wanted.schema.guid())
        && let Some(version) = usages.get(subject).and_then(|number| state.version(subject, Some(*number), false))
    {
        let (schema, number, guid) = (Arc::clone(&version.schema), version.number, version.guid);
        let reply = Reply::Registered { schema, number, id, guid };
        return Ok(Outcome::Json(reply.json().unwrap_or_default()));
    }

    let force = query.flag("force");
    Ok(Outcome::Change(Change::Register { subject: Arc::clone(subject), request: Box::new(request), normalize, force }))
}

fn look_up(state: &State, subject: &str, query: &Query, body: &Json) -> Result<Json, RegistryError> {
    let request = SchemaRequest::read(body)?;
    let (normalize, deleted) = (normalizes(state, subject, query), query.flag("deleted"));

    let mut first_error = None;
    for subject in read::in_contexts(state, subject) {
        // Look up the schema as submitted, then with the metadata and rules that a registration would inherit.
        let mut inherited = request.schema.clone();
        merge_settings(&state.config_in_scope(&subject), &mut inherited, state.version(&subject, None, false));
        for schema in [&request.schema, &inherited] {
            match canonical(state, &subject, schema, normalize, Strictness::Known) {
                Ok(wanted) => {
                    if let Some(version) = find(state, &subject, &wanted, deleted) {
                        return Ok(version.json(&read::text(state, version, query)?).build());
                    }
                }
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        if let Some(error) = first_error {
            return Err(error);
        }
    }

    if state.has_subject(subject, deleted) {
        Err(RegistryError::SchemaNotFound)
    } else {
        Err(RegistryError::SubjectNotFound(subject.to_owned()))
    }
}

/// Checks a schema against one version, or against all that the compatibility level requires.
fn compatibility(
    state: &State,
    subject: &str,
    version: Option<&str>,
    query: &Query,
    body: &Json,
) -> Result<Json, RegistryError> {
    let verbose = query.flag("verbose");
    let request = SchemaRequest::read(body)?;
    let earlier: Vec<_> = match version.map(number).transpose()? {
        None => state.versions(subject).rev().filter(|version| !version.deleted).collect(),
        Some(number) => match (state.version(subject, number, false), number) {
            (None, Some(number)) => return Err(RegistryError::VersionNotFound(number)),
            (found, _) => found.into_iter().collect(),
        },
    };

    let config = state.config_in_scope(subject);
    let is_new = config.flag("validateNewSchemas").unwrap_or(true);
    let strictness = if is_new { Strictness::New } else { Strictness::Known };
    let messages = match canonical(state, subject, &request.schema, normalizes(state, subject, query), strictness) {
        Ok(new) => incompatibilities(state, &config, &new, earlier.into_iter()),
        Err(error) if verbose => vec![error.to_string()],
        Err(error) => return Err(error),
    };

    let response = ObjectBuilder::default().with("is_compatible", Json::Bool(messages.is_empty()));
    let messages = verbose.then(|| Json::Array(messages.iter().map(Json::string).collect()));
    Ok(response.maybe("messages", messages).build())
}
