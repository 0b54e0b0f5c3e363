//! What a node is given by its caller besides requests and the time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use andiron_protocol::{KafkaUuid as _, Uuid};
use andiron_storage::Disk;

use crate::network::Network;
use crate::remote_store::RemoteStore;

/// A node's disk, network, object store and source of randomness.
pub struct Environment {
    /// Holds the log directories.
    pub disk: Arc<dyn Disk>,
    /// Reaches the other nodes.
    pub network: Arc<dyn Network>,
    /// The store of a broker with tiered storage.
    pub remote_store: Option<Arc<dyn RemoteStore>>,
    /// With a seed the node is deterministic: its random numbers follow from the seed, and it opens and closes logs
    /// one at a time.
    pub seed: Option<u64>,
}

/// Random numbers: the operating system's, or SplitMix64 of a seed.
pub struct Random(Option<AtomicU64>);

impl Random {
    pub fn new(seed: Option<u64>) -> Random {
        Random(seed.map(AtomicU64::new))
    }

    pub fn is_seeded(&self) -> bool {
        self.0.is_some()
    }

    pub fn number(&self) -> u64 {
        let Some(state) = &self.0 else {
            let (high, low) = Uuid::new_v4().as_u64_pair();
            return high ^ low;
        };
        let mut bits = state.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// A UUID that Kafka accepts as the id of a cluster, a topic or a directory.
    pub fn uuid(&self) -> Uuid {
        if self.is_seeded() {
            // Without the top bit its text cannot begin with a dash.
            Uuid::from_u64_pair(self.number() >> 1 | 1, self.number())
        } else {
            Uuid::random()
        }
    }
}
