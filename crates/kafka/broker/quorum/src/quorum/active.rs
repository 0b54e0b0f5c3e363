//! The active controller. It exists only on the quorum's leader, is built from the committed image once the leader's whole log
//! is committed, and is dropped with the leadership, so that no uncommitted state is ever rolled back.

use std::error::Error;
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_metadata::controller::{Controller, Request, Response};
use andiron_metadata::features::{self, KRAFT_VERSION, METADATA_TRANSACTIONS_SINCE};
use andiron_metadata::records::{BeginTransactionRecord, EndTransactionRecord, Record};
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchBuilder, BatchOptions};
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::UpdateFeaturesResponse;
use andiron_replication::machine::{Outcome, ReplicatedMachine, StateMachine as _, Ticket};
use andiron_replication::quorum::{Event, LogPosition, Replica};

use super::{Driver, LeaderResponse, NEVER, Quorum};
use crate::limits::METADATA_BATCH_BYTES_MAX;
use crate::metadata_log::MetadataLog;

/// How long the controller's timers pause after an append has failed.
const APPEND_RETRY_MS: i64 = 1_000;

pub(super) struct ActiveController {
    epoch: i32,
    machine: ReplicatedMachine<Controller>,
    paused_until: i64,
}

impl ActiveController {
    /// No decision both changes this level and has records that depend on it.
    fn metadata_version(&self) -> i16 {
        self.machine.latest().image().metadata_version()
    }

    pub(super) fn next_deadline(&self) -> i64 {
        self.machine.next_deadline().unwrap_or(NEVER).max(self.paused_until)
    }
}

impl Driver {
    pub(super) fn poll_controller(&mut self, quorum: &Quorum) {
        let epoch = self.replica.is_leader().then(|| self.replica.epoch());
        if let Some(active) = &mut self.controller {
            // In a later epoch the high watermark may cover other records at the same offsets.
            let committed = if active.epoch == self.replica.epoch() { self.loader.end() } else { 0 };
            for (ticket, response) in active.machine.committed(committed) {
                self.on_answer(quorum, ticket, Ok(LeaderResponse::Controller(response)));
            }
        }
        if let Some(resigned) = self.controller.take_if(|active| Some(active.epoch) != epoch) {
            for ticket in resigned.machine.resign().1 {
                self.on_answer(quorum, ticket, Err(ErrorCode::NotController));
            }
        }
        let is_loaded = self.replica.is_established_leader() && self.loader.end() == self.replica.log().end().offset;
        if self.controller.is_none() && is_loaded {
            self.activate(quorum);
        }
        let now = self.now;
        while let Some(active) = self.controller.as_mut().filter(|active| active.next_deadline() <= now)
            && let level = active.metadata_version()
            && let Some(outcome) =
                active.machine.deadline(now, |records| append(&mut self.replica, level, now, records))
        {
            self.on_outcome(quorum, outcome);
        }
    }

    fn activate(&mut self, quorum: &Quorum) {
        let level = self.loader.image().metadata_version();
        let bootstrap = match &self.bootstrap {
            Ok(records) => records.clone(),
            Err(reason) if level == 0 => {
                let reason = format!(
                    "{reason}; the cluster has no metadata yet, so empty this node's directories and format them again"
                );
                return self.fail(quorum, reason);
            }
            Err(_) => Vec::new(),
        };
        let to_write = if level == 0 { &bootstrap[..] } else { &[] };
        let supported = features::levels(to_write).try_for_each(|(name, level)| features::check_supported(name, level));
        if let Err(reason) = supported.and_then(|()| self.loader.image().check_features()) {
            return self.fail(quorum, reason);
        }

        let end = self.replica.log().end();
        let mut controller = Controller::new(self.loader.image().clone(), Arc::clone(&quorum.config().settings));
        controller.set_controller_id(Some(quorum.config().node_id));
        if self.loader.is_in_transaction() {
            // The controller aborts what its predecessor left open.
            controller.replay(end.offset - 1, &BeginTransactionRecord::default().into());
        }
        let mut machine = ReplicatedMachine::new(controller, end.offset);
        let request = Request::Activate { bootstrap };
        let outcome = machine.request(self.now, Ticket::UNSOLICITED, request, |records| {
            append(&mut self.replica, level, self.now, records)
        });
        if outcome.failed.is_some() {
            return self.step(Event::Resign);
        }
        self.controller = Some(ActiveController { epoch: end.epoch, machine, paused_until: self.now });
        self.probes.suspect_all(self.now);
    }

    /// Lets the active controller decide; the call with this ticket gets the response once that is committed.
    pub(super) fn decide(&mut self, quorum: &Quorum, ticket: Ticket, request: Request) {
        if let (Request::UpdateFeatures(_), Some(active)) = (&request, &mut self.controller) {
            active.machine.latest_mut().set_voters(self.replica.voters().iter().map(|voter| voter.voter_id).collect());
        }
        if let Err(refusal) = self.upgrade_kraft_version(&request) {
            return self.on_answer(quorum, ticket, Ok(LeaderResponse::Controller(Response::UpdateFeatures(refusal))));
        }
        let (Some(active), now) = (&mut self.controller, self.now) else { return };
        // Voter changes take offsets too, and a broker's epoch is the offset of its registration.
        active.machine.latest_mut().advance(self.replica.log().end().offset - 1, active.epoch);
        let level = active.metadata_version();
        let outcome =
            active.machine.request(now, ticket, request, |records| append(&mut self.replica, level, now, records));
        self.on_outcome(quorum, outcome);
    }

    /// This feature's level is kept by the quorum and not by metadata records.
    fn upgrade_kraft_version(&mut self, request: &Request) -> Result<(), UpdateFeaturesResponse> {
        let (Request::UpdateFeatures(update), Some(active)) = (request, &mut self.controller) else { return Ok(()) };
        if !update.feature_updates.iter().any(|one| one.feature.as_str() == KRAFT_VERSION && one.max_version_level == 1)
        {
            return Ok(());
        }
        // All features change or none does.
        let trial = active.machine.latest_mut().handle(self.now, Ticket::UNSOLICITED, request.clone());
        let is_valid =
            matches!(&trial.parked[..], [(_, Response::UpdateFeatures(response))] if response.error_code == 0);
        self.replica.make_voters_dynamic(self.now, update.validate_only || !is_valid).map_err(|(error, message)| {
            UpdateFeaturesResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(StrBytes::from_string(message)))
        })
    }

    fn on_outcome(&mut self, quorum: &Quorum, outcome: Outcome<Response>) {
        self.run_again = true;
        for (ticket, response) in outcome.replies {
            self.on_answer(quorum, ticket, Ok(LeaderResponse::Controller(response)));
        }
        let Some((error, tickets)) = outcome.failed else { return };
        if let Some(active) = &mut self.controller {
            active.paused_until = self.now + APPEND_RETRY_MS;
        }
        if error == ErrorCode::KafkaStorageError {
            // Another voter may have space.
            self.step(Event::Resign);
        }
        let error = if self.replica.is_leader() { error } else { ErrorCode::NotController };
        tickets.into_iter().for_each(|ticket| self.on_answer(quorum, ticket, Err(error)));
    }
}

/// Appends the records of one decision. Returns the base offset at which they would end with the log, so that the decision
/// counts as committed only with the end of a transaction around them.
fn append(
    replica: &mut Replica<MetadataLog>,
    metadata_version: i16,
    now: i64,
    records: &[Record],
) -> Result<i64, ErrorCode> {
    let (end, timestamp) = (replica.log().end(), replica.storage().wall_clock.at(now));
    let batches = encode(records, metadata_version, end, timestamp, METADATA_BATCH_BYTES_MAX).map_err(|error| {
        tracing::error!(%error, "failed to encode a metadata record");
        ErrorCode::UnknownServerError
    })?;
    replica.append(now, &batches)?;
    Ok(replica.log().end().offset - records.len() as i64)
}

/// One batch, or if that would exceed `bytes_max`, several: in a metadata transaction (KIP-868) if the level has those.
fn encode(
    records: &[Record],
    metadata_version: i16,
    at: LogPosition,
    now: i64,
    bytes_max: usize,
) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut values = records.iter().map(|record| record.encode(metadata_version)).collect::<Result<Vec<_>, _>>()?;
    let has_transaction = records.iter().any(|record| matches!(record, Record::BeginTransaction(_)));
    if values.iter().map(Vec::len).sum::<usize>() > bytes_max
        && !has_transaction
        && metadata_version >= METADATA_TRANSACTIONS_SINCE
    {
        values.insert(0, Record::from(BeginTransactionRecord::default()).encode(metadata_version)?);
        values.push(Record::from(EndTransactionRecord {}).encode(metadata_version)?);
    }
    let options = BatchOptions { base_offset: at.offset, partition_leader_epoch: at.epoch, ..BatchOptions::default() };
    let (mut builder, mut batches, mut size) = (BatchBuilder::new(options), Vec::new(), 0);
    for (offset, value) in (at.offset..).zip(&values) {
        if size > 0 && size + value.len() > bytes_max {
            builder.build_into(&mut batches)?;
            (builder.options.base_offset, size) = (offset, 0);
        }
        builder.append(now, None, Some(value));
        size += value.len();
    }
    builder.build_into(&mut batches)?;
    Ok(batches)
}

#[cfg(test)]
mod tests {
    use andiron_metadata::records::NoOpRecord;
    use andiron_protocol::batch::Batches;

    use super::*;

    /// The base offset and the record types of each batch, for four records of four bytes.
    fn batches(metadata_version: i16, bytes_max: usize) -> Vec<(i64, Vec<u32>)> {
        let bytes = encode(
            &vec![NoOpRecord {}.into(); 4],
            metadata_version,
            LogPosition { epoch: 3, offset: 10 },
            0,
            bytes_max,
        )
        .unwrap();
        let mut scratch = Vec::new();
        let batches = Batches::new(&bytes).flatten().map(|batch| {
            let records = batch.records(&mut scratch).unwrap().flatten();
            (
                batch.header.base_offset,
                records.map(|record| Record::decode(record.value.unwrap()).unwrap().key()).collect(),
            )
        });
        batches.collect()
    }

    #[test]
    fn a_decision_is_one_batch_or_one_transaction() {
        assert_eq!(batches(30, 16), [(10, vec![20; 4])]);
        assert_eq!(batches(30, 15), [(10, vec![23, 20, 20]), (13, vec![20, 20, 24])]);
        assert_eq!(batches(12, 15), [(10, vec![20, 20, 20]), (13, vec![20])]);
    }
}
