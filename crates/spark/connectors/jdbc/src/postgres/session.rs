//! The statements of reads and writes. Each runs in a transaction that has the settings and leaves nothing behind.

use std::error::Error as StdError;

use andiron_connector_api::connector::Pending;
use andiron_values::SparkError;
use arrow::array::RecordBatch;
use futures::TryStreamExt as _;
use futures::future::{BoxFuture, try_join3};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{FromSql, Type};
use tokio_postgres::{Error, RowStream, SimpleQueryMessage};

use super::escapes::native_sql;
use super::insert::Inserter;
use super::link::Link;
use super::settings::{Settings, literal};
use super::{Postgres, Text, mapping};
use crate::decode::RowSink;
use crate::driver::{Column, Connection, DriverError, Queries, Target, failure, first_reachable};
use crate::encode::{printed, printer};
use crate::escapes::tokens;
use crate::url::Protocol;

/// The errors of a statement that must be alone in its query, such as VACUUM or the CALL of a procedure that commits.
const NOT_ALONE: [SqlState; 2] = [SqlState::ACTIVE_SQL_TRANSACTION, SqlState::INVALID_TRANSACTION_TERMINATION];

pub(super) struct Session<'d> {
    driver: &'d Postgres,
    link: Link,
    settings: Settings,
    inserter: Option<Inserter>,
    is_in_transaction: bool,
    /// PgBouncer's `pool_mode=statement`.
    is_in_statement_pool: bool,
}

impl<'d> Session<'d> {
    pub fn new(driver: &'d Postgres, link: Link) -> Self {
        let settings = driver.settings.clone();
        Self { driver, link, settings, inserter: None, is_in_transaction: false, is_in_statement_pool: false }
    }

    /// Begins a transaction for statements that Spark runs without one.
    async fn begin_own(&mut self) -> Result<(), SparkError> {
        if self.is_in_transaction || self.is_in_statement_pool {
            return Ok(());
        }
        let Postgres { login, timeout, .. } = self.driver;
        match timeout.wait(self.start("BEGIN")).await? {
            Err(error)
                if error.message().contains("statement pooling")
                    && let Some(settings) = self.settings.for_statement_pool() =>
            {
                // The pool has closed the connection.
                let address = [self.link.address.clone()];
                self.link = first_reachable(&address, login.timeout, |host, port| login.connect(host, port)).await?;
                self.is_in_statement_pool = true;
                timeout.run(self.link.client.batch_execute(&settings)).await
            }
            other => other.map_err(|error| failure(error.message())),
        }
    }

    async fn start(&mut self, begin: &str) -> Result<(), Error> {
        self.link.client.batch_execute(&format!("{begin}; {}", self.settings.for_transaction())).await?;
        self.is_in_transaction = true;
        Ok(())
    }

    /// Runs `sessionInitStatement`, which may have transactions of its own and may change the settings.
    async fn initialize(&mut self, sql: &str) -> Result<(), Error> {
        let (client, before, after) = (&self.link.client, self.settings.for_session(), self.settings.read_and_reset());
        let apart = || async {
            let (before, statement) = (client.batch_execute(&before), client.batch_execute(sql));
            try_join3(before, statement, client.simple_query(&after)).await.map(|(.., responses)| responses)
        };
        // A pool does not pass the connection on within one query, but there a rollback would undo the settings.
        let rolls_back = |word: &str| word.eq_ignore_ascii_case("ROLLBACK") || word.eq_ignore_ascii_case("ABORT");
        let responses = match tokens(sql, Protocol::Postgres).any(rolls_back) {
            true => apart().await?,
            false => match client.simple_query(&format!("{before} {sql}\n; {after}")).await {
                Err(error) if error.code().is_some_and(|code| NOT_ALONE.contains(code)) => apart().await?,
                other => other?,
            },
        };
        if let Some(SimpleQueryMessage::Row(row)) =
            responses.iter().rfind(|response| matches!(response, SimpleQueryMessage::Row(_)))
        {
            self.settings.update(row);
        }
        Ok(())
    }

    async fn receive(&self, rows: RowStream, sink: &mut RowSink) -> Result<(), SparkError> {
        let mut rows = std::pin::pin!(rows);
        while let Some(row) = self.driver.timeout.run(rows.try_next()).await? {
            for index in 0..sink.width() {
                let value: Option<Raw> = row.try_get(index).map_err(|error| failure(error.message()))?;
                sink.append(index, value.map(|value| value.0))?;
            }
            sink.end_row().await?;
        }
        Ok(())
    }
}

impl Connection for Session<'_> {
    fn execute<'a>(&'a mut self, sql: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            // The statements of one query are one transaction.
            let sql = self.settings.for_transaction() + &native_sql(sql)?;
            self.driver.timeout.run(self.link.client.batch_execute(&sql)).await
        })
    }

    fn begin<'a>(&'a mut self, isolation: &'a str) -> Pending<'a, ()> {
        let access = if self.driver.is_read_only { " READ ONLY" } else { "" };
        Box::pin(async move {
            self.driver.timeout.run(self.start(&format!("BEGIN ISOLATION LEVEL {isolation}{access}"))).await
        })
    }

    fn commit(&mut self) -> Pending<'_, ()> {
        self.inserter.iter_mut().for_each(Inserter::close_statement);
        self.is_in_transaction = false;
        Box::pin(self.driver.timeout.run(self.link.commit()))
    }

    fn column_names<'a>(&'a mut self, table: &'a str) -> Pending<'a, Option<Vec<String>>> {
        Box::pin(async move {
            let sql = native_sql(&format!("SELECT * FROM {table}"))?;
            self.begin_own().await?;
            let names = match self.driver.timeout.wait(self.link.prepare(&sql, &[])).await? {
                Ok(query) => Some(query.columns().iter().map(|column| column.name().to_owned()).collect()),
                Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => None,
                Err(error) => return Err(failure(error.message())),
            };
            self.commit().await.map(|()| names)
        })
    }

    fn describe<'a>(&'a mut self, sql: &'a str) -> Pending<'a, Vec<Column>> {
        Box::pin(async move {
            let sql = native_sql(sql)?;
            self.begin_own().await?;
            let columns = self.driver.timeout.run(mapping::describe(self.driver, &mut self.link, &sql)).await?;
            self.commit().await.map(|()| columns)
        })
    }

    fn query<'a>(&'a mut self, queries: Queries<'a>, sink: &'a mut RowSink) -> Pending<'a, ()> {
        Box::pin(async move {
            let (timeout, mut values) = (self.driver.timeout, Vec::new());
            for value in queries.parameters {
                values.push((Text(printed(&printer(value, self.driver.mapping.zone)?, 0)), Type::UNKNOWN));
            }
            if let Some(sql) = queries.init {
                timeout.run(self.initialize(&native_sql(sql)?)).await?;
            }

            for (index, sql) in queries.statements.iter().enumerate() {
                self.begin_own().await?;
                let rows = timeout.run(self.link.client.query_typed_raw(&native_sql(sql)?, values.clone())).await?;
                // `sessionInitStatement` may have begun a transaction with one snapshot for all queries.
                if queries.init.is_some() && index + 1 < queries.statements.len() {
                    self.receive(rows, sink).await?;
                    continue;
                }
                // COMMIT is sent at once, so that the transaction is not idle while the last rows wait to be used.
                let commit = timeout.run(self.link.client.simple_query_raw("COMMIT")).await?;
                self.is_in_transaction = false;
                self.receive(rows, sink).await?;
                timeout.run(commit.try_collect::<Vec<_>>()).await?;
            }
            Ok(())
        })
    }

    fn insert<'a>(&'a mut self, target: &'a Target, batch: &'a RecordBatch) -> Pending<'a, ()> {
        Box::pin(async move {
            let commits = !self.is_in_transaction;
            self.begin_own().await?;
            let Self { driver, link, inserter, .. } = self;
            let inserter = match inserter {
                Some(inserter) => inserter,
                None => inserter.insert(driver.timeout.run(Inserter::new(driver, link, target, batch)).await?),
            };
            inserter.insert(driver, link, target, batch).await?;
            if commits { self.commit().await } else { Ok(()) }
        })
    }

    fn set_comment<'a>(&'a mut self, table: &'a str, comment: &'a str) -> Pending<'a, ()> {
        Box::pin(async move { self.execute(&format!("COMMENT ON TABLE {table} IS {}", literal(comment))).await })
    }

    fn close(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(self.link.close())
    }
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
