//! When state moves between the driver and workers, and into how many shards. Each move rewrites all of it.

/// A move that is not urgent waits until its cause has lasted so many batches.
const SETTLING_BATCHES: u32 = 50;

/// Each shard costs a file in every batch.
const SHARDS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Placement {
    /// The consecutive batches on workers that the driver could easily have run.
    small_batches: u32,
    /// The consecutive batches with more shards than cores.
    crowded_batches: u32,
    /// Why a plan could not be sent. It holds for the rest of the run, though a batch without rows could be.
    refusal: Option<String>,
}

impl Placement {
    /// Called once for each batch. `shards` is 0 for state in the driver; `bytes` are those of the state and the input.
    pub fn why_in_driver(&mut self, shards: usize, bytes: u64, bytes_min: u64) -> Option<&str> {
        self.small_batches = if shards > 0 && bytes < bytes_min / 2 { self.small_batches + 1 } else { 0 };
        let is_small = if shards == 0 { bytes < bytes_min } else { self.small_batches > SETTLING_BATCHES };
        let small = is_small.then_some("the state and the batch are below andiron.query.distribute.min.bytes");
        self.refusal.as_deref().or(small)
    }

    /// A shard for each core. A lost worker often comes back, so its shards are first only taken over.
    pub fn shard_count(&mut self, shards: usize, cores: usize) -> usize {
        let waits = shards > cores && self.crowded_batches < SETTLING_BATCHES;
        self.crowded_batches = if waits { self.crowded_batches + 1 } else { 0 };
        if waits { shards } else { cores.min(SHARDS_MAX) }
    }

    pub fn refuse(&mut self, reason: &str) -> &str {
        self.refusal.insert(reason.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_leaves_the_driver_at_once_and_returns_after_many_small_batches() {
        let mut placement = Placement::default();
        let mut is_on_workers = |shards, bytes| placement.why_in_driver(shards, bytes, 100).is_none();
        assert!(!is_on_workers(0, 99) && is_on_workers(0, 100));
        assert!((0..200).all(|batch| is_on_workers(4, batch % 2 * 50)));
        assert_eq!((0..200).find(|_| !is_on_workers(4, 49)), Some(SETTLING_BATCHES));
    }

    #[test]
    fn shards_are_split_at_once_and_merged_late() {
        let mut placement = Placement::default();
        assert_eq!([6, 1000].map(|cores| placement.shard_count(4, cores)), [6, SHARDS_MAX]);
        assert_eq!((0..200).find(|_| placement.shard_count(6, 4) == 4), Some(SETTLING_BATCHES));
    }
}
