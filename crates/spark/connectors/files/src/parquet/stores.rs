//! Gives DataFusion's Parquet reader the store of each file. One scan may read several buckets, and no client is
//! registered in the runtime, where other sessions would find it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use andiron_store::Location;
use chrono::DateTime;
use datafusion::common::Result as DataFusionResult;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::RuntimeEnv;
use object_store::path::Path as Key;
use object_store::{ObjectMeta, ObjectStore};

use crate::paths::FoundFile;

pub(super) fn store_of(file: &Location, runtime: &RuntimeEnv) -> DataFusionResult<Arc<dyn ObjectStore>> {
    match file.remote() {
        Some(remote) => Ok(remote.client()),
        None => runtime.object_store(ObjectStoreUrl::local_filesystem()),
    }
}

fn key(file: &Location) -> DataFusionResult<Key> {
    Ok(match file {
        Location::Local(path) => Key::from_absolute_path(std::path::absolute(path)?)?,
        Location::Remote(remote) => remote.key().clone(),
    })
}

pub(super) fn object(file: &FoundFile) -> DataFusionResult<ObjectMeta> {
    let last_modified = match &file.location {
        Location::Local(_) => file.modified.into(),
        Location::Remote(remote) => {
            // Workaround: DataFusion caches footers by key, size and time. An object's time may be whole seconds, and
            // another bucket may have the same key, so a hash of the URL and the version stands in for the time.
            let mut hasher = DefaultHasher::new();
            (remote.to_string(), file.modified, &file.e_tag).hash(&mut hasher);
            DateTime::from_timestamp_nanos(hasher.finish() as i64)
        }
    };
    Ok(ObjectMeta { location: key(&file.location)?, last_modified, size: file.size, e_tag: None, version: None })
}

/// Drops the footer of a file that leaves its table. A stream that rewrites files would else fill the cache with them.
pub fn forget_footer(file: &Location, runtime: &RuntimeEnv) {
    if let Ok(key) = key(file) {
        runtime.cache_manager.get_file_metadata_cache().remove(&key);
    }
}
