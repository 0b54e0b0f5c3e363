//! PostgreSQL: pgJDBC's connection properties, and statements on a connection.

mod insert;
mod mapping;
mod tls;

use std::error::Error as StdError;
use std::time::Duration;

use andiron_connectors::connector::Pending;
use andiron_plan::spec::DataType as SparkType;
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::{Only, Refused};
use arrow::array::RecordBatch;
use arrow::datatypes::DataType;
use bytes::BytesMut;
use futures::TryStreamExt as _;
use tokio::task::JoinHandle;
use tokio_postgres::config::{ChannelBinding, TargetSessionAttrs};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{Format, FromSql, IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres::{Client, Config, Error};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::decode::{RowSink, Zones};
use crate::driver::{
    CONNECT_TIMEOUT, Column, Connection, Driver, DriverError, Mapping, Query, Target, Timeout, failure, first_reachable,
};
use crate::encode::{printed, printer};
use crate::url::Url;

/// Properties that name Java classes, or ask for security that is not implemented.
const UNSUPPORTED: &OptionTable = &[
    ("authenticationPluginClassName", Refused),
    ("gssEncMode", Only("disable")),
    ("kerberosServerName", Refused),
    ("service", Refused),
    ("socketFactory", Refused),
    ("sslhostnameverifier", Refused),
    ("sslpassword", Refused),
    ("sslpasswordcallback", Refused),
];

const SERVER_TYPES: [(&str, TargetSessionAttrs); 6] = [
    ("any", TargetSessionAttrs::Any),
    ("primary", TargetSessionAttrs::ReadWrite),
    ("master", TargetSessionAttrs::ReadWrite),
    ("secondary", TargetSessionAttrs::ReadOnly),
    ("preferPrimary", TargetSessionAttrs::Any),
    ("preferSecondary", TargetSessionAttrs::Any),
];

const CHANNEL_BINDINGS: [(&str, ChannelBinding); 3] =
    [("disable", ChannelBinding::Disable), ("prefer", ChannelBinding::Prefer), ("require", ChannelBinding::Require)];

pub(crate) struct Postgres {
    hosts: Vec<(String, u16)>,
    config: Config,
    tls: MakeRustlsConnect,
    /// The first statements of each connection.
    setup: String,
    connect_timeout: Duration,
    timeout: Timeout,
    mapping: Mapping,
    /// `stringtype=unspecified`: the server parses a string as the type of its column.
    has_untyped_strings: bool,
    is_read_only: bool,
}

impl Postgres {
    pub fn new(url: &Url, mapping: Mapping) -> Result<Self, SparkError> {
        let (properties, second) = (&url.properties, Duration::from_secs(1));
        properties.check("PostgreSQL", UNSUPPORTED)?;
        let (ssl_mode, tls) = tls::connector(url)?;
        let mut config = Config::new();
        config
            .ssl_mode(ssl_mode)
            .application_name(properties.get("ApplicationName").unwrap_or("Andiron"))
            .target_session_attrs(url.choice("targetServerType", &SERVER_TYPES)?.unwrap_or(TargetSessionAttrs::Any))
            .channel_binding(url.choice("channelBinding", &CHANNEL_BINDINGS)?.unwrap_or(ChannelBinding::Prefer));
        if let Some(database) = &url.database {
            config.dbname(database);
        }
        if let Some(user) = properties.get("user") {
            config.user(user);
        }
        if let Some(password) = properties.get("password") {
            config.password(password);
        }
        if let Some(options) = properties.get("options") {
            config.options(options);
        }

        let zone = literal(&mapping.zone.id());
        let mut setup =
            format!("SET TimeZone = {zone}; SET DateStyle = ISO; SET extra_float_digits = 3; SET bytea_output = hex");
        if let Some(schemas) = properties.get("currentSchema") {
            setup += &format!("; SELECT set_config('search_path', {}, false)", literal(schemas));
        }
        let connect_timeout = url.duration("loginTimeout", second)?.or(url.duration("connectTimeout", second)?);
        Ok(Self {
            hosts: url.hosts.clone(),
            config,
            tls,
            setup,
            connect_timeout: connect_timeout.unwrap_or(CONNECT_TIMEOUT),
            timeout: Timeout::new(url, second)?,
            mapping,
            has_untyped_strings: url.choice("stringtype", &[("varchar", false), ("unspecified", true)])? == Some(true),
            is_read_only: properties.bool("readOnly")?.unwrap_or(false),
        })
    }

    async fn open(&self, host: String, port: u16) -> Result<Session<'_>, Error> {
        let (client, connection) = self.config.clone().host(host).port(port).connect(self.tls.clone()).await?;
        let session = Session { driver: self, client, task: Some(tokio::spawn(connection)), inserter: None };
        session.client.batch_execute(&self.setup).await?;
        Ok(session)
    }
}

impl Driver for Postgres {
    fn connect(&self) -> Pending<'_, Box<dyn Connection + '_>> {
        let session = first_reachable(&self.hosts, self.connect_timeout, |host, port| self.open(host, port));
        Box::pin(async move { Ok(Box::new(session.await?) as _) })
    }

    fn zones(&self) -> Zones {
        Zones { timestamp: self.mapping.zone, timestamp_ntz: Zone::UTC }
    }

    fn quote(&self, name: &str) -> String {
        format!("\"{}\"", name.replace('"', "\"\""))
    }

    fn placeholder(&self, number: usize, _data_type: &DataType) -> String {
        format!("${number}")
    }

    fn column_type(&self, data_type: &SparkType) -> Option<String> {
        mapping::column_type(data_type, self.mapping)
    }

    fn begin_statement(&self, isolation: &str) -> String {
        format!("BEGIN ISOLATION LEVEL {isolation}{}", if self.is_read_only { " READ ONLY" } else { "" })
    }

    fn truncate_statement(&self, table: &str, cascade: bool) -> String {
        format!("TRUNCATE TABLE ONLY {table}{}", if cascade { " CASCADE" } else { "" })
    }
}

/// A string for the statements that take no parameters. This form does not depend on the server's settings.
fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

struct Session<'d> {
    driver: &'d Postgres,
    client: Client,
    /// Reads and writes the socket. After `close` it is detached, and ends when the client is dropped.
    task: Option<JoinHandle<Result<(), Error>>>,
    inserter: Option<insert::Inserter>,
}

impl Connection for Session<'_> {
    fn execute<'a>(&'a mut self, sql: &'a str) -> Pending<'a, ()> {
        Box::pin(self.driver.timeout.run(self.client.batch_execute(sql)))
    }

    fn column_names<'a>(&'a mut self, table: &'a str) -> Pending<'a, Option<Vec<String>>> {
        Box::pin(async move {
            match self.driver.timeout.wait(self.client.prepare(&format!("SELECT * FROM {table}"))).await? {
                Ok(query) => Ok(Some(query.columns().iter().map(|column| column.name().to_owned()).collect())),
                Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => Ok(None),
                Err(error) => Err(failure(error.message())),
            }
        })
    }

    fn describe<'a>(&'a mut self, sql: &'a str) -> Pending<'a, Vec<Column>> {
        Box::pin(self.driver.timeout.run(mapping::describe(self.driver, &self.client, sql)))
    }

    fn query<'a>(&'a mut self, query: &'a Query, sink: &'a mut RowSink) -> Pending<'a, ()> {
        Box::pin(async move {
            let (timeout, mut parameters) = (self.driver.timeout, Vec::new());
            for value in &query.parameters {
                parameters.push((Text(printed(&printer(value, self.driver.mapping.zone)?, 0)), Type::UNKNOWN));
            }

            let mut rows = std::pin::pin!(timeout.run(self.client.query_typed_raw(&query.sql, parameters)).await?);
            while let Some(row) = timeout.run(rows.try_next()).await? {
                for index in 0..sink.width() {
                    let value: Option<Raw> = row.try_get(index).map_err(|error| failure(error.message()))?;
                    sink.append(index, value.map(|value| value.0))?;
                }
                sink.end_row().await?;
            }
            Ok(())
        })
    }

    fn insert<'a>(&'a mut self, target: &'a Target, batch: &'a RecordBatch) -> Pending<'a, ()> {
        Box::pin(async move {
            let Self { driver, client, inserter, .. } = self;
            let inserter = match inserter {
                Some(inserter) => inserter,
                None => {
                    inserter.insert(driver.timeout.run(insert::Inserter::new(driver, client, target, batch)).await?)
                }
            };
            inserter.insert(driver, client, target, batch).await
        })
    }

    fn set_comment<'a>(&'a mut self, table: &'a str, comment: &'a str) -> Pending<'a, ()> {
        Box::pin(async move { self.execute(&format!("COMMENT ON TABLE {table} IS {}", literal(comment))).await })
    }

    fn close(&mut self) {
        self.task = None;
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        let (Some(task), Ok(runtime)) = (self.task.take(), tokio::runtime::Handle::try_current()) else { return };
        task.abort();
        // A statement that computes or waits for a lock does not notice the closed socket.
        let (token, tls, limit) = (self.client.cancel_token(), self.driver.tls.clone(), self.driver.connect_timeout);
        runtime.spawn(async move { tokio::time::timeout(limit, token.cancel_query(tls)).await });
    }
}

impl DriverError for Error {
    fn message(&self) -> String {
        match (self.as_db_error(), self.source()) {
            (Some(error), _) => {
                let place = error.where_().map(|place| format!("\nWHERE: {place}")).unwrap_or_default();
                format!("{error}{place}\nSQLSTATE: {}", error.code().code())
            }
            (None, Some(cause)) => format!("PostgreSQL: {self}: {cause}"),
            (None, None) => format!("PostgreSQL: {self}"),
        }
    }
}

/// A parameter of any type, in its text form.
#[derive(Debug)]
struct Text(String);

impl ToSql for Text {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn StdError + Sync + Send>> {
        out.extend_from_slice(self.0.as_bytes());
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}

/// The bytes of a selected value.
struct Raw<'a>(&'a [u8]);

impl<'a> FromSql<'a> for Raw<'a> {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn StdError + Sync + Send>> {
        Ok(Self(raw))
    }

    fn accepts(selected: &Type) -> bool {
        matches!(*selected, Type::TEXT | Type::BYTEA)
    }
}
