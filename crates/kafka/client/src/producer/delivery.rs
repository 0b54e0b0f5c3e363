//! The outcome of a batch, shared by the deliveries of its records.

use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

use crate::error::ProduceError;
use crate::producer::RecordMetadata;

/// Where a batch was written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchPosition {
    /// The first record's offset, -1 if unknown.
    pub(crate) base_offset: i64,
    /// The log append time, -1 if the records keep their own timestamps.
    pub(crate) append_time: i64,
}

/// How a batch ended.
#[derive(Debug)]
pub(crate) enum Outcome {
    Done(Result<BatchPosition, ProduceError>),
    /// It was too large and was split: the number of records in the first half, and both halves.
    Split(u32, [Arc<Completion>; 2]),
}

/// Set once, when the batch is acknowledged, split or failed.
#[derive(Debug, Default)]
pub(crate) struct Completion {
    partition: i32,
    outcome: OnceLock<Outcome>,
    notified: Notify,
}

impl Completion {
    pub(crate) fn new(partition: i32) -> Self {
        Completion { partition, outcome: OnceLock::new(), notified: Notify::new() }
    }

    pub(crate) fn complete(&self, outcome: Result<BatchPosition, ProduceError>) {
        self.set_outcome(Outcome::Done(outcome));
    }

    /// Replaces this completion by those of two halves, of which the first holds `records`.
    pub(crate) fn split(&self, records: u32) -> [Arc<Completion>; 2] {
        let halves = [0, 1].map(|_| Arc::new(Completion::new(self.partition)));
        self.set_outcome(Outcome::Split(records, halves.clone()));
        halves
    }

    fn set_outcome(&self, outcome: Outcome) {
        // Only the first outcome counts.
        let _ = self.outcome.set(outcome);
        self.notified.notify_waiters();
    }

    async fn wait_for_outcome(&self) -> &Outcome {
        loop {
            let notified = self.notified.notified();
            tokio::pin!(notified);
            // Register before checking, because `notify_waiters` wakes only registered waiters.
            notified.as_mut().enable();
            if let Some(outcome) = self.outcome.get() {
                return outcome;
            }
            notified.await;
        }
    }

    /// Waits until every record of the batch has an outcome.
    pub(crate) async fn wait(self: Arc<Self>) {
        let mut waiting = vec![self];
        while let Some(completion) = waiting.pop() {
            if let Outcome::Split(_, halves) = completion.wait_for_outcome().await {
                waiting.extend(halves.iter().cloned());
            }
        }
    }
}

/// The future outcome of a record. It costs one reference count, and dropping it does not cancel the record.
#[derive(Debug, Clone)]
pub struct Delivery {
    pub(crate) completion: Arc<Completion>,
    pub(crate) index: u32,
    pub(crate) timestamp: i64,
}

impl Delivery {
    /// Waits until the batch is acknowledged or has failed.
    pub async fn wait(&self) -> Result<RecordMetadata, ProduceError> {
        let (mut completion, mut index) = (self.completion.clone(), self.index);
        loop {
            let half = match completion.wait_for_outcome().await {
                Outcome::Done(outcome) => return self.record(outcome, index),
                Outcome::Split(first, halves) => half(halves, *first, &mut index),
            };
            completion = half;
        }
    }

    /// The outcome if it is known already.
    pub fn poll_outcome(&self) -> Option<Result<RecordMetadata, ProduceError>> {
        let (mut completion, mut index) = (self.completion.clone(), self.index);
        loop {
            let half = match completion.outcome.get()? {
                Outcome::Done(outcome) => return Some(self.record(outcome, index)),
                Outcome::Split(first, halves) => half(halves, *first, &mut index),
            };
            completion = half;
        }
    }

    fn record(
        &self,
        outcome: &Result<BatchPosition, ProduceError>,
        index: u32,
    ) -> Result<RecordMetadata, ProduceError> {
        let position = outcome.as_ref().map_err(Clone::clone)?;
        let has_offset = position.base_offset >= 0;
        Ok(RecordMetadata {
            partition: self.completion.partition,
            offset: if has_offset { position.base_offset + i64::from(index) } else { -1 },
            timestamp: if position.append_time >= 0 { position.append_time } else { self.timestamp },
        })
    }
}

/// After a split: the batch that now contains the record. Rebases `index` to that batch.
fn half([first, second]: &[Arc<Completion>; 2], records: u32, index: &mut u32) -> Arc<Completion> {
    if *index < records {
        return first.clone();
    }
    *index -= records;
    second.clone()
}
