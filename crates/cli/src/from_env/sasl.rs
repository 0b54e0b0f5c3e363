//! Bitnami's variables for users and passwords, as JAAS settings and SCRAM credentials.

use std::collections::BTreeMap;

use andiron_protocol::scram::Mechanism;
use andiron_protocol::{KafkaUuid as _, Uuid};
use andiron_tools::scripts::ScramUser;
use anyhow::ensure;

use super::settings::{Listener, Settings, listener_key};
use super::variables::Variables;
use super::{BITNAMI_CONFIG_DIRS, find_file};

const DEFAULT_PASSWORD: &str = "bitnami";
const JAAS_FILE: &str = "java.security.auth.login.config";
pub(super) const MECHANISMS: &str = "sasl.enabled.mechanisms";
pub(super) const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";
/// The current name of each variable, then those of older images.
const CLIENT_USERS: [&str; 3] = ["KAFKA_CLIENT_USERS", "KAFKA_CLIENT_USER", "KAFKA_BROKER_USER"];
pub(super) const CLIENT_PASSWORDS: [&str; 3] =
    ["KAFKA_CLIENT_PASSWORDS", "KAFKA_CLIENT_PASSWORD", "KAFKA_BROKER_PASSWORD"];
const NODE_PASSWORDS: [&str; 2] = ["KAFKA_INTER_BROKER_PASSWORD", "KAFKA_CONTROLLER_PASSWORD"];

/// A user name and its password.
type Account<'a> = (&'a str, &'a str);

/// Gives each SASL listener its JAAS settings, and returns the users with which new storage is formatted.
pub(super) fn configure(settings: &mut Settings, variables: &Variables) -> anyhow::Result<Vec<ScramUser>> {
    let listeners: Vec<Listener> = settings.listeners().into_iter().filter(Listener::has_sasl).collect();
    if let Some(file) = find_file(BITNAMI_CONFIG_DIRS, "kafka_jaas.conf") {
        settings.set_default(JAAS_FILE, file.to_string_lossy());
    }
    if !variables.are_bitnamis() {
        return Ok(Vec::new());
    }
    if !listeners.is_empty() {
        // A secret that was not filled in must not become the default password.
        for name in CLIENT_PASSWORDS.into_iter().chain(NODE_PASSWORDS) {
            ensure!(!variables.is_empty(name), "{name} is empty; give a password, or remove the variable");
        }
        settings.set_default(MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
    }

    // An operator who writes JAAS entries gets no default accounts beside them.
    let has_jaas = settings.keys().iter().any(|key| key == JAAS_FILE || key.ends_with("sasl.jaas.config"))
        || variables.get("KAFKA_OPTS").is_some_and(|options| options.contains(JAAS_FILE));
    let has_clients = listeners.iter().any(|listener| !listener.is_controller);
    let clients = clients(variables, has_clients && !has_jaas)?;

    // Only the nodes of a cluster must agree on a password.
    let has_both_roles = settings.list("process.roles").len() != 1;
    let random = random_password();
    let fallback = if has_both_roles && settings.controller_count() <= 1 { &random } else { DEFAULT_PASSWORD };
    let fallback = (!has_jaas).then_some(fallback);

    // A controller stores the users of brokers, whose listeners it does not know.
    let mut users = BTreeMap::new();
    if settings.get("process.roles") == Some("controller") {
        let broker = node_account(variables, "INTER_BROKER", "user", None);
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            users.extend(
                broker.iter().chain(&clients).map(|(name, password)| ((mechanism.to_owned(), *name), *password)),
            );
        }
    }

    for listener in listeners {
        let own = own_account(settings, variables, &listener, fallback);
        let is_replaced = |(name, password): &&Account<'_>| {
            *password == DEFAULT_PASSWORD && own.is_some_and(|own| own.0 == *name && Some(own.1) != fallback)
        };
        let accounts =
            own.iter().chain(clients.iter().filter(|client| !listener.is_controller && !is_replaced(client)));
        let accounts: BTreeMap<&str, &str> = accounts.copied().collect();
        // If a client and the nodes share a name, a password that was given replaces the default.
        let own = own.map(|(name, _)| (name, accounts[name]));
        for (user, _) in accounts.iter().filter(|(_, password)| **password == DEFAULT_PASSWORD) {
            tracing::warn!(
                listener = listener.name,
                user,
                "an account has a publicly known default password; set KAFKA_CLIENT_PASSWORDS, KAFKA_INTER_BROKER_PASSWORD or KAFKA_CONTROLLER_PASSWORD"
            );
        }

        for mechanism in mechanisms(settings, &listener).into_iter().filter(|_| !accounts.is_empty()) {
            // No JAAS entry can hold it, and the storage must not be formatted with it.
            ensure!(
                own.is_none_or(|(_, password)| !password.contains(['\r', '\n'])),
                "{} has a line break, as a secret that was made from a file may",
                NODE_PASSWORDS[usize::from(listener.is_controller)]
            );
            set_jaas(settings, &listener.name, &mechanism, own, &accounts);
            users.extend(accounts.iter().map(|(name, password)| ((mechanism.clone(), *name), *password)));
        }
    }

    let user = |((mechanism, name), password): ((String, &str), &str)| {
        Some(ScramUser { mechanism: Mechanism::of_name(&mechanism)?, name: name.into(), password: password.into() })
    };
    Ok(users.into_iter().filter_map(user).collect())
}

fn mechanisms(settings: &Settings, listener: &Listener) -> Vec<String> {
    let key = listener_key(&listener.name, MECHANISMS);
    settings.list(if settings.get(&key).is_some() { &key } else { MECHANISMS })
}

fn clients(variables: &Variables, with_default: bool) -> anyhow::Result<Vec<Account<'_>>> {
    fn split(list: &str) -> Vec<&str> {
        list.split([',', ';', ' ', '\n']).filter(|element| !element.is_empty()).collect()
    }

    let first = |names: [&str; 3]| names.iter().find_map(|name| variables.get(name));
    let passwords = first(CLIENT_PASSWORDS).or(with_default.then_some(DEFAULT_PASSWORD));
    let Some(passwords) = passwords.map(split) else { return Ok(Vec::new()) };
    let names = split(first(CLIENT_USERS).unwrap_or("user"));
    ensure!(
        names.len() == passwords.len(),
        "KAFKA_CLIENT_USERS has {} users, but KAFKA_CLIENT_PASSWORDS has {} passwords",
        names.len(),
        passwords.len()
    );
    Ok(names.into_iter().zip(passwords).collect())
}

/// The account with which nodes log in at this listener, if they do. Also chooses their mechanism, if none is given.
fn own_account<'a>(
    settings: &mut Settings,
    variables: &'a Variables,
    listener: &Listener,
    fallback: Option<&'a str>,
) -> Option<Account<'a>> {
    let first = mechanisms(settings, listener).into_iter().next()?;
    if listener.is_controller {
        settings.set_default(CONTROLLER_MECHANISM, first);
        let mechanism = settings.get(CONTROLLER_MECHANISM)?.to_owned();
        settings.set_default(&listener_key(&listener.name, MECHANISMS), mechanism);
        return node_account(variables, "CONTROLLER", "controller_user", fallback);
    }

    let inter_broker = settings.get("inter.broker.listener.name").or(settings.get("security.inter.broker.protocol"));
    if !inter_broker.unwrap_or("INTERNAL").eq_ignore_ascii_case(&listener.name) {
        return None;
    }
    settings.set_default("sasl.mechanism.inter.broker.protocol", first);
    node_account(variables, "INTER_BROKER", "user", fallback)
}

fn node_account<'a>(
    variables: &'a Variables,
    role: &str,
    user: &'a str,
    fallback: Option<&'a str>,
) -> Option<Account<'a>> {
    let password = variables.get(&format!("KAFKA_{role}_PASSWORD")).or(fallback)?;
    Some((variables.get(&format!("KAFKA_{role}_USER")).unwrap_or(user), password))
}

pub(super) fn random_password() -> String {
    Uuid::new_v4().to_kafka()
}

/// Sets the JAAS entry of a mechanism with passwords, unless it is given.
pub(super) fn set_jaas(
    settings: &mut Settings,
    listener: &str,
    mechanism: &str,
    own: Option<Account<'_>>,
    accounts: &BTreeMap<&str, &str>,
) {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let mut options: Vec<String> =
        own.iter().map(|(name, password)| format!("username={} password={}", quoted(name), quoted(password))).collect();
    let module = if mechanism == "PLAIN" {
        options.extend(accounts.iter().map(|(name, password)| format!("user_{name}={}", quoted(password))));
        "plain.PlainLoginModule"
    } else if Mechanism::of_name(mechanism).is_some() {
        "scram.ScramLoginModule"
    } else {
        return;
    };

    let entry = format!("org.apache.kafka.common.security.{module} required {};", options.join(" "));
    settings.set_default(&listener_key(listener, &format!("{mechanism}.sasl.jaas.config")), entry);
}
