//! The store of a broker's tiered storage: a folder, or a bucket. It has threads of its own, so that it delays no connection.

#[cfg(feature = "spark")]
mod bucket;
mod folder;
mod turns;

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::runtime::{Builder, Runtime};

use andiron_broker::config::BrokerConfig;
use andiron_broker::{Content, RemoteStore, StoreCallback};
use andiron_metadata::config::TierStore;
use andiron_network::now_ms;

use self::turns::Turns;
use crate::StartError;
use crate::limits::{TIER_FILE_THREADS_MAX, TIER_STALLED_BYTES_MAX};

/// The operations of [`RemoteStore`].
#[async_trait]
trait Objects: Send + Sync {
    async fn put(&self, key: String, content: Content) -> Result<(), String>;
    async fn get(&self, key: String, range: Option<Range<u64>>) -> Result<Bytes, String>;
    async fn delete(&self, keys: Vec<String>) -> Result<(), String>;
}

struct Store {
    objects: Arc<dyn Objects>,
    key_prefix: String,
    puts: Arc<Turns>,
    runtime: Option<Runtime>,
}

/// `None` for a node without tiered storage. Sends no request, so a store that is down does not delay the start.
pub(crate) fn open(config: &BrokerConfig) -> Result<Option<Arc<dyn RemoteStore>>, StartError> {
    let Some(settings) = config.settings.tier_store().map_err(|error| StartError::Tier(error.to_string()))? else {
        return Ok(None);
    };
    let objects = objects(&settings).map_err(StartError::Tier)?;
    let mut runtime = Builder::new_multi_thread();
    runtime.enable_all().worker_threads(2).max_blocking_threads(TIER_FILE_THREADS_MAX).thread_name("andiron-tier");
    let runtime = Some(runtime.build().map_err(StartError::Thread)?);
    // A put to a folder keeps a thread, which reads need too.
    let puts = Arc::new(Turns::new(if settings.url.starts_with("file:") { 0 } else { TIER_STALLED_BYTES_MAX }));
    Ok(Some(Arc::new(Store { objects, key_prefix: settings.key_prefix, puts, runtime })))
}

fn objects(settings: &TierStore) -> Result<Arc<dyn Objects>, String> {
    match settings.url.strip_prefix("file:") {
        Some(path) => Ok(Arc::new(folder::Folder::new(path)?)),
        #[cfg(feature = "spark")]
        None => Ok(Arc::new(bucket::Bucket::new(settings)?)),
        #[cfg(not(feature = "spark"))]
        None => Err("this binary was built without object stores (feature `spark`), and has only file://".to_owned()),
    }
}

impl Store {
    fn spawn<T: 'static>(
        &self,
        work: impl Future<Output = Result<T, String>> + Send + 'static,
        done: StoreCallback<T>,
    ) {
        if let Some(runtime) = &self.runtime {
            runtime.spawn(async move { done(work.await, now_ms()) });
        }
    }
}

impl RemoteStore for Store {
    fn put(&self, key: String, content: Content, done: StoreCallback<()>) {
        let (objects, key, puts) =
            (Arc::clone(&self.objects), format!("{}{key}", self.key_prefix), Arc::clone(&self.puts));
        self.spawn(async move { puts.run(content, |content| objects.put(key, content)).await }, done);
    }

    fn get(&self, key: String, range: Option<Range<u64>>, done: StoreCallback<Bytes>) {
        let (objects, key) = (Arc::clone(&self.objects), format!("{}{key}", self.key_prefix));
        self.spawn(async move { objects.get(key, range).await }, done);
    }

    fn delete(&self, keys: Vec<String>, done: StoreCallback<()>) {
        let (objects, keys) =
            (Arc::clone(&self.objects), keys.iter().map(|key| format!("{}{key}", self.key_prefix)).collect());
        self.spawn(async move { objects.delete(keys).await }, done);
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// Runs file operations on a thread that may wait.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> std::io::Result<T> + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}
