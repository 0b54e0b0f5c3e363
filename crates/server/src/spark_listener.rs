//! Spark Connect and the worker port on a node: their sockets, their protection and the engine's options, from the node's settings.

mod environment;
mod tables;
mod tokens;

use std::path::PathBuf;
use std::sync::Arc;

use andiron_broker::Node;
use andiron_broker::config::{BrokerConfig, Listener};
use andiron_engine::conf::{Conf, Settings};
use andiron_engine::options::redacted;
use andiron_engine::settings::{
    CATALOG_PREFIX, DEFAULT_CATALOG, DELTA_PROPERTY_DEFAULTS, Definition, ICEBERG_WAREHOUSE, WAREHOUSE_DIR,
};
use andiron_engine::{EngineOptions, SparkError};
use andiron_metadata::config::SESSION_PREFIXES;
use andiron_security::tls::ClientAuth;

use crate::engine_process::Protection;
use crate::jobs::relay::JobRelay;
use crate::jobs::rights::JobRights;
use crate::jobs::secrets::NodeSecrets;
use crate::ports::{self, PortTls};
use crate::sockets::{self, ListenerSockets};
use crate::workers::Workers;
use crate::{
    Address, EngineProcess, Monitoring, SPARK_CONNECT, SPARK_CONNECT_PORT, SPARK_CONNECT_TLS, SPARK_CONNECT_TOKEN,
    StartError,
};

/// The bound sockets whose connections go to the engine process.
pub(crate) struct SparkListener {
    connect: Option<(Address, ListenerSockets)>,
    workers: Workers,
    protection: Protection,
    session_settings: Settings,
}

impl SparkListener {
    /// Returns none if this node neither serves Spark Connect nor is a worker.
    pub(crate) fn bind(config: &mut BrokerConfig) -> Result<Option<SparkListener>, StartError> {
        andiron_engine::make_entries_private(&warehouse_dir(config));
        let connect = bind(config)?.map(|(listener, at)| (crate::node::address(&listener, &at), at));
        if connect.is_none() && !config.settings.is_worker() {
            return Ok(None);
        }

        let mut protection = protection(config)?;
        let session_settings = session_settings(config)?;
        let workers = Workers::bind(config, protection.tokens.is_some())?;
        match &connect {
            None => (protection.tokens, protection.tls) = (None, None),
            Some(_) if protection.tokens.is_some() => {}
            Some((_, at)) => ports::check_open(config, SPARK_CONNECT, at, &format!("set {SPARK_CONNECT_TOKEN}"))?,
        }
        Ok(Some(SparkListener { connect, workers, protection, session_settings }))
    }

    pub(crate) fn connect_port(&self) -> Option<u16> {
        self.connect.as_ref().map(|(address, _)| address.port)
    }

    pub(crate) fn addresses(&self) -> Vec<Address> {
        self.connect.iter().chain(&self.workers.port).map(|(address, _)| address.clone()).collect()
    }

    /// Accepts clients within the current runtime. A node that is only a worker has no `kafka`: the node, and the users as
    /// which it logs in.
    pub(crate) fn serve(
        self,
        config: &BrokerConfig,
        kafka: Option<(&Arc<Node>, Vec<String>)>,
        registry_url: Option<String>,
        monitoring: &Monitoring,
    ) -> Result<EngineProcess, StartError> {
        let options = EngineOptions {
            memory_bytes_max: usize::try_from(config.settings.long("andiron.query.memory.bytes")).ok(),
            local_dirs: config.settings.list("spark.local.dir").into_iter().map(Into::into).collect(),
            warehouse_dir: warehouse_dir(config),
            table_options: tables::options(config, registry_url),
            settings: self.session_settings,
            ..Default::default()
        };
        let mut cluster = self.workers.into_cluster(kafka.as_ref().map(|(node, _)| &***node));
        cluster.jobs = kafka.zip(self.connect.as_ref()).and_then(|((node, users), (address, _))| {
            let tokens = self.protection.tokens.as_ref();
            let secrets = NodeSecrets::new(tokens, &self.protection.withheld_variables);
            JobRelay::new(node, JobRights::new(config, users, address, tokens.is_some()), secrets)
        });
        let (url, sockets) = self.connect.map(|(address, at)| (address.spark_remote(), at.sockets)).unwrap_or_default();
        let engine = EngineProcess::listen_in(cluster, sockets, &options, url, self.protection);
        let engine = engine.map_err(StartError::Socket)?;

        let metrics = engine.metrics();
        monitoring.add_source(move || {
            let metrics = metrics.clone();
            async move { metrics.text().await }
        });
        Ok(engine)
    }
}

/// The settings with which sessions start. Unknown keys and the secrets of catalogs stay here, because clients could
/// read them. The engine withholds the secrets of stores.
fn session_settings(config: &BrokerConfig) -> Result<Settings, StartError> {
    let conf = Conf::default();
    for (key, value) in config.settings.all_given() {
        let rejected = |error: SparkError| StartError::SessionSetting { key: key.clone(), reason: error.to_string() };
        if let Some(definition) = Definition::find(key) {
            definition.check_references(value).map_err(rejected)?;
        }
        let of_catalog = catalog_value(key, value);
        let is_known = Definition::find(key).is_some()
            || of_catalog.is_some()
            || andiron_store::is_store_setting(key)
            || key.starts_with(DELTA_PROPERTY_DEFAULTS);
        if [WAREHOUSE_DIR.key, SPARK_CONNECT_PORT].contains(&key.as_str()) {
            continue;
        }
        if is_known {
            conf.set(key, of_catalog.unwrap_or(value)).map_err(rejected)?;
        } else if SESSION_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            tracing::warn!("unknown config {key} is ignored");
        }
    }
    let default = conf.value(DEFAULT_CATALOG);
    let is_missing = conf.get(&format!("{CATALOG_PREFIX}{default}")).is_none();
    if is_missing && !["spark_catalog", andiron_iceberg_metadata::catalogs::DEFAULT_CATALOG].contains(&default.as_str())
    {
        let reason = format!("there is no catalog {default}; define it with {CATALOG_PREFIX}{default}");
        return Err(StartError::SessionSetting { key: DEFAULT_CATALOG.key.to_owned(), reason });
    }
    conf.insert(ICEBERG_WAREHOUSE.key, crate::iceberg::warehouse(config));
    Ok(conf.all())
}

/// What sessions get of a catalog's setting. A secret that names a metastore or an identity leaves a placeholder, so that
/// they fail and do not use another.
fn catalog_value<'a>(key: &str, value: &'a str) -> Option<&'a str> {
    let name = key.trim_start_matches("spark.").trim_start_matches("hadoop.");
    let is_of_hive = ["hive.", "metastore.", "javax.jdo.", "aws."].iter().any(|prefix| name.starts_with(prefix));
    if !is_of_hive && !key.starts_with(CATALOG_PREFIX) {
        return None;
    }
    let shown = redacted(key, value);
    let is_embedded = value.starts_with("jdbc:derby:") && !value.contains("://");
    let names_another = [".ConnectionURL", ".access.key", ".access-key-id"].iter().any(|end| key.ends_with(end));
    (shown == value || names_another && !is_embedded).then_some(shown)
}

pub(crate) fn warehouse_dir(config: &BrokerConfig) -> PathBuf {
    config.settings.get(WAREHOUSE_DIR.key).unwrap_or_default().trim_start_matches("file:").into()
}

/// Clients can run any Python on this machine, so the default is loopback.
fn bind(config: &BrokerConfig) -> Result<Option<(Listener, ListenerSockets)>, StartError> {
    let port = config.settings.get(SPARK_CONNECT_PORT).unwrap_or_default();
    let is_given = config.settings.given(SPARK_CONNECT_PORT).is_some();
    if port.trim().is_empty() || !(config.is_broker || is_given) {
        return Ok(None);
    }

    let host = config.settings.get("spark.connect.grpc.binding.address").filter(|host| !host.is_empty());
    let port = port.trim().parse().map_err(|_| StartError::Bind {
        listener: SPARK_CONNECT.to_owned(),
        address: port.clone(),
        reason: format!("{SPARK_CONNECT_PORT} is not a port"),
    })?;
    let listener = ports::listener(SPARK_CONNECT, host.as_deref().unwrap_or("localhost"), port);

    match sockets::bind(&listener) {
        Ok(at) => Ok(Some((listener, at))),
        // Kafka's files for several brokers on one machine do not set this port.
        Err(StartError::PortInUse { address, .. }) if !is_given && config.has_peers() => {
            tracing::warn!(%address, "the port is in use; this node serves no Spark Connect ({SPARK_CONNECT_PORT})");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

fn protection(config: &BrokerConfig) -> Result<Protection, StartError> {
    let settings = &config.settings;
    ports::refuse_unsupported(config, |key| match key {
        SPARK_CONNECT_TOKEN => None,
        "spark.authenticate" | "spark.acls.enable" | "spark.connect.grpc.interceptor.classes" => Some(ONLY_TOKEN),
        "spark.network.crypto.enabled" => Some(ONLY_TLS),
        "spark.io.encryption.enabled" => Some("spill files are not encrypted"),
        "spark.redaction.regex" | "spark.redaction.string.regex" => Some(DEFAULT_REDACTION),
        _ if key.starts_with("spark.sql.redaction.") => Some(DEFAULT_REDACTION),
        _ if key.starts_with("spark.connect.auth") || key.starts_with("spark.connect.ssl.client.") => Some(ONLY_TOKEN),
        _ if key.starts_with("spark.ssl.") && key.ends_with(".enabled") => Some(ONLY_TLS),
        _ => None,
    })?;

    let tls_key = settings.all_given().keys().find(|key| key.starts_with("spark.connect.ssl."));
    if let (Some(key), None) = (tls_key, settings.given(SPARK_CONNECT_TLS)) {
        return Err(StartError::Protection(format!("{key} has no effect without {SPARK_CONNECT_TLS}=true")));
    }
    let tls =
        settings.bool(SPARK_CONNECT_TLS).then(|| PortTls::new(config, "spark.connect.", ClientAuth::None, &[b"h2"]));

    let tokens = tokens::configured(config)?;
    let withheld_variables = environment::secret_variables(config, tokens.as_ref());
    Ok(Protection { tokens, tls: tls.transpose()?, withheld_variables, launch: None })
}

const ONLY_TOKEN: &str = "clients of Spark Connect authenticate with spark.connect.authenticate.token";
const ONLY_TLS: &str = "Spark Connect is encrypted with spark.connect.ssl.enabled";
const DEFAULT_REDACTION: &str = "only Spark's default patterns are redacted";
