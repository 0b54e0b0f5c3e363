//! Buckets in memory that record their requests and can lose the response to a commit.
//!
//! They stand in for the client of every bucket whose name begins with `memory`, one for each endpoint.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use andiron_values::conf::Conf;
use async_trait::async_trait;
use datafusion::object_store::local::LocalFileSystem;
use datafusion::object_store::memory::InMemory;
use datafusion::object_store::path::Path;
use datafusion::object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMode,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use futures::TryStreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;

/// The local file system as a bucket, so that a test can look at the objects as files.
pub(crate) const DISK: &str = "s3a://disk/";

const ENDPOINT: &str = "fs.s3a.endpoint";

/// By endpoint and URL.
static BUCKETS: Mutex<BTreeMap<(String, String), Arc<Bucket>>> = Mutex::new(BTreeMap::new());

/// How the client reports a conditional put that took effect.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LostResponse {
    Error,
    /// The response to a retry.
    AlreadyExists,
    Never,
}

#[derive(Debug, Default)]
pub(crate) struct Bucket {
    pub(crate) objects: InMemory,
    pub(crate) requests: Mutex<Vec<String>>,
    /// For the next conditional put.
    pub(crate) lost_response: Mutex<Option<LostResponse>>,
    /// Makes reads fail.
    pub(crate) is_down: Mutex<bool>,
}

impl Bucket {
    /// Gives the session a unique endpoint, and returns the bucket at a URL such as `s3a://memory/`.
    pub(crate) fn new(conf: &Conf, url: &str) -> Arc<Self> {
        andiron_store::TEST_CLIENTS.get_or_init(|| {
            |url, conf| match url {
                DISK => Some(Arc::new(LocalFileSystem::new()) as _),
                _ => url.contains("://memory").then(|| Self::at(conf, url) as _),
            }
        });
        conf.insert(ENDPOINT, format!("http://127.0.0.1:1/{}", uuid::Uuid::new_v4()));
        conf.insert("fs.s3a.access.key", "test");
        conf.insert("fs.s3a.secret.key", "test");
        Self::at(conf, url)
    }

    fn at(conf: &Conf, url: &str) -> Arc<Self> {
        let endpoint = conf.get(ENDPOINT).unwrap_or_default();
        Arc::clone(BUCKETS.lock().entry((endpoint, url.to_owned())).or_default())
    }

    pub(crate) async fn keys(&self) -> Vec<String> {
        self.objects.list(None).map_ok(|object| object.location.to_string()).try_collect().await.unwrap()
    }

    fn record(&self, method: &str, key: Option<&Path>) {
        self.requests.lock().push(format!("{method} {}", key.cloned().unwrap_or_default()));
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Bucket")
    }
}

fn no_response() -> Error {
    Error::Generic { store: "Bucket", source: "no response".into() }
}

#[async_trait]
impl ObjectStore for Bucket {
    async fn put_opts(&self, key: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.record("PUT", Some(key));
        let lost = if options.mode == PutMode::Create { self.lost_response.lock().take() } else { None };
        let result = self.objects.put_opts(key, payload, options).await?;
        match lost {
            None => Ok(result),
            Some(LostResponse::Error) => Err(no_response()),
            Some(LostResponse::AlreadyExists) => Err(Error::AlreadyExists { path: key.to_string(), source: "".into() }),
            Some(LostResponse::Never) => std::future::pending().await,
        }
    }

    async fn put_multipart_opts(&self, key: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.record("POST", Some(key));
        self.objects.put_multipart_opts(key, options).await
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        self.record("GET", Some(key));
        if *self.is_down.lock() {
            return Err(no_response());
        }
        self.objects.get_opts(key, options).await
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.record("DELETE", None);
        self.objects.delete_stream(keys)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.record("LIST", prefix);
        self.objects.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.record("LIST", prefix);
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await
    }
}
