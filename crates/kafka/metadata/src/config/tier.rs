//! Where a broker's tiered storage is: at `andiron.remote.storage.url`, or where the settings of Aiven's plug-in say.

use super::broker::{BrokerConfig, ConfigError, known};

pub(super) const ENABLE: &str = "remote.log.storage.system.enable";
/// The setting that turns a topic's tier on.
pub const TOPIC_TIER_ENABLE: &str = "remote.storage.enable";
pub(super) const URL: &str = "andiron.remote.storage.url";

/// Hadoop's settings of an object store follow after this.
const OWN_PREFIX: &str = "andiron.remote.storage.";
const PLUG_IN_PREFIX: &str = "rsm.config.";
/// The settings of `__remote_log_metadata` begin with this.
pub const TIER_METADATA_PREFIX: &str = "rlmm.config.remote.log.metadata.topic.";
pub(super) const PREFIXES: [&str; 3] = ["andiron.remote.storage.fs.", PLUG_IN_PREFIX, "rlmm.config."];

const CLASS: &str = "remote.log.storage.manager.class.name";
const PLUG_IN: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
/// These must have their defaults.
const FIXED: [&str; 3] = [
    "remote.log.metadata.manager.class.name",
    "remote.log.metadata.manager.impl.prefix",
    "remote.log.storage.manager.impl.prefix",
];

const CHUNK_BYTES_DEFAULT: u32 = 4 << 20;

/// The plug-in's settings that change the objects, their place or the credentials, each with the value that does not.
const REFUSED: [(&str, &str); 12] = [
    ("compression.enabled", "false"),
    ("encryption.enabled", "false"),
    ("segment.format", "kafka"),
    ("storage.aws.certificate.check.enabled", "true"),
    ("storage.aws.credentials.file", ""),
    ("storage.aws.credentials.provider.class", ""),
    ("storage.azure.connection.string", ""),
    ("storage.azure.sas.token", ""),
    ("storage.gcs.credentials.json", ""),
    ("storage.proxy.host", ""),
    ("storage.s3.storage.class", "STANDARD"),
    ("upload.rate.limit.bytes.per.second", ""),
];

/// The plug-in's settings and Hadoop's of the same meaning.
const TRANSLATED: [(&str, &str); 10] = [
    ("storage.aws.access.key.id", "fs.s3a.access.key"),
    ("storage.aws.secret.access.key", "fs.s3a.secret.key"),
    ("storage.aws.session.token", "fs.s3a.session.token"),
    ("storage.azure.account.key", "fs.azure.account.key"),
    ("storage.azure.endpoint.url", "fs.azure.endpoint"),
    ("storage.gcs.credentials.path", "fs.gs.auth.service.account.json.keyfile"),
    ("storage.gcs.endpoint.url", "fs.gs.storage.root.url"),
    ("storage.s3.endpoint.url", "fs.s3a.endpoint"),
    ("storage.s3.path.style.access.enabled", "fs.s3a.path.style.access"),
    ("storage.s3.region", "fs.s3a.endpoint.region"),
];

/// The store of a broker's tier. It has credentials, and so no `Debug`.
pub struct TierStore {
    pub url: String,
    /// Stands before each key, without a separator.
    pub key_prefix: String,
    /// Hadoop's settings for the object store.
    pub settings: Vec<(String, String)>,
    /// `rsm.config.chunk.size`
    pub chunk_bytes: u32,
}

impl BrokerConfig {
    /// `remote.log.storage.system.enable`
    pub fn has_tier(&self) -> bool {
        self.bool(ENABLE)
    }

    /// `None` unless this node is a broker with tiered storage.
    pub fn tier_store(&self) -> Result<Option<TierStore>, ConfigError> {
        if !self.has_tier() || !self.has_role("broker") {
            return Ok(None);
        }
        self.check_tier_support()?;
        self.check_tier_numbers()?;
        let mut settings: Vec<_> = (TRANSLATED.iter())
            .filter_map(|(theirs, hadoop)| Some((hadoop.to_string(), self.of_plug_in(theirs)?.to_owned())))
            .collect();
        let own = self.all_given().iter().filter(|(key, _)| key.starts_with(PREFIXES[0]));
        settings.extend(own.map(|(key, value)| (key[OWN_PREFIX.len()..].to_owned(), value.clone())));

        let url = match (self.get(URL).filter(|url| !url.is_empty()), self.of_plug_in("storage.backend.class")) {
            (Some(url), None) => url,
            (None, Some(class)) => self.plug_in_url(class)?,
            (url, _) => {
                let what = if url.is_some() { "only one" } else { "one" };
                let text = format!("{ENABLE}=true needs {what} of {URL} and {PLUG_IN_PREFIX}storage.backend.class");
                return Err(ConfigError::Conflict(text));
            }
        };
        let key_prefix = self.of_plug_in("key.prefix").unwrap_or_default().to_owned();
        let chunk_bytes = self.of_plug_in("chunk.size").and_then(|size| size.parse().ok());
        Ok(Some(TierStore { url, key_prefix, settings, chunk_bytes: chunk_bytes.unwrap_or(CHUNK_BYTES_DEFAULT) }))
    }

    fn of_plug_in(&self, name: &str) -> Option<&str> {
        self.given(&format!("{PLUG_IN_PREFIX}{name}")).map(str::trim).filter(|value| !value.is_empty())
    }

    /// The messages leave out the plug-in's values, which may be secret.
    fn check_tier_support(&self) -> Result<(), ConfigError> {
        let mut refusals = Vec::new();
        if let Some(class) = self.get(CLASS).filter(|class| class != PLUG_IN) {
            refusals.push(format!("{CLASS}={class} is not supported: Java classes cannot be loaded; set {URL}"));
        }
        for key in FIXED.into_iter().filter(|key| self.get(key).as_deref() != known(key).and_then(|it| it.default)) {
            refusals.push(format!("{key} is not supported, except with its default"));
        }
        for (name, harmless) in REFUSED {
            if self.of_plug_in(name).is_some_and(|value| !value.eq_ignore_ascii_case(harmless)) {
                refusals.push(format!("{PLUG_IN_PREFIX}{name} is not supported"));
            }
        }
        if refusals.is_empty() { Ok(()) } else { Err(ConfigError::Unsupported(refusals.join("; "))) }
    }

    fn check_tier_numbers(&self) -> Result<(), ConfigError> {
        let counts =
            ["num.partitions", "replication.factor", "min.isr"].map(|name| format!("{TIER_METADATA_PREFIX}{name}"));
        for key in counts.into_iter().chain([format!("{PLUG_IN_PREFIX}chunk.size")]) {
            if let Some(value) = self.given(&key).filter(|value| !value.trim().parse::<i32>().is_ok_and(|n| n > 0)) {
                let text =
                    format!("Invalid value {value} for configuration {key}: Value must be a number of at least 1");
                return Err(ConfigError::Value(text));
            }
        }
        Ok(())
    }

    fn plug_in_url(&self, class: &str) -> Result<String, ConfigError> {
        let required = |name: &str| {
            let missing = || ConfigError::Conflict(format!("{class} needs {PLUG_IN_PREFIX}storage.{name}"));
            self.of_plug_in(&format!("storage.{name}")).ok_or_else(missing)
        };
        Ok(match class.strip_prefix("io.aiven.kafka.tieredstorage.storage.") {
            Some("s3.S3Storage") => format!("s3://{}", required("s3.bucket.name")?),
            Some("gcs.GcsStorage") => format!("gs://{}", required("gcs.bucket.name")?),
            Some("azure.AzureBlobStorage") => {
                let (container, account) = (required("azure.container.name")?, required("azure.account.name")?);
                format!("abfss://{container}@{account}.dfs.core.windows.net")
            }
            Some("filesystem.FileSystemStorage") => format!("file:{}", required("root")?),
            _ => {
                let text = format!("{PLUG_IN_PREFIX}storage.backend.class={class} is not supported");
                return Err(ConfigError::Unsupported(text));
            }
        })
    }
}
