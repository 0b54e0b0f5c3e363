//! The calls from the engine process to its server, which has the connections to other nodes and the config providers.

use andiron_jobs::api::{Answer, JobError, Request};
use andiron_jobs::definition::Definition;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub enum ServerCall {
    /// Is answered by an [`Answer`].
    Coordinator(Request),
    /// Is answered by the signatures for the definition of the job with this name, or a [`JobError`].
    Sign(String, Definition),
    /// Checks the signatures. Is answered by [`Resolved`] or a [`JobError`].
    Resolve(String, Definition),
    /// Keeps the secrets of another node's job out of the node's log. A node without jobs answers it too.
    Hide(Vec<String>),
}

#[derive(Default, Serialize, Deserialize)]
pub struct Resolved {
    /// The configurable values of a definition, with their references replaced.
    pub values: Vec<String>,
    /// What the run's log and errors must not show.
    pub secrets: Vec<String>,
}

pub trait Server: Send + Sync {
    /// Sends a [`ServerCall`] and returns its answer, both as JSON.
    fn call(&self, json: String) -> BoxFuture<'_, Option<String>>;
}

impl dyn Server {
    async fn ask<T: DeserializeOwned>(&self, call: ServerCall) -> Result<T, JobError> {
        let invalid = |error: serde_json::Error| JobError::Invalid(error.to_string());
        let answer = self.call(serde_json::to_string(&call).map_err(invalid)?).await;
        let answer = answer.ok_or_else(|| JobError::Unavailable("the server is stopping".to_owned()))?;
        serde_json::from_str(&answer).map_err(invalid)?
    }

    pub(crate) async fn coordinator(&self, request: Request) -> Answer {
        self.ask(ServerCall::Coordinator(request)).await
    }

    pub(crate) async fn sign(&self, name: &str, definition: &mut Definition) -> Result<(), JobError> {
        definition.signatures = self.ask(ServerCall::Sign(name.to_owned(), definition.clone())).await?;
        Ok(())
    }

    /// Returns when the server hides the secrets.
    pub async fn hide(&self, secrets: Vec<String>) -> Result<(), JobError> {
        self.ask(ServerCall::Hide(secrets)).await
    }

    /// Replaces the references to config providers, and returns the run's secrets.
    pub(crate) async fn resolve(&self, name: &str, definition: &mut Definition) -> Result<Vec<String>, JobError> {
        let resolved: Resolved = self.ask(ServerCall::Resolve(name.to_owned(), definition.clone())).await?;
        for ((_, value), replaced) in definition.configurable().zip(resolved.values) {
            *value = replaced;
        }
        Ok(resolved.secrets)
    }
}
