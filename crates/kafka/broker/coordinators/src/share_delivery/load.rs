//! Reads the state of a share partition from its coordinator, and chooses a start offset if it has none.

use std::sync::atomic::Ordering;

use andiron_broker_context::Component as _;
use andiron_broker_partitions::errors;
use andiron_broker_partitions::partition::LogOffsetSnapshot;
use andiron_coordinator::share_partition::{Changes, SharePartition};
use andiron_coordinator::share_state::{ShareState, StateError, StateSummary};
use andiron_protocol::ErrorCode;

use super::partition::{Active, LoadedPartition, Phase, Wake};
use super::settings::OffsetReset;
use crate::limits::SHARE_RESET_CHECK_MS;

impl LoadedPartition {
    /// To be called when a session first fetches the partition. If it is loaded already, the group may have been empty
    /// since, and its offsets reset or deleted, of which the coordinator tells no leader.
    pub(super) fn load_or_check(&self, now: i64) {
        let mut state = self.state.lock();
        match &mut state.phase {
            Phase::New => {
                state.phase = Phase::Loading;
                drop(state);
                self.read_state(now);
            }
            Phase::Active(active) => {
                active.awaits_check = true;
                active.next_check = active.next_check.and(Some(now));
                drop(state);
                self.check_if_due(now);
            }
            _ => {}
        }
    }

    /// To be called for every fetch, because a member may keep its session while it is out of the group. Delivery goes on
    /// meanwhile, or a slow member would never get the records of a partition whose coordinator is on another node.
    pub(super) fn check_if_due(&self, now: i64) {
        let mut state = self.state.lock();
        let Some(active) = state.active() else { return };
        if active.next_check.take_if(|at| *at <= now).is_some() {
            let start = active.stored_start;
            drop(state);
            let done = self.then(move |me, summary, now| me.compare(summary, start, now));
            self.backend.persister.summarize(self.key.clone(), now, done);
        }
    }

    /// `start` was stored before the summary was asked for. If there is none, a write will be fenced instead.
    fn compare(&self, summary: Result<StateSummary, StateError>, start: i64, now: i64) {
        let mut state = self.state.lock();
        let Some(active) = state.active() else { return };
        active.next_check = Some(now.saturating_add(SHARE_RESET_CHECK_MS));
        let was_awaited = std::mem::take(&mut active.awaits_check);
        // A second reset, or a new group of the same name, can have the same state epoch.
        let own = start..=active.machine.start_offset();
        if !summary.is_ok_and(|stored| stored.state_epoch != active.state_epoch || !own.contains(&stored.start_offset))
        {
            drop(state);
            if was_awaited {
                self.wake(Wake::All, now);
            }
        } else if active.machine.is_settled() {
            state.phase = Phase::Loading;
            drop(state);
            self.read_state(now);
        } else {
            drop(state);
            self.fail(ErrorCode::FencedStateEpoch.into(), now);
        }
    }

    fn read_state(&self, now: i64) {
        let done = self.then(|me, read: Result<ShareState, StateError>, now| match (read, me.bounds()) {
            (Ok(stored), Ok(bounds)) => me.fit_to_log(stored, &bounds, now),
            (Err(error), _) => me.fail(error, now),
            (_, Err(error)) => me.close(error.into(), now),
        });
        self.backend.persister.read(self.key.clone(), self.leader_epoch, now, done);
    }

    fn fit_to_log(&self, mut stored: ShareState, bounds: &LogOffsetSnapshot, now: i64) {
        if stored.start_offset < 0 {
            // It is stored before a record is handed out. The next leader would choose a later one, and skip that record.
            return match self.first_offset(bounds, now) {
                Ok(start_offset) => {
                    self.store_and_begin(ShareState { start_offset, batches: Vec::new(), ..stored }, now)
                }
                Err(error) => self.close(error.into(), now),
            };
        }
        let log_end = bounds.log_end;
        if stored.start_offset <= log_end && stored.batches.last().is_none_or(|last| last.last_offset < log_end) {
            return self.begin(stored, now);
        }

        // The log has lost records, and new ones will take their offsets. Only an initialization lowers stored state.
        tracing::warn!(
            share_partition = %self.key, start_offset = stored.start_offset, log_end,
            "the share state reaches beyond the end of the log; cutting it there"
        );
        stored.start_offset = stored.start_offset.min(log_end);
        stored.batches.retain(|batch| batch.first_offset < log_end);
        stored.batches.iter_mut().for_each(|batch| batch.last_offset = batch.last_offset.min(log_end - 1));
        let (state_epoch, start_offset) = (stored.state_epoch, stored.start_offset);
        let done = self.then(move |me, result, now| match result {
            Ok(()) => me.store_and_begin(stored, now),
            Err(error) => me.fail(error, now),
        });
        self.backend.persister.initialize(self.key.clone(), state_epoch, start_offset, now, done);
    }

    /// The offset that `share.auto.offset.reset` names.
    fn first_offset(&self, bounds: &LogOffsetSnapshot, now: i64) -> Result<i64, ErrorCode> {
        let reset = self.state.lock().settings.offset_reset;
        Ok(match reset {
            OffsetReset::Latest => bounds.high_watermark,
            OffsetReset::Earliest => bounds.log_start,
            OffsetReset::ByDuration(ms) => {
                let since = self.context().wall_clock.at(now).saturating_sub(ms).max(0);
                // If this waits for tiered storage, the member gets a retriable error and the state is loaded again.
                let found = self.partition.by_time(Some(since), &mut 0).map_err(|refused| errors::read(&refused))?;
                found.map_or(i64::MAX, |found| found.offset).min(bounds.high_watermark)
            }
        })
    }

    fn store_and_begin(&self, state: ShareState, now: i64) {
        let changes = Changes::of_stored(state.start_offset, state.batches.clone());
        self.store(state.state_epoch, changes, state.start_offset, now, move |me, result, now| match result {
            Ok(()) => me.begin(state, now),
            Err(error) => me.fail(error, now),
        });
    }

    fn begin(&self, stored: ShareState, now: i64) {
        let ShareState { state_epoch, start_offset, batches } = stored;
        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Loading) {
            let machine = SharePartition::new(state.settings.delivery, start_offset, batches);
            let next_check = Some(now.saturating_add(SHARE_RESET_CHECK_MS));
            let active = Active { machine, state_epoch, stored_start: start_offset, next_check, awaits_check: false };
            state.phase = Phase::Active(Box::new(active));
            self.backend.loads.fetch_add(1, Ordering::Relaxed);
        }
        drop(state);
        self.wake(Wake::All, now);
        self.flush(now);
        self.unload_if_unused();
    }
}
