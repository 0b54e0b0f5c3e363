//! The options and session settings of a read or write, and the connection that they describe.

use andiron_security::secret::Secret;
use andiron_security::tls::{Tls, TlsSettings};
use andiron_values::conf::Conf;
use andiron_values::options::{OptionalText, Text};
use andiron_values::{Options, SparkError, option_table};
use scylla::client::Compression;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Consistency;

use super::profile;
use crate::destination::failure;
use crate::settings::{Settings as _, with_port};

option_table! {
    pub(super) mod cassandra {
        "keyspace" as KEYSPACE: Text;
        "table" as TABLE_NAME: Text;
        "cluster" as CLUSTER: Text("default");
        "ttl" as TTL: Text;
        "writetime" as WRITETIME: Text;
        "spark.cassandra.connection.host" as HOST: Text("localhost");
        "spark.cassandra.connection.port" as PORT: Integer(9042);
        "spark.cassandra.connection.localDC" as LOCAL_DC: Text;
        "spark.cassandra.connection.timeoutMS" as CONNECT_TIMEOUT_MS: Integer(5000);
        "spark.cassandra.connection.compression" as COMPRESSION: Text("NONE");
        "spark.cassandra.connection.ssl.*": Honoured;
        "spark.cassandra.auth.username" as AUTH_USERNAME: Text;
        "spark.cassandra.auth.password" as AUTH_PASSWORD: Text;
        "spark.cassandra.read.timeoutMS" as READ_TIMEOUT_MS: Integer(120_000);
        "spark.cassandra.input.consistency.level" as INPUT_CONSISTENCY_LEVEL: Text("LOCAL_ONE");
        "spark.cassandra.input.fetch.sizeInRows" as FETCH_ROWS: Integer(1000);
        "spark.cassandra.output.consistency.level" as OUTPUT_CONSISTENCY_LEVEL: Text("LOCAL_QUORUM");
        "spark.cassandra.output.batch.size.rows" as BATCH_ROWS: Integer;
        "spark.cassandra.output.batch.size.bytes" as BATCH_BYTES: Integer(1024);
        "spark.cassandra.output.concurrent.writes" as OUTPUT_CONCURRENT_WRITES: Integer(5);
        "spark.cassandra.output.throughputMBPerSec" as THROUGHPUT: Text;
        "spark.cassandra.output.ttl" as OUTPUT_TTL: Integer;
        "spark.cassandra.output.timestamp" as OUTPUT_TIMESTAMP: Integer;
        "spark.cassandra.auth.conf.factory": Only("com.datastax.spark.connector.cql.DefaultAuthConfFactory");
        "spark.cassandra.connection.config.cloud.path": Refused;
        "spark.cassandra.connection.config.profile.path": Refused;
        "spark.cassandra.connection.factory": Only("com.datastax.spark.connector.cql.DefaultConnectionFactory");
        "spark.cassandra.input.throughputMBPerSec": Refused;
        "spark.cassandra.sql.pushdown.additionalClasses": Only("");
        "spark.cassandra.query.retry.count" as QUERY_RETRY_COUNT: Integer(60);
        "spark.cassandra.connection.ssl.clientAuth.enabled" as SSL_CLIENT_AUTH_ENABLED: Flag(false);
        "spark.cassandra.connection.ssl.enabled" as SSL_ENABLED: Flag(false);
        "spark.cassandra.output.ifNotExists" as OUTPUT_IF_NOT_EXISTS: Flag(false);
        "spark.cassandra.output.ignoreNulls" as OUTPUT_IGNORE_NULLS: Flag(false);
        "confirm.truncate" as CONFIRM_TRUNCATE: Flag(false);
        "pushdown" as PUSHDOWN: Flag(true);
    }
}

/// The names of version 2 that the original still takes, each with today's name.
const RENAMED: [(&str, &str); 5] = [
    ("spark.cassandra.connection.local_dc", cassandra::LOCAL_DC.key),
    ("spark.cassandra.connection.timeout_ms", cassandra::CONNECT_TIMEOUT_MS.key),
    ("spark.cassandra.input.fetch.size_in_rows", cassandra::FETCH_ROWS.key),
    ("spark.cassandra.output.throughput_mb_per_sec", cassandra::THROUGHPUT.key),
    ("spark.cassandra.read.timeout_ms", cassandra::READ_TIMEOUT_MS.key),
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
        let required = |option: OptionalText| {
            let missing = || {
                let note = "org.apache.spark.sql.cassandra needs the options `keyspace` and `table`; catalogs are not supported.";
                SparkError::illegal_argument(format!("No {option} specified in options of Cassandra Source"))
                    .with_note(note)
            };
            options.value(option).map(str::to_owned).ok_or_else(missing)
        };
        let keyspace = required(cassandra::KEYSPACE)?;
        let table = required(cassandra::TABLE_NAME)?;

        let session = conf.all();
        let cluster = options.value(cassandra::CLUSTER);
        let scopes = [String::new(), "default/".to_owned(), format!("{cluster}/"), format!("{cluster}:{keyspace}/")];
        let scoped = scopes.iter().flat_map(|scope| {
            session.iter().filter_map(move |(key, value)| Some((key.strip_prefix(scope)?, value.as_str())))
        });
        let settings = Options::new(
            scoped
                .chain(options.iter())
                .map(|(key, value)| (RENAMED.iter().find(|(old, _)| *old == key).map_or(key, |(_, new)| new), value)),
        );
        settings.check("Cassandra", cassandra::TABLE)?;
        Ok(Self { keyspace, table, settings })
    }

    pub(super) fn consistency(&self, option: Text) -> Result<Consistency, SparkError> {
        self.settings.choice(option, &CONSISTENCIES)
    }

    /// A negative count means no limit.
    pub(super) fn retries(&self) -> Result<usize, SparkError> {
        Ok(self.settings.value(cassandra::QUERY_RETRY_COUNT)?.try_into().unwrap_or(usize::MAX))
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
        let port = settings.count(cassandra::PORT, 1)?;
        let hosts = settings.list(cassandra::HOST);
        let hosts: Vec<_> = hosts.iter().map(|host| with_port(host, port)).collect();
        let compressions = [("NONE", None), ("LZ4", Some(Compression::Lz4)), ("SNAPPY", Some(Compression::Snappy))];
        let request_timeout = settings.timeout(cassandra::READ_TIMEOUT_MS)?;
        let profile = profile::new(request_timeout, self.retries()?);

        let mut builder = SessionBuilder::new()
            .known_nodes(&hosts)
            .connection_timeout(settings.timeout(cassandra::CONNECT_TIMEOUT_MS)?)
            .compression(settings.choice(cassandra::COMPRESSION, &compressions)?)
            .tls_context(self.tls()?.map(|tls| tls.client_config()))
            .default_execution_profile_handle(profile.into_handle())
            .fetch_schema_metadata(false);
        let login = settings.value(cassandra::AUTH_USERNAME).zip(settings.value(cassandra::AUTH_PASSWORD));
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
        if let Some(datacenter) = settings.value(cassandra::LOCAL_DC) {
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
        if !self.settings.value(cassandra::SSL_ENABLED)? {
            return Ok(None);
        }
        let has_key = self.settings.value(cassandra::SSL_CLIENT_AUTH_ENABLED)?;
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
