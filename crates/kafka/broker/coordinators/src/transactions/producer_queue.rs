//! Runs the transactional Produce requests of each producer in order. A batch that waits for the verification of its
//! partition must not be overtaken by the next one, which may find the transaction ongoing. Apache Kafka reads no
//! further from the connection meanwhile.

use std::collections::{HashMap, VecDeque};

use parking_lot::Mutex;

/// Starts a request. When that is done, perhaps later and on another thread, it calls [`ProducerQueue::complete`].
type Task = Box<dyn FnOnce() + Send>;

/// The waiting requests by producer id. A producer is in the map while one of its requests is in progress.
#[derive(Default)]
pub struct ProducerQueue {
    producers: Mutex<HashMap<i64, Queue>>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Task>,
    /// Whether a thread is running a task, and starts the next one itself afterwards.
    running: bool,
    /// Whether the request in progress has completed.
    completed: bool,
}

impl ProducerQueue {
    /// Runs `task` after the producer's earlier requests have completed, which is usually at once.
    pub fn enqueue(&self, producer_id: i64, task: Task) {
        {
            let mut producers = self.producers.lock();
            if let Some(queue) = producers.get_mut(&producer_id) {
                queue.waiting.push_back(task);
                return;
            }
            producers.insert(producer_id, Queue { running: true, ..Queue::default() });
        }
        self.drain(producer_id, task);
    }

    /// Ends the producer's request in progress, and starts its next one.
    pub fn complete(&self, producer_id: i64) {
        let next = {
            let mut producers = self.producers.lock();
            let Some(queue) = producers.get_mut(&producer_id) else { return };
            if queue.running {
                queue.completed = true;
                return;
            }
            next(&mut producers, producer_id)
        };
        if let Some(task) = next {
            self.drain(producer_id, task);
        }
    }

    /// Drops the waiting requests at shutdown.
    pub(crate) fn clear(&self) {
        let producers = std::mem::take(&mut *self.producers.lock());
        drop(producers);
    }

    fn drain(&self, producer_id: i64, mut task: Task) {
        loop {
            task();
            let mut producers = self.producers.lock();
            let Some(queue) = producers.get_mut(&producer_id) else { return };
            if !queue.completed {
                queue.running = false;
                return;
            }
            match next(&mut producers, producer_id) {
                Some(following) => task = following,
                None => return,
            }
        }
    }
}

fn next(producers: &mut HashMap<i64, Queue>, producer_id: i64) -> Option<Task> {
    let queue = producers.get_mut(&producer_id)?;
    (queue.running, queue.completed) = (true, false);
    let next = queue.waiting.pop_front();
    if next.is_none() {
        producers.remove(&producer_id);
    }
    next
}

#[cfg(test)]
mod tests;
