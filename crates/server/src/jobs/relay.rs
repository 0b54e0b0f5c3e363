//! Answers the calls of the runner of jobs in the engine process, which has neither the node's connections nor its secrets.

use std::sync::{Arc, Weak};
use std::time::Duration;

use andiron_broker::Node;
use andiron_broker::config::BrokerConfig;
use andiron_connect_client::messages::JobSettings;
use andiron_job_runner::ServerCall;
use andiron_jobs::api::{JobError, Request};
use andiron_jobs::heartbeat::{Exit, Member};
use andiron_protocol::topic::JOBS_TOPIC;
use andiron_protocol::{KafkaUuid as _, Uuid};
use andiron_security::jaas::LoginModule;
use andiron_security::secret::is_secret;
use tokio::sync::watch;

use crate::limits::{JOBS_EXITS_MAX, JOBS_WAIT_MAX};

/// The secrets of object stores that [`is_secret`] does not know by their names.
const STORE_SECRETS: [&str; 5] = ["account.key", "azure.sas.", "private.key", "encryption.key", "encryption-key"];

#[derive(Clone)]
pub(crate) struct JobRelay {
    /// Weak, so that a call does not keep the log directories locked.
    node: Weak<Node>,
    /// The users as which this node logs in to others.
    own_users: Arc<[String]>,
    /// Describes the current or next engine process.
    member: Member,
    dir: String,
    /// Whether the cluster has ever had a job. From then on the engine process runs without a client too.
    pub(crate) has_jobs: watch::Sender<bool>,
}

impl JobRelay {
    /// None if jobs are off on this node.
    pub(crate) fn new(node: &Arc<Node>, own_users: Vec<String>) -> Option<JobRelay> {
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
        Some(JobRelay { node: Arc::downgrade(node), own_users: own_users.into(), member, dir, has_jobs })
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

    /// Takes and returns JSON.
    pub(crate) async fn answer(&self, call: &str) -> String {
        let refusal = |error| serde_json::to_string(&Err::<(), JobError>(error));
        let answer = match (serde_json::from_str(call), self.node.upgrade()) {
            (Err(error), _) => refusal(JobError::Invalid(error.to_string())),
            (_, None) => refusal(JobError::Unavailable("the broker is stopping".to_owned())),
            (Ok(ServerCall::Resolve(pairs)), Some(node)) => {
                let own_users = Arc::clone(&self.own_users);
                let resolved = andiron_network::run_blocking(move || resolve(&node, &own_users, &pairs)).await;
                serde_json::to_string(&resolved.map_err(|error| error.to_string()).flatten().map_err(JobError::Invalid))
            }
            (Ok(ServerCall::Coordinator(request @ Request::Heartbeat(_))), Some(node)) => {
                let timeout = Duration::from_millis(self.member.timeout_ms.unsigned_abs());
                serde_json::to_string(&super::call_once(&node, request, timeout).await)
            }
            (Ok(ServerCall::Coordinator(request)), Some(node)) => {
                serde_json::to_string(&super::call(&node, request, JOBS_WAIT_MAX).await)
            }
        };
        answer.unwrap_or_default()
    }
}

/// Whether clients have logins and ACLs, while the brokers talk on a listener without them.
fn is_anonymous_among_users(config: &BrokerConfig) -> bool {
    let is_plain = |name: &str| config.protocol(name).name() == "PLAINTEXT";
    let mut for_clients = config.listeners.iter().filter(|listener| !config.is_controller_listener(&listener.name));
    config.settings.given("authorizer.class.name").is_some_and(|class| !class.trim().is_empty())
        && is_plain(&config.inter_broker_listener())
        && for_clients.any(|listener| !is_plain(&listener.name))
}

/// Replaces references to the node's config providers. A secret must be one, because definitions are stored as text.
fn resolve(node: &Node, own_users: &[String], pairs: &[(String, String)]) -> Result<Vec<String>, String> {
    let has_user = pairs
        .iter()
        .any(|(key, value)| key.ends_with("kafka.security.protocol") && !value.eq_ignore_ascii_case("PLAINTEXT"));
    if !has_user && is_anonymous_among_users(node.config()) {
        return Err(
            "the job would use the brokers' own listener and rights; give the job a user with --job-config".to_owned()
        );
    }
    let (mut providers, node_id) = (node.config().providers.clone(), node.config().node_id);
    let resolve = |(key, value): &(String, String)| {
        let resolved = providers.resolve(key, value).map_err(|reason| format!("on node {node_id}, {reason}"))?;
        let holds_secret = is_secret(key) || STORE_SECRETS.iter().any(|word| key.contains(word));
        if holds_secret && resolved == *value && !value.is_empty() {
            return Err(format!(
                "{key} is a secret, which a job cannot store. Give it as a reference such as ${{file:PATH:KEY}} or ${{env:NAME}}, to \
                 one of the config.providers of node {node_id}"
            ));
        }
        let login = key.ends_with("sasl.jaas.config").then(|| LoginModule::parse(&resolved).ok()).flatten();
        match login.as_ref().and_then(|login| login.option("username")) {
            Some(user) if own_users.iter().any(|own| own == user) => {
                Err(format!("a job cannot log in as {user}, the user of the node; give it another one"))
            }
            _ => Ok(resolved),
        }
    };
    pairs.iter().map(resolve).collect()
}
