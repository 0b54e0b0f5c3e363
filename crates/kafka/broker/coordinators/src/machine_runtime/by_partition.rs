//! The machines of one topic on this node: those that are loaded and those whose log is still being read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::RwLock;

use andiron_protocol::ErrorCode;
use andiron_replication::machine::StateMachine;

use super::{MachineLog, MachineRuntime, NEVER, RunnableMachine};

/// Called when a load has ended, with or without a machine.
type LoadListener = Box<dyn FnOnce() + Send>;

struct Loading {
    log: MachineLog,
    listeners: parking_lot::Mutex<Vec<LoadListener>>,
}

struct State<M: StateMachine> {
    loaded: BTreeMap<i32, Arc<MachineRuntime<M>>>,
    loading: BTreeMap<i32, Loading>,
}

impl<M: StateMachine> Default for State<M> {
    fn default() -> Self {
        State { loaded: BTreeMap::new(), loading: BTreeMap::new() }
    }
}

/// The machines of a topic that this node keeps, by partition.
pub struct MachineRuntimes<M: StateMachine>(RwLock<State<M>>);

impl<M: StateMachine> Default for MachineRuntimes<M> {
    fn default() -> Self {
        MachineRuntimes(RwLock::default())
    }
}

impl Loading {
    fn end(self) {
        self.listeners.into_inner().into_iter().for_each(|listener| listener());
    }
}

impl<M: RunnableMachine> MachineRuntimes<M> {
    /// The machine of a partition, or the error for a request to it.
    pub fn get(&self, partition: i32) -> Result<Arc<MachineRuntime<M>>, ErrorCode> {
        let state = self.0.read();
        match state.loaded.get(&partition) {
            Some(runtime) => Ok(Arc::clone(runtime)),
            None if state.loading.contains_key(&partition) => Err(ErrorCode::CoordinatorLoadInProgress),
            None => Err(ErrorCode::NotCoordinator),
        }
    }

    /// All loaded machines, by partition.
    pub fn all(&self) -> BTreeMap<i32, Arc<MachineRuntime<M>>> {
        self.0.read().loaded.clone()
    }

    /// Whether a machine is about to be added, so that `all` is incomplete.
    pub fn is_loading(&self) -> bool {
        !self.0.read().loading.is_empty()
    }

    /// Unloads the machines that run on none of these logs, and cancels their loads. Returns the logs that are to be
    /// loaded now; each needs a call of `end_load`.
    pub(crate) fn reconcile(&self, logs: Vec<MachineLog>) -> Vec<MachineLog> {
        let mut missing: BTreeMap<i32, MachineLog> = logs.into_iter().map(|log| (log.partition.index, log)).collect();
        let mut state = self.0.write();

        let is_stale = |index: &i32, runtime: &mut Arc<MachineRuntime<M>>| {
            let Some(log) = missing.get(index).filter(|log| runtime.runs_on(log)) else { return true };
            runtime.commit_timeout_ms.store(log.commit_timeout_ms.unwrap_or(NEVER), Ordering::Relaxed);
            missing.remove(index);
            false
        };
        let unloaded: Vec<_> = state.loaded.extract_if(.., is_stale).collect();
        let cancelled: Vec<_> = state.loading.extract_if(.., |index, _| !missing.contains_key(index)).collect();

        let mut to_load = Vec::new();
        for (index, log) in missing {
            let earlier = state.loading.remove(&index);
            if !earlier.as_ref().is_some_and(|earlier| earlier.log.is_same(&log)) {
                to_load.push(log.clone());
            }
            let listeners = earlier.map(|earlier| earlier.listeners).unwrap_or_default();
            state.loading.insert(index, Loading { log, listeners });
        }
        drop(state);

        unloaded.into_iter().for_each(|(_, runtime)| runtime.abandon());
        cancelled.into_iter().for_each(|(_, loading)| loading.end());
        to_load
    }

    /// The log with its current commit timeout, unless its load was cancelled.
    pub(crate) fn awaited(&self, log: &MachineLog) -> Option<MachineLog> {
        let state = self.0.read();
        state.loading.get(&log.partition.index).map(|loading| loading.log.clone()).filter(|now| now.is_same(log))
    }

    /// Adds a machine, unless its load was cancelled.
    pub(crate) fn insert(&self, runtime: Arc<MachineRuntime<M>>) {
        let (mut state, index) = (self.0.write(), runtime.partition.index);
        if state.loading.contains_key(&index) {
            state.loaded.insert(index, runtime);
        }
    }

    /// Ends the load of a log, and calls its listeners.
    pub(crate) fn end_load(&self, log: &MachineLog) {
        let index = log.partition.index;
        let ended = self.0.write().loading.extract_if(index..=index, |_, loading| loading.log.is_same(log)).next();
        ended.into_iter().for_each(|(_, loading)| loading.end());
    }

    /// Calls `listener` when the load of a partition has ended; at once if there is none.
    pub(crate) fn after_load(&self, partition: i32, listener: impl FnOnce() + Send + 'static) {
        let state = self.0.read();
        if let Some(loading) = state.loading.get(&partition) {
            return loading.listeners.lock().push(Box::new(listener));
        }
        drop(state);
        listener();
    }

    /// The first deadline of all.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        self.0.read().loaded.values().map(|runtime| runtime.next_deadline()).min()
    }

    /// Fires the due timers of all machines.
    pub(crate) fn deadline(&self, now: i64) {
        let due: Vec<_> =
            self.0.read().loaded.values().filter(|runtime| runtime.next_deadline() <= now).cloned().collect();
        for runtime in due {
            runtime.deadline(now);
        }
    }

    /// Unloads all machines at shutdown; pending requests fail with NOT_COORDINATOR.
    pub(crate) fn abandon(&self) {
        self.reconcile(Vec::new());
    }
}
