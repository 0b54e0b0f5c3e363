//! A client of the node's own schema registry, which reads a snapshot of its state.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_metadata::acl::{Operation, Resource};
use andiron_registry::rest::{self, HttpRequest, Next};
use andiron_registry::{State, TOPIC};
use andiron_registry_client::{LocalRegistry, Method, RegistryClient, RegistryError};
use serde_json::Value;

use crate::call::Call;

/// The topic that the user must be allowed to read: the one that holds all schemas, or the subject's own if the registry
/// would serve the user.
pub(crate) fn guarding_topic<'a>(call: &Call<'_>, subject: &'a str) -> Resource<'a> {
    let own = subject.strip_suffix("-value").or(subject.strip_suffix("-key"));
    // The registry would resolve a name with a context, such as `:.:orders-value`, to another one.
    let own = own.filter(|topic| !topic.contains(':') && call.rights.is_admitted_by_registry && !may_see_all(call));
    Resource::Topic(own.unwrap_or(TOPIC))
}

pub(crate) fn may_see(call: &Call<'_>, subject: &str) -> bool {
    call.may(Operation::Read, guarding_topic(call, subject))
}

fn may_see_all(call: &Call<'_>) -> bool {
    call.may(Operation::Read, Resource::Topic(TOPIC))
}

#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    /// Keeps a failure for its first use, because most records can be shown without the registry.
    state: Result<Arc<State>, String>,
    /// The GUIDs of the schemas that are found by their id; `None` for all.
    visible: Option<Arc<HashSet<String>>>,
}

impl Snapshot {
    /// The caller checks the subjects that it asks for.
    pub(crate) async fn take(call: &Call<'_>) -> Snapshot {
        Snapshot { state: call.console.broker.schemas().await.map_err(|error| error.message), visible: None }
    }

    /// A producer can write any id into a record, so only the schemas of the user's subjects are found.
    pub(crate) async fn for_records(call: &Call<'_>) -> Snapshot {
        let snapshot = Snapshot::take(call).await;
        let visible = (!may_see_all(call)).then(|| {
            let versions = snapshot.state.iter().flat_map(|state| state.all_versions());
            Arc::new(versions.filter(|of| may_see(call, &of.subject)).map(|of| of.guid.to_string()).collect())
        });
        Snapshot { visible, ..snapshot }
    }

    pub(crate) fn state(&self) -> Result<&State, RegistryError> {
        self.state.as_deref().map_err(|reason| RegistryError::Unreachable(reason.clone()))
    }

    pub(crate) fn client(&self) -> RegistryClient {
        RegistryClient::local(self.clone())
    }
}

impl LocalRegistry for Snapshot {
    fn request(&self, method: &Method, path: &str, body: Option<&Value>) -> Result<Value, RegistryError> {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let body = body.map(Value::to_string).unwrap_or_default();
        let request = HttpRequest { method: method.as_str(), path, query, body: body.as_bytes(), ..Default::default() };
        let Next::Answer(answer) = rest::route(&request, self.state()?, "") else {
            return Err(RegistryError::Config("the console does not change schemas".to_owned()));
        };

        let json: Value =
            serde_json::from_str(&answer.body).map_err(|error| RegistryError::Response(error.to_string()))?;
        let is_hidden = |visible: &Arc<HashSet<String>>| !visible.contains(json["guid"].as_str().unwrap_or_default());
        match (json["error_code"].as_i64(), json["message"].as_str()) {
            (Some(code), Some(message)) => {
                Err(RegistryError::Refused { status: answer.status, code, message: message.to_owned() })
            }
            _ if path.starts_with("/schemas/") && self.visible.as_ref().is_some_and(is_hidden) => {
                let message = "the schema is in no subject that the user may see".to_owned();
                Err(RegistryError::Refused { status: 403, code: 40301, message })
            }
            _ => Ok(json),
        }
    }
}
