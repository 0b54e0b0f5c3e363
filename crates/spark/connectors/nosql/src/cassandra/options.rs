//! The options and session settings of a read or write, and the connection that they describe.

use andiron_security::secret::Secret;
use andiron_security::tls::{Tls, TlsSettings};
use andiron_values::conf::Conf;
use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::{Flag, Integer, Only, Refused};
use andiron_values::{Options, SparkError};
use scylla::client::Compression;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Consistency;

use super::profile;
use crate::destination::failure;
use crate::settings::{Settings as _, with_port};

pub(super) const OPTIONS: &OptionTable = &[
    ("spark.cassandra.auth.conf.factory", Only("com.datastax.spark.connector.cql.DefaultAuthConfFactory")),
    ("spark.cassandra.connection.config.cloud.path", Refused),
    ("spark.cassandra.connection.config.profile.path", Refused),
    ("spark.cassandra.connection.factory", Only("com.datastax.spark.connector.cql.DefaultConnectionFactory")),
    ("spark.cassandra.input.throughputMBPerSec", Refused),
    ("spark.cassandra.sql.pushdown.additionalClasses", Only("")),
    ("spark.cassandra.query.retry.count", Integer(60)),
    ("spark.cassandra.connection.ssl.clientAuth.enabled", Flag(false)),
    ("spark.cassandra.connection.ssl.enabled", Flag(false)),
    ("spark.cassandra.output.ifNotExists", Flag(false)),
    ("spark.cassandra.output.ignoreNulls", Flag(false)),
    ("confirm.truncate", Flag(false)),
    ("pushdown", Flag(true)),
];

/// (a name of version 2 that the original still takes, today's name).
const RENAMED: [(&str, &str); 5] = [
    ("spark.cassandra.connection.local_dc", "spark.cassandra.connection.localDC"),
    ("spark.cassandra.connection.timeout_ms", "spark.cassandra.connection.timeoutMS"),
    ("spark.cassandra.input.fetch.size_in_rows", "spark.cassandra.input.fetch.sizeInRows"),
    ("spark.cassandra.output.throughput_mb_per_sec", "spark.cassandra.output.throughputMBPerSec"),
    ("spark.cassandra.read.timeout_ms", "spark.cassandra.read.timeoutMS"),
];

const CONSISTENCIES: [(&str, Consistency); 11] = [
    ("ANY", Consistency::Any),
    ("ONE", Consistency::One),
    ("TWO", Consistency::Two),
    ("THREE", Consistency::Three),
    ("QUORUM", Consistency::Quorum),
    ("ALL", Consistency::All),
    ("LOCAL_ONE", Consistency::LocalOne),
    ("LOCAL_QUORUM", Consistency::LocalQuorum),
    ("EACH_QUORUM", Consistency::EachQuorum),
    ("SERIAL", Consistency::Serial),
    ("LOCAL_SERIAL", Consistency::LocalSerial),
];

#[derive(Debug, Clone)]
pub(super) struct TableOptions {
    pub(super) keyspace: String,
    pub(super) table: String,
    /// The session's settings, overridden by the options.
    pub(super) settings: Options,
}

impl TableOptions {
    pub(super) fn new(conf: &Conf, options: &Options) -> Result<Self, SparkError> {
        let required = |key: &str| {
            let missing = || {
                let note = "org.apache.spark.sql.cassandra needs the options `keyspace` and `table`; catalogs are not supported.";
                SparkError::illegal_argument(format!("No {key} specified in options of Cassandra Source"))
                    .with_note(note)
            };
            options.get(key).map(str::to_owned).ok_or_else(missing)
        };
        let (keyspace, table) = (required("keyspace")?, required("table")?);

        let (session, cluster) = (conf.all(), options.get("cluster").unwrap_or("default"));
        let scopes = [String::new(), "default/".to_owned(), format!("{cluster}/"), format!("{cluster}:{keyspace}/")];
        let scoped = scopes.iter().flat_map(|scope| {
            session.iter().filter_map(move |(key, value)| Some((key.strip_prefix(scope)?, value.as_str())))
        });
        let settings = Options::new(
            scoped
                .chain(options.iter())
                .map(|(key, value)| (RENAMED.iter().find(|(old, _)| *old == key).map_or(key, |(_, new)| new), value)),
        );
        settings.check("Cassandra", OPTIONS)?;
        Ok(Self { keyspace, table, settings })
    }

    pub(super) fn consistency(&self, key: &str, default: Consistency) -> Result<Consistency, SparkError> {
        self.settings.get(key).map_or(Ok(default), |_| self.settings.choice(key, &CONSISTENCIES))
    }

    /// A negative count means no limit.
    pub(super) fn retries(&self) -> Result<usize, SparkError> {
        Ok(self.settings.typed(OPTIONS).number("spark.cassandra.query.retry.count")?.try_into().unwrap_or(usize::MAX))
    }

    /// Equal for two tables that can share a session.
    pub(super) fn session_key(&self) -> Secret {
        let groups =
            ["spark.cassandra.connection.", "spark.cassandra.auth.", "spark.cassandra.read.", "spark.cassandra.query."];
        let own =
            self.settings.iter().filter(|(key, _)| groups.iter().any(|group| key.to_lowercase().starts_with(group)));
        Secret::new(&format!("{:?}", own.collect::<Vec<_>>()))
    }

    pub(super) async fn connect(&self) -> Result<Session, SparkError> {
        let settings = &self.settings;
        let port = settings.count("spark.cassandra.connection.port", 1)?.unwrap_or(9042);
        let hosts = settings.list("spark.cassandra.connection.host", "localhost");
        let hosts: Vec<_> = hosts.iter().map(|host| with_port(host, port)).collect();
        let compressions = [("NONE", None), ("LZ4", Some(Compression::Lz4)), ("SNAPPY", Some(Compression::Snappy))];
        let request_timeout = settings.timeout("spark.cassandra.read.timeoutMS", 120_000)?;
        let profile = profile::new(request_timeout, self.retries()?);

        let mut builder = SessionBuilder::new()
            .known_nodes(&hosts)
            .connection_timeout(settings.timeout("spark.cassandra.connection.timeoutMS", 5000)?)
            .compression(settings.choice("spark.cassandra.connection.compression", &compressions)?)
            .tls_context(self.tls()?.map(|tls| tls.client_config()))
            .default_execution_profile_handle(profile.into_handle())
            .fetch_schema_metadata(false);
        let login = settings.get("spark.cassandra.auth.username").zip(settings.get("spark.cassandra.auth.password"));
        if let Some((user, password)) = login {
            builder = builder.user(user, password);
        }

        let failed = |reason: String| {
            failure(format!("Failed to open native connection to Cassandra at {{{}}} :: {reason}", hosts.join(", ")))
        };
        let open = async |builder: SessionBuilder| match tokio::time::timeout(request_timeout, builder.build()).await {
            Ok(session) => session.map_err(|error| failed(error.to_string())),
            Err(_) => Err(failed("no response within spark.cassandra.read.timeoutMS".to_owned())),
        };
        if let Some(datacenter) = settings.get("spark.cassandra.connection.localDC") {
            return open(builder.prefer_datacenter(datacenter.to_owned())).await;
        }

        let session = open(builder).await?;
        let cluster = session.get_cluster_state();
        // Otherwise `LOCAL_QUORUM` would mean another datacenter from one statement to the next.
        if cluster.get_nodes_info().windows(2).any(|pair| pair[0].datacenter != pair[1].datacenter) {
            return Err(failed(
                "a cluster with several datacenters needs spark.cassandra.connection.localDC".to_owned(),
            ));
        }
        Ok(session)
    }

    fn tls(&self) -> Result<Option<Tls>, SparkError> {
        if !self.settings.typed(OPTIONS).flag("spark.cassandra.connection.ssl.enabled")? {
            return Ok(None);
        }
        let has_key = self.settings.typed(OPTIONS).flag("spark.cassandra.connection.ssl.clientAuth.enabled")?;
        let tls = TlsSettings::read(|name| match name {
            // Nodes are reached by the addresses that the cluster reports. The original checks no names either.
            "ssl.endpoint.identification.algorithm" => Some(String::new()),
            _ if name.starts_with("ssl.keystore.") && !has_key => None,
            _ => {
                let name = name.replace("location", "path").replace("cipher.suites", "enabledAlgorithms");
                self.settings.get(&format!("spark.cassandra.connection.{name}")).map(str::to_owned)
            }
        });
        tls.and_then(|tls| Tls::new(&tls)).map(Some).map_err(SparkError::illegal_argument)
    }
}
