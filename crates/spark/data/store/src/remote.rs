//! A key in a bucket of an object store.

mod routed;

use std::fmt;
use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::conf::Conf;
use object_store::ObjectStore;
use object_store::path::{Path, PathPart};
use url::Url;

use self::routed::Routed;
pub use self::routed::Router;
use crate::aliases::unaliased;
use crate::region::BucketRegion;
use crate::settings::{self, ClientSettings, Service};

/// Returns the client for the URL of a bucket; none for the real client.
#[cfg(feature = "tested")]
type TestClients = fn(&str, &Conf) -> Option<Arc<dyn ObjectStore>>;

/// Only tests set it, to keep buckets in memory.
#[cfg(feature = "tested")]
pub static TEST_CLIENTS: std::sync::OnceLock<TestClients> = std::sync::OnceLock::new();

/// An object, or the prefix of objects, with the client of its bucket.
#[derive(Clone)]
pub struct Remote {
    /// The scheme and the authority, as the user wrote them.
    pub(crate) bucket: Arc<Url>,
    key: Path,
    client: Arc<dyn ObjectStore>,
    /// None if the client was given.
    pub(crate) settings: Option<Arc<ClientSettings>>,
}

impl Remote {
    /// The root of a bucket that is reached through this client.
    pub fn new(bucket: Url, client: Arc<dyn ObjectStore>) -> Self {
        Self { bucket: Arc::new(bucket), key: Path::default(), client, settings: None }
    }

    /// The root of a bucket, with the cached client for these settings.
    pub(crate) fn with_settings(service: Service, bucket: Url, settings: ClientSettings) -> Result<Self, SparkError> {
        let client = settings::client(service, &bucket, settings.clone())?;
        Ok(Self { settings: Some(Arc::new(settings)), ..Self::new(bucket, client) })
    }

    /// Parses what follows `scheme:`; none if the scheme is not that of an object store. As in Hadoop, the key is not
    /// percent-decoded.
    pub(crate) fn parse(scheme: &str, rest: &str, conf: &Conf) -> Result<Option<Self>, SparkError> {
        let Some(service) = Service::of(scheme) else { return Ok(None) };
        let rest = rest.strip_prefix("//").unwrap_or_default();
        let (authority, key) = rest.split_once('/').unwrap_or((rest, ""));

        // The messages do not repeat the URL, which may hold a secret.
        let is_name =
            |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._$".contains(c));
        let (is_valid, form) = match service {
            Service::Azure => (
                authority.split_once('@').is_some_and(|(container, host)| is_name(container) && is_name(host)),
                "container@account.dfs.core.windows.net",
            ),
            Service::S3 | Service::Gcs => (is_name(authority), "bucket"),
        };

        let is_signed = ["?sig=", "&sig=", "Signature="].iter().any(|parameter| key.contains(parameter));
        let bucket = Url::parse(&format!("{scheme}://{authority}/")).ok().filter(|_| is_valid && !is_signed);
        let bucket = bucket.ok_or_else(|| {
            SparkError::illegal_argument(format!(
                "A path under {scheme}:// must have the form {scheme}://{form}/path; credentials and the endpoint belong in the session's settings."
            ))
        })?;

        #[cfg(feature = "tested")]
        if let Some(client) = TEST_CLIENTS.get().and_then(|clients| clients(bucket.as_str(), conf)) {
            return Ok(Some(Self::new(bucket, client).join(key)));
        }
        let root = Self::with_settings(service, bucket.clone(), settings::resolve(service, &bucket, conf)?)?;
        Ok(Some(root.join(key)))
    }

    /// The same object, whose requests in this process go through the router. A worker gets the present credentials.
    pub fn routed(self, router: Arc<dyn Router>) -> Self {
        let client = Arc::new(Routed { root: self.clone(), router });
        Self { client, ..self }
    }

    /// The client, whose paths start at the root of the bucket.
    pub fn client(&self) -> Arc<dyn ObjectStore> {
        Arc::clone(&self.client)
    }

    /// Where the client sends its requests, without the bucket's name; none for the default of Cloud Storage.
    pub fn endpoint(&self) -> Option<String> {
        let endpoint = self.setting("endpoint").or(self.setting("base_url"))?;
        let endpoint = match self.bucket_region() {
            Some(region) => endpoint.replacen(region.configured_authority(), &region.authority(), 1),
            None => endpoint.to_owned(),
        };
        let in_host = format!("://{}.", self.bucket.authority());
        Some(if self.has_bucket_in_host() { endpoint.replacen(&in_host, "://", 1) } else { endpoint })
    }

    /// The region of a bucket of S3: the one that the store has named, or else the configured one.
    pub fn region(&self) -> Option<String> {
        self.bucket_region().map(|region| region.current())
    }

    /// The region that the settings give a bucket of S3.
    pub fn configured_region(&self) -> Option<String> {
        self.bucket_region().map(|region| region.configured)
    }

    fn bucket_region(&self) -> Option<BucketRegion> {
        settings::s3::region(self.settings.as_deref()?)
    }

    /// Whose credentials reach a bucket of S3, such as "the machine's role".
    pub fn principal(&self) -> Option<String> {
        settings::s3::principal(self.settings.as_deref()?)
    }

    /// Whether requests name the bucket in their host, and not in their path.
    pub fn has_bucket_in_host(&self) -> bool {
        self.setting("virtual_hosted_style_request") == Some("true")
    }

    fn setting(&self, key: &str) -> Option<&str> {
        settings::value(self.settings.as_deref()?, key)
    }

    /// The path in the bucket.
    pub fn key(&self) -> &Path {
        &self.key
    }

    /// The URL, with the key percent-encoded.
    pub fn url(&self) -> Url {
        let mut url = Url::clone(&self.bucket);
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.clear().extend(self.key.as_ref().split('/'));
        }
        url
    }

    /// Another key in the same bucket.
    pub fn with_key(&self, key: Path) -> Self {
        Self { bucket: Arc::clone(&self.bucket), key, client: self.client(), settings: self.settings.clone() }
    }

    /// The key below this one. Empty parts, `.` and `..` are resolved as in a file system.
    pub fn join(&self, relative: &str) -> Self {
        let mut parts: Vec<PathPart<'_>> = self.key.parts().collect();
        for name in relative.split('/') {
            match name {
                "" | "." => {}
                ".." => drop(parts.pop()),
                _ => parts.push(PathPart::parse(name).unwrap_or_else(|_| name.into())),
            }
        }
        self.with_key(parts.into_iter().collect())
    }
}

impl PartialEq for Remote {
    fn eq(&self, other: &Self) -> bool {
        self.bucket == other.bucket && self.key == other.key
    }
}

impl Eq for Remote {}

impl fmt::Display for Remote {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.bucket.as_str().trim_end_matches('/'), unaliased(self.key.as_ref()))
    }
}

impl fmt::Debug for Remote {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}
