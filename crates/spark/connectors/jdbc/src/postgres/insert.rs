//! Writes rows by the fastest way that the database cannot tell from Spark's, which is one INSERT for each row.

use andiron_values::{SparkError, types};
use arrow::array::{Array as _, RecordBatch};
use arrow::datatypes::DataType;
use bytes::Bytes;
use futures::stream::FuturesOrdered;
use futures::{SinkExt as _, TryStreamExt as _};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error, Statement};

use super::link::Link;
use super::{Postgres, Text, catalog};
use crate::driver::Target;
use crate::encode::{Printer, printed, printer};

/// The size of a message of COPY. The server parses one while the next is printed.
const COPY_MESSAGE_BYTES: usize = 64 << 10;

#[derive(Clone, Copy)]
enum Method {
    Copy,
    /// INSERTs of many rows, for values that need a cast.
    ManyRows,
    EachRow,
}

pub(super) struct Inserter {
    method: Method,
    /// The parameter types of one row.
    types: Vec<Type>,
    /// The latest statement of this transaction.
    statement: Option<Statement>,
}

impl Inserter {
    pub async fn new(driver: &Postgres, link: &mut Link, target: &Target, batch: &RecordBatch) -> Result<Self, Error> {
        let types = Vec::from_iter(batch.columns().iter().map(|column| match column.data_type() {
            text if types::is_text(text) && driver.has_untyped_strings => Type::UNKNOWN,
            other => parameter_types(other).0,
        }));
        // The server refuses types that cannot be assigned to their columns, which COPY would parse. It also locks the
        // table, so that it gets no rule or trigger during the transaction.
        link.prepare(&insert_statement(target, 1, &types), &types).await?;

        let query = link.prepare(&format!("SELECT {} FROM {}", target.columns, target.table), &[]).await?;
        let method = if catalog::sees_statements(&link.client, query.columns()).await? {
            Method::EachRow
        } else if types.iter().zip(query.columns()).all(|(from, column)| parses_as_cast(from, column.type_())) {
            Method::Copy
        } else {
            Method::ManyRows
        };
        Ok(Self { method, types, statement: None })
    }

    pub async fn insert(
        &mut self,
        driver: &Postgres,
        link: &mut Link,
        target: &Target,
        batch: &RecordBatch,
    ) -> Result<(), SparkError> {
        let printers: Vec<_> =
            batch.columns().iter().map(|column| printer(column, driver.mapping.zone)).collect::<Result<_, _>>()?;
        if let Method::Copy = self.method {
            let statement = driver.timeout.run(self.statement(link, target, 0)).await?;
            return driver.timeout.run(copy(&link.client, &statement, batch, &printers)).await;
        }

        for start in (0..batch.num_rows()).step_by(target.statement_rows) {
            let rows = start..batch.num_rows().min(start + target.statement_rows);
            let statement_rows = if let Method::EachRow = self.method { 1 } else { rows.len() };
            let statement = driver.timeout.run(self.statement(link, target, statement_rows)).await?;
            // The statements are sent in this order, each without waiting for the response to the one before.
            let mut responses = FuturesOrdered::new();
            for first in rows.step_by(statement_rows) {
                let mut values = Vec::with_capacity(statement.params().len());
                for row in first..first + statement_rows {
                    for (column, print) in batch.columns().iter().zip(&printers) {
                        values.push(column.is_valid(row).then(|| Text(printed(print, row))));
                    }
                }
                responses.push_back(link.client.execute_raw(&statement, values));
            }
            while driver.timeout.run(responses.try_next()).await?.is_some() {}
        }
        Ok(())
    }

    pub fn close_statement(&mut self) {
        self.statement = None;
    }

    /// The statement with parameters for this many rows. COPY has none.
    async fn statement(&mut self, link: &mut Link, target: &Target, rows: usize) -> Result<Statement, Error> {
        if let Some(latest) = self.statement.as_ref().filter(|latest| latest.params().len() == rows * self.types.len())
        {
            return Ok(latest.clone());
        }
        let sql = match self.method {
            Method::Copy => format!("COPY {} ({}) FROM STDIN", target.table, target.columns),
            Method::ManyRows | Method::EachRow => insert_statement(target, rows, &self.types),
        };
        let statement = link.prepare(&sql, &vec![&self.types[..]; rows].concat()).await?;
        Ok(self.statement.insert(statement).clone())
    }
}

fn insert_statement(target: &Target, rows: usize, types: &[Type]) -> String {
    target.insert_statement(rows, types.len(), |number| format!("${number}"))
}

/// The types that pgJDBC declares for a value and for an array of such values. The server infers an unknown one.
fn parameter_types(data_type: &DataType) -> (Type, Type) {
    match data_type {
        DataType::Boolean => (Type::BOOL, Type::BOOL_ARRAY),
        DataType::Int8 | DataType::Int16 => (Type::INT4, Type::INT2_ARRAY),
        DataType::Int32 => (Type::INT4, Type::INT4_ARRAY),
        DataType::Int64 => (Type::INT8, Type::INT8_ARRAY),
        DataType::Float32 => (Type::FLOAT4, Type::FLOAT4_ARRAY),
        DataType::Float64 => (Type::FLOAT8, Type::FLOAT8_ARRAY),
        DataType::Decimal128(..) => (Type::NUMERIC, Type::NUMERIC_ARRAY),
        DataType::List(element) => {
            let (_, array) = parameter_types(element.data_type());
            (array.clone(), array)
        }
        text if types::is_text(text) => (Type::VARCHAR, Type::TEXT_ARRAY),
        bytes if types::is_bytes(bytes) => (Type::BYTEA, Type::BYTEA_ARRAY),
        _ => (Type::UNKNOWN, Type::UNKNOWN),
    }
}

/// Whether parsing a value's text as another type equals its cast. A cast of 2.5 to an integer rounds, for example.
fn parses_as_cast(from: &Type, to: &Type) -> bool {
    let is_fractional = matches!(*to, Type::NUMERIC | Type::FLOAT4 | Type::FLOAT8);
    match *from {
        Type::UNKNOWN => true,
        Type::INT4 | Type::INT8 => is_fractional || matches!(*to, Type::INT2 | Type::INT4 | Type::INT8),
        Type::NUMERIC => is_fractional,
        Type::VARCHAR => matches!(*to, Type::TEXT | Type::VARCHAR | Type::BPCHAR),
        _ => from == to,
    }
}

/// Each batch has its own COPY, because the client learns of a refused row only at the end of one.
async fn copy(client: &Client, statement: &Statement, batch: &RecordBatch, printers: &[Printer]) -> Result<(), Error> {
    let columns = batch.columns().iter().zip(printers);
    let columns =
        Vec::from_iter(columns.map(|(column, print)| (column.nulls(), !column.data_type().is_primitive(), print)));
    let mut sink = std::pin::pin!(client.copy_in(statement).await?);
    let mut text = String::new();
    for row in 0..batch.num_rows() {
        for (nulls, may_need_escapes, print) in &columns {
            let start = text.len();
            if nulls.is_some_and(|nulls| nulls.is_null(row)) {
                text.push_str("\\N\t");
                continue;
            }
            print(&mut text, row);
            if *may_need_escapes {
                escape_from(&mut text, start);
            }
            text.push('\t');
        }
        text.pop();
        text.push('\n');

        if text.len() >= COPY_MESSAGE_BYTES || row + 1 == batch.num_rows() {
            sink.send(Bytes::copy_from_slice(text.as_bytes())).await?;
            text.clear();
        }
    }
    sink.finish().await.map(drop)
}

fn escape_from(text: &mut String, start: usize) {
    let is_special = |byte: &u8| matches!(byte, b'\\' | b'\t' | b'\n' | b'\r');
    let Some(first) = text.as_bytes()[start..].iter().position(is_special) else { return };
    for character in text.split_off(start + first).chars() {
        match character {
            '\\' => text.push_str("\\\\"),
            '\t' => text.push_str("\\t"),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            other => text.push(other),
        }
    }
}
