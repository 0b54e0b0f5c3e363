//! Which jobs a node runs, and with which credentials.
//!
//! A job is code, and Kafka's listeners may be open to clients that Spark Connect is closed to. They could pose as a node, so
//! definitions are signed: with a key of the node that took them, and with the cluster's secret if there is one.

use std::fs::OpenOptions;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;

use andiron_broker::config::BrokerConfig;
use andiron_engine::settings::CATALOG_PREFIX;
use andiron_jobs::definition::Definition;
use andiron_protocol::{KafkaUuid as _, Uuid};
use andiron_security::jaas::LoginModule;
use andiron_security::secret::{are_equal, is_secret};
use ring::hmac;

use crate::Address;

const SECRET: &str = "andiron.jobs.secret";

/// In the metadata log's directory. Apache Kafka passes over files that it does not know.
const KEY_FILE: &str = ".andiron-jobs-key";

/// The secrets of object stores that [`is_secret`] does not know by their names.
const STORE_SECRETS: [&str; 5] = ["account.key", "azure.sas.", "private.key", "encryption.key", "encryption-key"];

/// As a setting, and as an option of a mirror.
const PROTOCOL_KEYS: [&str; 2] = ["spark.andiron.kafka.table.kafka.security.protocol", "kafka.security.protocol"];

/// The options of login modules that are secrets.
const LOGIN_SECRETS: [&str; 2] = ["password", "clientSecret"];

/// Whether a key holds a secret of an Iceberg catalog that [`is_secret`] does not know.
fn is_of_catalog(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let ends = [".credential", ".header.authorization", ".header.andiron-spark-token", ".s3.session-token"];
    key.starts_with(CATALOG_PREFIX) && (ends.iter().any(|end| key.ends_with(end)) || key.contains(".adls.sas-token."))
}

pub(crate) struct JobRights {
    /// The users as which this node logs in to others.
    own_users: Vec<String>,
    /// Whether every client of Kafka could run code through Spark Connect anyway.
    takes_unsigned: bool,
}

impl JobRights {
    pub(crate) fn new(config: &BrokerConfig, own_users: Vec<String>, connect: &Address, has_token: bool) -> JobRights {
        let is_loopback = |host: &str| Address { host: host.to_owned(), ..connect.clone() }.is_loopback();
        let is_local = config.listeners.iter().all(|listener| is_loopback(&listener.host));
        JobRights { own_users, takes_unsigned: !has_token && (is_local || !connect.is_loopback()) }
    }

    /// Blocks.
    pub(super) fn sign(
        &self,
        config: &BrokerConfig,
        name: &str,
        definition: &Definition,
    ) -> Result<Vec<String>, String> {
        if config.has_peers() && !self.takes_unsigned && secret(config).is_none() {
            return Err(format!(
                "the other nodes could not tell this job from a forged one; give all nodes the same {SECRET}"
            ));
        }
        signatures(config, name, definition)
    }

    /// Checks a definition, and returns its configurable values with their references to config providers replaced. Blocks.
    pub(super) fn resolve(
        &self,
        config: &BrokerConfig,
        name: &str,
        mut definition: Definition,
    ) -> Result<Vec<String>, String> {
        let is_given =
            |own: &String| definition.signatures.iter().any(|given| are_equal(own.as_bytes(), given.as_bytes()));
        if !self.takes_unsigned && !signatures(config, name, &definition)?.iter().any(is_given) {
            return Err(format!(
                "node {} does not know the job's signature; give all nodes the same {SECRET}, and submit the job again",
                config.node_id
            ));
        }
        let (mut values, mut has_user) = (Vec::new(), false);
        for (key, value) in definition.configurable() {
            let value = self.resolve_value(config, key, value)?;
            // The options of a mirror come last, and count before the settings.
            if PROTOCOL_KEYS.iter().any(|known| known.eq_ignore_ascii_case(key)) {
                has_user = !value.trim().eq_ignore_ascii_case("PLAINTEXT");
            }
            values.push(value);
        }
        if is_anonymous_among_users(config) && !has_user {
            return Err(
                "the job would use the brokers' own listener and rights; give the job a user with --job-config"
                    .to_owned(),
            );
        }
        Ok(values)
    }

    /// A secret must be a reference, because definitions are stored as text.
    fn resolve_value(&self, config: &BrokerConfig, key: &str, value: &str) -> Result<String, String> {
        let node = config.node_id;
        let resolved =
            config.providers.clone().resolve(key, value).map_err(|reason| format!("on node {node}, {reason}"))?;
        let holds_secret = is_secret(key) || STORE_SECRETS.iter().any(|word| key.contains(word)) || is_of_catalog(key);
        let login = |text: &str| key.ends_with("sasl.jaas.config").then(|| LoginModule::parse(text).ok()).flatten();
        let is_literal = login(value).zip(login(&resolved)).is_some_and(|(given, used)| {
            LOGIN_SECRETS.iter().any(|name| given.option(name).is_some() && given.option(name) == used.option(name))
        });
        if is_literal || (holds_secret && resolved == value && !value.is_empty()) {
            return Err(format!(
                "{key} is a secret, which a job cannot store. Give it as a reference such as ${{file:PATH:KEY}} or ${{env:NAME}}, to \
                 one of the config.providers of node {node}"
            ));
        }
        match login(&resolved).as_ref().and_then(|login| login.option("username")) {
            Some(user) if self.own_users.iter().any(|own| own == user) => {
                Err(format!("a job cannot log in as {user}, the user of the node; give it another one"))
            }
            _ => Ok(resolved),
        }
    }
}

fn secret(config: &BrokerConfig) -> Option<&str> {
    config.settings.given(SECRET).map(str::trim).filter(|secret| !secret.is_empty())
}

fn signatures(config: &BrokerConfig, name: &str, definition: &Definition) -> Result<Vec<String>, String> {
    let own = own_key(config).map_err(|error| format!("cannot use {KEY_FILE} in the log directory: {error}"))?;
    let text =
        serde_json::to_vec(&(name, &definition.program, &definition.settings)).map_err(|error| error.to_string())?;
    let sign = |key: &str| {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()), &text);
        tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
    };
    Ok(secret(config).into_iter().chain([&*own]).map(sign).collect())
}

/// Creates the key if the node has none.
fn own_key(config: &BrokerConfig) -> io::Result<String> {
    let (path, mut key) = (config.metadata_log_dir.join(KEY_FILE), String::new());
    let mut file = OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
    file.lock()?;
    if file.read_to_string(&mut key)? == 0 {
        key = Uuid::random().to_kafka() + &Uuid::random().to_kafka();
        file.write_all(key.as_bytes())?;
        file.sync_all()?;
        std::fs::File::open(&config.metadata_log_dir)?.sync_all()?;
    }
    Ok(key)
}

/// Whether clients have logins and ACLs, while the brokers talk on a listener without them.
fn is_anonymous_among_users(config: &BrokerConfig) -> bool {
    let is_plain = |name: &str| config.protocol(name).name() == "PLAINTEXT";
    let mut for_clients = config.listeners.iter().filter(|listener| !config.is_controller_listener(&listener.name));
    config.settings.given("authorizer.class.name").is_some_and(|class| !class.trim().is_empty())
        && is_plain(&config.inter_broker_listener())
        && for_clients.any(|listener| !is_plain(&listener.name))
}
