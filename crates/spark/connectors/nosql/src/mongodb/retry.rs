//! Retryable writes. A command carries a session and a number, by which a replica set applies each of its statements
//! once, however often and to whichever primary it is sent.

use andiron_values::SparkError;
use bson::{Binary, Document, doc, spec::BinarySubtype};
use parking_lot::Mutex;

use super::connection::{Connection, is_ok};
use super::deployment::Deployment;
use crate::limits::{COMMAND_RETRIES_MAX, RETRY_PAUSE};

/// The errors of a server that steps down or shuts down, and of a router that has lost one.
const FAILOVER_CODES: [i32; 12] = [6, 7, 89, 91, 189, 262, 9001, 10_107, 11_600, 11_602, 13_435, 13_436];

/// IllegalOperation, and DocumentDB's refusal of retryable writes.
const UNSUPPORTED_CODES: [i32; 2] = [20, 301];

/// Sessions that no command uses. Servers keep each for half an hour, so new ones for each batch would pile up.
static IDLE: Mutex<Vec<Session>> = Mutex::new(Vec::new());

struct Session {
    id: uuid::Uuid,
    last_number: i64,
}

impl Session {
    fn take() -> Self {
        let idle = IDLE.lock().pop().unwrap_or_else(|| Self { id: uuid::Uuid::new_v4(), last_number: 0 });
        Self { last_number: idle.last_number + 1, ..idle }
    }

    fn numbered(&self, command: &Document) -> Document {
        let id = Binary { subtype: BinarySubtype::Uuid, bytes: self.id.into_bytes().into() };
        let mut command = command.clone();
        command.extend(doc! {"lsid": {"id": id}, "txnNumber": self.last_number});
        command
    }
}

/// The commands of one partition, which share a connection until it fails.
pub(super) struct Commands<'a> {
    deployment: &'a Deployment,
    connection: Option<Connection>,
    may_retry: bool,
}

impl<'a> Commands<'a> {
    pub(super) fn new(deployment: &'a Deployment, may_retry: bool) -> Self {
        Self { deployment, connection: None, may_retry }
    }

    /// Runs an `insert` or `update`. An error in the last reply fails it, unless it has the code `ignored`.
    pub(super) async fn write(
        &mut self,
        command: &Document,
        statements: (&str, &[u8]),
        ignored: Option<i32>,
    ) -> Result<(), SparkError> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.deployment.connect().await?,
        };
        let mut reply = None;
        if self.may_retry && connection.has_retryable_writes() {
            reply = self.send_numbered(&mut connection, command, statements).await?;
            self.may_retry = reply.is_some();
        }
        let reply = match reply {
            Some(reply) => reply,
            None => self.deployment.send(&mut connection, command, Some(statements)).await?,
        };
        self.connection.insert(connection).check(&reply, ignored)
    }

    /// Returns none if the server takes no numbered commands, and has written nothing.
    async fn send_numbered(
        &mut self,
        connection: &mut Connection,
        command: &Document,
        statements: (&str, &[u8]),
    ) -> Result<Option<Document>, SparkError> {
        let session = Session::take();
        let (command, mut retries) = (session.numbered(command), 0);
        loop {
            let reply = self.deployment.send(connection, &command, Some(statements)).await;
            if retries == COMMAND_RETRIES_MAX || reply.as_ref().is_ok_and(|reply| !is_failover(reply)) {
                // After a retry, an earlier attempt may still hold the session.
                IDLE.lock().extend((retries == 0).then_some(session));
                return reply.map(|reply| (retries > 0 || !is_unsupported(&reply)).then_some(reply));
            }
            if retries > 0 {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            let next = self.deployment.connect().await?;
            if !next.has_retryable_writes() {
                return reply.map(Some);
            }
            (*connection, retries) = (next, retries + 1);
        }
    }
}

fn is_failover(reply: &Document) -> bool {
    let mut labels = reply.get_array("errorLabels").into_iter().flatten();
    let mut errors = std::iter::once(reply).chain(reply.get_document("writeConcernError"));
    labels.any(|label| label.as_str() == Some("RetryableWriteError"))
        || errors.any(|error| error.get_i32("code").is_ok_and(|code| FAILOVER_CODES.contains(&code)))
}

/// Some services describe themselves as a replica set, and refuse numbered commands all the same.
fn is_unsupported(reply: &Document) -> bool {
    let message = reply.get_str("errmsg").unwrap_or_default().to_lowercase();
    let has_code = reply.get_i32("code").is_ok_and(|code| UNSUPPORTED_CODES.contains(&code));
    !is_ok(reply) && (has_code || message.contains("retryable write"))
}
