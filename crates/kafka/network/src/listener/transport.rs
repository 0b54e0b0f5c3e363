//! The two directions of an accepted connection, plain, with TLS or within this process.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use andiron_broker::FramePart;

use super::send;
use crate::limits::{COPY_STEP_BYTES, READ_STEP_BYTES};
use crate::security::ListenerSecurity;

/// Without the buffer rustls would read 4 KiB with each system call.
type TlsStream = tokio_rustls::server::TlsStream<BufReader<TcpStream>>;

pub(super) enum Reader {
    Plain(OwnedReadHalf),
    Tls(ReadHalf<TlsStream>),
    Local(ReadHalf<DuplexStream>),
}

pub(super) enum Writer {
    Plain(OwnedWriteHalf),
    Tls(WriteHalf<TlsStream>),
    Local(WriteHalf<DuplexStream>),
}

/// Runs the TLS handshake if the listener has one. Also returns the user of the client's certificate.
pub(super) async fn open(
    stream: TcpStream,
    security: &ListenerSecurity,
) -> io::Result<(Reader, Writer, Option<String>)> {
    let Some(tls) = &security.tls else {
        let (reader, writer) = stream.into_split();
        return Ok((Reader::Plain(reader), Writer::Plain(writer), None));
    };
    stream.readable().await?;
    let (mut stream, user) = tls.accept(BufReader::with_capacity(READ_STEP_BYTES, stream)).await?;
    stream.get_mut().1.set_buffer_limit(Some(COPY_STEP_BYTES));
    let (reader, writer) = tokio::io::split(stream);
    Ok((Reader::Tls(reader), Writer::Tls(writer), user))
}

impl Reader {
    /// Appends what has arrived; false at the end of the connection. It can be cancelled without a loss. An empty buffer
    /// holds no memory while it waits.
    pub(super) async fn fill(&mut self, buffer: &mut BytesMut) -> bool {
        match self {
            Reader::Plain(stream) => poll_fn(|context| poll_fill(stream, buffer, context)).await,
            Reader::Local(stream) => poll_fn(|context| poll_fill(stream, buffer, context)).await,
            Reader::Tls(stream) => poll_fn(|context| poll_fill(stream, buffer, context)).await,
        }
    }
}

/// Reads until the buffer is full or nothing is left. After a short read, tokio knows that without a system call.
fn poll_fill(stream: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut, context: &mut Context<'_>) -> Poll<bool> {
    let before = buffer.len();
    release_if_empty(buffer);
    if buffer.capacity() == buffer.len() {
        buffer.reserve(READ_STEP_BYTES);
    }

    while buffer.len() < buffer.capacity() {
        let read = pin!(stream.read_buf(buffer)).poll(context);
        match read {
            Poll::Ready(Ok(1..)) => {}
            _ if buffer.len() > before => break,
            _ => {
                release_if_empty(buffer);
                return read.map(|_| false);
            }
        }
    }
    Poll::Ready(true)
}

fn release_if_empty(buffer: &mut BytesMut) {
    if buffer.is_empty() {
        *buffer = BytesMut::new();
    }
}

impl Writer {
    pub(super) async fn send(&mut self, parts: &[FramePart]) -> io::Result<()> {
        match self {
            Writer::Plain(stream) => send::parts(stream, parts).await,
            Writer::Local(stream) => send::buffered(stream, parts).await,
            Writer::Tls(stream) => send::buffered(stream, parts).await,
        }
    }

    /// Tells a TLS client that the end is no truncation.
    pub(super) async fn close(self) {
        if let Writer::Tls(mut stream) = self {
            let _ = stream.shutdown().await;
        }
    }
}
