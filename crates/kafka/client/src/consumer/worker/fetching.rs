//! Prefetching: selects partitions with buffer space and stores the fetched records.

use andiron_protocol::batch::Batches;
use futures::FutureExt;
use tokio::time::Instant;

use super::{Worker, earliest};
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
        let room = self.client.config().max_partition_fetch_bytes.max(1) as usize;
        let mut plan = Plan::default();
        {
            let mut state = self.shared.state.lock();
            for partition in state.positions.all() {
                let Some(held) = state.positions.get_mut(&partition) else { continue };
                if held.stage != Stage::Fetching || held.paused || !held.announced || held.ahead >= room {
                    continue;
                }
                if let Some(at) = held.not_before.filter(|at| *at > now) {
                    earliest(wake_at, at);
                    continue;
                }
                let wanted = (held.number, held.fetch_from.offset);
                self.fetcher.want(&mut plan, &partition, wanted, &mut held.route, now);
            }
        }
        let leaderless = plan.leaderless.iter().map(|topic| topic.to_string()).collect();
        self.refresh(leaderless, now, wake_at);
        for request in self.fetcher.send(plan) {
            self.events.push(Box::pin(request.map(super::Event::Fetched)));
        }
    }

    pub(super) fn fetched(&mut self, response: Response, now: Instant) {
        let settled = self.fetcher.settle(response);
        let shared = self.shared.clone();
        let mut state = shared.state.lock();
        for (entry, part) in settled.parts {
            self.got(&mut state, &entry, part, now);
        }
        drop(state);
        self.shared.front.notify_one();
    }

    fn got(&mut self, state: &mut State, entry: &Entry, part: Part, now: Instant) {
        let part = match part {
            Ok(None) => return,
            Ok(Some(got)) => Ok(got),
            Err(reason) => Err(reason),
        };
        let (want, partition) = (&entry.want, &entry.want.partition);
        let Some(held) = state.positions.numbered(partition, entry.number) else { return };
        if held.stage != Stage::Fetching || held.fetch_from.offset != want.offset {
            return;
        }
        let error = match self.fetcher.handle_partition(want, part, &mut held.route, now) {
            Outcome::Data(fetched) => match keep(self.client.config(), held, partition, &fetched) {
                Ok(Some(completed)) => {
                    state.buffer.push_back(completed);
                    return;
                }
                Ok(None) => return,
                Err(error) => Some(error.into()),
            },
            Outcome::Moved => return,
            Outcome::Later(_) => None,
            Outcome::OutOfRange => self.out_of_range(held, partition),
            Outcome::Refused(code) => Some(refused(partition, want.offset, code).into()),
        };
        if held.stage == Stage::Fetching {
            let backoff = self.backoff;
            held.later(now, |failures| backoff.jittered(failures));
        }
        if let Some(error) = error
            && state.errors.is_empty()
        {
            state.fail(error);
        }
    }

    fn out_of_range(&self, held: &mut PartitionState, partition: &TopicPartition) -> Option<ConsumerError> {
        // What was read ahead is handed out first.
        if held.ahead > 0 {
            return None;
        }
        let offset = held.fetch_from.offset;
        match self.client.config().consumer.auto_offset_reset {
            OffsetReset::None => Some(ConsumerError::OffsetOutOfRange { partition: partition.clone(), offset }),
            reset => {
                tracing::info!("Fetch position {offset} is out of range for partition {partition}, resetting offset");
                held.reset_to(reset);
                None
            }
        }
    }
}

/// What came, for the application; `None` if nothing did.
fn keep(
    config: &ClientConfig,
    held: &mut PartitionState,
    partition: &TopicPartition,
    fetched: &Fetched,
) -> Result<Option<CompletedFetch>, FetchError> {
    held.high_watermark = Some(fetched.high_watermark);
    held.last_stable_offset = Some(fetched.last_stable_offset);
    held.log_start_offset = Some(fetched.log_start_offset);
    held.failures = 0;
    held.not_before = None;
    let from = held.fetch_from.offset;
    let corrupt = |reason: String| FetchError::Corrupt { partition: partition.clone(), offset: from, reason };
    let records = &fetched.records;
    let runs = visible_runs(records, from, i64::MAX, config.isolation, &fetched.aborted, config.check_crcs)
        .map_err(|error| corrupt(error.to_string()))?;
    let Some(until) = runs.last().map(|run| run.until) else {
        return if records.is_empty() { Ok(None) } else { Err(corrupt("the batch is cut short".to_owned())) };
    };
    let epochs = Batches::new(records).filter_map(|batch| Some(batch.ok()?.header.partition_leader_epoch));
    let until = Position { offset: until, offset_epoch: epochs.last().filter(|epoch| *epoch >= 0) };
    let completed = CompletedFetch::new(partition.clone(), held.number, records.clone(), runs, from, until);
    held.fetch_from = until;
    held.ahead += completed.size;
    Ok(Some(completed))
}
