//! A client that sends each request through the client which is right for its key at that time.

use std::fmt;
use std::sync::Arc;

use andiron_values::SparkError;
use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, Result,
};

use crate::Remote;
use crate::client::generic;

/// Chooses the credentials of each request, if they depend on the key or expire.
pub trait Router: Send + Sync {
    /// The same object with the client for its next request.
    fn route(&self, object: Remote) -> BoxFuture<'_, Result<Remote, SparkError>>;
}

pub(crate) struct Routed {
    /// Stands for the keys of a request that has several, which are below it.
    pub(crate) root: Remote,
    pub(crate) router: Arc<dyn Router>,
}

impl Routed {
    fn client(&self, key: Option<&Path>) -> BoxFuture<'static, Result<Arc<dyn ObjectStore>>> {
        let object = self.root.with_key(key.unwrap_or(self.root.key()).clone());
        let router = Arc::clone(&self.router);
        Box::pin(async move { Ok(router.route(object).await.map_err(generic)?.client()) })
    }
}

#[async_trait]
impl ObjectStore for Routed {
    async fn put_opts(&self, key: &Path, content: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.client(Some(key)).await?.put_opts(key, content, options).await
    }

    async fn put_multipart_opts(&self, key: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.client(Some(key)).await?.put_multipart_opts(key, options).await
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        self.client(Some(key)).await?.get_opts(key, options).await
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        stream::once(self.client(None).map_ok(|client| client.delete_stream(keys))).try_flatten().boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let client = self.client(prefix);
        let prefix = prefix.cloned();
        stream::once(client.map_ok(move |client| client.list(prefix.as_ref()))).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.client(prefix).await?.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.client(Some(to)).await?.copy_opts(from, to, options).await
    }
}

impl fmt::Display for Routed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.root, formatter)
    }
}

impl fmt::Debug for Routed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}
