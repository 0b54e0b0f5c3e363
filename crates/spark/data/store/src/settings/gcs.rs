//! Google Cloud Storage: the keys of its Hadoop connector and the variables of Google's libraries.

use std::path::PathBuf;
use std::sync::Arc;

use andiron_values::SparkError;
use object_store::StaticCredentialProvider;
use object_store::client::HttpClient;
use object_store::gcp::GcpCredential;
use url::Url;

use super::{
    ClientConfig, ClientSettings, Sources, endpoint_url, is_emulator, is_true, missing, present, trimmed, value,
    without_final_slash,
};
use crate::client::credentials::{ComputeEngine, Provider};

pub(super) const KEY_FILE: &str = "fs.gs.auth.service.account.json.keyfile";
pub(super) const ENDPOINT: &str = "fs.gs.storage.root.url";

/// In a configuration: only the metadata service is asked, and `gcloud`'s file is not read.
pub(super) const COMPUTE_ENGINE: &str = "compute_engine";
/// In a configuration: an OAuth token that an Iceberg catalog has given. Hadoop has no setting for one.
pub(super) const ACCESS_TOKEN: &str = "access_token";
/// The variables that name the metadata service, in the order of their precedence.
const METADATA_VARIABLES: [&str; 3] = ["GCE_METADATA_HOST", "GCE_METADATA_ROOT", "GCE_METADATA_IP"];
/// Below the home directory, unless `CLOUDSDK_CONFIG` names another.
const GCLOUD_DIRECTORY: &str = ".config/gcloud";
const GCLOUD_FILE: &str = "application_default_credentials.json";

/// Settings that change who has access, where requests go or how objects are stored, each with the supported values.
const REFUSED: &[(&str, &[&str])] = &[
    ("auth.access.token.provider", &[]),
    ("auth.access.token.provider.impl", &[]),
    ("auth.client.id", &[]),
    ("auth.impersonation.service.account", &[]),
    ("auth.refresh.token", &[]),
    ("auth.service.account.keyfile", &[]),
    ("auth.type", &["SERVICE_ACCOUNT_JSON_KEYFILE", "APPLICATION_DEFAULT", "COMPUTE_ENGINE", "UNAUTHENTICATED"]),
    ("auth.workload.identity.federation.credential.config.file", &[]),
    ("authorization.handler.impl", &[]),
    ("delegation.token.binding", &[]),
    ("encryption.key", &[]),
    ("proxy.address", &[]),
    ("requester.pays.mode", &["DISABLED"]),
];

pub(super) fn config(url: &Url, sources: &Sources<'_>) -> Result<ClientConfig, SparkError> {
    for (name, allowed) in REFUSED {
        sources.refuse(url, keys(name), allowed)?;
    }
    sources.refuse_below(url, "fs.gs.auth.impersonation.service.account.for.")?;

    let emulator = sources.variable(&["STORAGE_EMULATOR_HOST"]);
    let endpoint = match (sources.setting([ENDPOINT]), &emulator) {
        (Some(text), _) => Some(endpoint_url(&text, "https", ENDPOINT)?),
        (None, Some(text)) => Some(endpoint_url(text, "http", "STORAGE_EMULATOR_HOST")?),
        (None, None) => None,
    };
    if endpoint.is_none() {
        check_universe(sources)?;
    }

    let mut config = credentials(url, sources, emulator.is_some())?;
    let is_implied = config.is_empty() && sources.setting(keys("auth.type")).is_none();
    if is_implied && endpoint.as_ref().is_some_and(is_emulator) {
        let key = if sources.variable(&METADATA_VARIABLES).is_some() { COMPUTE_ENGINE } else { "skip_signature" };
        config.insert(key, "true".to_owned());
    }
    if config.is_empty() {
        config.extend(credentials_of_moved_gcloud(sources));
    }
    config.insert("bucket", url.authority().to_owned());
    config.extend(endpoint.map(|endpoint| ("base_url", without_final_slash(&endpoint))));
    Ok(config)
}

fn keys(name: &str) -> [String; 2] {
    [format!("fs.gs.{name}"), format!("google.cloud.{name}")]
}

/// A sovereign cloud has its own buckets, whose names may also exist in Google's public cloud.
fn check_universe(sources: &Sources<'_>) -> Result<(), SparkError> {
    let domain =
        sources.setting(keys("universe.domain")).or_else(|| sources.variable(&["GOOGLE_CLOUD_UNIVERSE_DOMAIN"]));
    if domain.is_none_or(|domain| domain == "googleapis.com") {
        return Ok(());
    }
    Err(SparkError::unsupported(format!(
        "`fs.gs.universe.domain` or GOOGLE_CLOUD_UNIVERSE_DOMAIN without an endpoint (set {ENDPOINT} too)"
    )))
}

/// With `CLOUDSDK_CONFIG`, the login in the home directory is not the user's present one.
fn credentials_of_moved_gcloud(sources: &Sources<'_>) -> Option<(&'static str, String)> {
    let file = PathBuf::from(sources.variable(&["CLOUDSDK_CONFIG"])?).join(GCLOUD_FILE);
    if file.exists() {
        Some(("application_credentials", file.display().to_string()))
    } else {
        Some((COMPUTE_ENGINE, "true".to_owned()))
    }
}

/// Empty for the machine's own: see [`source`].
fn credentials(url: &Url, sources: &Sources<'_>, is_emulated: bool) -> Result<ClientConfig, SparkError> {
    let setting = |name: &str| sources.setting(keys(&format!("auth.{name}")));
    let kind = setting("type").unwrap_or_default().to_ascii_uppercase();
    let anonymous = ClientConfig::from([("skip_signature", "true".to_owned())]);

    if let Some(token) = setting("access.token") {
        return Ok(ClientConfig::from([(ACCESS_TOKEN, token)]));
    }
    if kind == "UNAUTHENTICATED" || setting("null.enable").is_some_and(|value| is_true(&value)) {
        return Ok(anonymous);
    }
    if let Some(file) = setting("service.account.json.keyfile") {
        return Ok(ClientConfig::from([("service_account_path", file)]));
    }

    if let Some(key) = setting("service.account.private.key") {
        let required = |name: &str| setting(name).ok_or_else(|| missing(url, &format!("fs.gs.auth.{name}")));
        let account = serde_json::json!({
            "private_key": key.replace("\\n", "\n"),
            "private_key_id": required("service.account.private.key.id")?,
            "client_email": required("service.account.email")?,
        });
        return Ok(ClientConfig::from([("service_account_key", account.to_string())]));
    }

    let file = sources.variable(&["GOOGLE_APPLICATION_CREDENTIALS"]);
    match kind.as_str() {
        "SERVICE_ACCOUNT_JSON_KEYFILE" => Err(missing(url, KEY_FILE)),
        _ if is_emulated => Ok(anonymous),
        "COMPUTE_ENGINE" => Ok(ClientConfig::from([(COMPUTE_ENGINE, "true".to_owned())])),
        _ if file.is_none() && setting("service.account.private.key.id").is_some() => {
            Err(missing(url, "fs.gs.auth.service.account.private.key"))
        }
        _ => Ok(present([("application_credentials", file)])),
    }
}

/// The file with the credentials: the one that is named, or else that of `gcloud` on this machine.
fn key_file(config: &ClientSettings) -> Option<PathBuf> {
    if ["service_account_key", COMPUTE_ENGINE].iter().any(|key| value(config, key).is_some()) {
        return None;
    }
    let named = value(config, "service_account_path").or(value(config, "application_credentials"));
    let of_gcloud = || {
        let home = PathBuf::from(std::env::var_os("HOME")?);
        Some(home.join(GCLOUD_DIRECTORY).join(GCLOUD_FILE)).filter(|file| file.exists())
    };
    named.map(PathBuf::from).or_else(of_gcloud)
}

/// None for a key, which `object_store` reads.
pub(super) fn source(config: &ClientSettings, http: HttpClient) -> Option<Provider<GcpCredential>> {
    if let Some(token) = value(config, ACCESS_TOKEN) {
        return Some(Arc::new(StaticCredentialProvider::new(GcpCredential { bearer: token.to_owned() })));
    }
    // `object_store` asks for a token before a write even if it is told to sign nothing.
    if value(config, "skip_signature").is_some() {
        return Some(Arc::new(StaticCredentialProvider::new(GcpCredential { bearer: String::new() })));
    }
    if value(config, "service_account_key").is_some() || key_file(config).is_some() {
        return None;
    }

    let [host, root, address] = METADATA_VARIABLES.map(|name| std::env::var(name).ok().and_then(trimmed));
    let (host, address) = match (host.or(root), address) {
        (Some(host), address) => (host, address),
        (None, Some(address)) => (address, None),
        (None, None) => ("metadata.google.internal".to_owned(), Some("169.254.169.254".to_owned())),
    };
    Some(Arc::new(ComputeEngine { http, host, address }))
}

/// Why `object_store` refused the key file, as far as that can be said without quoting it.
pub(super) fn key_file_error(config: &ClientSettings) -> Option<SparkError> {
    let file = key_file(config)?;
    let content = match std::fs::read(&file) {
        Ok(content) => content,
        // The path is left out, because a key itself is sometimes given in its place.
        Err(error) => {
            return Some(SparkError::illegal_argument(format!(
                "The key file cannot be read ({error}); check {KEY_FILE} or GOOGLE_APPLICATION_CREDENTIALS."
            )));
        }
    };

    let json: serde_json::Value = serde_json::from_slice(&content).ok()?;
    let kind = json["type"].as_str().filter(|kind| kind.chars().all(|c| c.is_ascii_lowercase() || c == '_'))?;
    let (supported, remedy): (&[&str], _) = match value(config, "service_account_path") {
        Some(_) => (&["service_account"], "it must be the key of a service account"),
        None => (
            &["service_account", "authorized_user"],
            "Andiron exchanges no tokens for workload identity federation or impersonation; use the key of a service account, a user's login or the machine's identity",
        ),
    };
    let what = format!("Google credentials of the type `{kind}` in {} ({remedy})", file.display());
    (!supported.contains(&kind)).then(|| SparkError::unsupported(what))
}
