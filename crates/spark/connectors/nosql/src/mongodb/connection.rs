//! A connection to one server: the handshake, the login, and commands as OP_MSG.

use std::io;
use std::time::Duration;

use andiron_protocol::scram::Mechanism;
use andiron_security::scram::Exchange;
use andiron_security::secret::Secret;
use andiron_security::tls::{Tls, TlsFailure};
use andiron_values::SparkError;
use bson::spec::BinarySubtype;
use bson::{Binary, Bson, Document, doc};
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle, set_tcp_keepintvl};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::uri::with_own_names;
use crate::destination::{excerpt, failure};
use crate::limits::{KEEPALIVE_IDLE, KEEPALIVE_INTERVAL, RESPONSE_BYTES_MAX};

const OP_MSG: u32 = 2013;

/// The header of a message, its flags, and the kind of its first section.
const PREFIX_BYTES: usize = 21;

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    timeout: Duration,
    pub(super) host: String,
    /// The server's description of itself.
    pub(super) hello: Document,
    /// Whether a command has got no reply.
    pub(super) is_lost: bool,
}

async fn connect(host: &str) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(host).await?;
    socket.set_nodelay(true)?;
    set_socket_keepalive(&socket, true)?;
    set_tcp_keepidle(&socket, KEEPALIVE_IDLE)?;
    set_tcp_keepintvl(&socket, KEEPALIVE_INTERVAL)?;
    Ok(socket)
}

impl Connection {
    /// `timeout` is for each command.
    pub(super) async fn open(host: &str, tls: Option<&Tls>, timeout: Duration) -> Result<Self, SparkError> {
        let socket = connect(host).await.map_err(|error| failed(host, error))?;
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name).trim_matches(['[', ']']);
        let stream: Box<dyn Stream> = match tls {
            Some(tls) => match tls.connect(name, socket).await {
                Ok(stream) => Box::new(stream),
                Err(TlsFailure::Refused(reason) | TlsFailure::Ended(reason)) => {
                    return Err(failed(host, with_own_names(&reason)));
                }
            },
            None => Box::new(socket),
        };

        let mut connection = Self { stream, timeout, host: host.to_owned(), hello: doc! {}, is_lost: false };
        connection.hello = connection.command(doc! {"isMaster": 1, "$db": "admin"}).await?;
        Ok(connection)
    }

    /// Whether the server is neither a member of a replica set nor a router.
    pub(super) fn is_standalone(&self) -> bool {
        !self.hello.contains_key("setName") && self.hello.get_str("msg").ok() != Some("isdbgrid")
    }

    pub(super) fn has_retryable_writes(&self) -> bool {
        !self.is_standalone() && self.hello.get("logicalSessionTimeoutMinutes").is_some_and(|time| *time != Bson::Null)
    }

    /// `source` is the database that has the user.
    pub(super) async fn log_in(&mut self, user: &str, password: &Secret, source: &str) -> Result<(), SparkError> {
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
            let reply = self.command(request).await.map_err(|error| refused(error.message()))?;
            let challenge = reply.get_binary_generic("payload").map_or(&[][..], Vec::as_slice);
            let answer = exchange.answer(challenge).map_err(|reason| refused(&reason))?;
            if answer.is_none() && reply.get_bool("done").unwrap_or(false) {
                return Ok(());
            }
            let id = reply.get("conversationId").cloned();
            request = doc! {"saslContinue": 1, "conversationId": id, "payload": payload(answer.unwrap_or_default()), "$db": source};
        }
        self.command(request).await.map(drop).map_err(|error| refused(error.message()))
    }

    /// Runs a command. Any error in the reply fails it.
    async fn command(&mut self, command: Document) -> Result<Document, SparkError> {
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

        let reply = timeout(self.timeout, self.exchange(&message)).await;
        let reply = reply.unwrap_or_else(|_| Err(io::Error::other("no response within socketTimeoutMS")));
        self.is_lost = reply.is_err();
        reply.map_err(|error| failed(&self.host, error))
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
        let of_documents = reply.get_array("writeErrors").into_iter().flatten().filter_map(Bson::as_document);
        let errors = (!is_ok(reply))
            .then_some(reply)
            .into_iter()
            .chain(of_documents)
            .chain(reply.get_document("writeConcernError"));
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

pub(super) fn is_ok(reply: &Document) -> bool {
    matches!(reply.get("ok"), Some(Bson::Double(1.0) | Bson::Int32(1) | Bson::Int64(1)))
}

pub(super) fn failed(host: &str, reason: impl std::fmt::Display) -> SparkError {
    failure(format!("MongoDB at {host}: {reason}"))
}
