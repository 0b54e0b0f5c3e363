//! Prefetching: selects partitions with buffer space and stores the fetched records.

use andiron_protocol::batch::Batches;
use futures::FutureExt;
use tokio::time::Instant;

use super::{Worker, wake_by};
use crate::cluster::TopicPartition;
use crate::config::{ClientConfig, OffsetReset};
use crate::consume::Fetched;
use crate::consumer::error::ConsumerError;
use crate::consumer::positions::{PartitionState, Position, Stage};
use crate::consumer::record::CompletedFetch;
use crate::consumer::shared::State;
use crate::error::FetchError;
use crate::fetcher::{Entry, Outcome, Part, Plan, Response, refused};
use crate::visible::visible_runs;

impl Worker {
    pub(super) fn fetch(&mut self, now: Instant, wake_at: &mut Instant) {
        let buffer_bytes_max = self.client.config().max_partition_fetch_bytes.max(1) as usize;
        let mut plan = Plan::default();
        {
            let mut state = self.shared.state.lock();
            for partition in state.positions.all() {
                let Some(assigned) = state.positions.get_mut(&partition) else { continue };
                if assigned.stage != Stage::Fetching
                    || assigned.paused
                    || !assigned.announced
                    || assigned.buffered_bytes >= buffer_bytes_max
                {
                    continue;
                }
                if let Some(at) = assigned.not_before.filter(|at| *at > now) {
                    wake_by(wake_at, at);
                    continue;
                }
                let wanted = (assigned.number, assigned.fetch_from.offset);
                self.fetcher.add_partition(&mut plan, &partition, wanted, &mut assigned.route, now);
            }
        }
        let leaderless = plan.leaderless.iter().map(|topic| topic.to_string()).collect();
        self.refresh(leaderless, now, wake_at);
        for request in self.fetcher.send(plan) {
            self.events.push(Box::pin(request.map(super::Event::Fetched)));
        }
    }

    pub(super) fn fetched(&mut self, response: Response, now: Instant) {
        let results = self.fetcher.handle_response(response);
        let shared = self.shared.clone();
        let mut state = shared.state.lock();
        for (entry, part) in results.parts {
            self.handle_partition(&mut state, &entry, part, now);
        }
        drop(state);
        self.shared.application.notify_one();
    }

    fn handle_partition(&mut self, state: &mut State, entry: &Entry, part: Part, now: Instant) {
        let part = match part {
            Ok(None) => return,
            Ok(Some(result)) => Ok(result),
            Err(reason) => Err(reason),
        };
        let (want, partition) = (&entry.want, &entry.want.partition);
        let Some(assigned) = state.positions.numbered(partition, entry.number) else { return };
        if assigned.stage != Stage::Fetching || assigned.fetch_from.offset != want.offset {
            return;
        }

        let error = match self.fetcher.handle_partition(want, part, &mut assigned.route, now) {
            Outcome::Data(fetched) => match complete_fetch(self.client.config(), assigned, partition, &fetched) {
                Ok(Some(completed)) => {
                    state.buffer.push_back(completed);
                    return;
                }
                Ok(None) => return,
                Err(error) => Some(error.into()),
            },
            Outcome::Moved => return,
            Outcome::Retry(_) => None,
            Outcome::OutOfRange => self.out_of_range(assigned, partition),
            Outcome::Refused(code) => Some(refused(partition, want.offset, code).into()),
        };

        if assigned.stage == Stage::Fetching {
            assigned.back_off(now, self.backoff);
        }
        if let Some(error) = error
            && state.errors.is_empty()
        {
            state.fail(error);
        }
    }

    fn out_of_range(&self, assigned: &mut PartitionState, partition: &TopicPartition) -> Option<ConsumerError> {
        // Let `poll` return the buffered records first.
        if assigned.buffered_bytes > 0 {
            return None;
        }
        let offset = assigned.fetch_from.offset;
        match self.client.config().consumer.auto_offset_reset {
            OffsetReset::None => Some(ConsumerError::OffsetOutOfRange { partition: partition.clone(), offset }),
            reset => {
                tracing::info!("Fetch position {offset} is out of range for partition {partition}, resetting offset");
                assigned.reset_to(reset);
                None
            }
        }
    }
}

/// Updates the partition's state, and returns the fetched records if there are any.
fn complete_fetch(
    config: &ClientConfig,
    assigned: &mut PartitionState,
    partition: &TopicPartition,
    fetched: &Fetched,
) -> Result<Option<CompletedFetch>, FetchError> {
    assigned.high_watermark = Some(fetched.high_watermark);
    assigned.last_stable_offset = Some(fetched.last_stable_offset);
    assigned.log_start_offset = Some(fetched.log_start_offset);
    assigned.failures = 0;
    assigned.not_before = None;
    let from = assigned.fetch_from.offset;
    let corrupt = |reason: String| FetchError::Corrupt { partition: partition.clone(), offset: from, reason };
    let records = &fetched.records;
    let runs = visible_runs(records, from, i64::MAX, config.isolation, &fetched.aborted, config.check_crcs)
        .map_err(|error| corrupt(error.to_string()))?;
    let Some(until) = runs.last().map(|run| run.until) else {
        return if records.is_empty() { Ok(None) } else { Err(corrupt("the batch is cut short".to_owned())) };
    };
    let epochs = Batches::new(records).filter_map(|batch| Some(batch.ok()?.header.partition_leader_epoch));
    let until = Position { offset: until, offset_epoch: epochs.last().filter(|epoch| *epoch >= 0) };
    let completed = CompletedFetch::new(partition.clone(), assigned.number, records.clone(), runs, from, until);
    assigned.fetch_from = until;
    assigned.buffered_bytes += completed.size;
    Ok(Some(completed))
}
