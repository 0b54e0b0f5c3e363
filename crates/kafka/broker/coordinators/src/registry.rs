//! Runs the schema registry on the partition of `_schemas`, loading it on first use. Clients such as Confluent's
//! registry may write to that topic too; their records are replayed before the next response.
//!
//! The leader of the partition decides all changes. The other brokers follow the log and forward changes to it.

mod follower;
pub mod forwarding;

use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use andiron_broker_context::response::Waiter;
use andiron_broker_context::{Component, Context};
use andiron_broker_partitions::partition::Partition;
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_broker_quorum::Quorum;
use andiron_protocol::batch::{self, BatchOptions};
use andiron_protocol::{ErrorCode, Uuid};
use andiron_registry::{Change, Record, Registry, RegistryError, Reply, State, TOPIC};
use andiron_replication::machine::{ReplicatedMachine, StateMachine as _};
use andiron_storage::TransactionProof;

use self::follower::Follower;
use crate::auto_topics::{AutoTopics, is_single_node};
use crate::machine_runtime::{MachineLog, MachineRuntime, batch, read_log};

/// The result of a change to the registry.
pub type RegistryAnswer = Result<Reply, RegistryError>;

/// The registry of a node.
pub struct Schemas {
    me: Weak<Schemas>,
    replicas: Arc<ReplicaManager>,
    quorum: Arc<Quorum>,
    auto_topics: Arc<AutoTopics>,
    leader: Mutex<Option<Arc<LoadedRegistry>>>,
    follower: Follower,
}

/// Where the leader of `_schemas` is, by this node's image.
enum Location {
    /// Nothing was ever registered.
    Missing,
    Local(Arc<LoadedRegistry>),
    Remote(RemoteLeader),
}

struct RemoteLeader {
    topic_id: Uuid,
    /// -1 while the partition is leaderless.
    id: i32,
    epoch: i32,
    /// This node's own replica.
    replica: Option<Arc<Partition>>,
}

impl RemoteLeader {
    fn source(&self) -> (Uuid, i32) {
        (self.topic_id, self.epoch)
    }
}

struct LoadedRegistry {
    runtime: Arc<MachineRuntime<Registry>>,
    committed: Arc<ArcSwap<State>>,
    partition: Arc<Partition>,
}

impl LoadedRegistry {
    fn load(log: MachineLog) -> Result<Arc<LoadedRegistry>, String> {
        let (mut machine, mut view, high_watermark) = (Registry::default(), None, log.partition.committed());
        let end = read_log(&log.partition, |_, record| {
            if record.offset >= high_watermark {
                view.get_or_insert_with(|| machine.view());
            }
            if let Err(error) = machine.apply(&decode(record)) {
                tracing::warn!(offset = record.offset, %error, "skipped an unreadable record of {TOPIC}");
            }
        })?;
        let view = view.unwrap_or_else(|| machine.view());
        let committed = Arc::new(ArcSwap::from_pointee(view.clone()));
        let published = Arc::clone(&committed);
        let published = Box::new(move |state: &State| published.store(Arc::new(state.clone())));
        let replicated = ReplicatedMachine::with_uncommitted(machine, end, view, high_watermark);
        let partition = Arc::clone(&log.partition);
        let runtime = MachineRuntime::new(log, replicated, encode, Some(published), None);
        Ok(Arc::new(LoadedRegistry { runtime, committed, partition }))
    }
}

impl Component for Schemas {
    fn context(&self) -> &Context {
        self.replicas.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl Schemas {
    pub(crate) fn new(quorum: &Arc<Quorum>, auto_topics: Arc<AutoTopics>) -> Arc<Schemas> {
        Arc::new_cyclic(|me| Schemas {
            me: me.clone(),
            replicas: Arc::clone(&quorum.replicas),
            quorum: Arc::clone(quorum),
            auto_topics,
            leader: Mutex::default(),
            follower: Follower::default(),
        })
    }

    /// Fails all pending changes at shutdown.
    pub(crate) fn abandon(&self) {
        let loaded = self.leader.lock().take();
        if let Some(loaded) = loaded {
            loaded.runtime.abandon();
        }
    }

    /// The machine of a partition with everything that is in its log; `None` if this node does not lead it.
    fn load_if_leader(&self, partition: &Arc<Partition>) -> Result<Option<Arc<LoadedRegistry>>, String> {
        let mut slot = self.leader.lock();
        let log = MachineLog::if_leader(partition);
        let is_current = |runtime: &MachineRuntime<Registry>| {
            log.as_ref().is_some_and(|log| runtime.runs_on(log)) && !runtime.is_overtaken()
        };
        if let Some(old) = slot.take_if(|loaded| !is_current(&loaded.runtime)) {
            old.runtime.abandon();
        }
        let loaded = match (slot.as_ref(), log) {
            (_, None) => return Ok(None),
            (Some(loaded), _) => Arc::clone(loaded),
            (None, Some(log)) => Arc::clone(slot.insert(LoadedRegistry::load(log)?)),
        };
        drop(slot);
        if partition.committed() > loaded.runtime.end() {
            loaded.runtime.follow(decode)?;
        }
        Ok(Some(loaded))
    }
}

fn encode(now: i64, records: &[Record]) -> Result<bytes::Bytes, String> {
    let records = records.iter().map(|record| {
        let value = record.value.as_ref().map(|value| value.clone().into());
        Ok::<_, String>((Some(record.key.clone().into()), value))
    });
    batch(now, BatchOptions::default(), records)
}

fn decode(record: &batch::Record<'_>) -> Record {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Record { key: text(record.key.unwrap_or_default()), value: record.value.map(text), timestamp: record.timestamp }
}

/// Converts the error of an append to that of the REST API.
fn refused(error: ErrorCode) -> RegistryError {
    match error {
        ErrorCode::NotLeaderOrFollower => unknown_leader(),
        ErrorCode::NotCoordinator => {
            RegistryError::Timeout(format!("The leader of {TOPIC} changed before the write was committed"))
        }
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => RegistryError::SchemaTooLarge,
        error => RegistryError::Store(format!("Error while writing to {TOPIC}: {}", error.message())),
    }
}

fn unknown_leader() -> RegistryError {
    RegistryError::UnknownLeader("Leader not known.".to_owned())
}

impl Schemas {
    fn locate(&self) -> Result<Location, RegistryError> {
        let snapshot = self.replicas.snapshot();
        let Some((topic, registration)) = snapshot.topic(TOPIC).zip(snapshot.image.partition(TOPIC, 0)) else {
            return Ok(Location::Missing);
        };
        let replica = topic.partition(0).cloned();
        if let Some(replica) = &replica
            && let Some(loaded) = self.load_if_leader(replica).map_err(RegistryError::Store)?
        {
            return Ok(Location::Local(loaded));
        }
        if registration.replicas == [self.config().node_id] {
            return Err(RegistryError::Store(format!("the only replica of {TOPIC} is offline")));
        }
        let (id, epoch) = (registration.leader, registration.leader_epoch);
        Ok(Location::Remote(RemoteLeader { topic_id: topic.id, id, epoch, replica }))
    }

    /// The registered schemas, as far as this node knows them to be committed.
    pub fn state(&self) -> Result<Arc<State>, RegistryError> {
        match self.locate()? {
            Location::Missing => Ok(Arc::default()),
            Location::Local(loaded) => {
                let followed = self.follower.state_ahead_of(&loaded.partition);
                Ok(followed.unwrap_or_else(|| loaded.committed.load_full()))
            }
            Location::Remote(leader) => self.follower.state(self, &leader),
        }
    }

    /// Whether [`Schemas::state`] is up to date without asking another node.
    fn is_current(&self) -> bool {
        match self.locate() {
            Ok(Location::Missing) => is_single_node(&self.quorum),
            Ok(Location::Local(loaded)) => loaded.runtime.is_caught_up(),
            Ok(Location::Remote(_)) | Err(_) => false,
        }
    }

    /// Tries once to bring [`Schemas::state`] up to all that was committed before this call, and tells `done` whether
    /// that succeeded.
    pub fn catch_up(&self, now: i64, done: Box<dyn FnOnce(bool) + Send>) {
        self.scheduler().advance_clock(now);
        if self.is_current() { done(true) } else { self.follower.catch_up(self, done) }
    }

    /// Checks a batch against the registered schemas. Returns `None` if the producer must retry: the registry is
    /// unavailable, or this node may not know the batch's schema yet and catches up first.
    pub fn check<T, E>(&self, checksum: u32, check: impl Fn(&State) -> Result<T, E>) -> Option<Result<T, E>> {
        let follower = &self.follower;
        let attempt = || match self.state() {
            Ok(state) => Some(check(&state)),
            Err(RegistryError::UnknownLeader(_)) => None,
            Err(error) => {
                tracing::warn!(%error, "records cannot be checked: the schema registry does not answer");
                None
            }
        };
        match attempt()? {
            Ok(checked) => Some(Ok(checked)),
            // The state may have caught up during the first attempt.
            Err(_) if self.is_current() || follower.has_caught_up_for(checksum) => attempt(),
            Err(_) => {
                follower.catch_up_for(self, checksum);
                None
            }
        }
    }

    /// Changes the registered schemas; creates `_schemas` if it is missing. `waiter` is called once, when the change is
    /// committed or refused, perhaps before this returns. [`RegistryError::UnknownLeader`] means that this node does
    /// not lead the topic.
    pub fn change(self: &Arc<Self>, now: i64, change: Change, waiter: Box<dyn FnOnce(RegistryAnswer) + Send>) {
        let schemas = Arc::clone(self);
        self.auto_topics.ensure_internal(TOPIC, now, move |ready| {
            match ready.map_err(refused).and_then(|()| schemas.locate()) {
                Ok(Location::Missing | Location::Remote(_)) => waiter(Err(unknown_leader())),
                Ok(Location::Local(loaded)) => {
                    let waiter: Waiter<RegistryAnswer> =
                        Box::new(|answer| waiter(answer.unwrap_or_else(|error| Err(refused(error)))));
                    loaded.runtime.submit(now, change, TransactionProof::None, waiter);
                }
                Err(error) => waiter(Err(error)),
            }
        });
    }
}
