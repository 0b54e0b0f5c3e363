//! The values of a batch of changes, in memory or, beyond a share of it, in spill files.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use andiron_connector_api::connector::ConnectorSession;
use andiron_operators::{compact, used_bytes};
use andiron_values::SparkError;
use arrow::array::{Array as _, RecordBatch, UInt64Array};
use arrow::buffer::NullBuffer;
use arrow::compute::take_record_batch;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use futures::{StreamExt as _, TryStreamExt as _};

use super::fold::Place;
use crate::spilled::Spilled;

/// What stays in memory of every record batch.
struct Summary {
    nulls: Vec<Option<NullBuffer>>,
    /// The average size of its rows.
    row_bytes: usize,
}

pub(super) struct Batches {
    summaries: Vec<Summary>,
    /// The earlier batches, with their numbers.
    files: Vec<(Range<usize>, Spilled)>,
    /// The batches after those of the files.
    held: Vec<RecordBatch>,
    counter: RecordBatchMemoryCounter,
    pub(super) memory: MemoryReservation,
    /// The rest of the pool is left to the fold and to the joins.
    pub(super) bytes_max: usize,
}

/// Copies of some rows, and their new places by their old ones.
#[derive(Default)]
pub(super) struct Loaded {
    pub(super) batches: Vec<RecordBatch>,
    pub(super) places: HashMap<Place, Place>,
}

impl Batches {
    pub(super) fn new(session: &dyn ConnectorSession) -> Self {
        let pool = &session.context().runtime_env().memory_pool;
        Self {
            summaries: Vec::new(),
            files: Vec::new(),
            held: Vec::new(),
            counter: RecordBatchMemoryCounter::new(),
            memory: MemoryConsumer::new("the values of a batch of changes").register(pool),
            bytes_max: if let MemoryLimit::Finite(bytes) = pool.memory_limit() { bytes / 4 } else { usize::MAX },
        }
    }

    pub(super) fn count(&self) -> usize {
        self.summaries.len()
    }

    pub(super) fn is_null(&self, place: Place, column: usize) -> bool {
        let (batch, row) = place;
        self.summaries[batch].nulls[column].as_ref().is_some_and(|nulls| nulls.is_null(row))
    }

    pub(super) fn row_bytes(&self, place: Place) -> usize {
        self.summaries[place.0].row_bytes
    }

    /// All batches, unless some are in files.
    pub(super) fn in_memory(&self) -> Option<&[RecordBatch]> {
        self.files.is_empty().then_some(&self.held)
    }

    pub(super) async fn push(&mut self, session: &dyn ConnectorSession, batch: RecordBatch) -> Result<(), SparkError> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let nulls = batch.columns().iter().map(|column| column.nulls().cloned()).collect();
        self.summaries.push(Summary { nulls, row_bytes: used_bytes(&batch).div_ceil(batch.num_rows()) });
        let bytes = self.counter.count_batch(&batch);
        self.held.push(batch);
        if self.memory.size() + bytes > self.bytes_max || self.memory.try_grow(bytes).is_err() {
            self.spill(session).await?;
        }
        Ok(())
    }

    pub(super) async fn spill(&mut self, session: &dyn ConnectorSession) -> Result<(), SparkError> {
        let Some(schema) = self.held.first().map(RecordBatch::schema) else { return Ok(()) };
        let numbers = self.held_numbers();
        let batches = futures::stream::iter(std::mem::take(&mut self.held)).map(|batch| Ok(compact(&batch)?));
        self.files.push((numbers, Spilled::write(session, schema, batches.boxed()).await?));
        self.counter = RecordBatchMemoryCounter::new();
        self.memory.free();
        Ok(())
    }

    fn held_numbers(&self) -> Range<usize> {
        self.count() - self.held.len()..self.count()
    }

    /// Reads each file once that has one of the places.
    pub(super) async fn load(&self, places: Vec<Place>) -> Result<Loaded, SparkError> {
        let mut wanted = BTreeMap::<usize, BTreeSet<usize>>::new();
        for (batch, row) in places {
            wanted.entry(batch).or_default().insert(row);
        }
        let mut loaded = Loaded::default();
        let mut copy = |number: usize, batch: &RecordBatch| {
            let Some(rows) = wanted.get(&number) else { return Ok(()) };
            let new_number = loaded.batches.len();
            loaded.places.extend(rows.iter().enumerate().map(|(at, row)| ((number, *row), (new_number, at))));
            let indices = UInt64Array::from_iter_values(rows.iter().map(|row| *row as u64));
            loaded.batches.push(compact(&take_record_batch(batch, &indices)?)?);
            Ok::<_, SparkError>(())
        };
        for (numbers, file) in &self.files {
            let Some((last, _)) = wanted.range(numbers.clone()).next_back() else { continue };
            let mut batches = file.read();
            for number in numbers.start..=*last {
                let batch = batches.try_next().await?;
                copy(number, &batch.ok_or_else(|| SparkError::internal("a spill file of changes ends early"))?)?;
            }
        }
        self.held_numbers().zip(&self.held).try_for_each(|(number, batch)| copy(number, batch))?;
        Ok(loaded)
    }
}
