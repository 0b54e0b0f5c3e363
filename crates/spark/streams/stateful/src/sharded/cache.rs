//! The shards that a worker keeps between batches. Losing one costs only the time to load it from the checkpoint.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use andiron_state::{Origin, Shard, ShardStore};
use datafusion::common::runtime::SpawnedTask;
use parking_lot::Mutex;

/// A shard is freed when no batch has used it for this long. Workers are not told that a query has stopped.
const IDLE_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ShardId {
    /// Stands for the checkpoint and the operator.
    pub key: u64,
    /// Another run of the query may have other field names in its types, and other credentials.
    pub run: u64,
    pub shard: Shard,
}

#[derive(Default)]
pub(super) struct ShardCache(Mutex<HashMap<ShardId, Entry>>);

struct Entry {
    store: ShardStore,
    /// Aborted when it is dropped.
    _expiry: SpawnedTask<()>,
}

impl ShardCache {
    /// Removes a shard, and returns it if it is current. Also frees the operator's shards that are of no more use.
    pub fn take(&self, id: ShardId, origin: &Origin) -> Option<ShardStore> {
        let is_removed = |other: &ShardId, entry: &mut Entry| {
            let version = entry.store.version();
            let is_replaced = other.shard.count != id.shard.count || other.shard == id.shard;
            other.key == id.key && (other.run != id.run || version < origin.version || is_replaced)
        };
        let mut removed: HashMap<_, _> = self.0.lock().extract_if(is_removed).collect();
        removed.remove(&id).map(|entry| entry.store).filter(|store| store.is_at(origin))
    }

    pub fn put(self: &Arc<Self>, id: ShardId, store: ShardStore) {
        let cache = Arc::downgrade(self);
        let expiry = SpawnedTask::spawn(async move {
            tokio::time::sleep(IDLE_MAX).await;
            drop(cache.upgrade().and_then(|cache| cache.0.lock().remove(&id)));
        });

        // The task of an abandoned attempt may end after its successor.
        let mut entries = self.0.lock();
        if entries.get(&id).is_none_or(|entry| entry.store.version() <= store.version()) {
            entries.insert(id, Entry { store, _expiry: expiry });
        }
    }
}
