//! The settings of a group must lie within what the broker allows.

use std::collections::BTreeSet;

use andiron_protocol::ErrorCode;

use super::Refusal;
use crate::config::{Effective, elements};
use crate::image::Configs;

/// The settings that the broker bounds, in the order in which Kafka checks them. The bounds of `share.x` are
/// `group.share.min.x` and `group.share.max.x`.
const BOUNDED: &[&str] = &[
    "consumer.heartbeat.interval.ms",
    "consumer.session.timeout.ms",
    "consumer.assignment.interval.ms",
    "share.heartbeat.interval.ms",
    "share.session.timeout.ms",
    "share.record.lock.duration.ms",
    "share.delivery.count.limit",
    "share.partition.max.record.locks",
    "share.assignment.interval.ms",
    "streams.heartbeat.interval.ms",
    "streams.session.timeout.ms",
    "streams.num.standby.replicas",
    "streams.assignment.interval.ms",
    "streams.task.offset.interval.ms",
    "streams.num.warmup.replicas",
];

const TAGS: &str = "streams.rack.aware.assignment.tags";
const ASSIGNOR: &str = "streams.assignor.name";
const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name";

/// Checks values that have the right types.
pub(super) fn check(broker: &Effective<'_>, values: &Configs) -> Result<(), Refusal> {
    let value = |name: &str| values.get(name).map(|value| value.trim());
    let is_internal_topic = value(DEAD_LETTERS).is_some_and(|topic| topic.starts_with("__"));
    let defect = value(TAGS)
        .and_then(invalid_tags)
        .or_else(|| BOUNDED.iter().find_map(|name| out_of_bounds(broker, name, value(name)?.parse().ok()?)))
        .or_else(|| unknown_assignor(value(ASSIGNOR)?))
        .or_else(|| ["consumer", "share", "streams"].iter().find_map(|kind| short_session(broker, values, kind)))
        .or_else(|| is_internal_topic.then(|| format!("{DEAD_LETTERS}: DLQ topic name must not start with '__'")));
    defect.map_or(Ok(()), |message| Err((ErrorCode::InvalidConfig, Some(message))))
}

fn invalid_tags(tags: &str) -> Option<String> {
    let mut seen = BTreeSet::new();
    if !elements(tags).all(|tag| seen.insert(tag)) {
        return Some(format!("{TAGS} must not contain duplicate tag keys."));
    }
    seen.contains("").then(|| format!("Configuration '{TAGS}' values must not be empty."))
}

fn out_of_bounds(broker: &Effective<'_>, name: &str, value: i64) -> Option<String> {
    let (kind, rest) = name.split_once('.')?;
    let bound = |which| broker.broker(&format!("group.{kind}.{which}.{}", rest.trim_start_matches("num.")));
    match ["min", "max"].map(|which| bound(which)?.parse::<i64>().ok()) {
        [Some(min), Some(max)] if value < min || value > max => {
            Some(format!("{name} must be in the range {min} to {max} inclusive."))
        }
        [Some(min), _] if value < min => Some(format!("{name} must be greater than or equal to {min}")),
        [_, Some(max)] if value > max => Some(format!("{name} must be less than or equal to {max}")),
        _ => None,
    }
}

fn unknown_assignor(name: &str) -> Option<String> {
    let message = format!("{ASSIGNOR} '{name}' is not a registered task assignor. Registered assignors are: [sticky].");
    (name != "sticky").then_some(message)
}

fn short_session(broker: &Effective<'_>, values: &Configs, kind: &str) -> Option<String> {
    let [session, heartbeat] = ["session.timeout.ms", "heartbeat.interval.ms"].map(|key| format!("{kind}.{key}"));
    let millis = |name: &String| {
        values.get(name).cloned().or_else(|| broker.broker(&format!("group.{name}")))?.trim().parse::<i64>().ok()
    };
    let is_set = values.contains_key(&session) || values.contains_key(&heartbeat);
    (is_set && millis(&session)? <= millis(&heartbeat)?).then(|| format!("{session} must be greater than {heartbeat}"))
}
