//! Spark Connect on a node: its sockets, its protection and the engine's options, from the node's settings.

mod environment;

use andiron_broker::config::{BrokerConfig, Listener};
use andiron_engine::EngineOptions;
use andiron_security::tls::ClientAuth;

use crate::engine_process::Protection;
use crate::net::{self, ListenerSockets};
use crate::ports::{self, PortTls};
use crate::{
    Address, EngineProcess, SPARK_CONNECT, SPARK_CONNECT_PORT, SPARK_CONNECT_TLS, SPARK_CONNECT_TOKEN, StartError,
    Token,
};

/// The bound sockets of Spark Connect.
pub(crate) struct SparkListener {
    pub(crate) address: Address,
    at: ListenerSockets,
    protection: Protection,
}

impl SparkListener {
    /// Returns none if this node serves no Spark Connect.
    pub(crate) fn bind(config: &BrokerConfig) -> Result<Option<SparkListener>, StartError> {
        let Some((listener, at)) = bind(config)? else { return Ok(None) };
        let protection = protection(config)?;
        if protection.token.is_none() {
            ports::check_open(config, SPARK_CONNECT, &at, &format!("set {SPARK_CONNECT_TOKEN}"))?;
        }
        Ok(Some(SparkListener { address: crate::node::address(&listener, &at), at, protection }))
    }

    /// Accepts clients within the current runtime.
    pub(crate) fn serve(self, config: &BrokerConfig) -> Result<EngineProcess, StartError> {
        let warehouse = config.settings.get("spark.sql.warehouse.dir").unwrap_or_default();
        let options = EngineOptions {
            memory_bytes_max: usize::try_from(config.settings.long("andiron.query.memory.bytes")).ok(),
            local_dirs: config.settings.list("spark.local.dir").into_iter().map(Into::into).collect(),
            warehouse_dir: warehouse.trim_start_matches("file:").into(),
            ..Default::default()
        };
        EngineProcess::listen(self.at.sockets, &options, self.address.spark_remote(), self.protection)
            .map_err(StartError::Socket)
    }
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

    match net::bind(&listener) {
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

    Ok(Protection {
        token: Token::configured(settings.given(SPARK_CONNECT_TOKEN))?,
        tls: tls.transpose()?,
        withheld_variables: environment::secret_variables(config),
    })
}

const ONLY_TOKEN: &str = "clients of Spark Connect authenticate with spark.connect.authenticate.token";
const ONLY_TLS: &str = "Spark Connect is encrypted with spark.connect.ssl.enabled";
const DEFAULT_REDACTION: &str = "only Spark's default patterns are redacted";
