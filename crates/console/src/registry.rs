//! A client of the node's own schema registry, which reads a snapshot of its state.

use std::sync::Arc;

use andiron_client::schema_registry::{LocalRegistry, Method, RegistryClient, RegistryError};
use andiron_registry::State;
use andiron_registry::rest::{self, HttpRequest, Next};
use serde_json::Value;

use crate::call::Call;

/// Keeps a failure for its first use, because most records can be shown without the registry.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot(Result<Arc<State>, String>);

impl Snapshot {
    pub(crate) async fn take(call: &Call<'_>) -> Snapshot {
        Snapshot(call.console.broker.schemas().await.map_err(|error| error.message))
    }

    pub(crate) fn state(&self) -> Result<&State, RegistryError> {
        self.0.as_deref().map_err(|reason| RegistryError::Unreachable(reason.clone()))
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
        match (json["error_code"].as_i64(), json["message"].as_str()) {
            (Some(code), Some(message)) => {
                Err(RegistryError::Refused { status: answer.status, code, message: message.to_owned() })
            }
            _ => Ok(json),
        }
    }
}
