//! The protection that the ports beside Kafka's have in common: TLS, and the checks at the start.

mod reloading;
mod tls;

use andiron_broker::config::{BrokerConfig, Listener};

use crate::StartError;
use crate::sockets::ListenerSockets;
pub(crate) use reloading::Reloading;
pub(crate) use tls::PortTls;

const ALLOW_OPEN: &str = "andiron.allow.open.ports";

/// A listener on `host`, which may be in brackets or stand for every address.
pub(crate) fn listener(name: &str, host: &str, port: u16) -> Listener {
    let host = match host.trim_matches(['[', ']']) {
        "0.0.0.0" | "::" | "*" => "",
        host => host,
    };
    Listener { name: name.to_owned(), host: host.to_owned(), port }
}

/// Checks a listener whose clients need no credentials: on a secured node, other machines may reach it only if that is meant.
pub(crate) fn check_open(
    config: &BrokerConfig,
    name: &str,
    at: &ListenerSockets,
    remedy: &str,
) -> Result<(), StartError> {
    if at.is_loopback() || !config.is_secured() || config.settings.bool(ALLOW_OPEN) {
        return Ok(());
    }
    Err(StartError::Protection(format!(
        "a Kafka listener is secured, but {name} would serve other machines on port {} without authentication: {remedy}, listen \
         on localhost, or set {ALLOW_OPEN}=true",
        at.port
    )))
}

/// Fails if a setting is turned on for which `lack` returns the reason why it is not supported.
pub(crate) fn refuse_unsupported(
    config: &BrokerConfig,
    lack: impl Fn(&str) -> Option<&'static str>,
) -> Result<(), StartError> {
    let is_off = |value: &str| ["", "false", "none"].iter().any(|off| value.trim().eq_ignore_ascii_case(off));
    let turned_on = config.settings.all_given().iter().filter(|(_, value)| !is_off(value));
    // Without the values, which may be secrets.
    let refusals: Vec<String> =
        turned_on.filter_map(|(key, _)| Some(format!("{key} is not supported: {}", lack(key)?))).collect();
    if refusals.is_empty() { Ok(()) } else { Err(StartError::Protection(refusals.join("; "))) }
}
