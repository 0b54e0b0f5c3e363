//! One connection to PostgreSQL: how it is opened and closed, and the named statements that it has on the server.

use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{CancelToken, Client, Config, Error, Statement};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::limits::CLOSE_TIMEOUT;

/// The client library looks up a type that is not built in with named statements, and never closes those.
const TYPE_LOOKUPS: &str = "SELECT string_agg('DEALLOCATE ' || name, '; ') FROM pg_catalog.pg_prepared_statements \
    WHERE name ~ '^s[0-9]+$' AND prepare_time >= now()";

/// How to log in to any of the hosts.
pub(super) struct Login {
    pub config: Config,
    pub tls: MakeRustlsConnect,
    /// The mode of a second attempt, for `sslmode` `prefer` and `allow`.
    pub other_ssl_mode: Option<SslMode>,
    pub timeout: Duration,
}

impl Login {
    pub async fn connect(&self, host: String, port: u16) -> Result<Link, Error> {
        let mut config = self.config.clone();
        config.host(&host).port(port);
        let (client, connection) = match (config.connect(self.tls.clone()).await, self.other_ssl_mode) {
            // TLS is given up only if pg_hba.conf refuses it.
            (Err(first), Some(mode))
                if mode == SslMode::Require || first.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION) =>
            {
                let second = config.ssl_mode(mode).connect(self.tls.clone()).await;
                second
                    .map_err(|second| if second.code() == Some(&SqlState::INVALID_PASSWORD) { second } else { first })?
            }
            (first, _) => first?,
        };
        let cancellation = (client.cancel_token(), self.tls.clone(), self.timeout);
        let socket = Socket { task: Some(tokio::spawn(connection)), cancellation };
        Ok(Link { client, address: (host, port), socket, has_type_lookups: false })
    }
}

pub(super) struct Link {
    pub client: Client,
    pub address: (String, u16),
    socket: Socket,
    has_type_lookups: bool,
}

impl Link {
    /// The statement has a name, so it must be made in a transaction and dropped before [`Link::commit`].
    pub async fn prepare(&mut self, sql: &str, types: &[Type]) -> Result<Statement, Error> {
        let statement = self.client.prepare_typed(sql, types).await?;
        let mut types = statement.params().iter().chain(statement.columns().iter().map(|column| column.type_()));
        self.has_type_lookups |= types.any(|sql_type| Type::from_oid(sql_type.oid()).is_none());
        Ok(statement)
    }

    pub async fn commit(&mut self) -> Result<(), Error> {
        let mut deallocations: Option<String> = None;
        if std::mem::take(&mut self.has_type_lookups) {
            deallocations = self.client.query_typed_one(TYPE_LOOKUPS, &[]).await?.try_get(0)?;
        }
        self.client.batch_execute(&format!("{}; COMMIT", deallocations.unwrap_or_default())).await
    }

    pub async fn close(self) {
        let Self { client, mut socket, .. } = self;
        drop(client);
        if let Some(task) = socket.task.take() {
            finish(task).await;
        }
    }
}

/// Cancels the running statement if it is dropped before the connection is closed.
struct Socket {
    /// Reads and writes the socket. Once the client is dropped and all responses have come, it sends Terminate.
    task: Option<JoinHandle<Result<(), Error>>>,
    cancellation: (CancelToken, MakeRustlsConnect, Duration),
}

impl Drop for Socket {
    fn drop(&mut self) {
        let (Some(task), Ok(runtime)) = (self.task.take(), tokio::runtime::Handle::try_current()) else { return };
        // Only the server that runs the statement knows the token's key. A pool forgets it when the socket is closed.
        let (token, tls, limit) = self.cancellation.clone();
        runtime.spawn(async move { timeout(limit, token.cancel_query(tls)).await });
        runtime.spawn(finish(task));
    }
}

async fn finish(mut task: JoinHandle<Result<(), Error>>) {
    if timeout(CLOSE_TIMEOUT, &mut task).await.is_err() {
        task.abort();
    }
}
