//! Warns before retention stops waiting for a job.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use andiron_metadata::acl::{Operation, Resource};
use serde::Serialize;

use crate::call::Call;
use crate::host::RetentionHold;
use crate::limits::RETENTION_WARNING_PERCENT;
use crate::{ApiError, Exact};

/// The fullest of the `partitions` that a topic holds for a job.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Warning {
    topic: String,
    partition: i32,
    partitions: usize,
    job: Option<String>,
    held_bytes: Exact,
    limit_bytes: Exact,
}

fn percent(hold: &RetentionHold) -> i128 {
    (i128::from(hold.held_bytes) * 100).checked_div(hold.limit_bytes.into()).unwrap_or_default()
}

/// The fullest first. A user who may not see jobs gets no names of them.
pub(super) fn warnings(call: &Call<'_>, is_wanted: impl Fn(&RetentionHold) -> bool) -> Result<Vec<Warning>, ApiError> {
    let mut holds = call.console.broker.retention_holds()?;
    holds.retain(|hold| {
        percent(hold) >= RETENTION_WARNING_PERCENT
            && is_wanted(hold)
            && call.may(Operation::Describe, Resource::Topic(&hold.topic))
    });
    holds.sort_by_key(|hold| Reverse(percent(hold)));

    let (sees_jobs, mut warnings, mut indexes) = (call.require_jobs().is_ok(), Vec::new(), BTreeMap::new());
    for RetentionHold { topic, partition, job, held_bytes, limit_bytes } in holds {
        let job = job.filter(|_| sees_jobs);
        let index = *indexes.entry((topic.clone(), job.clone())).or_insert(warnings.len());
        if index == warnings.len() {
            let (held_bytes, limit_bytes) = (Exact(held_bytes.cast_signed()), Exact(limit_bytes.cast_signed()));
            warnings.push(Warning { topic, partition, partitions: 0, job, held_bytes, limit_bytes });
        }
        warnings[index].partitions += 1;
    }
    Ok(warnings)
}
