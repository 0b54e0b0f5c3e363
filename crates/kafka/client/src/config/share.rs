//! The properties that only a share consumer has, and those that it refuses.

use super::parse::invalid;
use super::{ClientConfig, ConfigError};

/// What a share group decides for its members, or does not have.
const REFUSED: &[&str] = &[
    "auto.offset.reset",
    "enable.auto.commit",
    "group.instance.id",
    "isolation.level",
    "partition.assignment.strategy",
    "interceptor.classes",
    "session.timeout.ms",
    "heartbeat.interval.ms",
    "group.protocol",
    "group.remote.assignor",
];

#[derive(Debug)]
pub(crate) struct ShareConfig {
    pub(crate) group_id: String,
    /// `share.acknowledgement.mode=explicit`.
    pub(crate) acknowledges_explicitly: bool,
    /// `share.acquire.mode=record_limit`: a poll returns at most `max.poll.records`, and not whole batches.
    pub(crate) limits_records: bool,
}

impl ShareConfig {
    pub(crate) fn of(config: &ClientConfig) -> Result<ShareConfig, ConfigError> {
        let refused: Vec<&str> = REFUSED.iter().copied().filter(|name| config.originals.contains_key(*name)).collect();
        if !refused.is_empty() {
            return Err(ConfigError::Conflict(format!(
                "{} cannot be set when using a share group.",
                refused.join(", ")
            )));
        }
        let is_other = |name: &'static str, default: &str, other: &str| match config.originals.get(name) {
            None => Ok(false),
            Some(mode) if mode.trim().eq_ignore_ascii_case(default) => Ok(false),
            Some(mode) if mode.trim().eq_ignore_ascii_case(other) => Ok(true),
            Some(mode) => {
                let either = format!("The value must either be '{default}' or '{other}'.");
                Err(invalid(name, mode, format!("Invalid value `{mode}` for configuration {name}. {either}")))
            }
        };
        let group_id = config.consumer.group_id.clone().filter(|id| !id.is_empty());
        Ok(ShareConfig {
            acknowledges_explicitly: is_other("share.acknowledgement.mode", "implicit", "explicit")?,
            limits_records: is_other("share.acquire.mode", "batch_optimized", "record_limit")?,
            group_id: group_id.ok_or(ConfigError::Missing("group.id"))?,
        })
    }
}
