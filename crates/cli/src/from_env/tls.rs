//! The variables and paths by which the images find key stores and their passwords.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};

use super::settings::{Listener, Settings, listener_key};
use super::variables::{Variables, client_auth_listener, read_value};
use super::{BITNAMI_CONFIG_DIRS, find_file};

/// Where the images of Apache and Confluent look for the files that variables name.
const SECRETS_DIR: &str = "/etc/kafka/secrets";

pub(super) fn configure(settings: &mut Settings, variables: &Variables) -> anyhow::Result<()> {
    if !settings.listeners().iter().any(Listener::has_tls) {
        return Ok(());
    }

    for store in ["keystore", "truststore", "key"] {
        let variable = |suffix: &str| format!("KAFKA_SSL_{}_{suffix}", store.to_ascii_uppercase());
        let path = |suffix: &str| variables.get(&variable(suffix)).map(|name| Path::new(SECRETS_DIR).join(name));
        if let Some(path) = path("FILENAME") {
            settings.set(&format!("ssl.{store}.location"), path.to_string_lossy());
        }
        if let Some(path) = path("CREDENTIALS") {
            settings.set(&format!("ssl.{store}.password"), read_value(&path, &variable("CREDENTIALS"))?);
        }
    }

    for key in settings.keys().iter().filter(|key| key.ends_with(".location")) {
        let name = settings.get(key).and_then(|path| path.strip_prefix(BITNAMI_CONFIG_DIRS[1])?.strip_prefix('/'));
        if let Some(mounted) = name.and_then(|name| find_file(BITNAMI_CONFIG_DIRS, name)) {
            settings.set(key, mounted.to_string_lossy());
        }
    }

    if variables.are_bitnamis() {
        bitnami_stores(settings, variables)?;
    }
    client_auth(settings, variables);
    Ok(())
}

fn bitnami_stores(settings: &mut Settings, variables: &Variables) -> anyhow::Result<()> {
    let mounted = |name: &str| find_file(BITNAMI_CONFIG_DIRS, &format!("certs/kafka.{name}"));
    let store_type = variables.get("KAFKA_TLS_TYPE").unwrap_or("JKS").to_ascii_uppercase();
    let (extension, passwords): (_, &[&str]) = match &*store_type {
        "JKS" => ("jks", &["key", "keystore", "truststore"]),
        "PEM" => ("pem", &["key"]),
        other => bail!("Invalid value {other} for KAFKA_TLS_TYPE: expected JKS or PEM"),
    };

    if let Some(password) = variables.get("KAFKA_CERTIFICATE_PASSWORD") {
        for store in passwords {
            settings.set_default(&format!("ssl.{store}.password"), password);
        }
    }

    let truststore = variables.get("KAFKA_TLS_TRUSTSTORE_FILE").map(PathBuf::from);
    if let Some(path) = truststore.or_else(|| mounted(&format!("truststore.{extension}"))) {
        settings.set_default("ssl.truststore.type", &store_type);
        settings.set_default("ssl.truststore.location", path.to_string_lossy());
    }

    if settings.keys().iter().any(|key| key.ends_with("ssl.keystore.location") || key.ends_with("ssl.keystore.key")) {
        return Ok(());
    }
    let required = |name: &str| {
        mounted(name).with_context(|| {
            format!("a listener has TLS, but {}/certs/kafka.{name} is missing", BITNAMI_CONFIG_DIRS[0])
        })
    };
    settings.set_default("ssl.keystore.type", &store_type);
    if store_type == "JKS" {
        settings.set("ssl.keystore.location", required("keystore.jks")?.to_string_lossy());
    } else {
        for (key, name) in [("ssl.keystore.key", "keystore.key"), ("ssl.keystore.certificate.chain", "keystore.pem")] {
            settings.set(key, crate::serve::read_text(&required(name)?)?);
        }
    }
    Ok(())
}

/// Bitnami's image requires client certificates unless it is told otherwise.
fn client_auth(settings: &mut Settings, variables: &Variables) {
    match variables.get("KAFKA_TLS_CLIENT_AUTH") {
        Some(value) => settings.set("ssl.client.auth", value),
        None if variables.are_bitnamis() => settings.set_default("ssl.client.auth", "required"),
        None => {}
    }

    for name in variables.names() {
        if let Some((listener, value)) = client_auth_listener(name).zip(variables.get(name)) {
            settings.set(&listener_key(listener, "ssl.client.auth"), value);
        }
    }
}
