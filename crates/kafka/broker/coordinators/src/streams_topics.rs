//! Creates the repartition and changelog topics of streams groups. No heartbeat waits for the controller: a later one
//! finds the topics, or is told why they could not be created.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::network::error_code;
use andiron_broker_context::session::Client;
use andiron_broker_quorum::Quorum;
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::CreateTopicsRequest;
use andiron_protocol::messages::create_topics_request::CreatableTopic;

use crate::limits::{STREAMS_TOPIC_ATTEMPTS_MAX, STREAMS_TOPIC_CREATION_MS};

pub struct StreamsTopics {
    quorum: Arc<Quorum>,
    /// By topic.
    attempts: Mutex<BTreeMap<String, Attempt>>,
}

struct Attempt {
    /// When the next may begin.
    until: i64,
    /// None while the controller has not answered.
    error: Option<String>,
}

impl StreamsTopics {
    pub(crate) fn new(quorum: &Arc<Quorum>) -> Arc<StreamsTopics> {
        Arc::new(StreamsTopics { quorum: Arc::clone(quorum), attempts: Mutex::default() })
    }

    /// Starts to create the topics in the client's name, and returns those that failed within the last `pause_ms`, each
    /// with its error.
    pub fn create(
        self: &Arc<Self>,
        client: Client,
        topics: Vec<CreatableTopic>,
        pause_ms: i64,
    ) -> Vec<(String, String)> {
        let (now, mut attempts) = (self.quorum.scheduler().now(), self.attempts.lock());
        attempts.retain(|_, attempt| now < attempt.until);
        let (mut failed, mut new) = (Vec::new(), Vec::new());
        for topic in topics {
            let name = topic.name.to_string();
            if let Some(attempt) = attempts.get(&name) {
                failed.extend(attempt.error.clone().map(|error| (name, error)));
            } else if attempts.len() < STREAMS_TOPIC_ATTEMPTS_MAX {
                attempts.insert(name, Attempt { until: now + i64::from(STREAMS_TOPIC_CREATION_MS), error: None });
                new.push(topic);
            }
        }
        drop(attempts);

        if !new.is_empty() {
            let names: Vec<String> = new.iter().map(|topic| topic.name.to_string()).collect();
            let ids = names.iter().map(|_| self.quorum.context().random.uuid()).collect();
            let request = CreateTopicsRequest::default().with_topics(new).with_timeout_ms(STREAMS_TOPIC_CREATION_MS);
            let me = Arc::downgrade(self);
            let waiter = move |result| _ = me.upgrade().map(|me| me.complete(&names, result, pause_ms));
            self.quorum.forward_to_controller(client, Request::CreateTopics { request, ids }, Box::new(waiter));
        }
        failed
    }

    fn complete(&self, names: &[String], result: Result<Response, ErrorCode>, pause_ms: i64) {
        let results: Vec<(&str, ErrorCode, Option<&str>)> = match &result {
            Ok(Response::CreateTopics(response)) => (response.topics.iter())
                .map(|topic| (topic.name.as_str(), error_code(topic.error_code), topic.error_message.as_deref()))
                .collect(),
            Ok(_) => return tracing::error!("unexpected response type from the controller"),
            Err(error) => names.iter().map(|name| (name.as_str(), *error, None)).collect(),
        };
        let (until, mut attempts) = (self.quorum.scheduler().now() + pause_ms, self.attempts.lock());
        for (topic, error, message) in results {
            if matches!(error, ErrorCode::None | ErrorCode::TopicAlreadyExists) {
                attempts.remove(topic);
                continue;
            }
            let error = message.filter(|message| !message.is_empty()).map_or_else(|| error.message(), str::to_owned);
            tracing::warn!(topic, error, "cannot create an internal topic of a streams group");
            attempts.insert(topic.to_owned(), Attempt { until, error: Some(error) });
        }
    }
}
