//! What is between the clients and the node: request frames in, answer frames out, and the connections that a crash cuts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use andiron_broker::{ListenerType, Node, Reply, ResponseFrame, Session};
use andiron_protocol::kafka::protocol::Request;
pub(crate) use andiron_simulator::wire::{text, topic};
use andiron_simulator::{Random, SimDisk, wire};
use bytes::Bytes;

use super::truth::PARTITIONS;

/// A request that was sent and not answered.
#[derive(Clone, Copy, Debug)]
struct InFlightRequest {
    client: usize,
    what: u64,
    read: [i64; PARTITIONS],
}

/// An answer for a client: which of its requests it is to, and what stands behind the frame's size.
pub(crate) struct ClientResponse {
    pub(crate) client: usize,
    pub(crate) what: u64,
    /// Up to where partitions had been read when the request was sent.
    pub(crate) read: [i64; PARTITIONS],
    pub(crate) frame: Bytes,
}

/// The connections to a node that runs.
pub(crate) struct Wire {
    pub(crate) node: Arc<Node>,
    pub(crate) disk: SimDisk,
    pub(crate) now: i64,
    pub(crate) draw: Random,
    /// Up to where partitions have been read.
    pub(crate) read: [i64; PARTITIONS],
    session: Session,
    correlation: i32,
    sent: BTreeMap<i32, InFlightRequest>,
    answers: Arc<Mutex<Vec<(i32, ResponseFrame)>>>,
}

impl Wire {
    pub(crate) fn new(node: Arc<Node>, disk: SimDisk, now: i64, draw: Random) -> Wire {
        let session = Session::new(([127, 0, 0, 1], 50_000).into(), "PLAINTEXT", ListenerType::Broker);
        let (sent, answers) = (BTreeMap::new(), Arc::default());
        Wire { node, disk, now, draw, read: [0; PARTITIONS], session, correlation: 0, sent, answers }
    }

    /// Another node stands where this one stood; whatever was on its way is lost.
    pub(crate) fn reconnect(&mut self, node: Arc<Node>, disk: SimDisk) {
        self.sent.clear();
        self.answers = Arc::default();
        std::mem::replace(&mut self.node, node).discard();
        let old = std::mem::replace(&mut self.disk, disk);
        assert!(!old.is_in_use(), "a stopped node is not freed");
    }

    fn frame<R: Request>(&mut self, version: i16, request: &R) -> Bytes {
        self.correlation += 1;
        wire::encode("sim", self.correlation, version, request).unwrap()
    }

    fn hand_over(&mut self, frame: Bytes) {
        let (correlation, answers, disk) = (self.correlation, Arc::clone(&self.answers), self.disk.clone());
        let reply = Reply::new(move |answer| {
            // Responses after the power loss are dropped.
            if !disk.crashed() {
                answers.lock().unwrap().push((correlation, answer));
            }
        });
        self.node.handle(&self.session, frame, self.now, reply).unwrap();
    }

    /// Sends a client's request; `what` comes back with the answer.
    pub(crate) fn send<R: Request>(&mut self, client: usize, what: u64, version: i16, request: &R) {
        let frame = self.frame(version, request);
        self.sent.insert(self.correlation, InFlightRequest { client, what, read: self.read });
        self.hand_over(frame);
    }

    /// Asks what needs no waiting; none when it has to wait.
    pub(crate) fn ask<R: Request>(&mut self, version: i16, request: &R) -> Option<R::Response> {
        let frame = self.frame(version, request);
        self.hand_over(frame);
        let mut answers = self.answers.lock().unwrap();
        let at = answers.iter().position(|(correlation, _)| *correlation == self.correlation)?;
        let (_, answer) = answers.remove(at);
        Some(decode::<R>(version, &wire::flatten(answer)?))
    }

    /// What was answered since it was asked last.
    pub(crate) fn arrived(&mut self) -> Vec<ClientResponse> {
        let answers = std::mem::take(&mut *self.answers.lock().unwrap());
        let known = answers.into_iter().filter_map(|(correlation, answer)| {
            let InFlightRequest { client, what, read } = self.sent.remove(&correlation)?;
            Some(ClientResponse { client, what, read, frame: wire::flatten(answer)? })
        });
        known.collect()
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        wire::discard(&self.node);
    }
}

/// Decodes the response to a request of this kind.
pub(crate) fn decode<R: Request>(version: i16, frame: &Bytes) -> R::Response {
    wire::decode::<R>(version, frame.clone()).unwrap()
}
