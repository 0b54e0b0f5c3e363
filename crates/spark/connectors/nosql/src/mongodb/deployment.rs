//! The servers of a connection string: finds the one that takes writes, and notices when it goes silent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use andiron_security::tls::Tls;
use andiron_values::SparkError;
use bson::{Bson, Document};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::connection::{Connection, failed};
use super::uri::{Uri, uri_options};
use crate::destination::failure;
use crate::limits::{MEMBERS_MAX, PRIMARY_HEAD_START, RETRY_PAUSE};
use crate::settings::Settings as _;

pub(super) struct Deployment {
    uri: Uri,
    tls: Option<Tls>,
    is_direct: bool,
    connect_timeout: Duration,
    selection_timeout: Duration,
    socket_timeout: Duration,
    heartbeat_interval: Duration,
    topology: Mutex<Topology>,
}

/// What the servers have told the earlier connections of a write or query.
#[derive(Default)]
struct Topology {
    primary: Option<String>,
    /// The members of the replica set that can be elected.
    members: Vec<String>,
    /// The latest; a primary with an earlier one does not know yet that it was replaced.
    election_id: Option<[u8; 12]>,
}

/// The result of one attempt to use a server.
enum Probe {
    Primary(Connection),
    /// The server may be usable later.
    Unusable(SparkError),
    LoginRefused(SparkError),
}

impl Deployment {
    pub(super) fn new(uri: Uri) -> Result<Self, SparkError> {
        let options = &uri.options;
        let millis = |option| options.count(option, 0).map(|ms| Duration::from_millis(ms as u64));
        Ok(Self {
            tls: uri.tls()?,
            is_direct: options
                .value(uri_options::DIRECT_CONNECTION)?
                .unwrap_or(uri.hosts.len() == 1 && !options.has(uri_options::REPLICA_SET)),
            connect_timeout: options.timeout(uri_options::CONNECT_TIMEOUT_MS)?,
            selection_timeout: millis(uri_options::SERVER_SELECTION_TIMEOUT_MS)?,
            socket_timeout: options.timeout(uri_options::SOCKET_TIMEOUT_MS)?,
            heartbeat_interval: millis(uri_options::HEARTBEAT_FREQUENCY_MS)?.max(RETRY_PAUSE),
            topology: Mutex::default(),
            uri,
        })
    }

    /// Waits for a primary, a router or a single server, and logs in. All servers are asked at the same time.
    pub(super) async fn connect(&self) -> Result<Connection, SparkError> {
        let began = Instant::now();
        let last = self.topology.lock().primary.clone();
        let mut probes = FuturesUnordered::new();
        let mut asked = BTreeSet::new();
        let mut reasons = BTreeMap::new();
        loop {
            let members = self.topology.lock().members.clone();
            for host in self.uri.hosts.iter().chain(&members).chain(&last) {
                if asked.len() < self.uri.hosts.len() + MEMBERS_MAX && asked.insert(host.clone()) {
                    let yields = last.as_ref().is_some_and(|last| last != host);
                    probes.push(self.probe_after(host.clone(), yields.then_some(PRIMARY_HEAD_START)));
                }
            }
            let Some((host, probe)) = probes.next().await else {
                let reasons = Vec::from_iter(reasons.into_values()).join("; ");
                return Err(failure(format!("Timed out while waiting for a server that takes writes. {reasons}")));
            };

            // Single servers share no data, so their order must decide, and not their speed.
            let is_next =
                last.as_ref().or(self.uri.hosts.first()) == Some(&host) || began.elapsed() >= PRIMARY_HEAD_START;
            match probe {
                Probe::Primary(connection) if is_next || !connection.is_standalone() => {
                    self.topology.lock().primary = Some(host);
                    return Ok(connection);
                }
                Probe::Primary(_) => {}
                Probe::LoginRefused(error) => return Err(error),
                Probe::Unusable(error) => {
                    reasons.insert(host.clone(), error.message().to_owned());
                    if began.elapsed() >= self.selection_timeout {
                        continue;
                    }
                }
            }
            probes.push(self.probe_after(host, Some(RETRY_PAUSE)));
        }
    }

    async fn probe_after(&self, host: String, pause: Option<Duration>) -> (String, Probe) {
        if let Some(pause) = pause {
            sleep(pause).await;
        }
        let probe = timeout(self.connect_timeout, self.probe(&host)).await.unwrap_or_else(|_| Err(silent(&host)));
        (host, probe.unwrap_or_else(Probe::Unusable))
    }

    async fn probe(&self, host: &str) -> Result<Probe, SparkError> {
        let mut connection = self.open(host).await?;
        self.observe(&connection.hello).map_err(|reason| failed(host, reason))?;
        if let Some((user, password)) = &self.uri.login {
            let source =
                self.uri.options.value(uri_options::AUTH_SOURCE).or(self.uri.database.as_deref()).unwrap_or("admin");
            if let Err(error) = connection.log_in(user, password, source).await {
                return if connection.is_lost { Err(error) } else { Ok(Probe::LoginRefused(error)) };
            }
        }
        Ok(Probe::Primary(connection))
    }

    async fn open(&self, host: &str) -> Result<Connection, SparkError> {
        Connection::open(host, self.tls.as_ref(), self.socket_timeout).await
    }

    /// Learns from a server's description of itself. Fails unless it takes writes.
    fn observe(&self, hello: &Document) -> Result<(), &'static str> {
        let replica_set = self.uri.options.value(uri_options::REPLICA_SET);
        if replica_set.is_some_and(|name| hello.get_str("setName").ok() != Some(name)) {
            return Err("not a member of the replica set that the connection string names");
        }
        let mut topology = self.topology.lock();
        if let Ok(hosts) = hello.get_array("hosts")
            && !self.is_direct
        {
            let hosts = hello.get("primary").into_iter().chain(hosts).filter_map(Bson::as_str);
            topology.members = hosts.take(MEMBERS_MAX).map(str::to_owned).collect();
        }
        if !hello.get_bool("ismaster").unwrap_or(false) {
            return Err("not primary");
        }
        if let Ok(election_id) = hello.get_object_id("electionId")
            && !self.is_direct
        {
            if topology.election_id.is_some_and(|latest| election_id.bytes() < latest) {
                return Err("replaced by a later primary");
            }
            topology.election_id = Some(election_id.bytes());
        }
        Ok(())
    }

    /// [`Connection::send`], which also fails if the server no longer answers new connections. A slow command goes on.
    pub(super) async fn send(
        &self,
        connection: &mut Connection,
        command: &Document,
        sequence: Option<(&str, &[u8])>,
    ) -> Result<Document, SparkError> {
        let host = connection.host.clone();
        let silence = async {
            sleep(self.heartbeat_interval).await;
            while timeout(self.connect_timeout, self.open(&host)).await.is_ok() {
                sleep(self.heartbeat_interval).await;
            }
        };
        tokio::select! {
            reply = connection.send(command, sequence) => reply,
            () = silence => Err(silent(&host)),
        }
    }

    /// Runs a command on a connection of its own. An error in the reply fails it, unless it has the code `ignored`.
    pub(super) async fn command(&self, command: &Document, ignored: Option<i32>) -> Result<Document, SparkError> {
        let mut connection = self.connect().await?;
        let reply = self.send(&mut connection, command, None).await?;
        connection.check(&reply, ignored).map(|()| reply)
    }
}

fn silent(host: &str) -> SparkError {
    failed(host, "no response within connectTimeoutMS")
}
