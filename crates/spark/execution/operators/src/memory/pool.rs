//! The memory pool: one limit for all queries, shared fairly among their operators.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use datafusion_common::{DataFusionError, Result as DataFusionResult};
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use parking_lot::Mutex;

/// The prefix of the names of a sort's two memory consumers. DataFusion's consumers differ only by their names, so tests
/// check these.
pub(crate) const SORT_CONSUMER_PREFIX: &str = "ExternalSorter";

/// A part of the name of each aggregation's memory consumer.
const AGGREGATE_CONSUMER: &str = "AggregateStream";

/// Operators that can spill grow freely while more than half of the pool is free. After that, one that holds more than
/// an equal share is refused, and spills. The last three eighths are reserved for operators that cannot spill, above
/// all for the merges that spilling needs, which hold a second copy of the sort keys of all batches.
#[derive(Debug)]
pub(super) struct SharedPool {
    bytes: usize,
    state: Mutex<State>,
    job: Option<JobShare>,
}

/// Makes a pool a part of another, which must grant each request too.
#[derive(Debug)]
struct JobShare {
    name: String,
    parent: Arc<dyn MemoryPool>,
}

#[derive(Debug, Default)]
struct State {
    used: usize,
    /// The part of `used` that sort merges hold. It counts half, because they reserve each batch for its rows and again
    /// for its cursor.
    merging: usize,
    /// The bytes of each spillable consumer that holds any, by consumer id.
    spillable: HashMap<usize, usize>,
}

/// Whether this is one of the two consumers of DataFusion's sort: its buffer, which can spill, or its merge, which
/// cannot.
fn is_sort(consumer: &MemoryConsumer) -> bool {
    consumer.name().starts_with(SORT_CONSUMER_PREFIX)
}

impl State {
    fn add(&mut self, consumer: &MemoryConsumer, bytes: usize) {
        self.used += bytes;
        if is_sort(consumer) && !consumer.can_spill() {
            self.merging += bytes;
        }
        if consumer.can_spill() && bytes > 0 {
            *self.spillable.entry(consumer.id()).or_default() += bytes;
        }
    }

    fn remove(&mut self, consumer: &MemoryConsumer, bytes: usize) {
        self.used = self.used.saturating_sub(bytes);
        if is_sort(consumer) && !consumer.can_spill() {
            self.merging = self.merging.saturating_sub(bytes);
        }
        if let Some(held) = self.spillable.get_mut(&consumer.id()) {
            *held = held.saturating_sub(bytes);
            if *held == 0 {
                self.spillable.remove(&consumer.id());
            }
        }
    }
}

impl SharedPool {
    pub(super) fn new(bytes: usize) -> Self {
        Self { bytes, state: Mutex::default(), job: None }
    }

    pub(super) fn for_job(name: &str, bytes: usize, parent: Arc<dyn MemoryPool>) -> Self {
        Self { job: Some(JobShare { name: name.to_owned(), parent }), ..Self::new(bytes) }
    }

    fn remedy(&self) -> String {
        let bytes = self.bytes;
        match &self.job {
            Some(job) => format!("The queries of the job {} share {bytes} bytes: --memory gives them more.", job.name),
            None => format!("Queries share {bytes} bytes: andiron.query.memory.bytes gives them more."),
        }
    }

    /// The number of bytes by which a consumer may grow now.
    fn available(&self, state: &State, reservation: &MemoryReservation, additional: usize) -> usize {
        let consumer = reservation.consumer();
        let free = self.bytes.saturating_sub(state.used.saturating_sub(state.merging / 2));
        let held = state.spillable.get(&consumer.id()).copied().unwrap_or(0);

        // A consumer that holds nothing cannot spill, so a refusal would fail it. A sort that requests much at once is
        // spilling a merged batch, whose string views count the buffers of all its inputs; if it is refused, it writes
        // the batch immediately.
        let is_merged_batch = is_sort(consumer) && additional > self.bytes / 16;
        if !consumer.can_spill() || (held == 0 && !is_merged_batch) {
            return free;
        }

        // Assume at least two holders, so that a single one leaves room for the next.
        let holders = state.spillable.len().max(2);

        // An aggregation that merges its spill files still counts as spillable, but fails if it is refused. It needs
        // room for two files, and a second reservation for the groups that it has read back.
        let may_be_merging = held + additional <= self.bytes / holders / 4 || reservation.size() < held;
        if may_be_merging && consumer.name().contains(AGGREGATE_CONSUMER) {
            return free;
        }

        let is_fair = held + additional <= self.bytes / holders;
        free.saturating_sub(if is_fair { self.bytes / 8 * 3 } else { self.bytes / 2 })
    }
}

impl fmt::Display for SharedPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shared({} of {} bytes)", self.state.lock().used, self.bytes)
    }
}

impl MemoryPool for SharedPool {
    fn name(&self) -> &str {
        "shared"
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.state.lock().add(reservation.consumer(), additional);
        self.job.iter().for_each(|job| job.parent.grow(reservation, additional));
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.state.lock().remove(reservation.consumer(), shrink);
        self.job.iter().for_each(|job| job.parent.shrink(reservation, shrink));
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> DataFusionResult<()> {
        let mut state = self.state.lock();
        let available = self.available(&state, reservation, additional);
        if additional > available {
            // Spark's message, followed by the remedy.
            return Err(DataFusionError::ResourcesExhausted(format!(
                "Unable to acquire {additional} bytes of memory, got {available}. {}",
                self.remedy()
            )));
        }
        if let Some(job) = &self.job {
            job.parent.try_grow(reservation, additional)?;
        }
        state.add(reservation.consumer(), additional);
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.state.lock().used
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.bytes)
    }
}
