//! Acquires records of a loaded share partition from its log.

use std::ops::Range;
use std::sync::Arc;

use andiron_broker_context::response::FramePart;
use andiron_broker_partitions::errors;
use andiron_broker_partitions::partition::{BatchScan, Isolation, ReadLimits, ScannedBatch};
use andiron_coordinator::share_partition::{AcquireLimits, Acquisition, LogBatch, SharePartition};
use andiron_protocol::ErrorCode;

use super::fetch::FetchedPartition;
use super::partition::{LoadedPartition, Phase};
use crate::limits::SHARE_SCANS_PER_FETCH_MAX;

impl LoadedPartition {
    /// Acquires records and takes them off the limits. `None` while the partition is being loaded or its window is full.
    /// Fails if it is closed.
    pub(super) fn acquire(
        &self,
        member: &Arc<str>,
        limits: &mut AcquireLimits,
        now: i64,
    ) -> Result<Option<FetchedPartition>, ErrorCode> {
        let mut state = self.state.lock();
        let isolation = state.settings.isolation;
        let machine = match &mut state.phase {
            // Java's consumer throws at COORDINATOR_NOT_AVAILABLE for a fetched partition.
            Phase::Closed(error) if error.code == ErrorCode::CoordinatorNotAvailable => {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            Phase::Closed(error) => return Err(error.code),
            Phase::Active(active) if !active.awaits_check => &mut active.machine,
            _ => return Ok(None),
        };
        let mut fetched = FetchedPartition::empty(self.partition.id(), ErrorCode::None);
        let bounds = match self.bounds() {
            Ok(bounds) => bounds,
            Err(error) => return Ok(Some(FetchedPartition { error, ..fetched })),
        };
        if bounds.log_start > machine.start_offset() {
            let (from, to) = (machine.start_offset(), bounds.log_start);
            tracing::info!(share_partition = %self.key, from, to, "records were deleted before their delivery was complete");
            machine.skip_below(to);
        }

        let next = machine.next_offset();
        if limits.records_max > 0 && next.is_some_and(|next| next < bounds.readable_end(isolation)) {
            let mut acquisition = machine.begin_acquisition(Arc::clone(member), *limits, now);
            let read = self.read(machine, &mut acquisition, limits.bytes_max, isolation, &mut fetched.records);
            // The next fetch meets an error again, and skips records that were deleted during this one.
            let is_reported = |error: &ErrorCode| acquisition.records == 0 && *error != ErrorCode::OffsetOutOfRange;
            fetched.error = read.err().filter(is_reported).unwrap_or(ErrorCode::None);
            let ranges = acquisition.ranges.iter();
            fetched.acquired =
                ranges.map(|range| (range.first_offset, range.last_offset, range.delivery_count)).collect();
            limits.records_max = limits.records_max.saturating_sub(acquisition.records);
            limits.bytes_max = limits.bytes_max.saturating_sub(acquisition.bytes);
            limits.at_least_one &= acquisition.records == 0;
            self.partition.traffic.bytes_out.add(acquisition.bytes as u64);
        }
        // A write may not begin here: the caller may be appending to the log of the share coordinator.
        self.schedule_work(&mut state, now);
        Ok(next.map(|_| fetched))
    }

    fn read(
        &self,
        machine: &mut SharePartition,
        acquisition: &mut Acquisition,
        bytes_max: usize,
        isolation: Isolation,
        records: &mut Vec<FramePart>,
    ) -> Result<(), ErrorCode> {
        for _ in 0..SHARE_SCANS_PER_FETCH_MAX {
            let Some(wanted) = machine.wanted(acquisition) else { break };
            let bytes_max = bytes_max.saturating_sub(acquisition.bytes);
            let scan = self.partition.scan(wanted, bytes_max, isolation, self.leader_epoch);
            match scan.map_err(|refused| errors::read(&refused))? {
                BatchScan::Batches(part, batches) => {
                    records.extend(offer(machine, acquisition, batches).into_iter().map(|bytes| slice(&part, bytes)));
                }
                BatchScan::EmptyBelow(end) => {
                    machine.pass_over(acquisition, end);
                    break;
                }
            }
        }
        Ok(())
    }

    /// The bytes of the log from the next offset on, up to `enough`. An error counts as enough.
    pub(super) fn available_bytes(&self, enough: usize) -> usize {
        let state = self.state.lock();
        let Phase::Active(active) = &state.phase else { return 0 };
        let Some(next) = active.machine.next_offset() else { return 0 };
        let limits = ReadLimits { bytes_max: enough, at_least_one: true, size_only: true };
        let read = self.partition.read(next, limits, state.settings.isolation, Some(self.leader_epoch), false);
        read.map_or(enough, |read| read.parts.iter().map(FramePart::len).sum())
    }
}

/// Offers consecutive batches, and returns the places of those with acquired records.
fn offer(machine: &mut SharePartition, acquisition: &mut Acquisition, batches: Vec<ScannedBatch>) -> Vec<Range<usize>> {
    let mut places: Vec<Range<usize>> = Vec::new();
    // Markers between two batches are sent with them, because every part costs a system call.
    let mut continues = false;
    for ScannedBatch { header, bytes, is_aborted } in batches {
        let is_marker = header.attributes.is_control();
        let batch = LogBatch {
            first_offset: header.base_offset,
            last_offset: header.last_offset(),
            bytes: bytes.len(),
            is_deliverable: !is_marker && !is_aborted,
        };
        let is_acquired = machine.acquire(acquisition, batch);
        match places.last_mut() {
            _ if !is_acquired => {}
            Some(joined) if continues => joined.end = bytes.end,
            _ => places.push(bytes),
        }
        continues = is_acquired || (continues && is_marker);
    }
    places
}

fn slice(part: &FramePart, range: Range<usize>) -> FramePart {
    match part {
        FramePart::Bytes(bytes) => FramePart::Bytes(bytes.slice(range)),
        FramePart::File { file, position, .. } => {
            FramePart::File { file: Arc::clone(file), position: position + range.start as u64, len: range.len() }
        }
    }
}
