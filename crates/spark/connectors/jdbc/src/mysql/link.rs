//! One connection to MySQL: how it is closed, and how its statement is cancelled.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, DriverError, Error, Opts};
use tokio::time::timeout;

use crate::limits::{CANCEL_ATTEMPTS_MAX, CLOSE_TIMEOUT, DRAIN_TIMEOUT};

pub(super) struct Link {
    /// None once it is closed.
    conn: Option<Conn>,
    /// A comment at the start of each statement. The id of a connection does not suffice to find the statement, because
    /// another server behind the same address counts the same ids.
    mark: String,
    connect_timeout: Duration,
}

impl Link {
    pub fn new(conn: Conn, connect_timeout: Duration) -> Self {
        let mark = format!("/* andiron {:016x} */ ", RandomState::new().hash_one(conn.id()));
        Self { conn: Some(conn), mark, connect_timeout }
    }

    /// The connection, and the text in which it must get this statement.
    pub fn statement(&mut self, sql: &str) -> Result<(&mut Conn, String), Error> {
        Ok((self.conn.as_mut().ok_or(DriverError::ConnectionClosed)?, format!("{}{sql}", self.mark)))
    }

    pub async fn close(mut self) {
        if let Some(conn) = self.conn.take() {
            // The work is done, so a failure has no consequence.
            let _ = timeout(CLOSE_TIMEOUT, conn.disconnect()).await;
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if let (Some(conn), Ok(runtime)) = (self.conn.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(abandon(conn, std::mem::take(&mut self.mark), self.connect_timeout));
        }
    }
}

async fn abandon(mut conn: Conn, mark: String, connect_timeout: Duration) {
    // The client library gives a connection up if a call is dropped before its first response.
    let (options, id, was_waiting) = (conn.opts().clone(), conn.id(), conn.is_disconnected());
    let mut quit = std::pin::pin!(async move {
        if !was_waiting {
            // This reads the remaining rows, and the error with which a cancelled query ends.
            let _ = conn.ping().await;
        }
        conn.disconnect().await
    });

    let has_quit = timeout(DRAIN_TIMEOUT, &mut quit).await.is_ok();
    if was_waiting || !has_quit {
        let _ = timeout(connect_timeout, cancel(options, id, &mark)).await;
    }
    if !has_quit {
        let _ = timeout(CLOSE_TIMEOUT, quit).await;
    }
}

async fn cancel(options: Opts, id: u32, mark: &str) -> Result<(), Error> {
    let search = format!("SELECT id FROM information_schema.processlist WHERE id = {id} AND info LIKE '{mark}%'");
    for _ in 0..CANCEL_ATTEMPTS_MAX {
        let mut conn = Conn::new(options.clone()).await?;
        let found = match conn.query_first::<mysql_async::Row, _>(search.as_str()).await {
            Ok(Some(_)) => conn.query_drop(format!("KILL QUERY {id}")).await.map(|()| true),
            other => other.map(|_| false),
        };
        conn.disconnect().await?;
        if found? {
            break;
        }
    }
    Ok(())
}
