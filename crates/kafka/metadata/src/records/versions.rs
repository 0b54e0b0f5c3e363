//! The version and the fields of each record under a metadata.version. A node of an older release stops at a record that
//! it does not know, so nothing newer than the cluster's level is written.

use andiron_protocol::schema::SchemaError;

use super::Record;
use crate::features::{CORDONING_SINCE, DIRECTORIES_SINCE, ELR_SINCE, METADATA_VERSION_LATEST};

/// The first metadata.version with the flag for brokers that come from ZooKeeper: 3.4-IV0.
const MIGRATION_SINCE: i16 = 8;

impl Record {
    /// The version in which the record is written under this metadata.version.
    pub fn version(&self, metadata_version: i16) -> i16 {
        match (self, metadata_version) {
            (Self::RegisterBroker(_), CORDONING_SINCE..) => 4,
            (Self::RegisterBroker(_), DIRECTORIES_SINCE..) => 3,
            (Self::RegisterBroker(_), MIGRATION_SINCE..) => 2,
            (Self::RegisterBroker(_), _) => 1,
            (Self::Partition(_) | Self::PartitionChange(_), ELR_SINCE..) => 2,
            (Self::Partition(_) | Self::PartitionChange(_), DIRECTORIES_SINCE..) => 1,
            // The later fields of this one are tagged; it is written in the version of the newest that is set.
            (Self::BrokerRegistrationChange(change), CORDONING_SINCE..) if change.cordoned_log_dirs.is_some() => 3,
            (Self::BrokerRegistrationChange(change), DIRECTORIES_SINCE..) if !change.log_dirs.is_empty() => 2,
            (Self::BrokerRegistrationChange(change), _) => i16::from(change.in_controlled_shutdown != 0),
            _ => 0,
        }
    }

    /// The frame with the record, as it goes into a log or snapshot of this metadata.version.
    pub fn encode(&self, metadata_version: i16) -> Result<Vec<u8>, SchemaError> {
        self.encode_at(self.version(metadata_version))
    }

    /// The record as other nodes read it: without the fields that this metadata.version lacks. The controller applies it
    /// in this form, so that its image equals theirs.
    pub(crate) fn restricted_to(self, metadata_version: i16) -> Record {
        if self.version(metadata_version) == self.version(METADATA_VERSION_LATEST) {
            return self;
        }
        // A record that cannot be encoded fails when it is appended.
        self.encode(metadata_version).ok().and_then(|frame| Record::decode(&frame).ok()).unwrap_or(self)
    }
}
