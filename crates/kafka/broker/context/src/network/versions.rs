//! The version of a request to another node: the newest that both have.
//!
//! A peer is asked with ApiVersions before the first request for which there is a choice. Its answer is kept until a request
//! to it fails, because another program may then listen at its address. Votes and heartbeats have one version and never wait.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use parking_lot::Mutex;

use andiron_protocol::messages::ApiKey;
use andiron_protocol::messages::api_versions_response::ApiVersion;

use super::{Endpoint, NetworkError};

/// What each peer has answered to ApiVersions.
#[derive(Default)]
pub struct PeerVersions(Mutex<BTreeMap<Endpoint, Vec<ApiVersion>>>);

impl PeerVersions {
    /// The version to send, if it is known without asking the peer.
    pub fn choose(&self, peer: &Endpoint, key: i16, newest: i16) -> Option<i16> {
        match usable(key, newest) {
            usable if *usable.start() == newest => Some(newest),
            usable => common(self.0.lock().get(peer)?, key, &usable),
        }
    }

    /// Stores a peer's response to ApiVersions, and returns the version to send.
    pub(super) fn learn(
        &self,
        peer: &Endpoint,
        offered: Vec<ApiVersion>,
        key: i16,
        newest: i16,
    ) -> Result<i16, NetworkError> {
        let usable = usable(key, newest);
        let version = common(&offered, key, &usable);
        let before = self.0.lock().insert(peer.clone(), offered.clone());
        version.ok_or_else(|| {
            let api = ApiKey::try_from(key).map_or(key.to_string(), |key| format!("{key:?}"));
            let error = NetworkError::Unsupported(format!("{api} in versions {}-{newest}", usable.start()));
            if before != Some(offered) {
                tracing::warn!(%peer, "{error}");
            }
            error
        })
    }

    pub(super) fn forget(&self, peer: &Endpoint) {
        self.0.lock().remove(peer);
    }
}

/// The versions in which a request that is built for `newest` means the same, or is refused by the encoder.
fn usable(key: i16, newest: i16) -> RangeInclusive<i16> {
    let oldest = match ApiKey::try_from(key) {
        // Older versions have no `replica_state`, so that a follower would be taken for a consumer.
        Ok(ApiKey::Fetch) => 15,
        // Older versions do not check the leader epoch.
        Ok(ApiKey::ListOffsets) => 4,
        // Older versions are for clients.
        Ok(ApiKey::AddPartitionsToTxn) => 4,
        // Version 2 only adds the transaction version, which a leader with version 1 does not check.
        Ok(ApiKey::WriteTxnMarkers) => 1,
        Ok(ApiKey::AlterPartitionReassignments) => 0,
        // Version 1 only adds a count for the lag.
        Ok(ApiKey::WriteShareGroupState | ApiKey::ReadShareGroupStateSummary) => 0,
        // Older versions lack the size of a disk.
        Ok(ApiKey::DescribeLogDirs) => 4,
        _ => newest,
    };
    oldest.min(newest)..=newest
}

fn common(offered: &[ApiVersion], key: i16, usable: &RangeInclusive<i16>) -> Option<i16> {
    let offered = offered.iter().find(|api| api.api_key == key)?;
    Some(offered.max_version.min(*usable.end())).filter(|version| *version >= offered.min_version.max(*usable.start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_common_version_is_chosen_until_the_peer_is_forgotten() {
        let (versions, peer) = (PeerVersions::default(), Endpoint::new("peer", 1));
        let fetch = ApiKey::Fetch as i16;
        for (min, max, chosen) in [(4, 20, Some(18)), (4, 17, Some(17)), (4, 14, None), (19, 20, None)] {
            let offered = ApiVersion::default().with_api_key(fetch).with_min_version(min).with_max_version(max);
            versions.0.lock().insert(peer.clone(), vec![offered]);
            assert_eq!(versions.choose(&peer, fetch, 18), chosen, "{min}-{max}");
            versions.forget(&peer);
            assert_eq!(versions.choose(&peer, fetch, 18), None);
        }
        assert_eq!(versions.choose(&peer, ApiKey::Vote as i16, 2), Some(2));
    }
}
