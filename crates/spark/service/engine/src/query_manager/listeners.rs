//! The listener bus, which sends the events of a session's queries to its client. The listeners of PySpark 3.5 run on
//! the server instead, each in a Python worker.

use andiron_python::{ListenerWorker, WorkerSetup};
use andiron_streaming::events::{Event, EventKind};
use andiron_values::SparkError;
use andiron_values::limits::{LISTENER_EVENTS_MAX, SESSION_LISTENERS_MAX};
use indexmap::IndexMap;
use parking_lot::Mutex;
use tokio::sync::mpsc;

/// A stream of events, which ends when the listener is removed.
pub type EventStream = mpsc::Receiver<Event>;

/// One session's bus. Spark's clients open one stream per session and share it among their listeners.
#[derive(Debug, Default)]
pub struct ListenerBus {
    listener: Mutex<Option<mpsc::Sender<Event>>>,
    /// By the id of the listener.
    workers: Mutex<IndexMap<String, mpsc::Sender<Event>>>,
}

impl ListenerBus {
    /// Opens the stream of events, and ends the previous one.
    pub fn add(&self) -> EventStream {
        let (sender, receiver) = mpsc::channel(LISTENER_EVENTS_MAX);
        *self.listener.lock() = Some(sender);
        receiver
    }

    /// Ends the stream.
    pub fn remove(&self) {
        *self.listener.lock() = None;
    }

    /// Starts the worker of a pickled listener, and waits until it is ready.
    pub(crate) async fn add_worker(&self, id: &str, setup: WorkerSetup) -> Result<(), SparkError> {
        if self.worker_ids().len() >= SESSION_LISTENERS_MAX {
            return Err(SparkError::unsupported(format!("more than {SESSION_LISTENERS_MAX} listeners in one session")));
        }

        let (sender, events) = mpsc::channel(LISTENER_EVENTS_MAX);
        tokio::spawn(forward(events, ListenerWorker::start(setup).await?));
        self.workers.lock().insert(id.to_owned(), sender);
        Ok(())
    }

    /// Ends a worker once it has handled the events so far. Does not wait, since the listener itself may be the caller.
    pub fn remove_worker(&self, id: &str) {
        self.workers.lock().shift_remove(id);
    }

    /// The ids of the listeners whose workers are running.
    pub fn worker_ids(&self) -> Vec<String> {
        let mut workers = self.workers.lock();
        workers.retain(|_, events| !events.is_closed());
        workers.keys().cloned().collect()
    }

    /// Removes all listeners.
    pub(crate) fn clear(&self) {
        self.remove();
        self.workers.lock().clear();
    }

    /// Whether there is a listener, in which case `start()` must return a start event.
    pub fn is_open(&self) -> bool {
        self.listener.lock().as_ref().is_some_and(|l| !l.is_closed()) || !self.workers.lock().is_empty()
    }

    /// Sends an event. A slow listener loses events instead of delaying the query.
    pub fn post(&self, event: Event) {
        let client = self.listener.lock().clone().filter(|_| event.kind != EventKind::Started);
        for listener in client.iter().chain(self.workers.lock().values()) {
            if let Err(mpsc::error::TrySendError::Full(event)) = listener.try_send(event.clone()) {
                tracing::warn!(kind = ?event.kind, "streaming listener is too slow; event dropped");
            }
        }
    }
}

/// Passes events to a worker until its listener is removed or has raised an exception.
async fn forward(mut events: EventStream, mut worker: ListenerWorker) {
    loop {
        let event = tokio::select! {
            event = events.recv() => event,
            error = worker.failure() => return tracing::warn!(error, "streaming listener failed; it gets no more events"),
        };
        let Some(Event { kind, json }) = event else { return worker.close().await };

        // The worker's numbers differ from those of Spark Connect.
        let number = match kind {
            EventKind::Started => 0,
            EventKind::Progress => 1,
            EventKind::Idle => 2,
            EventKind::Terminated => 3,
        };
        worker.send(&json, number).await;
    }
}
