//! A table's columns, and the session that reaches it.

use std::fmt::Display;
use std::sync::Arc;

use andiron_security::secret::Secret;
use andiron_values::{Exception, SparkError};
use parking_lot::Mutex;
use scylla::client::session::Session;
use scylla::frame::response::result::ColumnType;
use scylla::statement::prepared::PreparedStatement;

use super::options::TableOptions;
use crate::destination::failure;
use crate::limits::{SESSION_REUSE, SESSIONS_MAX};

/// A login costs the server a tenth of a second, too much for each micro-batch.
static SESSIONS: Mutex<Vec<(Secret, Arc<Session>)>> = Mutex::new(Vec::new());

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    PartitionKey,
    Clustering,
    Regular,
}

#[derive(Debug, Clone)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) cql_type: ColumnType<'static>,
}

pub(super) struct Table {
    pub(super) session: Arc<Session>,
    /// The name with its keyspace, quoted.
    pub(super) cql_name: String,
    /// The primary key in its order, then the others by name.
    pub(super) columns: Vec<Column>,
}

impl Table {
    pub(super) async fn open(options: &TableOptions) -> Result<Self, SparkError> {
        let key = options.session_key();
        let kept = SESSIONS.lock().iter().find(|(own, _)| *own == key).map(|(_, session)| Arc::clone(session));
        if let Some(session) = kept {
            match Self::describe(session, options).await {
                Ok(table) => return Ok(table),
                // The server may have been restarted.
                Err(_) => forget(&key),
            }
        }

        let session = Arc::new(options.connect().await?);
        keep(key, &session);
        Self::describe(session, options).await
    }

    async fn describe(session: Arc<Session>, options: &TableOptions) -> Result<Self, SparkError> {
        let TableOptions { keyspace, table, .. } = options;
        let failed =
            |error: &dyn Display| failure(format!("Failed to read the columns of {keyspace}.{table}: {error}"));
        let query =
            "SELECT kind, position, column_name FROM system_schema.columns WHERE keyspace_name = ? AND table_name = ?";
        let found = session.query_unpaged(query, (keyspace, table)).await.map_err(|error| failed(&error))?;
        let found = found.into_rows_result().map_err(|error| failed(&error))?;

        let mut names = Vec::new();
        for row in found.rows::<(&str, i32, String)>().map_err(|error| failed(&error))? {
            let (kind, position, name) = row.map_err(|error| failed(&error))?;
            let role = match kind {
                "partition_key" => Role::PartitionKey,
                "clustering" => Role::Clustering,
                _ => Role::Regular,
            };
            names.push((role, position, name));
        }
        if names.is_empty() {
            let message = format!("Couldn't find {keyspace}.{table} in Cassandra. The case of both names counts.");
            return Err(SparkError::plain(Exception::Analysis, message));
        }
        names.sort();

        let mut table =
            Self { session, cql_name: format!("{}.{}", quoted(keyspace), quoted(table)), columns: Vec::new() };
        let select = table.prepare(&format!("SELECT * FROM {}", table.cql_name)).await?;
        let specs = select.get_current_result_set_col_specs();
        for (role, _, name) in names {
            let cql_type = specs.get().get_by_name(&name).map(|(_, spec)| spec.typ().clone());
            table.columns.extend(cql_type.map(|cql_type| Column { name, role, cql_type }));
        }
        Ok(table)
    }

    pub(super) async fn prepare(&self, statement: &str) -> Result<PreparedStatement, SparkError> {
        let prepared = self.session.prepare(statement).await;
        prepared.map_err(|error| failure(format!("Failed to prepare statement {statement}: {error}")))
    }

    pub(super) fn columns_of(&self, role: Role) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(move |column| column.role == role)
    }
}

fn keep(key: Secret, session: &Arc<Session>) {
    let mut sessions = SESSIONS.lock();
    if sessions.len() < SESSIONS_MAX {
        sessions.push((key.clone(), Arc::clone(session)));
        tokio::spawn(async move {
            tokio::time::sleep(SESSION_REUSE).await;
            forget(&key);
        });
    }
}

fn forget(key: &Secret) {
    SESSIONS.lock().retain(|(own, _)| own != key);
}

pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
