//! Resolves `startingOffsets` and related options to offsets.

use std::collections::{BTreeMap, BTreeSet};

use super::options::{OffsetRule, OnNoMatch};
use super::{Offsets, TopicPartition, set_text};

/// The JSON sentinel for the latest offset.
pub const LATEST: i64 = -1;
/// The JSON sentinel for the earliest offset.
pub const EARLIEST: i64 = -2;

/// The offset lookup needed for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetLookup {
    Earliest,
    Latest,
    /// The first offset at or after a time, in ms.
    At(i64),
    /// An explicit offset, which needs no lookup.
    Known(i64),
}

/// An error in resolving an offset specification.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// The specified partitions do not match the assigned ones.
    #[error(
        "Partitions specified for Kafka start offsets don't match what are assigned. Maybe topic partitions are created or deleted while the query is running. If startingOffsets contains specific offsets, you must specify all TopicPartitions.\nUse -1 for latest, -2 for earliest.\nSpecified: {} Assigned: {}", set_text(.specified), set_text(.assigned)
    )]
    DoesNotMatchAssigned { specified: BTreeSet<TopicPartition>, assigned: BTreeSet<TopicPartition> },
    /// The timestamps do not name exactly the assigned partitions.
    #[error(
        "If starting/endingOffsetsByTimestamp contains specific offsets, you must specify all topics. Specified: {} Assigned: {}", set_text(.specified), set_text(.assigned)
    )]
    TimesDoNotMatchAssigned { specified: BTreeSet<TopicPartition>, assigned: BTreeSet<TopicPartition> },
    /// No record at or after the time.
    #[error("No offset matched from request of topic-partition {at} and timestamp {time}.")]
    NoMatch {
        at: TopicPartition,
        /// The requested timestamp in ms.
        time: i64,
    },
}

/// The offset lookup for each assigned partition.
///
/// # Errors
/// If the specified partitions do not match the assigned ones.
pub fn lookups(
    rule: &OffsetRule,
    assigned: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, OffsetLookup>, StartError> {
    let for_all = |lookup: OffsetLookup| assigned.iter().map(|at| (at.clone(), lookup)).collect();
    match rule {
        OffsetRule::Earliest => Ok(for_all(OffsetLookup::Earliest)),
        OffsetRule::Latest => Ok(for_all(OffsetLookup::Latest)),
        OffsetRule::Timestamp(time) => Ok(for_all(OffsetLookup::At(*time))),
        OffsetRule::Specific(offsets) => {
            let specified: BTreeSet<TopicPartition> = offsets.keys().cloned().collect();
            if specified != *assigned {
                return Err(StartError::DoesNotMatchAssigned { specified, assigned: assigned.clone() });
            }
            Ok(offsets
                .iter()
                .map(|(at, offset)| {
                    let lookup = match *offset {
                        EARLIEST => OffsetLookup::Earliest,
                        LATEST => OffsetLookup::Latest,
                        known => OffsetLookup::Known(known),
                    };
                    (at.clone(), lookup)
                })
                .collect())
        }
        OffsetRule::ByTimestamp(times) => {
            let specified: BTreeSet<TopicPartition> = times.keys().cloned().collect();
            if specified != *assigned {
                return Err(StartError::TimesDoNotMatchAssigned { specified, assigned: assigned.clone() });
            }
            Ok(times.iter().map(|(at, time)| (at.clone(), OffsetLookup::At(*time))).collect())
        }
    }
}

/// Resolves lookup results to offsets. `None` means that no record matched the timestamp; the offset from `latest` is
/// then used if `on_no_match` allows it.
///
/// # Errors
/// If no record matches a timestamp and there is no fallback to the latest offset.
pub fn resolve(
    lookups: &BTreeMap<TopicPartition, OffsetLookup>,
    results: &BTreeMap<TopicPartition, Option<i64>>,
    on_no_match: OnNoMatch,
    latest: &Offsets,
) -> Result<Offsets, StartError> {
    let mut out = Offsets::new();
    for (at, lookup) in lookups {
        let offset = match (*lookup, results.get(at).copied().flatten()) {
            (OffsetLookup::Known(offset), _) | (_, Some(offset)) => Some(offset),
            (OffsetLookup::At(time), None) => match (on_no_match, latest.get(at)) {
                (OnNoMatch::Latest, Some(end)) => Some(*end),
                _ => {
                    return Err(StartError::NoMatch { at: at.clone(), time });
                }
            },
            // A deleted partition has no offset. Batch planning reports the data loss.
            (OffsetLookup::Earliest | OffsetLookup::Latest, None) => None,
        };
        if let Some(offset) = offset {
            out.insert(at.clone(), offset);
        }
    }
    Ok(out)
}
