//! MySQL and MariaDB: statements on a connection.

mod mapping;
mod properties;

use std::time::Duration;

use andiron_connectors::connector::Pending;
use andiron_plan::spec::DataType as SparkType;
use andiron_values::datetime::Zone;
use andiron_values::{SparkError, types};
use arrow::array::{Array as _, ArrayRef, AsArray as _, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int64Type, TimestampMicrosecondType};
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Error, OptsBuilder, Value};

use self::mapping::ColumnRules;
use crate::decode::{RowSink, Zones};
use crate::driver::{Column, Connection, Driver, DriverError, Query, Target, Timeout, failure, first_reachable};
use crate::encode::{self, Printer, printed, printer};

/// An INSERT ends at this size, well below the smallest usual `max_allowed_packet` of 4 MiB.
const STATEMENT_BYTES: usize = 1 << 20;

const ER_NO_SUCH_TABLE: u16 = 1146;

pub(crate) struct MySql {
    hosts: Vec<(String, u16)>,
    options: OptsBuilder,
    /// `sslMode=PREFERRED`: a server without TLS is used without it.
    allows_plaintext: bool,
    connect_timeout: Duration,
    timeout: Timeout,
    rules: ColumnRules,
}

impl MySql {
    async fn open(&self, host: String, port: u16) -> Result<Conn, Error> {
        let options = self.options.clone().ip_or_hostname(host).tcp_port(port);
        match Conn::new(options.clone()).await {
            Err(Error::Driver(mysql_async::DriverError::NoClientSslFlagFromServer)) if self.allows_plaintext => {
                Conn::new(options.ssl_opts(None)).await
            }
            other => other,
        }
    }
}

impl Driver for MySql {
    fn connect(&self) -> Pending<'_, Box<dyn Connection + '_>> {
        let conn = first_reachable(&self.hosts, self.connect_timeout, |host, port| self.open(host, port));
        Box::pin(async move { Ok(Box::new(Session { driver: self, conn: conn.await?, is_closed: false }) as _) })
    }

    /// Spark gives Connector/J a TIMESTAMP_NTZ as an instant in UTC, so both types are shifted.
    fn zones(&self) -> Zones {
        Zones { timestamp: self.rules.mapping.zone, timestamp_ntz: self.rules.mapping.zone }
    }

    fn quote(&self, name: &str) -> String {
        quote(name)
    }

    fn placeholder(&self, _number: usize, data_type: &DataType) -> String {
        match data_type {
            // The server would compare a decimal and a string as doubles.
            DataType::Decimal128(_, scale) => format!("CAST(? AS DECIMAL(65, {scale}))"),
            _ => "?".to_owned(),
        }
    }

    fn column_type(&self, data_type: &SparkType) -> Option<String> {
        mapping::column_type(data_type, self.rules.mapping)
    }

    fn begin_statement(&self, isolation: &str) -> String {
        format!("SET TRANSACTION ISOLATION LEVEL {isolation}; START TRANSACTION")
    }

    fn truncate_statement(&self, table: &str, _cascade: bool) -> String {
        format!("TRUNCATE TABLE {table}")
    }
}

fn quote(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

struct Session<'d> {
    driver: &'d MySql,
    conn: Conn,
    is_closed: bool,
}

impl Connection for Session<'_> {
    fn execute<'a>(&'a mut self, sql: &'a str) -> Pending<'a, ()> {
        Box::pin(self.driver.timeout.run(self.conn.query_drop(sql)))
    }

    fn column_names<'a>(&'a mut self, table: &'a str) -> Pending<'a, Option<Vec<String>>> {
        Box::pin(async move {
            match self.driver.timeout.wait(self.conn.prep(format!("SELECT * FROM {table}"))).await? {
                Ok(query) => Ok(Some(query.columns().iter().map(|column| column.name_str().into_owned()).collect())),
                Err(Error::Server(error)) if error.code == ER_NO_SUCH_TABLE => Ok(None),
                Err(error) => Err(failure(error.message())),
            }
        })
    }

    fn describe<'a>(&'a mut self, sql: &'a str) -> Pending<'a, Vec<Column>> {
        Box::pin(async move {
            let query = self.driver.timeout.run(self.conn.prep(sql)).await?;
            Ok(query.columns().iter().map(|column| self.driver.rules.column(column)).collect())
        })
    }

    fn query<'a>(&'a mut self, query: &'a Query, sink: &'a mut RowSink) -> Pending<'a, ()> {
        Box::pin(async move {
            let (timeout, mut parameters) = (self.driver.timeout, Vec::new());
            for value in &query.parameters {
                parameters.extend(values(value, self.driver.rules.mapping.zone)?);
            }

            let mut rows = timeout.run(self.conn.exec_iter(query.sql.as_str(), parameters)).await?;
            while let Some(row) = timeout.run(rows.next()).await? {
                for index in 0..sink.width() {
                    match row.as_ref(index) {
                        Some(Value::Bytes(bytes)) => sink.append(index, Some(bytes))?,
                        Some(Value::NULL) => sink.append(index, None)?,
                        _ => return Err(failure("The type of a column has changed since the table was opened.")),
                    }
                }
                sink.end_row().await?;
            }
            Ok(())
        })
    }

    fn insert<'a>(&'a mut self, target: &'a Target, batch: &'a RecordBatch) -> Pending<'a, ()> {
        Box::pin(async move {
            let mut columns = Vec::new();
            for column in batch.columns() {
                columns.push(values(column, self.driver.rules.mapping.zone)?.into_iter());
            }

            let (mut parameters, mut bytes) = (Vec::new(), 0);
            for row in 1..=batch.num_rows() {
                for value in columns.iter_mut().filter_map(Iterator::next) {
                    bytes += value.bin_len() as usize;
                    parameters.push(value);
                }
                let rows = parameters.len() / columns.len();
                if rows == target.statement_rows || bytes >= STATEMENT_BYTES || row == batch.num_rows() {
                    let sql = target.insert_statement(rows, columns.len(), |_| "?".to_owned());
                    self.driver.timeout.run(self.conn.exec_drop(sql, std::mem::take(&mut parameters))).await?;
                    bytes = 0;
                }
            }
            Ok(())
        })
    }

    fn set_comment<'a>(&'a mut self, table: &'a str, comment: &'a str) -> Pending<'a, ()> {
        // ALTER TABLE takes no parameters. A doubled quote is safe whether or not the server has backslash escapes.
        let sql = format!("ALTER TABLE {table} COMMENT = '{}'", comment.replace('\\', "\\\\").replace('\'', "''"));
        Box::pin(async move { self.execute(&sql).await })
    }

    fn close(&mut self) {
        self.is_closed = true;
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        let (false, Ok(runtime)) = (self.is_closed, tokio::runtime::Handle::try_current()) else { return };
        // The client library would wait for the statement, and read all its remaining rows.
        let (options, id) = (self.conn.opts().clone(), self.conn.id());
        let kill = async move { Conn::new(options).await?.query_drop(format!("KILL QUERY {id}")).await };
        runtime.spawn(tokio::time::timeout(self.driver.connect_timeout, kill));
    }
}

impl DriverError for Error {
    fn message(&self) -> String {
        match self {
            Error::Server(error) => format!("{}\nError {}, SQLSTATE: {}", error.message, error.code, error.state),
            other => format!("MySQL: {other}"),
        }
    }
}

/// Converts a column to parameters. Fractions are sent as text, so that they round like the literals of Connector/J.
fn values(column: &ArrayRef, zone: Zone) -> Result<Vec<Value>, SparkError> {
    let data_type = column.data_type();
    if data_type.is_integer() || *data_type == DataType::Boolean {
        return Ok(cast(column, &DataType::Int64)?.as_primitive::<Int64Type>().iter().map(Value::from).collect());
    }
    if types::is_bytes(data_type) {
        return Ok(cast(column, &DataType::BinaryView)?.as_binary_view().iter().map(Value::from).collect());
    }

    let print: Printer = match column.as_primitive_opt::<TimestampMicrosecondType>().cloned() {
        Some(instants) => {
            Box::new(move |out: &mut String, row| encode::timestamp(out, zone.to_local(instants.value(row)), None))
        }
        _ => printer(column, zone)?,
    };
    if data_type.is_floating() {
        let numbers = cast(column, &DataType::Float64)?;
        if let Some(row) =
            numbers.as_primitive::<Float64Type>().iter().position(|value| !value.is_none_or(f64::is_finite))
        {
            return Err(failure(format!(
                "'{}' is not a valid numeric or approximate numeric value",
                printed(&print, row)
            )));
        }
    }
    Ok((0..column.len()).map(|row| column.is_valid(row).then(|| printed(&print, row)).into()).collect())
}
