//! Runs the schema registry on the partition of `_schemas`, loading it on first use. Clients such as Confluent's
//! registry may write to that topic too; their records are replayed before the next response.

use std::sync::Arc;

use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{self, BatchOptions};
use andiron_registry::{Change, Record, Registry, RegistryError, Reply, State, TOPIC};
use andiron_replication::machine::{ReplicatedMachine, StateMachine as _};
use andiron_storage::{AppendOrigin, TransactionProof};
use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::auto_topics;
use crate::machine_runtime::{MachineRuntime, Waiter, batch, read_log};
use crate::node::Node;
use crate::partition::Partition;

/// What a registry says to a change.
pub type RegistryAnswer = Result<Reply, RegistryError>;

/// The machine, if it has begun.
#[derive(Default)]
pub(crate) struct Schemas(Mutex<Option<Arc<LoadedRegistry>>>);

struct LoadedRegistry {
    partition: Arc<Partition>,
    leader_epoch: i32,
    runtime: Arc<MachineRuntime<Registry>>,
    committed: Arc<ArcSwap<State>>,
}

impl LoadedRegistry {
    fn load(partition: &Arc<Partition>) -> Result<Arc<LoadedRegistry>, String> {
        let mut machine = Registry::default();
        let end = read_log(partition, |_, record| {
            let decoded = decode(record);
            if let Err(error) = machine.apply(&decoded) {
                tracing::warn!(offset = record.offset, %error, "skipped an unreadable record of {TOPIC}");
            }
        })?;
        let committed = Arc::new(ArcSwap::from_pointee(machine.view()));
        let published = Arc::clone(&committed);
        let published = Box::new(move |state: &State| published.store(Arc::new(state.clone())));
        let replicated = ReplicatedMachine::new(machine, end);
        let runtime = MachineRuntime::new(
            Arc::clone(partition),
            replicated,
            AppendOrigin::Coordinator,
            encode,
            Some(published),
            None,
        );
        let leader_epoch = partition.bounds().map_or(-1, |bounds| bounds.leader_epoch);
        Ok(Arc::new(LoadedRegistry { partition: Arc::clone(partition), leader_epoch, runtime, committed }))
    }

    /// Whether the state still follows from the log.
    fn is_current(&self, partition: &Arc<Partition>) -> bool {
        Arc::ptr_eq(&self.partition, partition)
            && !self.runtime.is_overtaken()
            && partition.bounds().is_some_and(|bounds| bounds.leader_epoch == self.leader_epoch)
    }
}

impl Schemas {
    /// Fails all pending requests at shutdown.
    pub(crate) fn abandon(&self) {
        if let Some(kept) = self.0.lock().take() {
            kept.runtime.abandon(ErrorCode::NotCoordinator);
        }
    }

    /// The machine of a partition with everything that is in its log.
    fn current(&self, partition: &Arc<Partition>) -> Result<Arc<LoadedRegistry>, String> {
        let mut slot = self.0.lock();
        let kept = match slot.as_ref().filter(|kept| kept.is_current(partition)) {
            Some(kept) => Arc::clone(kept),
            None => {
                if let Some(old) = slot.take() {
                    old.runtime.abandon(ErrorCode::NotCoordinator);
                }
                Arc::clone(slot.insert(LoadedRegistry::load(partition)?))
            }
        };
        drop(slot);
        if partition.committed() > kept.runtime.end() {
            kept.runtime.follow(decode)?;
        }
        Ok(kept)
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

/// An error of the log in the registry's words.
fn refused(error: ErrorCode) -> RegistryError {
    match error {
        ErrorCode::NotLeaderOrFollower | ErrorCode::NotCoordinator => {
            RegistryError::UnknownLeader("Leader not known.".to_owned())
        }
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => RegistryError::SchemaTooLarge,
        error => RegistryError::Store(format!("Error while writing to {TOPIC}: {}", error.message())),
    }
}

impl Node {
    /// The partition of `_schemas`; none if nothing was ever registered.
    fn schemas_partition(&self) -> Result<Option<Arc<Partition>>, RegistryError> {
        match self.snapshot().topic(TOPIC) {
            None => Ok(None),
            Some(topic) => match topic.partition(0) {
                Some(partition) => Ok(Some(Arc::clone(partition))),
                None => Err(RegistryError::Store(format!("this broker has no replica of {TOPIC}"))),
            },
        }
    }

    /// What is registered, as far as it is committed.
    pub fn schemas(&self) -> Result<Arc<State>, RegistryError> {
        let Some(partition) = self.schemas_partition()? else { return Ok(Arc::default()) };
        let kept = self.registry().current(&partition).map_err(RegistryError::Store)?;
        Ok(kept.committed.load_full())
    }

    /// Changes what is registered; creates `_schemas` if it is missing. `waiter` is called once, when the change is committed or
    /// refused, perhaps before this returns.
    pub fn change_schemas(
        self: &Arc<Self>,
        now: i64,
        change: Change,
        waiter: impl FnOnce(RegistryAnswer) + Send + 'static,
    ) {
        let node = Arc::clone(self);
        auto_topics::ensure_internal(self, TOPIC, now, move |ready| {
            let found = ready.map_err(refused).and_then(|()| node.schemas_partition());
            let missing = || RegistryError::Store(format!("{TOPIC} cannot be created"));
            let kept = found
                .and_then(|partition| partition.ok_or_else(missing))
                .and_then(|partition| node.registry().current(&partition).map_err(RegistryError::Store));
            match kept {
                Ok(kept) => {
                    let waiter: Waiter<RegistryAnswer> =
                        Box::new(|answer| waiter(answer.unwrap_or_else(|error| Err(refused(error)))));
                    kept.runtime.submit(now, change, TransactionProof::None, waiter);
                }
                Err(error) => waiter(Err(error)),
            }
        });
    }
}
