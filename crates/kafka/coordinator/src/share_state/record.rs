//! The records of `__share_group_state` as the machine writes and replays them. The schemas are in `record::share_state`.

use andiron_protocol::schema::{Message, SchemaError};
use bytes::Bytes;

use super::ShareKey;
use crate::record::share_state::{SNAPSHOT, SharePartitionKey, ShareSnapshotValue, ShareUpdateValue, UPDATE};

/// A record of a coordinator's partition.
#[derive(Clone, Debug, PartialEq)]
pub struct ShareRecord {
    pub key: ShareKey,
    pub change: Change,
}

/// What a record says of its share partition.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    Snapshot(ShareSnapshotValue),
    Update(ShareUpdateValue),
    Tombstone,
}

/// Why bytes are no record of `__share_group_state`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareRecordError {
    #[error("a record without a key")]
    NoKey,
    #[error("an update without a value")]
    NoValue,
    #[error("a record of type {0}, which is not known")]
    UnknownType(i16),
    #[error("{0}")]
    Schema(#[from] SchemaError),
}

impl ShareRecord {
    /// The bytes of key and value.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), SchemaError> {
        let (key_type, value) = match &self.change {
            Change::Snapshot(snapshot) => (SNAPSHOT, Some(snapshot.to_vec_with_version(0)?)),
            Change::Update(update) => (UPDATE, Some(update.to_vec_with_version(0)?)),
            Change::Tombstone => (SNAPSHOT, None),
        };
        let ShareKey { ref group, topic_id, partition } = self.key;
        let mut key = key_type.to_be_bytes().to_vec();
        SharePartitionKey { group_id: group.to_string(), topic_id, partition }.encode(0, &mut key)?;
        Ok((key.into(), value.map(Bytes::from)))
    }

    pub fn decode(key: Option<&[u8]>, value: Option<&[u8]>) -> Result<ShareRecord, ShareRecordError> {
        let (key_type, mut fields) = key.and_then(<[u8]>::split_first_chunk).ok_or(ShareRecordError::NoKey)?;
        let change = match (i16::from_be_bytes(*key_type), value) {
            (SNAPSHOT, Some(value)) => Change::Snapshot(ShareSnapshotValue::from_slice_with_version(value)?.1),
            (SNAPSHOT, None) => Change::Tombstone,
            (UPDATE, Some(value)) => Change::Update(ShareUpdateValue::from_slice_with_version(value)?.1),
            (UPDATE, None) => return Err(ShareRecordError::NoValue),
            (other, _) => return Err(ShareRecordError::UnknownType(other)),
        };
        let SharePartitionKey { group_id, topic_id, partition } = SharePartitionKey::decode(0, &mut fields)?;
        Ok(ShareRecord { key: ShareKey { group: group_id.into(), topic_id, partition }, change })
    }
}
