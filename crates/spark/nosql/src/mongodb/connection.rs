//! A connection to the server that takes writes: finding it, the login, and commands as OP_MSG.

use std::io;
use std::time::{Duration, Instant};

use andiron_protocol::scram::Mechanism;
use andiron_security::scram::Exchange;
use andiron_security::secret::Secret;
use andiron_security::tls::{Tls, TlsFailure};
use andiron_values::SparkError;
use bson::spec::BinarySubtype;
use bson::{Binary, Bson, Document, doc};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::uri::{Uri, with_own_names};
use crate::destination::{excerpt, failure};
use crate::limits::{RESPONSE_BYTES_MAX, RETRY_PAUSE};
use crate::settings::Settings as _;

const OP_MSG: u32 = 2013;

/// The header of a message, its flags, and the kind of its first section.
const PREFIX_BYTES: usize = 21;

/// The servers of a connection string.
pub(super) struct Deployment {
    uri: Uri,
    tls: Option<Tls>,
    is_direct: bool,
    connect_timeout: Duration,
    selection_timeout: Duration,
    socket_timeout: Duration,
}

impl Deployment {
    pub(super) fn new(uri: Uri) -> Result<Self, SparkError> {
        let options = &uri.options;
        Ok(Self {
            tls: uri.tls()?,
            is_direct: options
                .bool("directConnection")?
                .unwrap_or(uri.hosts.len() == 1 && options.get("replicaSet").is_none()),
            connect_timeout: options.timeout("connectTimeoutMS", 10_000)?,
            selection_timeout: Duration::from_millis(
                options.count("serverSelectionTimeoutMS", 0)?.unwrap_or(30_000) as u64
            ),
            socket_timeout: options.timeout("socketTimeoutMS", 0)?,
            uri,
        })
    }

    /// Waits for a primary, a router or a single server, and logs in.
    pub(super) async fn connect(&self) -> Result<Connection, SparkError> {
        let began = Instant::now();
        loop {
            let mut reasons = Vec::new();
            for host in &self.uri.hosts {
                match timeout(self.connect_timeout, self.find_primary(host)).await {
                    Ok(Ok(connection)) => return self.log_in(connection).await,
                    Ok(Err(error)) => reasons.push(error.message().to_owned()),
                    Err(_) => reasons.push(format!("MongoDB at {host}: no response within connectTimeoutMS")),
                }
            }
            if began.elapsed() >= self.selection_timeout {
                return Err(failure(format!(
                    "Timed out while waiting for a server that takes writes. {}",
                    reasons.join("; ")
                )));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn find_primary(&self, host: &str) -> Result<Connection, SparkError> {
        let is_primary = |hello: &Document| hello.get_bool("ismaster").unwrap_or(false);
        let (mut connection, mut hello) = self.open(host).await?;
        if let Some(primary) = hello.get_str("primary").ok().filter(|_| !is_primary(&hello) && !self.is_direct) {
            (connection, hello) = self.open(primary).await?;
        }
        if self.uri.options.get("replicaSet").is_some_and(|name| hello.get_str("setName").ok() != Some(name)) {
            return Err(failed(host, "not a member of the replica set that the connection string names"));
        }
        if is_primary(&hello) { Ok(connection) } else { Err(failed(host, "not primary")) }
    }

    /// Returns the connection and the server's description of itself.
    async fn open(&self, host: &str) -> Result<(Connection, Document), SparkError> {
        let socket = TcpStream::connect(host).await.and_then(|socket| socket.set_nodelay(true).map(|()| socket));
        let socket = socket.map_err(|error| failed(host, error))?;
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name).trim_matches(['[', ']']);
        let stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => match tls.connect(name, socket).await {
                Ok(stream) => Box::new(stream),
                Err(TlsFailure::Refused(reason) | TlsFailure::Ended(reason)) => {
                    return Err(failed(host, with_own_names(&reason)));
                }
            },
            None => Box::new(socket),
        };

        let mut connection = Connection { stream, host: host.to_owned(), timeout: self.socket_timeout };
        let hello = connection.command(doc! {"isMaster": 1, "$db": "admin"}).await?;
        Ok((connection, hello))
    }

    async fn log_in(&self, mut connection: Connection) -> Result<Connection, SparkError> {
        let Some((user, password)) = &self.uri.login else { return Ok(connection) };
        let source = self.uri.options.get("authSource").or(self.uri.database.as_deref()).unwrap_or("admin");
        let refused =
            |reason: &str| failure(format!("Exception authenticating '{user}' of the database '{source}': {reason}"));
        let payload = |bytes| Binary { subtype: BinarySubtype::Generic, bytes };

        let password =
            stringprep::saslprep(password.expose()).map_err(|_| refused("the password has a prohibited character"))?;
        let nonce = uuid::Uuid::new_v4().simple().to_string();
        let mut exchange = Exchange::new(Mechanism::Sha256, user, Secret::new(&password), false, nonce);
        let mut request = doc! {"saslStart": 1, "mechanism": Mechanism::Sha256.name(), "payload": payload(exchange.first_message()), "$db": source};
        // The third, empty step is sent only after the server has proved that it knows the password.
        for _ in 0..2 {
            let reply = connection.command(request).await.map_err(|error| refused(error.message()))?;
            let challenge = reply.get_binary_generic("payload").map_or(&[][..], Vec::as_slice);
            let answer = exchange.answer(challenge).map_err(|reason| refused(&reason))?;
            if answer.is_none() && reply.get_bool("done").unwrap_or(false) {
                return Ok(connection);
            }
            let id = reply.get("conversationId").cloned();
            request = doc! {"saslContinue": 1, "conversationId": id, "payload": payload(answer.unwrap_or_default()), "$db": source};
        }
        connection.command(request).await.map_err(|error| refused(error.message()))?;
        Ok(connection)
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    host: String,
    timeout: Duration,
}

impl Connection {
    /// Runs a command. Any error in the reply fails it.
    pub(super) async fn command(&mut self, command: Document) -> Result<Document, SparkError> {
        let reply = self.send(&command, None).await?;
        self.check(&reply, None).map(|()| reply)
    }

    /// Runs a command. `sequence` is the name of an array of the command, and its encoded documents.
    pub(super) async fn send(
        &mut self,
        command: &Document,
        sequence: Option<(&str, &[u8])>,
    ) -> Result<Document, SparkError> {
        let mut message = vec![0; PREFIX_BYTES];
        message[12..16].copy_from_slice(&OP_MSG.to_le_bytes());
        command.to_writer(&mut message).map_err(failure)?;
        if let Some((name, documents)) = sequence {
            message.push(1);
            message.extend(((4 + name.len() + 1 + documents.len()) as u32).to_le_bytes());
            message.extend(name.bytes().chain([0]));
            message.extend(documents);
        }
        let length = message.len() as u32;
        message[..4].copy_from_slice(&length.to_le_bytes());

        match timeout(self.timeout, self.exchange(&message)).await {
            Ok(reply) => reply.map_err(|error| failed(&self.host, error)),
            Err(_) => Err(failed(&self.host, "no response within socketTimeoutMS")),
        }
    }

    async fn exchange(&mut self, message: &[u8]) -> io::Result<Document> {
        self.stream.write_all(message).await?;
        self.stream.flush().await?;

        let mut prefix = [0; PREFIX_BYTES];
        self.stream.read_exact(&mut prefix).await?;
        let length = u32::from_le_bytes([prefix[0], prefix[1], prefix[2], prefix[3]]) as usize;
        if prefix[12..16] != OP_MSG.to_le_bytes() || !(PREFIX_BYTES..=RESPONSE_BYTES_MAX).contains(&length) {
            return Err(io::Error::other("the response is not of MongoDB's protocol"));
        }
        let mut body = vec![0; length - PREFIX_BYTES];
        self.stream.read_exact(&mut body).await?;
        Document::from_reader(body.as_slice()).map_err(io::Error::other)
    }

    /// Fails with the first error of a reply that does not have the code `ignored`.
    pub(super) fn check(&self, reply: &Document, ignored: Option<i32>) -> Result<(), SparkError> {
        let is_ok = matches!(reply.get("ok"), Some(Bson::Double(1.0) | Bson::Int32(1) | Bson::Int64(1)));
        let of_documents = reply.get_array("writeErrors").into_iter().flatten().filter_map(Bson::as_document);
        let errors =
            (!is_ok).then_some(reply).into_iter().chain(of_documents).chain(reply.get_document("writeConcernError"));
        for error in errors {
            let code = error.get_i32("code").unwrap_or(0);
            if Some(code) != ignored {
                let details = error.get_document("errInfo").map(|details| format!(" {details}")).unwrap_or_default();
                let message = error.get_str("errmsg").unwrap_or_default();
                return Err(failed(&self.host, format!("error {code}: {}{}", excerpt(message), excerpt(&details))));
            }
        }
        Ok(())
    }
}

fn failed(host: &str, reason: impl std::fmt::Display) -> SparkError {
    failure(format!("MongoDB at {host}: {reason}"))
}
