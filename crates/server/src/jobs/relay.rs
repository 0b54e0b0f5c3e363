//! Answers the calls of the runner of jobs in the engine process, which has neither the node's connections nor its secrets.

use std::sync::{Arc, Weak};
use std::time::Duration;

use andiron_broker::Node;
use andiron_connect_client::messages::JobSettings;
use andiron_job_runner::ServerCall;
use andiron_jobs::api::{JobError, Request};
use andiron_jobs::heartbeat::{Exit, Member};
use andiron_protocol::topic::JOBS_TOPIC;
use andiron_protocol::{KafkaUuid as _, Uuid};
use tokio::sync::watch;

use super::rights::JobRights;
use super::secrets::NodeSecrets;
use crate::limits::{JOBS_EXITS_MAX, JOBS_WAIT_MAX};

#[derive(Clone)]
pub(crate) struct JobRelay {
    /// Weak, so that a call does not keep the log directories locked.
    node: Weak<Node>,
    rights: Arc<JobRights>,
    pub(crate) secrets: Arc<NodeSecrets>,
    /// Describes the current or next engine process.
    member: Member,
    dir: String,
    /// Whether the cluster has ever had a job. From then on the engine process runs without a client too.
    pub(crate) has_jobs: watch::Sender<bool>,
}

impl JobRelay {
    /// None if jobs are off on this node.
    pub(crate) fn new(node: &Arc<Node>, rights: JobRights, secrets: NodeSecrets) -> Option<JobRelay> {
        let config = node.config();
        if !config.is_broker || !config.settings.bool("andiron.jobs.enable") {
            return None;
        }
        let has_jobs = watch::Sender::new(false);
        let found = has_jobs.clone();
        node.watch_image(move |image| {
            if !*found.borrow() && image.topic(JOBS_TOPIC).is_some() {
                found.send_replace(true);
            }
        });

        let timeout_ms = config.settings.long("andiron.jobs.session.timeout.ms");
        let member = Member { node: config.node_id, incarnation: String::new(), timeout_ms, exits: Vec::new() };
        let dir = config.settings.get("andiron.jobs.dir").unwrap_or_default();
        Some(JobRelay {
            node: Arc::downgrade(node),
            rights: Arc::new(rights),
            secrets: Arc::new(secrets),
            member,
            dir,
            has_jobs,
        })
    }

    /// What a new engine process is told.
    pub(crate) fn engine_starts(&mut self) -> JobSettings {
        self.member.incarnation = Uuid::random().to_kafka();
        JobSettings { member: serde_json::to_string(&self.member).unwrap_or_default(), dir: self.dir.clone() }
    }

    pub(crate) fn engine_ended(&mut self, reason: &str) {
        let Member { incarnation, exits, .. } = &mut self.member;
        exits.push(Exit { incarnation: incarnation.clone(), reason: reason.to_owned() });
        exits.drain(..exits.len().saturating_sub(JOBS_EXITS_MAX));
    }

    async fn with_rights<T: Send + 'static>(
        &self,
        work: impl FnOnce(&JobRights) -> Result<T, String> + Send + 'static,
    ) -> Result<T, JobError> {
        let rights = Arc::clone(&self.rights);
        let result = andiron_network::run_blocking(move || work(&rights)).await;
        result.map_err(|error| error.to_string()).flatten().map_err(JobError::Invalid)
    }
}

/// Takes and returns JSON. A node without jobs has no relay.
pub(crate) async fn answer(relay: Option<&JobRelay>, secrets: &Arc<NodeSecrets>, call: &str) -> String {
    let refusal = |error| serde_json::to_string(&Err::<(), JobError>(error));
    let secrets = Arc::clone(secrets);
    let answer = match (serde_json::from_str(call), relay.and_then(|relay| Some((relay, relay.node.upgrade()?)))) {
        (Err(error), _) => refusal(JobError::Invalid(error.to_string())),
        (Ok(ServerCall::Hide(mut hidden)), _) => {
            let added = andiron_network::run_blocking(move || secrets.add_run(&mut hidden)).await;
            serde_json::to_string(&added.map_err(|error| JobError::Failed(error.to_string())))
        }
        (_, None) => refusal(JobError::Unavailable("the broker is stopping".to_owned())),
        (Ok(ServerCall::Sign(name, definition)), Some((relay, node))) => {
            let signed = relay.with_rights(move |rights| rights.sign(node.config(), &name, definition)).await;
            serde_json::to_string(&signed)
        }
        (Ok(ServerCall::Resolve(name, definition)), Some((relay, node))) => {
            let resolve = move |rights: &JobRights| {
                let mut resolved = rights.resolve(node.config(), &name, definition)?;
                secrets.add_run(&mut resolved.secrets);
                Ok(resolved)
            };
            serde_json::to_string(&relay.with_rights(resolve).await)
        }
        (Ok(ServerCall::Coordinator(request @ Request::Heartbeat(_))), Some((relay, node))) => {
            let timeout = Duration::from_millis(relay.member.timeout_ms.unsigned_abs());
            serde_json::to_string(&super::call_once(&node, request, timeout).await)
        }
        (Ok(ServerCall::Coordinator(request)), Some((_, node))) => {
            serde_json::to_string(&super::call(&node, request, JOBS_WAIT_MAX).await)
        }
    };
    answer.unwrap_or_default()
}
