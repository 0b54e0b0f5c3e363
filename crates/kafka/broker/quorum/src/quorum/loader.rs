//! Replays committed records into an image, publishes it, and takes snapshots of it. Every node does this, the leader too.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::limits::REPLAY_STEP_BYTES;
use andiron_metadata::controller::Controller;
use andiron_metadata::image::{Broker, Image, RECOVERING};
use andiron_metadata::records::Record;
use andiron_metadata::snapshot;
use andiron_protocol::Uuid;
use andiron_protocol::batch::{Batch, Batches};
use andiron_replication::machine::StateMachine as _;
use andiron_replication::quorum::{Event, QuorumStorage as _};

use super::{Driver, NEVER, Publication, Quorum};
use crate::limits::OWN_IMAGE_WAIT_MS_MAX;

pub(super) struct Loader {
    /// A controller that only replays.
    standby: Controller,
    /// Its image without an open transaction.
    image: Image,
    last_timestamp: i64,
    bytes_since_snapshot: i64,
    last_snapshot: i64,
    waiters: Vec<OffsetWaiter>,
    /// The unclean elections among the latest records.
    unclean_elections: u64,
    /// The broker registrations that the latest records have replaced, by the new incarnation id.
    pub(super) replaced: BTreeMap<Uuid, Arc<Broker>>,
}

struct OffsetWaiter {
    end_offset: i64,
    deadline: i64,
    callback: Box<dyn FnOnce() + Send>,
}

impl Loader {
    pub(super) fn new(config: &BrokerConfig, image: Image, now: i64) -> Loader {
        let standby = Controller::new(image.clone(), Arc::clone(&config.settings));
        Loader {
            standby,
            image,
            last_timestamp: now,
            bytes_since_snapshot: 0,
            last_snapshot: now,
            waiters: Vec::new(),
            unclean_elections: 0,
            replaced: BTreeMap::new(),
        }
    }

    /// The committed metadata.
    pub(super) fn image(&self) -> &Image {
        &self.image
    }

    /// The offset after the last replayed record.
    pub(super) fn end(&self) -> i64 {
        self.standby.image().offset() + 1
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.image.offset() + 1 < self.end()
    }

    /// Runs `callback` on the publishing thread once the records below `end_offset` are applied, or after a bounded wait.
    pub(super) fn after(&mut self, end_offset: i64, now: i64, callback: impl FnOnce() + Send + 'static) {
        self.waiters.push(OffsetWaiter {
            end_offset,
            deadline: now + OWN_IMAGE_WAIT_MS_MAX,
            callback: Box::new(callback),
        });
    }

    pub(super) fn drop_waiters(&mut self) {
        self.waiters.clear();
    }

    pub(super) fn next_deadline(&self) -> i64 {
        self.waiters.first().map_or(NEVER, |waiter| waiter.deadline)
    }

    fn replay(&mut self, batch: &Batch<'_>) -> Result<(), Box<dyn Error>> {
        let header = &batch.header;
        if !header.attributes.is_control() {
            for record in batch.records(&mut Vec::new())? {
                let record = record?;
                let decoded = Record::decode(record.value.unwrap_or_default())?;
                if let Record::RegisterBroker(new) = &decoded
                    && let Some(old) = self.standby.image().broker(new.broker_id)
                {
                    self.replaced.entry(new.incarnation_id).or_insert_with(|| Arc::clone(old));
                }
                if matches!(&decoded, Record::PartitionChange(change) if change.leader_recovery_state == RECOVERING) {
                    self.unclean_elections += 1;
                }
                self.standby.replay(record.offset, &decoded);
            }
        }
        self.standby.advance(header.next_offset() - 1, header.partition_leader_epoch);
        self.last_timestamp = header.max_timestamp;
        self.bytes_since_snapshot += batch.bytes.len() as i64;
        self.standby.fault().map_or(Ok(()), |(_, fault)| Err(fault.clone().into()))
    }
}

impl Driver {
    pub(super) fn load_committed(&mut self, quorum: &Quorum) {
        let before = self.loader.end();
        if let Err(error) = self.replay_committed(quorum) {
            return self
                .fail(quorum, format!("the metadata log cannot be replayed: offset {}: {error}", self.loader.end()));
        }
        let unclean_elections = std::mem::take(&mut self.loader.unclean_elections);
        if self.controller.is_some() {
            quorum.metrics.unclean_elections.add(unclean_elections);
        }
        if self.loader.end() > before {
            self.loader.image = self.loader.standby.view();
            self.loader
                .image
                .set_controller_id(self.replica.leader().or(quorum.replicas.snapshot().image.controller_id()));
            if self.on_image_loaded(quorum) {
                quorum.publications.push(Publication::Image(Box::new(self.loader.image.clone())));
            }
            if quorum.config().is_controller {
                self.probes.track(quorum, &self.loader.image, self.now);
            }
        }
        let (end, now) = (self.loader.end(), self.now);
        for waiter in self.loader.waiters.extract_if(.., |waiter| waiter.end_offset <= end || waiter.deadline <= now) {
            quorum.publish_callback(waiter.callback);
        }
    }

    fn replay_committed(&mut self, quorum: &Quorum) -> Result<(), Box<dyn Error>> {
        let (snapshot, committed) = (self.replica.log().snapshot(), self.replica.high_watermark());
        let (log, loader) = (self.replica.storage(), &mut self.loader);
        if loader.end() < snapshot.end_offset {
            if !log.verify_snapshot(snapshot) {
                return Ok(());
            }
            let image = log.load_snapshot(snapshot, loader.image.cluster_id())?.image;
            loader.standby = Controller::new(image, Arc::clone(&quorum.config().settings));
        }
        // A failed read leads to a repair.
        while loader.end() < committed
            && let Ok(batches) = log.read(loader.end(), REPLAY_STEP_BYTES)
        {
            for batch in Batches::new(&batches).flatten() {
                if batch.header.base_offset != loader.end() {
                    return Err("the next batch has another offset".into());
                } else if batch.header.next_offset() > committed {
                    return Ok(());
                }
                loader.replay(&batch)?;
            }
        }
        Ok(())
    }

    /// Takes a snapshot when the log has grown enough or enough time has passed, and applies the log's retention.
    pub(super) fn maintain_log(&mut self, quorum: &Quorum, now: i64) {
        if self.halted {
            return;
        }
        let (settings, loader) = (&quorum.config().settings, &self.loader);
        let interval = settings.long("metadata.log.max.snapshot.interval.ms");
        let is_due = loader.bytes_since_snapshot >= settings.long("metadata.log.max.record.bytes.between.snapshots")
            || (interval > 0 && now - loader.last_snapshot >= interval);
        if is_due && loader.end() > self.replica.log().snapshot().end_offset && self.can_take_snapshot() {
            self.take_snapshot(now);
        }
        let start = self.replica.log().start_offset();
        self.replica.storage().apply_retention(start, now);
    }

    /// Replaces a corrupt log or snapshot. What was replayed is saved from the image, so only later records can be lost.
    pub(super) fn repair_log(&mut self, quorum: &Quorum) {
        if self.loader.end() >= self.replica.log().snapshot().end_offset.max(1) && self.can_take_snapshot() {
            self.take_snapshot(self.now);
        }

        if let Ok(log) = self.replica.storage().repair(quorum.config(), self.loader.image.cluster_id(), self.now) {
            self.replica.replace_log(log);
            self.run_again = true;
        }
    }

    fn can_take_snapshot(&self) -> bool {
        !self.loader.is_in_transaction() && self.loader.end() <= self.replica.log().end().offset
    }

    fn take_snapshot(&mut self, now: i64) {
        let loader = &mut self.loader;
        (loader.bytes_since_snapshot, loader.last_snapshot) = (0, now);
        let id = snapshot::id(&loader.image);
        let timestamp = self.replica.storage().timestamp(now);
        let bytes = snapshot::write(
            &loader.image,
            loader.last_timestamp,
            timestamp,
            self.replica.log().voters_at(id.end_offset),
        );
        let bytes = bytes.inspect_err(|error| tracing::error!(%error, "cannot write a snapshot of the metadata"));
        if bytes.is_ok_and(|bytes| self.replica.storage().write_snapshot(id, &bytes).is_ok()) {
            self.step(Event::SnapshotTaken(id));
        }
    }
}
