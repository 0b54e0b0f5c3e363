//! The schema registry of this node: a machine on the partition of `_schemas`, which begins when it is first asked. Clients may
//! write to that topic too, as Confluent's registry does: what they write is taken in before the next answer.

use std::sync::Arc;

use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{self, BatchOptions};
use andiron_registry::{Change, Record, Registry, RegistryError, Reply, State, TOPIC};
use andiron_replication::machine::{Harness, StateMachine as _};
use andiron_storage::AppendOrigin;
use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::hosted::{Host, Waiter, batch, read_log};
use crate::node::Node;
use crate::shard::Shard;

/// What a registry says to a change.
pub type Answer = Result<Reply, RegistryError>;

/// The machine, if it has begun.
#[derive(Default)]
pub(crate) struct Schemas(Mutex<Option<Arc<Kept>>>);

struct Kept {
    shard: Arc<Shard>,
    leader_epoch: i32,
    host: Arc<Host<Registry>>,
    committed: Arc<ArcSwap<State>>,
}

impl Kept {
    fn begin(shard: &Arc<Shard>) -> Result<Arc<Kept>, String> {
        let mut machine = Registry::default();
        let end = read_log(shard, |_, record| {
            let decoded = decode(record);
            if let Err(error) = machine.apply(&decoded) {
                tracing::warn!(offset = record.offset, %error, "a record of {TOPIC} is skipped");
            }
        })?;
        let committed = Arc::new(ArcSwap::from_pointee(machine.view()));
        let published = Arc::clone(&committed);
        let published = Box::new(move |state: &State| published.store(Arc::new(state.clone())));
        let harness = Harness::new(machine, end);
        let host = Host::new(Arc::clone(shard), harness, AppendOrigin::Coordinator, encode, Some(published), None);
        let leader_epoch = shard.bounds().map_or(-1, |bounds| bounds.leader_epoch);
        Ok(Arc::new(Kept { shard: Arc::clone(shard), leader_epoch, host, committed }))
    }

    /// Whether the state still follows from the log.
    fn is_current(&self, shard: &Arc<Shard>) -> bool {
        Arc::ptr_eq(&self.shard, shard)
            && !self.host.is_overtaken()
            && shard.bounds().is_some_and(|bounds| bounds.leader_epoch == self.leader_epoch)
    }
}

impl Schemas {
    /// Whoever waits is told that this node stops.
    pub(crate) fn abandon(&self) {
        if let Some(kept) = self.0.lock().take() {
            kept.host.abandon(ErrorCode::NotCoordinator);
        }
    }

    /// The machine of a partition with everything that is in its log.
    fn current(&self, shard: &Arc<Shard>) -> Result<Arc<Kept>, String> {
        let mut slot = self.0.lock();
        let kept = match slot.as_ref().filter(|kept| kept.is_current(shard)) {
            Some(kept) => Arc::clone(kept),
            None => {
                if let Some(old) = slot.take() {
                    old.host.abandon(ErrorCode::NotCoordinator);
                }
                Arc::clone(slot.insert(Kept::begin(shard)?))
            }
        };
        drop(slot);
        if shard.committed() > kept.host.end() {
            kept.host.follow(decode)?;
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
    fn schemas_shard(&self) -> Result<Option<Arc<Shard>>, RegistryError> {
        match self.snapshot().topic(TOPIC) {
            None => Ok(None),
            Some(topic) => match topic.shard(0) {
                Some(shard) => Ok(Some(Arc::clone(shard))),
                None => Err(RegistryError::Store(format!("this broker has no replica of {TOPIC}"))),
            },
        }
    }

    /// What is registered, as far as it is committed.
    pub fn schemas(&self) -> Result<Arc<State>, RegistryError> {
        let Some(shard) = self.schemas_shard()? else { return Ok(Arc::default()) };
        let kept = self.registry().current(&shard).map_err(RegistryError::Store)?;
        Ok(kept.committed.load_full())
    }

    /// Changes what is registered; creates `_schemas` if it is missing. `waiter` is called once, when the change is committed or
    /// refused, perhaps before this returns.
    pub fn change_schemas(self: &Arc<Self>, now: i64, change: Change, waiter: impl FnOnce(Answer) + Send + 'static) {
        let node = Arc::clone(self);
        self.ensure_internal_topic(TOPIC, now, move |ready| {
            let found = ready.map_err(refused).and_then(|()| node.schemas_shard());
            let missing = || RegistryError::Store(format!("{TOPIC} cannot be created"));
            let kept = found
                .and_then(|shard| shard.ok_or_else(missing))
                .and_then(|shard| node.registry().current(&shard).map_err(RegistryError::Store));
            match kept {
                Ok(kept) => {
                    let waiter: Waiter<Answer> =
                        Box::new(|answer| waiter(answer.unwrap_or_else(|error| Err(refused(error)))));
                    kept.host.ask(now, change, waiter);
                }
                Err(error) => waiter(Err(error)),
            }
        });
    }
}
