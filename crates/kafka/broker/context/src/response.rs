//! Responses: the parts of a frame, and the callback that sends them from the thread that completes the request.

use std::sync::Arc;

use bytes::Bytes;

use andiron_protocol::ErrorCode;
use andiron_protocol::frame::fetch::FetchResponseData;
use andiron_protocol::frame::{self, FrameError};
use andiron_protocol::kafka::protocol::{Encodable, HeaderVersion};
use andiron_storage::DiskFile;

use crate::metrics::RequestTimer;

/// One part of a response frame: bytes, or a range of a log file.
pub type FramePart = frame::FramePart<Arc<dyn DiskFile>>;

/// The result of a request, as the network layer needs it.
#[derive(Debug)]
pub enum ResponseFrame {
    /// A whole frame, size included.
    Frame(Vec<FramePart>),
    /// Nothing is sent: a Produce with acks=0 has succeeded.
    Silent,
    /// The connection is to be closed: a Produce with acks=0 that failed, so that its sender learns of it.
    Close,
}

impl ResponseFrame {
    /// A message with its size before it. Without one the connection is closed.
    pub fn sized(message: Option<Vec<u8>>) -> ResponseFrame {
        let sized = |message: Vec<u8>| [&(message.len() as u32).to_be_bytes()[..], &message].concat();
        message.map_or(ResponseFrame::Close, |message| ResponseFrame::bytes(sized(message).into()))
    }

    /// A frame that is one buffer.
    pub fn bytes(frame: Bytes) -> ResponseFrame {
        ResponseFrame::Frame(vec![FramePart::Bytes(frame)])
    }
}

/// Receives the response to one request. Dropping it without a response closes the connection.
pub struct Reply {
    send: Option<Box<dyn FnOnce(ResponseFrame) + Send>>,
    pub timer: Option<RequestTimer>,
}

impl Reply {
    /// A reply that passes the response to `send`.
    pub fn new(send: impl FnOnce(ResponseFrame) + Send + 'static) -> Reply {
        Reply { send: Some(Box::new(send)), timer: None }
    }

    /// Sends the response.
    pub fn send(mut self, response: ResponseFrame) {
        if let Some(timer) = self.timer.take() {
            timer.stop();
        }
        if let Some(send) = self.send.take() {
            send(response);
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if let Some(send) = self.send.take() {
            send(ResponseFrame::Close);
        }
    }
}

impl std::fmt::Debug for Reply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Reply")
    }
}

/// The callback that receives a response.
pub type Waiter<A> = Box<dyn FnOnce(Result<A, ErrorCode>) + Send>;

/// Sends the response to one request, with its correlation id and API version.
#[derive(Debug)]
pub struct Responder {
    pub correlation_id: i32,
    pub version: i16,
    /// How long (ms) the client must wait before its next request.
    pub throttle_ms: i32,
    pub reply: Reply,
}

impl Responder {
    /// Encodes and sends the response.
    pub fn send<A: Encodable + HeaderVersion>(self, response: &A) {
        let encoded = frame::encode(self.correlation_id, self.version, response);
        self.send_encoded(encoded, std::any::type_name::<A>());
    }

    fn send_encoded(self, encoded: Result<Bytes, FrameError>, answer: &str) {
        match encoded {
            Ok(bytes) => self.reply.send(ResponseFrame::bytes(bytes)),
            Err(error) => {
                tracing::error!(version = self.version, %error, answer, "failed to encode a response");
                self.reply.send(ResponseFrame::Close);
            }
        }
    }

    /// Sends a Fetch response without partitions.
    pub fn send_empty_fetch(self, error: ErrorCode, session_id: i32) {
        let Responder { correlation_id, version, throttle_ms, reply } = self;
        let (topics, node_endpoints) = (Vec::new(), Vec::new());
        let response = FetchResponseData { throttle_time_ms: throttle_ms, error, session_id, topics, node_endpoints };
        reply.send(ResponseFrame::Frame(frame::fetch::encode(correlation_id, version, response)));
    }
}
