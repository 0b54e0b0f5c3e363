//! Writes rows with COPY where that gives the same result as Spark's INSERT, and else with INSERTs of many rows.

use andiron_values::{SparkError, types};
use arrow::array::{Array as _, RecordBatch};
use arrow::datatypes::DataType;
use bytes::Bytes;
use futures::SinkExt as _;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error, Statement};

use super::{Postgres, Text};
use crate::driver::Target;
use crate::encode::{Printer, printed, printer};

/// The size of a message of COPY. The server parses one while the next is printed.
const COPY_MESSAGE_BYTES: usize = 64 << 10;

/// COPY ignores rules, and refuses views and row security.
const IS_PLAIN_TABLE: &str = "SELECT 1 FROM pg_catalog.pg_class \
    WHERE oid = $1 AND relkind IN ('r', 'p') AND NOT relhasrules AND NOT relrowsecurity";

pub(super) enum Inserter {
    Copy(Statement),
    /// The parameter types of one row, and the latest statement.
    Insert(Vec<Type>, Statement),
}

impl Inserter {
    pub async fn new(driver: &Postgres, client: &Client, target: &Target, batch: &RecordBatch) -> Result<Self, Error> {
        let types = Vec::from_iter(batch.columns().iter().map(|column| match column.data_type() {
            text if types::is_text(text) && driver.has_untyped_strings => Type::UNKNOWN,
            other => parameter_types(other).0,
        }));
        // The server refuses types that cannot be assigned to their columns, which COPY would parse.
        let insert = prepare_insert(client, target, &types, 1).await?;

        let Target { table, columns, .. } = target;
        let query = client.prepare(&format!("SELECT {columns} FROM {table}")).await?;
        let table_id = query.columns().first().and_then(|column| column.table_oid());
        let can_copy = types.iter().zip(query.columns()).all(|(from, column)| parses_as_cast(from, column.type_()))
            && !client.query_typed(IS_PLAIN_TABLE, &[(&table_id, Type::OID)]).await?.is_empty();
        Ok(match can_copy {
            true => Self::Copy(client.prepare(&format!("COPY {table} ({columns}) FROM STDIN")).await?),
            false => Self::Insert(types, insert),
        })
    }

    pub async fn insert(
        &mut self,
        driver: &Postgres,
        client: &Client,
        target: &Target,
        batch: &RecordBatch,
    ) -> Result<(), SparkError> {
        let printers: Vec<_> =
            batch.columns().iter().map(|column| printer(column, driver.mapping.zone)).collect::<Result<_, _>>()?;
        let (types, statement) = match self {
            Self::Copy(statement) => return driver.timeout.run(copy(client, statement, batch, &printers)).await,
            Self::Insert(types, statement) => (types, statement),
        };

        for start in (0..batch.num_rows()).step_by(target.statement_rows) {
            let rows = start..batch.num_rows().min(start + target.statement_rows);
            if statement.params().len() != rows.len() * types.len() {
                *statement = driver.timeout.run(prepare_insert(client, target, types, rows.len())).await?;
            }
            let mut values = Vec::with_capacity(statement.params().len());
            for row in rows {
                let columns = batch.columns().iter().zip(&printers);
                values.extend(columns.map(|(column, print)| column.is_valid(row).then(|| Text(printed(print, row)))));
            }
            driver.timeout.run(client.execute_raw(&*statement, values)).await?;
        }
        Ok(())
    }
}

async fn prepare_insert(client: &Client, target: &Target, types: &[Type], rows: usize) -> Result<Statement, Error> {
    let sql = target.insert_statement(rows, types.len(), |number| format!("${number}"));
    client.prepare_typed(&sql, &vec![types; rows].concat()).await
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
