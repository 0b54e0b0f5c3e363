//! Warns of what fails in tiered storage.

use andiron_metadata::acl::{Operation, Resource};
use serde::Serialize;

use crate::ApiError;
use crate::call::Call;
use crate::host::TierFailure;

/// The first of the `partitions` of a topic for which an operation fails.
#[derive(Serialize)]
pub(super) struct Warning {
    topic: Option<String>,
    partition: i32,
    partitions: usize,
    operation: &'static str,
    reason: Option<String>,
}

/// Those of one topic, or of all. A reason can name the bucket, so only a user who may see the brokers' settings gets it.
pub(super) fn warnings(call: &Call<'_>, of_topic: Option<&str>) -> Result<Vec<Warning>, ApiError> {
    let sees_store = call.may(Operation::DescribeConfigs, Resource::Cluster);
    let is_shown = |topic: Option<&str>| {
        (of_topic.is_none() || of_topic == topic)
            && topic.map_or(sees_store, |topic| call.may(Operation::Describe, Resource::Topic(topic)))
    };
    let mut warnings: Vec<Warning> = Vec::new();
    for TierFailure { topic, partition, operation, reason } in call.console.broker.tier_failures()? {
        if let Some(known) = warnings.iter_mut().find(|known| known.topic == topic && known.operation == operation) {
            known.partitions += 1;
        } else if is_shown(topic.as_deref()) {
            warnings.push(Warning { topic, partition, partitions: 1, operation, reason: sees_store.then_some(reason) });
        }
    }
    Ok(warnings)
}
