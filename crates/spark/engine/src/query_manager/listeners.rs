//! The listener bus, which sends the events of a session's queries to its client.

use andiron_streaming::events::Event;
use andiron_values::limits::LISTENER_EVENTS_MAX;
use parking_lot::Mutex;
use tokio::sync::mpsc;

/// A stream of events, which ends when the listener is removed.
pub type EventStream = mpsc::Receiver<Event>;

/// One session's bus. Spark's clients open one stream per session and share it among their listeners.
#[derive(Debug, Default)]
pub struct ListenerBus {
    listener: Mutex<Option<mpsc::Sender<Event>>>,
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

    /// Whether a client is listening, in which case `start()` must return a start event.
    pub fn is_open(&self) -> bool {
        self.listener.lock().as_ref().is_some_and(|l| !l.is_closed())
    }

    /// Sends an event. A slow client loses events instead of delaying the query.
    pub fn post(&self, event: Event) {
        if let Some(listener) = &*self.listener.lock()
            && let Err(mpsc::error::TrySendError::Full(event)) = listener.try_send(event)
        {
            tracing::warn!(kind = ?event.kind, "streaming listener is too slow; event dropped");
        }
    }
}
