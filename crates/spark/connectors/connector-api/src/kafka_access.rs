//! The engine's interface to Kafka, and its implementation by the network client. A caller with a broker in the same
//! process may implement it instead.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use andiron_aws::msk;
use andiron_client::{
    Address, BatchRun, Client, ClientConfig, FetchError, Isolation, ListOffsetsError, ListedOffset, MetadataError,
    OffsetSpec, Producer, ReadRange, TopicIds, TopicInfo, TopicPartition, Topics,
};
use andiron_streaming::limits::POLLING_DELAY_MS;
use andiron_values::SparkError;
use andiron_values::conf::{Conf, Settings};
use andiron_values::limits::KAFKA_CLIENTS_MAX;
use andiron_values::settings::{KAFKA_ALIASES, TOPIC_TABLE_PREFIX};
use async_trait::async_trait;
use futures::stream::{BoxStream, StreamExt};
use indexmap::IndexMap;
use parking_lot::Mutex;

/// Runs of complete record batches of one range, in order.
pub type RunStream = BoxStream<'static, Result<BatchRun, FetchError>>;

/// One cluster as a source sees it.
#[async_trait]
pub trait KafkaAccess: Send + Sync + Debug {
    /// The selected topics with their current partitions.
    async fn topics(&self, selection: &Topics) -> Result<Vec<Arc<TopicInfo>>, MetadataError>;

    /// Lists the offsets of many partitions, in the order of the requests.
    async fn list_offsets(
        &self,
        requests: &[(TopicPartition, OffsetSpec)],
        isolation: Isolation,
    ) -> Result<Vec<ListedOffset>, ListOffsetsError>;

    /// One stream per range, prefetched within the client's limits. A range fails if its records do not arrive within
    /// `timeout`, or if its topic has another id than in `ids`. Must be called within a runtime.
    fn read(&self, ranges: Vec<ReadRange>, ids: &TopicIds, isolation: Isolation, timeout: Duration) -> Vec<RunStream>;

    /// Like [`KafkaAccess::read`] for ranges without an end, whose streams wait for new records in long polls. None if
    /// fetches do not wait.
    fn follow(&self, _ranges: Vec<ReadRange>, _ids: &TopicIds, _isolation: Isolation) -> Option<Vec<RunStream>> {
        None
    }

    /// An offset from which on all records of the range are later than `timestamp`.
    async fn end_of_time(&self, range: &ReadRange, _timestamp: i64) -> i64 {
        range.end
    }

    /// Fails if no broker can be connected to within this time.
    async fn reach(&self, _within: Duration) -> Result<(), MetadataError> {
        Ok(())
    }

    /// `bootstrap.servers`, for messages.
    fn bootstrap_servers(&self) -> &[Address] {
        &[]
    }

    /// A bootstrap server whose name could not be resolved at the last attempt to connect to it.
    fn unresolved_bootstrap_server(&self) -> Option<Address> {
        None
    }
}

#[async_trait]
impl KafkaAccess for Client {
    async fn topics(&self, selection: &Topics) -> Result<Vec<Arc<TopicInfo>>, MetadataError> {
        Client::topics(self, selection).await
    }

    async fn list_offsets(
        &self,
        requests: &[(TopicPartition, OffsetSpec)],
        isolation: Isolation,
    ) -> Result<Vec<ListedOffset>, ListOffsetsError> {
        Client::list_offsets(self, requests, isolation).await
    }

    fn follow(&self, ranges: Vec<ReadRange>, ids: &TopicIds, isolation: Isolation) -> Option<Vec<RunStream>> {
        let config = self.config();
        let waits = config.fetch_min_bytes > 0 && i64::from(config.fetch_max_wait_ms) >= POLLING_DELAY_MS;
        let timeout = Duration::from_millis(config.default_api_timeout_ms.unsigned_abs().into());
        waits.then(|| KafkaAccess::read(self, ranges, ids, isolation, timeout))
    }

    async fn end_of_time(&self, range: &ReadRange, timestamp: i64) -> i64 {
        Client::end_of_time(self, range, timestamp).await
    }

    async fn reach(&self, within: Duration) -> Result<(), MetadataError> {
        Client::reach(self, within).await
    }

    fn bootstrap_servers(&self) -> &[Address] {
        &self.config().bootstrap
    }

    fn unresolved_bootstrap_server(&self) -> Option<Address> {
        Client::unresolved_bootstrap_server(self)
    }

    fn read(&self, ranges: Vec<ReadRange>, ids: &TopicIds, isolation: Isolation, timeout: Duration) -> Vec<RunStream> {
        Client::read_by_id(self, ranges, ids.clone(), isolation, timeout)
            .into_iter()
            .map(|reader| {
                futures::stream::unfold(
                    reader,
                    |mut reader| async move { reader.next().await.map(|run| (run, reader)) },
                )
                .boxed()
            })
            .collect()
    }
}

/// Connects to the cluster that a client's properties name in `bootstrap.servers`.
pub trait KafkaConnector: Send + Sync {
    fn access(&self, properties: &IndexMap<String, String>) -> Result<Arc<dyn KafkaAccess>, SparkError>;

    fn producer(&self, properties: &IndexMap<String, String>) -> Result<Producer, SparkError>;

    /// None unless other nodes can connect in the same way.
    fn network_client(&self, _properties: &IndexMap<String, String>) -> Option<NetworkClient> {
        None
    }
}

/// A client with the properties from which it was built. They have credentials.
#[derive(Clone)]
pub struct NetworkClient {
    pub client: Client,
    pub properties: Arc<IndexMap<String, String>>,
}

impl Debug for NetworkClient {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.client.fmt(formatter)
    }
}

/// Network clients, one for each set of properties, cached so that batches and queries share connections.
#[derive(Default)]
pub struct Sockets {
    clients: Mutex<HashMap<Vec<(String, String)>, Client>>,
}

impl Sockets {
    #[expect(clippy::disallowed_methods, reason = "key stores are local files")]
    pub fn client(&self, properties: &IndexMap<String, String>) -> Result<Client, SparkError> {
        let mut key: Vec<(String, String)> = properties.iter().map(|(k, v)| (k.clone(), v.clone())).collect();
        // A client reads its key stores once, so a changed file needs a new client.
        let stores = properties.iter().filter(|(name, _)| name.ends_with(".location"));
        key.extend(stores.filter_map(|(name, file)| {
            let modified = std::fs::metadata(file).ok()?.modified().ok()?;
            Some((format!("{name} modified"), format!("{modified:?}")))
        }));
        // It also chooses its identity in AWS once.
        if let Some(config) = properties.get("sasl.jaas.config").filter(|_| is_for_msk(properties)) {
            let source = msk::current_source(config, properties.get(msk::JOB_VARIABLES).map(String::as_str));
            key.push(("identity".to_owned(), serde_json::json!(source).to_string()));
        }
        key.sort();

        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }

        let config = ClientConfig::from_properties(properties.iter().map(|(k, v)| (k.clone(), v.clone())))
            .map_err(|e| config_error(&e))?;
        if clients.len() >= KAFKA_CLIENTS_MAX {
            // A query that still uses one of them keeps it; the next query creates a new one.
            clients.clear();
        }
        let client = Client::new(config.with_adaptive_sizes());
        clients.insert(key, client.clone());
        Ok(client)
    }
}

impl KafkaConnector for Sockets {
    fn access(&self, properties: &IndexMap<String, String>) -> Result<Arc<dyn KafkaAccess>, SparkError> {
        Ok(Arc::new(self.client(properties)?))
    }

    fn producer(&self, properties: &IndexMap<String, String>) -> Result<Producer, SparkError> {
        self.client(properties)?.producer().map_err(|e| config_error(&e))
    }

    fn network_client(&self, properties: &IndexMap<String, String>) -> Option<NetworkClient> {
        Some(NetworkClient { client: self.client(properties).ok()?, properties: Arc::new(properties.clone()) })
    }
}

const PROTOCOL: &str = "security.protocol";

/// The properties with which the tables of a session log in.
fn login_properties(settings: &Settings) -> impl Iterator<Item = (&str, &String)> {
    settings
        .iter()
        .filter_map(|(key, value)| Some((key.strip_prefix(TOPIC_TABLE_PREFIX)?.strip_prefix("kafka.")?, value)))
        .filter(|(name, _)| *name == PROTOCOL || name.starts_with("sasl.") || name.starts_with("ssl."))
}

fn is_for_msk(properties: &IndexMap<String, String>) -> bool {
    let property = |name: &str| properties.get(name).map(String::as_str);
    msk::is_chosen(property("sasl.mechanism").unwrap_or_default(), property("sasl.login.callback.handler.class"))
}

/// Gives a client that logs in at MSK the variables of its session. As a property they also reach workers.
pub fn add_aws_variables(properties: &mut IndexMap<String, String>, conf: &Conf) {
    if is_for_msk(properties) {
        let variables = andiron_store::aws_variables(conf);
        if !variables.is_empty() {
            properties.insert(msk::JOB_VARIABLES.to_owned(), serde_json::json!(variables).to_string());
        }
    }
}

/// Whether a setting makes Spark get a delegation token, with which its clients then log in.
fn asks_for_token(key: &str) -> bool {
    key.starts_with("spark.kafka.clusters.") && key.ends_with(".auth.bootstrap.servers")
}

/// The connector for a session with these settings. In a job, a client that names no protocol logs in as the tables do.
pub fn for_session(connector: Arc<dyn KafkaConnector>, conf: &Conf) -> Arc<dyn KafkaConnector> {
    Arc::new(SessionConnector { connector, aliases: conf.value(KAFKA_ALIASES).unwrap_or_default(), conf: conf.clone() })
}

struct SessionConnector {
    connector: Arc<dyn KafkaConnector>,
    aliases: String,
    conf: Conf,
}

impl SessionConnector {
    fn address<'a>(&'a self, server: &'a str) -> &'a str {
        // An address may begin with the name of its listener.
        let given = server.trim().rsplit("://").next().unwrap_or(server);
        let mut aliases = self.aliases.split(',').filter_map(|pair| pair.split_once('='));
        aliases.find(|(alias, _)| alias.eq_ignore_ascii_case(given)).map_or(server, |(_, address)| address)
    }

    fn replaced(&self, properties: &IndexMap<String, String>) -> Result<IndexMap<String, String>, SparkError> {
        let mut properties = properties.clone();
        if let Some(servers) = properties.get_mut("bootstrap.servers") {
            *servers = servers.split(',').map(|server| self.address(server)).collect::<Vec<_>>().join(",");
        }
        let settings = self.conf.all();
        if self.conf.job().is_some() && !properties.contains_key(PROTOCOL) {
            for (name, value) in login_properties(&settings) {
                properties.entry(name.to_owned()).or_insert_with(|| value.clone());
            }
        }
        if let Some(key) = settings.keys().find(|key| asks_for_token(key))
            && !properties.contains_key("sasl.jaas.config")
        {
            return Err(SparkError::unsupported(format!(
                "the delegation token of `{key}` (give kafka.sasl.jaas.config)"
            )));
        }
        add_aws_variables(&mut properties, &self.conf);
        Ok(properties)
    }
}

impl KafkaConnector for SessionConnector {
    fn access(&self, properties: &IndexMap<String, String>) -> Result<Arc<dyn KafkaAccess>, SparkError> {
        self.connector.access(&self.replaced(properties)?)
    }

    fn producer(&self, properties: &IndexMap<String, String>) -> Result<Producer, SparkError> {
        self.connector.producer(&self.replaced(properties)?)
    }

    fn network_client(&self, properties: &IndexMap<String, String>) -> Option<NetworkClient> {
        self.connector.network_client(&self.replaced(properties).ok()?)
    }
}

pub fn config_error(error: &andiron_client::ConfigError) -> SparkError {
    SparkError::plain(
        andiron_values::Exception::Spark,
        format!("org.apache.kafka.common.config.ConfigException: {error}"),
    )
}
