//! Sends requests over the [`Network`], each in a version that its receiver has.

use std::sync::{Arc, Weak};

use bytes::Bytes;

use andiron_protocol::kafka::protocol::{Request, StrBytes};
use andiron_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::versions::PeerVersions;
use super::{Endpoint, Network, NetworkError, decode_response, encode_request};
use crate::scheduler::Scheduler;

/// Receives the outcome of a request, and the time. It is never called from within the call that sends the request, and
/// not at all once the node has stopped.
type Completion<T> = Box<dyn FnOnce(&Peers, Result<T, NetworkError>, i64) + Send>;

/// A node's client for the other nodes.
pub struct Peers {
    me: Weak<Peers>,
    client_id: StrBytes,
    scheduler: Arc<Scheduler>,
    pub network: Arc<dyn Network>,
    pub versions: PeerVersions,
}

impl Peers {
    pub(crate) fn new(node_id: i32, network: Arc<dyn Network>, scheduler: Arc<Scheduler>) -> Arc<Peers> {
        let client_id = StrBytes::from_string(format!("node-{node_id}"));
        Arc::new_cyclic(|me| Peers { me: me.clone(), client_id, scheduler, network, versions: PeerVersions::default() })
    }

    /// Sends a request in the newest version up to `newest` that the peer has.
    pub(crate) fn send<R: Request + Clone + Send + 'static>(
        &self,
        to: &Endpoint,
        newest: i16,
        request: &R,
        timeout_ms: i64,
        done: Completion<R::Response>,
    ) {
        if let Some(version) = self.versions.choose(to, R::KEY, newest) {
            return self.send_exactly(to, version, request, timeout_ms, done);
        }

        let (peer, request) = (to.clone(), request.clone());
        let negotiated: Completion<i16> = Box::new(move |peers, version, now| match version {
            Ok(version) => peers.send_exactly(&peer, version, &request, timeout_ms, done),
            Err(error) => done(peers, Err(error), now),
        });
        self.negotiate(to, (R::KEY, newest), timeout_ms, negotiated);
    }

    /// Asks a peer for its versions. `done` gets the one to send.
    pub fn negotiate(&self, to: &Endpoint, (key, newest): (i16, i16), timeout_ms: i64, done: Completion<i16>) {
        let peer = to.clone();
        let received: Completion<ApiVersionsResponse> = Box::new(move |peers, response, now| {
            done(peers, response.and_then(|response| peers.versions.learn(&peer, response.api_keys, key, newest)), now);
        });
        self.send_exactly(to, 0, &ApiVersionsRequest::default(), timeout_ms, received);
    }

    fn send_exactly<R: Request + 'static>(
        &self,
        to: &Endpoint,
        version: i16,
        request: &R,
        timeout_ms: i64,
        done: Completion<R::Response>,
    ) {
        let frame = encode_request(self.client_id.clone(), version, request);
        let (peer, is_sent) = (to.clone(), frame.is_ok());
        let received: Completion<Bytes> = Box::new(move |peers, frame, now| {
            let response = frame.and_then(|frame| decode_response::<R>(version, frame));
            if is_sent && response.is_err() {
                peers.versions.forget(&peer);
            }
            done(peers, response, now);
        });
        self.send_frame(to, (R::KEY, version), frame, timeout_ms, received);
    }

    fn send_frame(
        &self,
        to: &Endpoint,
        (api, version): (i16, i16),
        frame: Result<Bytes, NetworkError>,
        timeout_ms: i64,
        done: Completion<Bytes>,
    ) {
        let peers = self.me.clone();
        let complete = move |response, now| {
            if let Some(peers) = peers.upgrade().filter(|peers| peers.scheduler.is_running()) {
                peers.scheduler.advance_clock(now);
                done(&peers, response, now);
            }
        };

        match frame {
            Ok(frame) => self.network.send(to, frame, timeout_ms, Box::new(complete)),
            Err(error) => {
                tracing::error!(api, version, %error, "failed to encode a request");
                self.scheduler.schedule(self.scheduler.now(), Box::new(move |now| complete(Err(error), now)));
            }
        }
    }
}
