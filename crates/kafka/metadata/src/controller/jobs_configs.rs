//! The configs of the topic of jobs with which the cluster could lose a job.

use andiron_protocol::ErrorCode;
use andiron_protocol::topic::JOBS_TOPIC;

use super::Refusal;
use crate::image::Configs;

const FIXED: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("unclean.leader.election.enable", "false")];

/// A topic that has other values from an earlier release can still be altered, and corrected.
pub(super) fn check(topic: &str, before: &Configs, after: &Configs) -> Result<(), Refusal> {
    if topic != JOBS_TOPIC {
        return Ok(());
    }
    for (name, fixed) in FIXED {
        let earlier = before.get(name).map_or("", String::as_str);
        let wanted = after.get(name).map_or("", String::as_str);
        if wanted != fixed && wanted != earlier {
            return Err((ErrorCode::InvalidConfig, Some(format!("The internal topic {topic} needs {name}={fixed}."))));
        }
    }
    Ok(())
}
