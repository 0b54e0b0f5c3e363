//! A group's dead-letter topic: the settings that permit it, its creation, and appends to it on this broker or another.

use std::sync::Arc;

use bytes::Bytes;

use andiron_broker_context::Component as _;
use andiron_broker_partitions::errors::{self, PartitionAppendError};
use andiron_broker_partitions::topics::TopicEntry;
use andiron_coordinator::share_state::ShareKey;
use andiron_metadata::config::Effective;
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::BatchHeader;
use andiron_protocol::messages::TopicName;
use andiron_protocol::messages::create_topics_request::CreatableTopic;

use super::DeadLetterWriter;
use crate::auto_topics::{AutoTopics, config};

/// Why letters were not written.
pub(super) struct Failure {
    pub(super) error: ErrorCode,
    pub(super) reason: String,
}

impl Failure {
    pub(super) fn new(error: ErrorCode, reason: impl ToString) -> Failure {
        Failure { error, reason: reason.to_string() }
    }
}

fn check(error: ErrorCode, action: &str, topic: &str) -> Result<(), Failure> {
    if error.is_none() {
        Ok(())
    } else {
        Err(Failure::new(error, format!("cannot {action} {topic}: {}", error.name())))
    }
}

pub(super) fn topic_name(settings: &Effective<'_>, group: &str) -> Option<String> {
    settings.group(group, "errors.deadletterqueue.topic.name").filter(|name| !name.is_empty())
}

/// Where a group's letters go, and in which form.
pub(super) struct Destination {
    pub(super) topic: String,
    pub(super) copies_records: bool,
    pub(super) batch_bytes_max: usize,
}

impl Destination {
    /// Fails unless the settings permit the topic.
    pub(super) fn of(settings: &Effective<'_>, image: &Image, key: &ShareKey) -> Result<Destination, Failure> {
        let invalid = |reason: String| Err(Failure::new(ErrorCode::InvalidConfig, reason));
        let is_true = |value: Option<String>| value.as_deref() == Some("true");
        let Some(topic) = topic_name(settings, &key.group) else {
            return invalid("the group has no errors.deadletterqueue.topic.name".to_owned());
        };
        let prefix = settings.broker("errors.deadletterqueue.topic.name.prefix").unwrap_or_default();
        let exists = image.topic(&topic).is_some();
        if topic.starts_with("__") {
            invalid(format!("the name {topic} begins with __"))
        } else if exists && !settings.topic_bool(&topic, "errors.deadletterqueue.group.enable") {
            invalid(format!("{topic} does not have errors.deadletterqueue.group.enable=true"))
        } else if !exists && !is_true(settings.broker("errors.deadletterqueue.auto.create.topics.enable")) {
            invalid(format!("{topic} does not exist, and errors.deadletterqueue.auto.create.topics.enable is false"))
        } else if !topic.starts_with(&prefix) {
            invalid(format!("{topic} does not begin with errors.deadletterqueue.topic.name.prefix, which is {prefix}"))
        } else {
            Ok(Destination {
                copies_records: is_true(settings.group(&key.group, "errors.deadletterqueue.copy.record.enable")),
                batch_bytes_max: settings.topic_long(&topic, "max.message.bytes").try_into().unwrap_or(0),
                topic,
            })
        }
    }

    /// Creates the topic. Success is reported as a retriable failure, since the letters are still to be written.
    pub(super) fn create(self, topics: &AutoTopics, now: i64, done: impl FnOnce(Result<(), Failure>) + Send + 'static) {
        let topic = CreatableTopic::default()
            .with_name(TopicName(self.topic.clone().into()))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_configs(vec![
                config("errors.deadletterqueue.group.enable", "true"),
                config("message.timestamp.type", "CreateTime"),
            ]);
        let created = move |errors: std::collections::BTreeMap<_, _>| {
            let error = errors.into_values().next().unwrap_or(ErrorCode::UnknownTopicOrPartition);
            done(check(error, "create", &self.topic));
        };
        topics.create_topics(vec![topic], now, Box::new(created));
    }
}

impl DeadLetterWriter {
    /// Appends a batch with `acks=all` to the partition that belongs to the share partition.
    pub(super) fn produce(
        &self,
        topic: &TopicEntry,
        key: &ShareKey,
        batch: Bytes,
        now: i64,
        done: impl FnOnce(Result<(), Failure>) + Send + 'static,
    ) {
        let name = Arc::clone(&topic.name);
        let done = move |error| done(check(error, "write to", &name));
        let id = (topic.id, key.partition.checked_rem(topic.partitions.len() as i32).unwrap_or(0));
        if self.replicas.leader_of(id) == self.config().node_id
            && let Err(refused) = self.check_schemas(topic, &batch)
        {
            return done(errors::append(&refused).0);
        }
        self.replicas.produce(id, batch, now, done);
    }

    /// As another broker would for the Produce request.
    fn check_schemas(&self, topic: &TopicEntry, batch: &Bytes) -> Result<(), PartitionAppendError> {
        if topic.schemas.is_off() {
            return Ok(());
        }
        let crc = BatchHeader::read(batch).map_or(0, |header| header.crc);
        let checked = self.schemas.check(crc, |state| topic.schemas.check(state, batch));
        checked.ok_or(PartitionAppendError::Gone)?.map(drop).map_err(PartitionAppendError::Log)
    }
}
