//! The cordoned log directories in a broker's heartbeat (KIP-1066). They are all that version 2 adds, and `kafka-protocol`
//! keeps them as an unknown tagged field.

use andiron_protocol::Uuid;
use andiron_protocol::messages::BrokerHeartbeatRequest;

use crate::features::CORDONING_SINCE;
use crate::image::{Broker, Image};

const TAG: i32 = 1;

/// Whether the metadata has room for a broker's cordoned directories, and lacks exactly these.
pub fn is_unrecorded(image: &Image, broker: &Broker, cordoned: &[Uuid]) -> bool {
    let recorded = broker.cordoned_log_dirs.as_deref().unwrap_or_default();
    image.metadata_version() >= CORDONING_SINCE
        && (recorded.len() != cordoned.len() || cordoned.iter().any(|id| !recorded.contains(id)))
}

/// The version in which a heartbeat is sent.
pub fn version_of(request: &BrokerHeartbeatRequest) -> i16 {
    if request.unknown_tagged_fields.contains_key(&TAG) { 2 } else { 1 }
}

/// Adds the cordoned directories to a heartbeat, as a compact array.
pub fn write(request: &mut BrokerHeartbeatRequest, cordoned: &[Uuid]) {
    let (mut field, mut length) = (Vec::new(), cordoned.len() + 1);
    while length >= 0x80 {
        field.push(length as u8 | 0x80);
        length >>= 7;
    }
    field.push(length as u8);
    field.extend(cordoned.iter().flat_map(Uuid::as_bytes));
    request.unknown_tagged_fields.insert(TAG, field.into());
}

/// The cordoned directories, if a heartbeat reports them.
pub(crate) fn read(request: &BrokerHeartbeatRequest) -> Option<Vec<Uuid>> {
    // A length of zero stands for null.
    let field = request.unknown_tagged_fields.get(&TAG).filter(|field| field.first() != Some(&0))?;
    let length_bytes = field.iter().position(|byte| *byte < 0x80)? + 1;
    let (ids, _) = field[length_bytes..].as_chunks();
    Some(ids.iter().copied().map(Uuid::from_bytes).collect())
}
