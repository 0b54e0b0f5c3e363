//! Frees a node that is not closed, after a failed start or a simulated crash.

use super::Node;

impl Node {
    /// Stops the node and fails everything that still waits. Unanswered requests and queued syncs refer to the node and to its
    /// partitions, which would otherwise never be freed.
    pub fn discard(&self) {
        let now = self.now();
        self.drain();
        self.snapshot().partitions().for_each(|partition| partition.set_offline(now));
        self.stop();
        while self.sync_due(now) {}
        self.run_syncs(&|| now);
        self.timers.clear();
    }
}
