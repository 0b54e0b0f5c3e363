//! The client of a bucket: `object_store`'s, with a put-if-absent that can be relied on and with errors for users.

pub(crate) mod azure;
pub(crate) mod credentials;
mod deletion;
mod diagnosis;
pub(crate) mod gcs;
mod http;
mod pace;
#[cfg(test)]
mod tests;
mod transport;

use std::error::Error as _;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use andiron_values::{Exception, SparkError};
use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    Attribute, CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart,
};
use tokio::sync::OnceCell;
use uuid::Uuid;

use self::diagnosis::unconditional;
pub use self::diagnosis::{Cause, is_denied};
pub use self::transport::with_retry_period;
pub(crate) use self::transport::{Connector, Peer};

/// The metadata that identifies the put which created an object. Azure allows no hyphen in the name, and some proxies
/// drop headers with an underscore.
const PUT_ID: Attribute = Attribute::Metadata(std::borrow::Cow::Borrowed("andironput"));

/// The attempts of a put that conflicts with other puts, which then create nothing.
const CONFLICT_RETRIES: u32 = 8;
const CONFLICT_BACKOFF: Duration = Duration::from_millis(100);

pub(crate) struct Client {
    inner: Arc<dyn ObjectStore>,
    /// The bucket's URL.
    bucket: String,
    /// Whether one request can delete many objects.
    deletes_in_bulk: bool,
    /// Set once the store has refused to create an object that exists.
    is_verified: OnceCell<()>,
}

/// The writer of the object that a conditional put was meant to create.
enum Creator {
    ThisPut(PutResult),
    Another,
    /// The object does not exist.
    Absent,
}

impl Client {
    pub(crate) fn new(inner: Arc<dyn ObjectStore>, bucket: String, deletes_in_bulk: bool) -> Self {
        Self { inner, bucket, deletes_in_bulk, is_verified: OnceCell::new() }
    }

    /// Creates an object twice, which must fail. It is beside `key` because permissions are often limited to a prefix.
    async fn verify_condition(&self, key: &Path) -> Result<()> {
        let directory = key.as_ref().rsplit_once('/').map_or("", |(directory, _)| directory);
        let probe = Path::parse(format!("{directory}/.andiron-probe-{}", Uuid::new_v4()))?;
        let content = PutPayload::from_static(b"probe");

        self.inner.put(&probe, content.clone()).await?;
        let second = self.inner.put_opts(&probe, content, PutMode::Create.into()).await;
        // A probe that stays does no harm: readers skip names that begin with a dot.
        let _ = self.delete(&probe).await;

        match second {
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(()),
            Err(error) => Err(error),
            Ok(_) => Err(generic(unconditional(&self.bucket))),
        }
    }

    /// After any failure the object is read back: a put whose response was lost may have succeeded, and its retry is
    /// then refused like that of a second writer.
    async fn create(&self, key: &Path, content: PutPayload, mut options: PutOptions) -> Result<PutResult> {
        self.is_verified.get_or_try_init(|| self.verify_condition(key)).await?;

        let id = Uuid::new_v4().to_string();
        options.attributes.insert(PUT_ID, id.clone().into());

        for retry in 1..=CONFLICT_RETRIES {
            let error = match self.inner.put_opts(key, content.clone(), options.clone()).await {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };

            let is_conflict = matches!(error, Error::AlreadyExists { .. } | Error::Precondition { .. });
            match self.creator(key, &id, &content).await? {
                Creator::ThisPut(result) => return Ok(result),
                Creator::Another => return Err(Error::AlreadyExists { path: key.to_string(), source: error.into() }),
                // S3 responds with 409 while another put of the key is in progress.
                Creator::Absent if is_conflict => tokio::time::sleep(CONFLICT_BACKOFF * retry).await,
                Creator::Absent => return Err(error),
            }
        }

        let bucket = &self.bucket;
        Err(generic(failure(format!("The store refuses to create {bucket}/{key} although it does not exist."))))
    }

    async fn creator(&self, key: &Path, id: &str, content: &PutPayload) -> Result<Creator> {
        let object = match self.inner.get(key).await {
            Err(Error::NotFound { .. }) => return Ok(Creator::Absent),
            object => object?,
        };
        let result = put_result(&object.meta);

        let is_own = match object.attributes.get(&PUT_ID) {
            Some(stored) => stored.as_ref() == id,
            // Another program wrote it, or the store keeps no metadata.
            None => object.bytes().await?.iter().eq(content.iter().flatten()),
        };
        Ok(if is_own { Creator::ThisPut(result) } else { Creator::Another })
    }
}

#[async_trait]
impl ObjectStore for Client {
    async fn put_opts(&self, key: &Path, content: PutPayload, options: PutOptions) -> Result<PutResult> {
        match options.mode {
            PutMode::Create => self.create(key, content, options).await.map_err(shortened),
            _ => self.inner.put_opts(key, content, options).await.map_err(shortened),
        }
    }

    async fn put_multipart_opts(&self, key: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        let inner = self.inner.put_multipart_opts(key, options).await.map_err(shortened)?;
        Ok(Box::new(Upload { inner, store: Arc::clone(&self.inner), key: key.clone(), bytes: 0 }))
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        let result = self.inner.get_opts(key, options.clone()).await;

        // Status 400 may mean throttling, but only a response with a body can say so.
        if options.head && result.as_ref().is_err_and(is_unexplained) {
            return self.inner.get_opts(key, GetOptions { head: false, ..options }).await.map_err(shortened);
        }
        result.map_err(shortened)
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        deletion::delete(Arc::clone(&self.inner), self.bucket.clone(), self.deletes_in_bulk, keys)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list(prefix).map_err(shortened).boxed()
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        let objects = self.inner.list_with_offset(prefix, offset).map_err(shortened);
        // OneLake is not given the offset, and Azurite ignores it.
        let offset = offset.clone();
        objects.try_filter(move |object| std::future::ready(object.location > offset)).boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.inner.list_with_delimiter(prefix).await.map_err(shortened)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await.map_err(shortened)
    }
}

impl fmt::Display for Client {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.bucket)
    }
}

/// Leaves out the inner client, which holds credentials.
impl fmt::Debug for Client {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

struct Upload {
    inner: Box<dyn MultipartUpload>,
    store: Arc<dyn ObjectStore>,
    key: Path,
    bytes: u64,
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, content: PutPayload) -> UploadPart {
        self.bytes += content.content_length() as u64;
        let part = self.inner.put_part(content);
        Box::pin(async { part.await.map_err(shortened) })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let result = self.inner.complete().await;

        // If the response to the completion was lost, its retry no longer finds the upload.
        if result.as_ref().is_err_and(|error| matches!(error, Error::NotFound { .. }) || is_unexplained(error))
            && let Ok(object) = self.store.head(&self.key).await
            && object.size == self.bytes
        {
            return Ok(put_result(&object));
        }
        result.map_err(shortened)
    }

    async fn abort(&mut self) -> Result<()> {
        self.inner.abort().await.map_err(shortened)
    }
}

impl fmt::Debug for Upload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Upload({})", self.key)
    }
}

fn put_result(object: &ObjectMeta) -> PutResult {
    PutResult { e_tag: object.e_tag.clone(), version: object.version.clone() }
}

/// The error of a request to an object store, as users see it.
pub fn remote_error(error: Error) -> SparkError {
    transport_error(&error).unwrap_or_else(|| failure(error.to_string()))
}

/// The transport's error, if that is among the causes.
fn transport_error(error: &Error) -> Option<SparkError> {
    std::iter::successors(error.source(), |&cause| cause.source()).find_map(|cause| cause.downcast_ref()).cloned()
}

/// Whether the transport passed on a response for which `object_store` has no kind of error.
fn is_unexplained(error: &Error) -> bool {
    matches!(error, Error::Generic { .. }) && transport_error(error).is_none()
}

/// Drops the text that `object_store` adds to the transport's message, and the URL and body of a response about one
/// object.
fn shortened(error: Error) -> Error {
    match error {
        Error::NotFound { path, .. } => Error::NotFound { path, source: "no such object".into() },
        Error::AlreadyExists { path, .. } => Error::AlreadyExists { path, source: "another writer created it".into() },
        error => transport_error(&error).map_or(error, generic),
    }
}

pub(crate) fn generic(error: SparkError) -> Error {
    Error::Generic { store: "object store", source: Box::new(error) }
}

/// A failure to get credentials of AWS, as users see it.
pub fn aws_error(error: andiron_aws::Error) -> SparkError {
    match error {
        andiron_aws::Error::Invalid(message) => SparkError::illegal_argument(message),
        andiron_aws::Error::Unsupported(what) => SparkError::unsupported(what),
        andiron_aws::Error::Refused(message) | andiron_aws::Error::Unavailable(message) => {
            Cause::Credentials.error(message)
        }
    }
}

fn failure(message: String) -> SparkError {
    SparkError::plain(Exception::Spark, message)
}
