//! How an answer leaves the broker: as parts of a frame, at once or later, from whatever thread has the last word.

use std::sync::Arc;

use bytes::Bytes;

use andiron_protocol::frame;
use andiron_storage::DiskFile;

use crate::metrics::requests::RequestTimer;

/// One part of an answer; a file is lent by the disk below.
pub type FramePart = frame::FramePart<Arc<dyn DiskFile>>;

/// The result of a request, as the network layer needs it.
#[derive(Debug)]
pub enum ResponseFrame {
    /// A whole frame, size included.
    Frame(Vec<FramePart>),
    /// Nothing is sent: a Produce with acks=0 that went well.
    Silent,
    /// The connection is to be closed: a Produce with acks=0 that failed, so that its sender learns of it.
    Close,
}

impl ResponseFrame {
    /// An answer of one piece.
    pub fn bytes(frame: Bytes) -> ResponseFrame {
        ResponseFrame::Frame(vec![FramePart::Bytes(frame)])
    }
}

/// The place an answer has to go to. Dropping it without a response closes the connection.
pub struct Reply {
    send: Option<Box<dyn FnOnce(ResponseFrame) + Send>>,
    pub(crate) timer: Option<RequestTimer>,
}

impl Reply {
    /// A place that hands what it gets to `send`.
    pub fn new(send: impl FnOnce(ResponseFrame) + Send + 'static) -> Reply {
        Reply { send: Some(Box::new(send)), timer: None }
    }

    /// Answers.
    pub fn send(mut self, answer: ResponseFrame) {
        if let Some(timer) = self.timer.take() {
            timer.stop();
        }
        if let Some(send) = self.send.take() {
            send(answer);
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
