//! The client of a bucket, from Hadoop's settings and the environment.
//!
//! Each service's module translates them to the options of `object_store`. No message repeats a value that may be
//! secret.

mod azure;
mod gcs;
pub(crate) mod kept;
pub(crate) mod s3;
pub(crate) mod server;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use andiron_aws::Environment;
use andiron_http::reason::is_secret;
use andiron_security::secret::Secret;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::HttpConnector;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};
use parking_lot::Mutex;
use url::{Host, Url};

use crate::aliases::http::{Aliasing, Signer};
use crate::client::azure::AzureConnector;
use crate::client::credentials::{Aws, Expiry, Renewing};
use crate::client::gcs::GcsConnector;
use crate::client::{Client, Connector, Peer, generic};
use crate::launch;

const HADOOP_PREFIX: &str = "spark.hadoop.";
const CLIENTS_MAX: usize = 256;

/// The keys of a configuration that `object_store` does not have.
const OWN_KEYS: &[&str] = &[s3::SOURCE, s3::FIXED_REGION, gcs::COMPUTE_ENGINE, gcs::ACCESS_TOKEN];

/// The values of `object_store`'s configuration keys, and of [`OWN_KEYS`].
type ClientConfig = BTreeMap<&'static str, String>;
/// A [`ClientConfig`] that another node can receive. It has credentials.
pub(crate) type ClientSettings = Vec<(String, String)>;
/// By the bucket's URL and the configuration, so that only sessions with the same credentials share a client.
type Clients = BTreeMap<(String, ClientSettings), Arc<dyn ObjectStore>>;

static CLIENTS: Mutex<Clients> = Mutex::new(BTreeMap::new());

/// A kind of object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    S3,
    Gcs,
    Azure,
}

impl Service {
    pub fn of(scheme: &str) -> Option<Self> {
        match scheme.to_ascii_lowercase().as_str() {
            "s3" | "s3a" => Some(Self::S3),
            "gs" => Some(Self::Gcs),
            "abfs" | "abfss" | "wasb" | "wasbs" => Some(Self::Azure),
            _ => None,
        }
    }

    fn config(self, bucket: &Url, sources: &Sources<'_>) -> Result<ClientConfig, SparkError> {
        sources.refuse(bucket, ["hadoop.security.credential.provider.path".to_owned()], &[])?;
        sources.refuse(bucket, [format!("fs.{}.impl", bucket.scheme())], self.file_systems())?;
        match self {
            Self::S3 => s3::config(bucket, sources),
            Self::Gcs => gcs::config(bucket, sources),
            Self::Azure => azure::config(bucket, sources),
        }
    }

    /// The classes that store a path where its URL says. Others, such as that of lakeFS, may store it anywhere.
    fn file_systems(self) -> &'static [&'static str] {
        match self {
            Self::S3 => &["S3AFileSystem", "EmrFileSystem", "NativeS3FileSystem"],
            Self::Gcs => &["GoogleHadoopFileSystem", "GoogleHadoopFS"],
            Self::Azure => &[
                "AzureBlobFileSystem",
                "SecureAzureBlobFileSystem",
                "NativeAzureFileSystem",
                "NativeAzureFileSystem$Secure",
            ],
        }
    }

    fn connector(self, bucket: String, config: &ClientSettings) -> Connector {
        let (credential_settings, endpoint_setting) = match self {
            Self::S3 => (s3::CREDENTIAL_SETTINGS, "fs.s3a.endpoint"),
            Self::Gcs => (gcs::KEY_FILE, gcs::ENDPOINT),
            Self::Azure => ("fs.azure.account.key or the other credentials", "fs.azure.endpoint"),
        };
        let secrets = config.iter().filter(|(key, _)| is_secret(key)).map(|(_, value)| Secret::new(value)).collect();
        // No container of Azure demands a checksum.
        let peer = Peer::Store { takes_checksum: self != Self::Azure };
        Connector { bucket, credential_settings, endpoint_setting, secrets, peer, signer: Signer::None, aws: None }
    }

    fn build(self, config: &ClientSettings, connector: Connector) -> object_store::Result<Arc<dyn ObjectStore>> {
        let aws = if self == Self::S3 { s3::source(config)? } else { None };
        let connector = Connector { aws: aws.clone(), ..connector };
        let expiry = Expiry::default();
        let issuer = Connector { peer: Peer::Issuer(expiry.clone()), ..connector.clone() };
        let http = issuer.connect(&ClientOptions::new())?;
        // The transport retries requests. This is for resuming downloads.
        let retry = RetryConfig {
            backoff: BackoffConfig { max_backoff: Duration::from_secs(1), ..BackoffConfig::default() },
            max_retries: 100,
            retry_timeout: Duration::MAX,
        };

        // The builders have the same methods, but no trait in common.
        macro_rules! build {
            ($builder:ty, $source:expr, $signer:expr, $adapter:expr) => {{
                let mut builder = <$builder>::new().with_retry(retry);
                for (key, value) in config.iter().filter(|(key, _)| !OWN_KEYS.contains(&key.as_str())) {
                    builder = builder.with_config(key.parse()?, value);
                }
                let source = match $source {
                    Some(source) => source,
                    None => Arc::clone(builder.clone().with_http_connector(issuer).build()?.credentials()),
                };
                // The provider of AWS renews its credentials itself.
                let credentials = if self == Self::S3 { source } else { Renewing::provider(source, expiry) };
                let signer: Signer = $signer(Arc::clone(&credentials));
                let inner = $adapter(Connector { signer: signer.clone(), ..connector });
                let connector = Aliasing { inner, signer };
                Arc::new(builder.with_credentials(credentials).with_http_connector(connector).build()?)
            }};
        }
        Ok(match self {
            Self::S3 => {
                let malformed = || generic(SparkError::illegal_argument("The endpoint of a bucket is malformed."));
                let region = Arc::new(s3::region(config).ok_or_else(malformed)?);
                let signer = |credentials| Signer::S3(credentials, region);
                build!(AmazonS3Builder, aws.map(Aws::provider), signer, std::convert::identity)
            }
            Self::Gcs => build!(GoogleCloudStorageBuilder, gcs::source(config, http), |_| Signer::None, GcsConnector),
            Self::Azure => build!(MicrosoftAzureBuilder, None, Signer::Azure, AzureConnector),
        })
    }
}

/// The settings for a bucket, from a session and from the environment.
pub(crate) fn resolve(service: Service, bucket: &Url, conf: &Conf) -> Result<ClientSettings, SparkError> {
    let config = service.config(bucket, &Sources { conf, environment: launch::aws_environment(conf) })?;
    Ok(config.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
}

/// The client of a bucket. Sends no request.
pub(crate) fn client(
    service: Service,
    bucket: &Url,
    config: ClientSettings,
) -> Result<Arc<dyn ObjectStore>, SparkError> {
    let key = (bucket.as_str().trim_end_matches('/').to_owned(), config);
    if let Some(client) = CLIENTS.lock().get(&key) {
        return Ok(Arc::clone(client));
    }

    let (name, config) = &key;
    let connector = service.connector(name.clone(), config);
    let malformed = SparkError::illegal_argument(format!(
        "The credentials for {name} are malformed or cannot be read; check {}.",
        connector.credential_settings
    ));

    // `object_store` panics on a header with a control character, and its errors may quote a part of a secret.
    if config.iter().any(|(_, value)| value.contains(char::is_control)) {
        return Err(malformed);
    }
    let explained = |_| (service == Service::Gcs).then(|| gcs::key_file_error(config)).flatten().unwrap_or(malformed);
    let inner = service.build(config, connector).map_err(explained)?;
    // Azure's Blob Batch does not exist on OneLake, and a signature for one directory does not cover it.
    let deletes_in_bulk = service != Service::Azure;
    let client = Arc::new(Client::new(inner, name.clone(), deletes_in_bulk));

    let mut clients = CLIENTS.lock();
    if clients.len() >= CLIENTS_MAX {
        clients.clear();
    }
    Ok(Arc::clone(clients.entry(key).or_insert(client)))
}

/// The sources of settings. Values are trimmed, and an empty one counts as not set.
struct Sources<'a> {
    conf: &'a Conf,
    environment: Environment<'a>,
}

impl Sources<'_> {
    /// The value of the first of Hadoop's keys that is set.
    fn setting(&self, keys: impl IntoIterator<Item = impl AsRef<str>>) -> Option<String> {
        keys.into_iter().find_map(|key| hadoop_setting(self.conf, key.as_ref()))
    }

    /// The value of the first environment variable that is set.
    fn variable(&self, names: &[&str]) -> Option<String> {
        self.environment.first_of(names)
    }

    /// Refuses the first of the keys that is set, unless its value or the class that it names is one of `allowed`.
    fn refuse(&self, bucket: &Url, keys: impl IntoIterator<Item = String>, allowed: &[&str]) -> Result<(), SparkError> {
        match keys.into_iter().find_map(|key| Some((self.setting([&key])?, key))) {
            Some((value, key)) if !allowed.iter().any(|name| name.eq_ignore_ascii_case(class_name(&value))) => {
                let what = if allowed.is_empty() { "the setting" } else { "this value of the setting" };
                Err(SparkError::unsupported(format!("{what} `{key}` for {}://", bucket.scheme())))
            }
            _ => Ok(()),
        }
    }

    /// Refuses any key that begins with the prefix.
    fn refuse_below(&self, bucket: &Url, prefix: &str) -> Result<(), SparkError> {
        let settings = self.conf.all();
        let keys = settings.keys().map(|key| key.trim_start_matches(HADOOP_PREFIX));
        self.refuse(bucket, keys.filter(|key| key.starts_with(prefix)).map(str::to_owned), &[])
    }
}

/// The value of one of Hadoop's keys, as it is or with the prefix `spark.hadoop.`.
pub fn hadoop_value(conf: &Conf, key: &str) -> Option<String> {
    conf.get(key).or_else(|| conf.get(&format!("{HADOOP_PREFIX}{key}")))
}

/// That value as a client uses it; none if it is empty.
pub(crate) fn hadoop_setting(conf: &Conf, key: &str) -> Option<String> {
    trimmed(server::revealed(key, hadoop_value(conf, key)?))
}

pub(crate) fn value<'a>(config: &'a ClientSettings, key: &str) -> Option<&'a str> {
    config.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
}

fn trimmed(value: String) -> Option<String> {
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}

fn is_true(value: &str) -> bool {
    value.eq_ignore_ascii_case("true")
}

/// A Java class without its package.
fn class_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class).trim()
}

/// The entries that have a value.
fn present<const N: usize>(entries: [(&'static str, Option<String>); N]) -> ClientConfig {
    entries.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

/// Parses an endpoint, which may lack its scheme.
fn endpoint_url(text: &str, default_scheme: &str, setting: &str) -> Result<Url, SparkError> {
    let url = if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("{default_scheme}://{text}")) };
    let is_plain = |url: &Url| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._~:/[]".contains(c);
        ["http", "https"].contains(&url.scheme()) && url.as_str().chars().all(is_allowed)
    };
    url.ok().filter(is_plain).ok_or_else(|| {
        SparkError::illegal_argument(format!(
            "The endpoint ({setting}) must have the form http[s]://host[:port][/path]."
        ))
    })
}

/// Whether no cloud is at this endpoint, which so must not get the machine's token unless the user names its source.
fn is_emulator(endpoint: &Url) -> bool {
    let is_loopback = match endpoint.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        name => name == Some(Host::Domain("localhost")),
    };
    is_loopback || endpoint.scheme() == "http"
}

fn without_final_slash(url: &Url) -> String {
    url.as_str().trim_end_matches('/').to_owned()
}

fn missing(bucket: &Url, settings: &str) -> SparkError {
    SparkError::illegal_argument(format!(
        "The credentials for {} are missing; set {settings}.",
        without_final_slash(bucket)
    ))
}
