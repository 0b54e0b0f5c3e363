//! Derives the listeners that are not given, and the keys of listeners whose names a variable cannot spell.

use anyhow::Context as _;

use andiron_metadata::config;

use super::settings::{CONTROLLER_NAMES, PROTOCOL_MAP, Settings, listener_key};
use super::single_node::ZOOKEEPER;

const ADVERTISED: &str = "advertised.listeners";

pub(super) fn complete(settings: &mut Settings) -> anyhow::Result<()> {
    // Kafka 3.0 removed these keys; the files for wurstmeister/kafka still have them.
    let [host, port, advertised_host, advertised_port] =
        ["host.name", "port", "advertised.host.name", "advertised.port"].map(|key| settings.take(key));
    let has_zookeeper = settings.get(ZOOKEEPER).is_some();

    match (settings.get("listeners"), settings.get(ADVERTISED)) {
        (None, None) => {
            let is_local = !super::is_in_image() && advertised_host.is_none();
            let host = host.as_deref().unwrap_or(if is_local { "localhost" } else { "" });
            let port = port.as_deref().unwrap_or("9092");
            settings.set("listeners", format!("PLAINTEXT://{host}:{port}"));

            let default_host = if has_zookeeper || !host.is_empty() { host } else { "localhost" };
            let host = advertised_host.as_deref().unwrap_or(default_host);
            settings.set(ADVERTISED, format!("PLAINTEXT://{host}:{}", advertised_port.as_deref().unwrap_or(port)));
        }
        (None, Some(_)) => settings.set("listeners", with_address(settings, ADVERTISED, "0.0.0.0", None)?),
        (Some(_), None) => match advertised_host {
            Some(host) => {
                settings.set(ADVERTISED, with_address(settings, "listeners", &host, advertised_port.as_deref())?);
            }
            None => drop(settings.take(ADVERTISED)),
        },
        (Some(_), Some(_)) => {}
    }

    if !has_zookeeper && settings.names("listeners").iter().any(|name| name == "CONTROLLER") {
        settings.set_default(CONTROLLER_NAMES, "CONTROLLER");
    }
    restore_names(settings);
    Ok(())
}

/// The listeners of `key` with another host, and another port if one is given.
fn with_address(settings: &Settings, key: &str, host: &str, port: Option<&str>) -> anyhow::Result<String> {
    let moved = |url: &String| {
        let parts = url.split_once("://").and_then(|(name, address)| Some((name, address.rsplit_once(':')?.1)));
        let (name, own_port) =
            parts.with_context(|| format!("Invalid value {url} for configuration {key}: expected NAME://host:port"))?;
        Ok(format!("{name}://{host}:{}", port.unwrap_or(own_port)))
    };
    Ok(settings.list(key).iter().map(moved).collect::<anyhow::Result<Vec<_>>>()?.join(","))
}

/// Turns `listener.name.sasl.ssl.scram.sha.256.KEY` into `listener.name.sasl_ssl.scram-sha-256.KEY`.
fn restore_names(settings: &mut Settings) {
    let names = [settings.names("listeners"), settings.names(PROTOCOL_MAP)].concat();
    for key in settings.keys() {
        let with_mechanism = key.replace(".scram.sha.", ".scram-sha-");
        let restored = names.iter().find_map(|name| {
            let mut spellings = [name.clone(), name.replace(['_', '-'], ".")].into_iter();
            let rest = spellings.find_map(|name| setting_of_listener(&with_mechanism, &name))?;
            Some(listener_key(name, rest))
        });

        if let Some(restored) = restored {
            let value = settings.take(&key).unwrap_or_default();
            settings.set(&restored, value);
        }
    }
}

/// What follows the listener's prefix in `key`, if that is a setting, with or without a SASL mechanism before it.
pub(super) fn setting_of_listener<'a>(key: &'a str, listener: &str) -> Option<&'a str> {
    const MECHANISMS: [&str; 5] = ["plain.", "scram-sha-256.", "scram-sha-512.", "oauthbearer.", "gssapi."];
    let rest = key.strip_prefix(&listener_key(listener, ""))?;
    let setting = MECHANISMS.iter().find_map(|mechanism| rest.strip_prefix(mechanism)).unwrap_or(rest);
    config::broker().get(setting).map(|_| rest)
}
