//! Google Cloud Storage: the keys of its Hadoop connector and the variables of Google's libraries.

use andiron_values::SparkError;
use url::Url;

use super::{ClientConfig, Sources, endpoint_url, is_true, missing, present, without_final_slash};

pub(super) const KEY_FILE: &str = "fs.gs.auth.service.account.json.keyfile";
pub(super) const ENDPOINT: &str = "fs.gs.storage.root.url";

/// Settings that change who has access, where requests go or how objects are stored, each with the supported values.
const REFUSED: &[(&str, &[&str])] = &[
    ("auth.access.token.provider", &[]),
    ("auth.access.token.provider.impl", &[]),
    ("auth.client.id", &[]),
    ("auth.impersonation.service.account", &[]),
    ("auth.service.account.keyfile", &[]),
    ("auth.type", &["SERVICE_ACCOUNT_JSON_KEYFILE", "APPLICATION_DEFAULT", "COMPUTE_ENGINE", "UNAUTHENTICATED"]),
    ("encryption.key", &[]),
    ("proxy.address", &[]),
    ("requester.pays.mode", &["DISABLED"]),
];

pub(super) fn config(url: &Url, sources: &Sources<'_>) -> Result<ClientConfig, SparkError> {
    for (name, allowed) in REFUSED {
        sources.refuse(url, keys(name), allowed)?;
    }

    let emulator = sources.variable(&["STORAGE_EMULATOR_HOST"]);
    let endpoint = match (sources.setting([ENDPOINT]), &emulator) {
        (Some(text), _) => Some(endpoint_url(&text, "https", ENDPOINT)?),
        (None, Some(text)) => Some(endpoint_url(text, "http", "STORAGE_EMULATOR_HOST")?),
        (None, None) => None,
    };

    let mut config = credentials(url, sources, emulator.is_some())?;
    config.insert("bucket", url.authority().to_owned());
    config.extend(endpoint.map(|endpoint| ("base_url", without_final_slash(&endpoint))));
    Ok(config)
}

fn keys(name: &str) -> [String; 2] {
    [format!("fs.gs.{name}"), format!("google.cloud.{name}")]
}

/// Without any, `object_store` reads the file of `gcloud`'s default credentials, or queries the metadata service.
fn credentials(url: &Url, sources: &Sources<'_>, is_emulated: bool) -> Result<ClientConfig, SparkError> {
    let setting = |name: &str| sources.setting(keys(&format!("auth.{name}")));
    let kind = setting("type").unwrap_or_default().to_ascii_uppercase();
    let anonymous = ClientConfig::from([("skip_signature", "true".to_owned())]);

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

    match kind.as_str() {
        "SERVICE_ACCOUNT_JSON_KEYFILE" => Err(missing(url, KEY_FILE)),
        _ if is_emulated => Ok(anonymous),
        "COMPUTE_ENGINE" => Ok(ClientConfig::new()),
        _ => Ok(present([("application_credentials", sources.variable(&["GOOGLE_APPLICATION_CREDENTIALS"]))])),
    }
}
