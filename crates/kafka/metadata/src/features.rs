//! The features of a cluster whose levels are agreed on, and the levels that this program can work at.

pub mod versions;

use crate::records::{FeatureLevelRecord, Record, SupportedFeature};

/// The feature that says which metadata records may be written.
pub const METADATA_VERSION: &str = "metadata.version";
/// The feature that says how groups may be kept.
pub const GROUP_VERSION: &str = "group.version";
/// The feature that says how transactions are done.
pub const TRANSACTION_VERSION: &str = "transaction.version";
/// The feature that says whether eligible leader replicas are kept.
pub const ELR_VERSION: &str = "eligible.leader.replicas.version";
/// The feature that enables share groups.
pub const SHARE_VERSION: &str = "share.version";
/// The feature that enables streams groups.
pub const STREAMS_VERSION: &str = "streams.version";
/// The feature that says whether the quorum's voters may come and go.
pub const KRAFT_VERSION: &str = "kraft.version";

/// The newest metadata.version, that of Kafka 4.4: 4.4-IV2.
pub const METADATA_VERSION_LATEST: i16 = 33;

/// The first metadata.version with SCRAM credentials: 3.5-IV2.
pub const SCRAM_SINCE: i16 = 11;
/// The first metadata.version in which an ISR shrinks without a new leader epoch: 3.6-IV0.
pub const SHRINK_IN_EPOCH_SINCE: i16 = 12;
/// The first metadata.version with transactions of metadata records: 3.6-IV1.
pub const METADATA_TRANSACTIONS_SINCE: i16 = 13;
/// The first metadata.version in which controllers register: 3.7-IV0.
pub const CONTROLLER_REGISTRATION_SINCE: i16 = 15;
/// The first metadata.version with the log directories of brokers and replicas: 3.7-IV2.
pub const DIRECTORIES_SINCE: i16 = 17;
/// The first metadata.version with eligible leader replicas: 4.0-IV1.
pub const ELR_SINCE: i16 = 23;
/// The first metadata.version with cordoned log directories: 4.3-IV0.
pub const CORDONING_SINCE: i16 = 30;
/// The first metadata.version in which the host of an ACL may be a subnet: 4.4-IV1.
pub const ACL_SUBNETS_SINCE: i16 = 32;
/// The first metadata.version in which controllers can be unregistered: 4.4-IV2.
pub const CONTROLLER_UNREGISTRATION_SINCE: i16 = 33;

/// The share.version with dead letters (KIP-1191).
pub const SHARE_VERSION_DEAD_LETTERS: i16 = 2;

/// The transaction.version with which a producer's epoch is bumped with every transaction (KIP-890).
pub const TRANSACTION_VERSION_LATEST: i16 = 2;

/// A feature and its levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// Its name.
    pub name: &'static str,
    /// The lowest level at which this program works.
    pub min: i16,
    /// The highest.
    pub max: i16,
}

/// The features of Kafka 4.4. A folder keeps its levels until they are upgraded; a new folder gets `fresh()`.
pub const SUPPORTED: &[Feature] = &[
    Feature { name: ELR_VERSION, min: 0, max: 1 },
    Feature { name: GROUP_VERSION, min: 0, max: 1 },
    Feature { name: KRAFT_VERSION, min: 0, max: 1 },
    Feature { name: METADATA_VERSION, min: 7, max: METADATA_VERSION_LATEST },
    Feature { name: SHARE_VERSION, min: 0, max: SHARE_VERSION_DEAD_LETTERS },
    Feature { name: STREAMS_VERSION, min: 0, max: 1 },
    Feature { name: TRANSACTION_VERSION, min: 0, max: TRANSACTION_VERSION_LATEST },
];

/// Refuses a level at which this program cannot work.
pub fn check_supported(name: &str, level: i16) -> Result<(), String> {
    let (min, max) = SUPPORTED.iter().find(|feature| feature.name == name).map_or((0, 0), |it| (it.min, it.max));
    if (min..=max).contains(&level) {
        return Ok(());
    }
    Err(format!("the cluster has {name}={level}, but this version of Andiron only supports versions {min}-{max}"))
}

/// The features as a node registers them.
pub fn to_register() -> Vec<SupportedFeature> {
    let features = SUPPORTED.iter().map(|feature| SupportedFeature {
        name: feature.name.into(),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
    });
    features.collect()
}

/// The levels with which a new folder begins: those that Kafka 4.4 formats one with, without eligible leader replicas.
pub fn fresh() -> Vec<Record> {
    let level = |name: &str, feature_level| FeatureLevelRecord { name: name.into(), feature_level }.into();
    vec![
        level(METADATA_VERSION, METADATA_VERSION_LATEST),
        level(GROUP_VERSION, 1),
        level(SHARE_VERSION, SHARE_VERSION_DEAD_LETTERS),
        level(STREAMS_VERSION, 1),
        level(TRANSACTION_VERSION, TRANSACTION_VERSION_LATEST),
    ]
}

/// The levels with which a cluster of several nodes begins: [`fresh`] and eligible leader replicas.
pub fn fresh_cluster() -> Vec<Record> {
    let mut records = fresh();
    records.push(FeatureLevelRecord { name: ELR_VERSION.into(), feature_level: 1 }.into());
    records
}

/// The metadata.version that these records set; 0 if they set none.
pub fn metadata_version_of(records: &[Record]) -> i16 {
    levels(records).find(|(name, _)| *name == METADATA_VERSION).map_or(0, |(_, level)| level)
}

/// The features and levels that these records set.
pub fn levels(records: &[Record]) -> impl Iterator<Item = (&str, i16)> {
    records.iter().filter_map(|record| match record {
        Record::FeatureLevel(record) => Some((record.name.as_str(), record.feature_level)),
        _ => None,
    })
}
