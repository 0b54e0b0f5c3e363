//! Collects the parts of a response, which may complete in any order.

use std::sync::Arc;

use parking_lot::Mutex;

/// The parts of one response.
pub struct Gather<T>(Arc<Mutex<State<T>>>);

struct State<T> {
    parts: Vec<Option<T>>,
    missing: usize,
    done: Option<Box<dyn FnOnce(Vec<T>) + Send>>,
}

impl<T> Clone for Gather<T> {
    fn clone(&self) -> Self {
        Gather(Arc::clone(&self.0))
    }
}

impl<T> Gather<T> {
    /// Calls `done` with the `count` parts, in the order of their slots, once all are there.
    pub fn new(count: usize, done: impl FnOnce(Vec<T>) + Send + 'static) -> Gather<T> {
        let mut state = State { parts: (0..count).map(|_| None).collect(), missing: count, done: Some(Box::new(done)) };
        if count == 0
            && let Some(done) = state.done.take()
        {
            done(Vec::new());
        }
        Gather(Arc::new(Mutex::new(state)))
    }

    /// Stores the part of one slot.
    pub fn put(&self, slot: usize, part: T) {
        let finished = {
            let mut state = self.0.lock();
            if let Some(stored) = state.parts.get_mut(slot) {
                *stored = Some(part);
            }
            state.missing = state.missing.saturating_sub(1);
            if state.missing > 0 {
                return;
            }
            state.done.take().map(|done| (done, std::mem::take(&mut state.parts)))
        };
        if let Some((done, parts)) = finished {
            done(parts.into_iter().flatten().collect());
        }
    }
}
