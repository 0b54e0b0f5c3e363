//! A controller (node 0) and three brokers in one thread, with the test's clock and a network without delay.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use andiron_broker::config::BrokerConfig;
use andiron_broker::{
    Endpoint, Environment, ListenerType, Network, NetworkError, Node, NodeStatus, RealDisk, Reply, ResponseCallback,
    ResponseFrame, Session,
};
use andiron_protocol::api;
use andiron_protocol::kafka::protocol::{Encodable as _, Request};
use andiron_protocol::messages::api_versions_response::ApiVersion;
use andiron_protocol::messages::{ApiKey, ApiVersionsResponse};
use andiron_storage::Disk;
use bytes::{Bytes, BytesMut};

use crate::node::{START, decode, frame_bytes, send_to};

const STEP_MS: i64 = 10;
const PORT: i32 = 20_000;

enum Message {
    Request { from: i32, to: i32, frame: Bytes, done: ResponseCallback },
    Response { frame: ResponseFrame, done: ResponseCallback },
}

struct Link(i32, Sender<Message>);

impl Network for Link {
    fn send(&self, to: &Endpoint, frame: Bytes, _timeout_ms: i64, done: ResponseCallback) {
        let _ = self.1.send(Message::Request { from: self.0, to: i32::from(to.port) - PORT, frame, done });
    }
}

pub(crate) struct Brokers {
    pub(crate) nodes: BTreeMap<i32, Arc<Node>>,
    pub(crate) now: i64,
    /// Brokers whose requests to other brokers fail.
    pub(crate) isolated: BTreeSet<i32>,
    /// Brokers whose requests to the controller fail.
    pub(crate) without_controller: BTreeSet<i32>,
    /// Nodes whose syncs of logs do not end.
    pub(crate) without_sync: BTreeSet<i32>,
    /// The node that gets the requests that are meant for another.
    pub(crate) misrouted: BTreeMap<i32, i32>,
    /// Of the nodes that start with empty directories.
    pub(crate) cluster_id: &'static str,
    /// An API whose requests between nodes fail.
    pub(crate) failing_api: Option<ApiKey>,
    /// An API of which the nodes appear to each other to have no version above this one.
    pub(crate) newest_version: Option<(ApiKey, i16)>,
    /// Nodes that start on another disk than the real one.
    pub(crate) disks: BTreeMap<i32, Arc<dyn Disk>>,
    /// The last request of each API that a node has received from another.
    pub(crate) last_requests: RefCell<BTreeMap<i16, Bytes>>,
    /// Of the nodes that start.
    pub(crate) settings: String,
    messages: (Sender<Message>, Receiver<Message>),
    folder: tempfile::TempDir,
}

fn session(node: i32) -> Session {
    let (name, kind) =
        if node == 0 { ("CONTROLLER", ListenerType::Controller) } else { ("PLAINTEXT", ListenerType::Broker) };
    Session::new("127.0.0.1:50000".parse().unwrap(), name, kind)
}

impl Brokers {
    /// `settings` are lines of a properties file, in which `DIR` stands for the node's folder.
    pub(crate) fn new(settings: &str) -> Brokers {
        let (folder, settings) = (tempfile::tempdir().unwrap(), settings.to_owned());
        let mut brokers = Brokers {
            nodes: BTreeMap::new(),
            now: START,
            isolated: BTreeSet::new(),
            without_controller: BTreeSet::new(),
            without_sync: BTreeSet::new(),
            misrouted: BTreeMap::new(),
            cluster_id: "AAAAAAAAAAAAAAAAAAAAQQ",
            failing_api: None,
            newest_version: None,
            disks: BTreeMap::new(),
            last_requests: RefCell::default(),
            messages: channel(),
            folder,
            settings,
        };
        (0..=3).for_each(|id| brokers.start(id));
        brokers
    }

    pub(crate) fn dir(&self, id: i32) -> PathBuf {
        self.folder.path().join(id.to_string())
    }

    pub(crate) fn start(&mut self, id: i32) {
        self.open(id);
        self.until(|brokers| brokers.nodes[&id].status() == NodeStatus::Ready);
    }

    /// Starts a node without waiting until it is ready.
    pub(crate) fn open(&mut self, id: i32) {
        let (role, listener) = (if id == 0 { "controller" } else { "broker" }, session(id).listener);
        let text = format!(
            "node.id={id}\nprocess.roles={role}\nlisteners={listener}://localhost:{}\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.voters=0@localhost:{PORT}\nlog.dirs=DIR\nbroker.rack=rack{id}\nreplica.lag.time.max.ms=2000\n{}",
            PORT + id,
            self.settings
        );
        let text = text.replace("DIR", &self.dir(id).display().to_string());
        let mut config = BrokerConfig::from_properties(Some(&text), Vec::new()).unwrap();
        config.cluster_id = Some(self.cluster_id.to_owned());
        let network = Arc::new(Link(id, self.messages.0.clone()));
        let seed = Some(self.now as u64 * 4 + id as u64);
        let disk = self.disks.get(&id).cloned().unwrap_or_else(|| Arc::new(RealDisk::new()));
        let environment = Environment { disk, network, remote_store: None, seed };
        self.nodes.insert(id, Node::open_in(config, environment, self.now).unwrap());
    }

    /// Ends a broker without a clean shutdown, and waits until the others know that it is fenced.
    pub(crate) fn kill(&mut self, id: i32) {
        let node = self.nodes.remove(&id).unwrap();
        node.drain();
        node.stop();
        self.until(|brokers| brokers.nodes.values().all(|node| node.image().broker(id).unwrap().fenced));
    }

    /// Shuts a broker down cleanly.
    pub(crate) fn stop(&mut self, id: i32) {
        self.nodes[&id].begin_shutdown(self.now);
        self.until(|brokers| brokers.nodes[&id].status() == NodeStatus::ShutDown);
        let node = self.nodes.remove(&id).unwrap();
        node.drain();
        node.stop();
        node.close(self.now);
    }

    fn deliver(&self, mut message: Message) {
        if let Message::Request { to, .. } = &mut message {
            *to = self.misrouted.get(to).copied().unwrap_or(*to);
        }
        let broken = || Err(NetworkError::Disconnected("closed".to_owned()));
        match message {
            Message::Request { to, done, .. } if !self.nodes.contains_key(&to) => {
                done(Err(NetworkError::Refused), self.now)
            }
            Message::Request { from, to: 1.., done, .. } if self.isolated.contains(&from) => done(broken(), self.now),
            Message::Request { from, to: 0, done, .. } if self.without_controller.contains(&from) => {
                done(broken(), self.now)
            }
            Message::Request { frame, done, .. }
                if self.failing_api.is_some_and(|key| frame.starts_with(&(key as i16).to_be_bytes())) =>
            {
                done(broken(), self.now)
            }
            Message::Request { frame, done, .. } if self.is_too_new(&frame) => done(broken(), self.now),
            Message::Request { frame, done, .. }
                if self.newest_version.is_some() && frame.starts_with(&[0, ApiKey::ApiVersions as u8, 0, 0]) =>
            {
                done(Ok(self.older_api_versions()), self.now)
            }
            Message::Request { to, frame, done, .. } => {
                self.last_requests.borrow_mut().insert(i16::from_be_bytes([frame[0], frame[1]]), frame.clone());
                let responses = self.messages.0.clone();
                let reply = Reply::new(move |frame| _ = responses.send(Message::Response { frame, done }));
                let session = session(to);
                self.nodes[&to].handle(&session, frame, self.now, reply).unwrap();
                assert_eq!(session.muted_until(), 0, "a connection between nodes is throttled");
            }
            Message::Response { frame: ResponseFrame::Frame(parts), done } => {
                done(Ok(frame_bytes(parts).slice(4..)), self.now)
            }
            Message::Response { done, .. } => done(broken(), self.now),
        }
    }

    fn is_too_new(&self, frame: &[u8]) -> bool {
        let number = |at: usize| i16::from_be_bytes([frame[at], frame[at + 1]]);
        self.newest_version.is_some_and(|(key, newest)| number(0) == key as i16 && number(2) > newest)
    }

    /// A response of version 0 with the correlation id of requests between nodes.
    fn older_api_versions(&self) -> Bytes {
        let apis = api::BROKER.iter().chain(api::CONTROLLER).map(|api| {
            let newest = self.newest_version.filter(|(key, _)| *key == api.key).map_or(api.max, |(_, newest)| newest);
            ApiVersion::default().with_api_key(api.key as i16).with_min_version(api.min).with_max_version(newest)
        });
        let mut frame = BytesMut::from(&1_i32.to_be_bytes()[..]);
        ApiVersionsResponse::default().with_api_keys(apis.collect()).encode(&mut frame, 0).unwrap();
        frame.freeze()
    }

    /// Delivers messages until there are none, without running timers or syncs.
    pub(crate) fn deliver_all(&self) {
        self.messages.1.try_iter().for_each(|message| self.deliver(message));
    }

    #[track_caller]
    pub(crate) fn until(&mut self, mut condition: impl FnMut(&Brokers) -> bool) {
        let deadline = self.now + 60_000;
        while !condition(self) {
            assert!(self.now < deadline, "not within a minute");
            self.now += STEP_MS;
            for (id, node) in &self.nodes {
                node.tick(self.now);
                node.run_maintenance(self.now);
                while node.metadata_due(self.now) | (!self.without_sync.contains(id) && node.sync_due(self.now)) {}
                self.deliver_all();
            }
        }
    }

    pub(crate) fn run_for(&mut self, ms: i64) {
        let end = self.now + ms;
        self.until(|brokers| brokers.now >= end);
    }

    pub(crate) fn send<R: Request>(&self, id: i32, version: i16, request: &R) -> Receiver<ResponseFrame> {
        send_to(&self.nodes[&id], &session(id), self.now, version, request)
    }

    #[track_caller]
    pub(crate) fn ask<R: Request>(&mut self, id: i32, version: i16, request: &R) -> R::Response {
        let (pending, mut response) = (self.send(id, version, request), None);
        self.until(|_| {
            response = pending.try_recv().ok();
            response.is_some()
        });
        decode::<R>(version, response.unwrap())
    }
}
