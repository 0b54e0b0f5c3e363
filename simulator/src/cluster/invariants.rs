//! The invariants, one in each file. After every event this module reads what has changed on the node that handled it, or
//! takes what a client has observed, and passes that to the invariants concerned.

mod acknowledged_records;
mod atomic_transactions;
mod balancer_at_rest;
mod committed_offsets;
mod committed_records;
mod deliveries;
mod ended_copies;
mod history;
mod no_duplicates;
mod no_false_loss;
mod recovery;
mod registered_schemas;
mod settled_records;
mod single_holder;
mod single_job_owner;
mod single_leader;
mod single_metadata_log;
mod single_owner;
mod stable_reads;
mod stored_acknowledgements;
mod tiered_records;

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_broker::{MetadataCache, Node, Partition, ReplicaStatus};
use andiron_jobs::heartbeat::RunId;
use andiron_metadata::Image;
use andiron_protocol::Uuid;
use anyhow::{Context as _, Result};

use super::Counts;
use super::plan::{ARCHIVE, BALANCES, LEDGER, OFFSETS, ORDERS, SCHEMAS, SHARE_STATE, TIER_METADATA};
use super::trace::trace;
use atomic_transactions::{AtomicTransactions, TransactionId};
use committed_offsets::CommittedOffsets;
use deliveries::Deliveries;
pub(super) use deliveries::{Acknowledge, Delivery, ShareEvent};
use ended_copies::EndedCopies;
use history::RecordHistory;
pub(super) use history::RecordId;
use no_duplicates::NoDuplicates;
use registered_schemas::RegisteredSchemas;
pub(super) use registered_schemas::Registration;
use single_job_owner::SingleJobOwner;
use single_leader::SingleLeader;
use single_metadata_log::SingleMetadataLog;
pub(super) use single_owner::Ownership;
use single_owner::SingleOwner;
pub(super) use stable_reads::Fetch;
use tiered_records::TieredRecords;

/// A topic id and a partition index. A topic that is created again has another id.
pub(super) type PartitionId = (Uuid, i32);

/// Stands for the metadata log.
const METADATA: PartitionId = (Uuid::nil(), 0);

/// A successful response that a client has received, or a request that it is about to send.
pub(super) enum Observation {
    Acknowledgement {
        partition: PartitionId,
        offset: i64,
        records: Vec<RecordId>,
    },
    ProducerEpoch {
        id: i64,
        epoch: i16,
    },
    Fetch(Fetch),
    CommitRequest {
        transaction: TransactionId,
    },
    TransactionEnd {
        transaction: TransactionId,
        committed: bool,
    },
    Assignment(Ownership),
    OwnerCommit {
        ownership: Ownership,
        sent_at: i64,
    },
    OffsetCommit {
        group: String,
        partition: i32,
        offset: i64,
    },
    OffsetFetch {
        group: String,
        partition: i32,
        offset: i64,
        broker: i32,
        sent_at: i64,
    },
    Share(ShareEvent),
    /// A DeleteRecords for a tiered partition.
    DeletionRequest {
        partition: PartitionId,
        offset: i64,
    },
    LogStart {
        partition: PartitionId,
        offset: i64,
        broker: i32,
        sent_at: i64,
    },
    /// A fetch of the topic whose tier is turned off and on.
    LedgerRequest {
        broker: i32,
    },
    Schema(Registration),
    /// The status 404 for an acknowledged registration.
    SchemaMissing {
        id: i64,
        broker: i32,
        sent_at: i64,
    },
    /// All runs of jobs that may write, with their nodes.
    JobWriters(Vec<(i32, RunId)>),
    /// An administrative change, which is only counted.
    Operation(&'static str),
}

/// A replica with a flipped bit below the offset `end`. That part is checked again as a condition of recovery.
#[derive(Clone, Copy)]
pub(super) struct Corruption {
    pub(super) node: i32,
    pub(super) partition: PartitionId,
    pub(super) end: i64,
}

/// The replicas in one metadata cache of a node, each with its state at the last check. Comparing them needs no look-up.
struct Watched {
    cache: Arc<MetadataCache>,
    replicas: Vec<(Arc<Partition>, Option<ReplicaStatus>)>,
}

#[derive(Default)]
pub(super) struct Invariants {
    pub(super) corruption: Option<Corruption>,
    /// Those whose segments were deleted instead of repaired. A power loss may bring them back.
    deleted_corruptions: Vec<Corruption>,
    /// The state of each running node's replicas when they were last checked.
    replicas: BTreeMap<(i32, PartitionId), ReplicaStatus>,
    watched: BTreeMap<i32, Watched>,
    /// The high watermarks that replicas have not committed yet. A restart lowers a high watermark, but syncs nothing.
    unsynced: BTreeMap<(i32, PartitionId), i64>,
    histories: BTreeMap<PartitionId, RecordHistory>,
    leaders: SingleLeader,
    metadata: SingleMetadataLog,
    duplicates: NoDuplicates,
    transactions: AtomicTransactions,
    owners: SingleOwner,
    job_owners: SingleJobOwner,
    offsets: CommittedOffsets,
    schemas: RegisteredSchemas,
    deliveries: Deliveries,
    pub(super) tier: TieredRecords,
    ended_copies: EndedCopies,
    /// When each partition last got a leader of a newer epoch.
    elected_at: BTreeMap<PartitionId, i64>,
    checked: Counts,
}

impl Invariants {
    pub(super) fn newest_image(&self) -> &Image {
        self.metadata.newest()
    }

    pub(super) fn quorum_leader(&self) -> i32 {
        self.leaders.newest(METADATA).map_or(-1, |(_, leader)| leader)
    }

    pub(super) fn committed_end(&self, partition: PartitionId) -> i64 {
        self.histories.get(&partition).map_or(0, RecordHistory::end)
    }

    /// Whether a leader whose commits wait for the disk lets consumers read records that it has neither synced nor
    /// acknowledged. A power loss may take those back (docs/development/decisions/0005-read-before-durable.md).
    pub(super) fn serves_unsynced(&self, id: i32) -> bool {
        self.unsynced.keys().any(|(node, _)| *node == id)
    }

    /// Makes the next check of a node read its logs from their start.
    pub(super) fn forget_node(&mut self, id: i32) {
        self.replicas.retain(|(node, _), _| *node != id);
        self.watched.remove(&id);
        self.metadata.forget_node(id);
        self.deliveries.loads.remove(&id);
    }

    pub(super) fn check_node(&mut self, node: &Node, now: i64) -> Result<()> {
        let id = node.config().node_id;
        let quorum = node.quorum_status();
        let cache = node.metadata_cache();
        if quorum.is_leader {
            self.leaders.check(METADATA, quorum.epoch, id).context("single_leader: the quorum")?;
        }
        self.metadata.check(id, quorum, &cache.image).with_context(|| format!("single_metadata_log: node{id}"))?;
        self.deliveries.note_loads(id, node.share_state_loads(), now);
        let current = self.watched.remove(&id).filter(|watched| Arc::ptr_eq(&watched.cache, &cache));
        let mut watched = current.unwrap_or_else(|| self.watch(id, cache));
        for (replica, last) in &mut watched.replicas {
            let partition = replica.id();
            let before = std::mem::replace(last, replica.status());
            let Some(status) = *last else {
                self.replicas.remove(&(id, partition));
                continue;
            };
            if before != Some(status) {
                trace!("node{id} {}-{} {status:?}", replica.topic, replica.index);
                self.replicas.insert((id, partition), status);
                self.check_replica(node, &replica.topic, partition, before, status, now)
                    .with_context(|| format!("{}-{} on node{id}", replica.topic, replica.index))?;
            }
            let Some(epoch) = status.leader_epoch else { continue };
            let is_deposed = || self.leaders.is_deposed(partition, epoch);
            match &*replica.topic {
                OFFSETS if is_deposed() => self.offsets.note_deposed(id, now),
                SCHEMAS if is_deposed() => self.schemas.note_deposed(now),
                SHARE_STATE if is_deposed() => self.deliveries.coordinator_deposed_at = now,
                ORDERS | BALANCES if is_deposed() => self.deliveries.note_deposed(id, partition, now),
                _ => {}
            }
        }
        self.watched.insert(id, watched);
        Ok(())
    }

    /// Takes a node's new metadata cache, and forgets the replicas that the node no longer has.
    fn watch(&mut self, id: i32, cache: Arc<MetadataCache>) -> Watched {
        self.ended_copies.note_image(id, &cache.image);
        self.replicas.retain(|(node, partition), _| *node != id || cache.partition(*partition).is_some());
        let last = |replica: &Partition| self.replicas.get(&(id, replica.id())).copied();
        let replicas = cache.partitions().map(|replica| (Arc::clone(replica), last(replica))).collect();
        Watched { cache, replicas }
    }

    fn check_replica(
        &mut self,
        node: &Node,
        topic: &str,
        partition: PartitionId,
        before: Option<ReplicaStatus>,
        status: ReplicaStatus,
        now: i64,
    ) -> Result<()> {
        no_false_loss::check(status).context("no_false_loss")?;
        let id = node.config().node_id;
        let history = self.histories.entry(partition).or_insert_with(|| RecordHistory::new(topic, partition.1));
        if let Some(epoch) = status.leader_epoch {
            if self.leaders.newest(partition).is_none_or(|(newest, _)| newest < epoch) {
                self.elected_at.insert(partition, now);
            }
            self.leaders.check(partition, epoch, id).context("single_leader")?;
            if !self.leaders.is_deposed(partition, epoch) {
                committed_records::check_leader(history, status).context("committed_records")?;
            }
        }
        let served = self.unsynced.remove(&(id, partition)).unwrap_or(0).min(status.log_end).max(status.high_watermark);
        if status.committed < served {
            self.unsynced.insert((id, partition), served);
        }
        let is_here = |corruption: &&Corruption| (corruption.node, corruption.partition) == (id, partition);
        let was_local =
            |end: i64| before.is_some_and(|before| (before.local_start + 1..=status.local_start).contains(&end));
        self.deleted_corruptions.extend(self.corruption.iter().filter(is_here).filter(|it| was_local(it.end)));
        let corrupt_ends = self.corruption.iter().chain(&self.deleted_corruptions).filter(is_here).map(|it| it.end);
        let from = corrupt_ends.fold(before.map_or(0, |before| before.high_watermark), i64::max);
        let mut tier_records = Vec::new();
        for entry in committed_records::check_replica(history, node, from, status).context("committed_records")? {
            tier_records.extend((topic == TIER_METADATA).then(|| entry.value.clone()));
            self.duplicates.check_record(partition, &entry).context("no_duplicates")?;
            for (record, committed) in history.append(entry, now) {
                self.transactions
                    .check_outcome((record.producer, record.transaction), committed)
                    .context("atomic_transactions")?;
            }
        }
        stable_reads::check_replica(history, status).context("stable_reads")?;

        let image = self.metadata.newest();
        if [ORDERS, ARCHIVE].contains(&topic) {
            self.tier.check_replica(partition, history, status, image).context("tiered_records")?;
        } else if topic == LEDGER {
            self.ended_copies
                .check_replica(&self.tier, history, (id, partition), before, status)
                .context("ended_copies")?;
        }
        for value in tier_records {
            let counted = self.tier.check_record(&value, &self.histories, image).context("tiered_records")?;
            counted.into_iter().for_each(|name| *self.checked.entry(name.to_owned()).or_default() += 1);
        }
        Ok(())
    }

    /// A deposed leader may not know the newest log start offset.
    fn check_log_start(&mut self, partition: PartitionId, offset: i64, broker: i32, sent_at: i64) -> Result<()> {
        let is_current = self.leaders.newest(partition).is_some_and(|(_, leader)| leader == broker)
            && self.elected_at.get(&partition).is_some_and(|at| *at < sent_at);
        if is_current { self.tier.check_reported_start(partition, offset).context("tiered_records") } else { Ok(()) }
    }

    fn check_removed(&mut self, fetch: &Fetch) -> Result<()> {
        if self.histories.get(&fetch.partition).is_some_and(|history| history.topic == LEDGER) {
            let removed = self.ended_copies.check_fetch(&self.tier, fetch)?;
            *self.checked.entry("offsets removed between tiers".to_owned()).or_default() += removed as u64;
        }
        Ok(())
    }

    pub(super) fn check_observation(&mut self, observation: &Observation, now: i64) -> Result<()> {
        let history = |partition| self.histories.get(partition).context("a response for a partition without replicas");
        let (name, count) = match observation {
            Observation::Acknowledgement { partition, offset, records } => {
                acknowledged_records::check(history(partition)?, *offset, records).context("acknowledged_records")?;
                ("acknowledged records", records.len())
            }
            Observation::Fetch(fetch) => {
                stable_reads::check_fetch(history(&fetch.partition)?, fetch).context("stable_reads")?;
                self.check_removed(fetch).context("ended_copies")?;
                ("fetched records", fetch.records.len())
            }
            Observation::LedgerRequest { broker } => {
                self.ended_copies.note_request(*broker);
                return Ok(());
            }
            Observation::ProducerEpoch { id, epoch } => {
                return self.duplicates.check_producer(*id, *epoch).context("no_duplicates");
            }
            Observation::CommitRequest { transaction } => {
                self.transactions.note_commit_request(transaction.clone());
                return Ok(());
            }
            Observation::TransactionEnd { transaction, committed } => {
                self.transactions.check_outcome(transaction.clone(), *committed).context("atomic_transactions")?;
                ("transactions", 1)
            }
            Observation::Assignment(ownership) => {
                return self.owners.check_assignment(ownership, now).context("single_owner");
            }
            Observation::OwnerCommit { ownership, sent_at } => {
                return self.owners.check_commit(ownership, *sent_at).context("single_owner");
            }
            Observation::OffsetCommit { group, partition, offset } => {
                self.offsets.note_commit(group, *partition, *offset, now);
                ("offset commits", 1)
            }
            Observation::OffsetFetch { group, partition, offset, broker, sent_at } => {
                self.transactions.check_offset(group, *offset).context("atomic_transactions")?;
                return self
                    .offsets
                    .check_fetch(group, *partition, *offset, *broker, *sent_at)
                    .context("committed_offsets");
            }
            Observation::Share(event) => match self.deliveries.check(event, now)? {
                Some(name) => (name, 1),
                None => return Ok(()),
            },
            Observation::DeletionRequest { partition, offset } => {
                self.tier.note_deletion(*partition, *offset);
                return Ok(());
            }
            Observation::LogStart { partition, offset, broker, sent_at } => {
                self.check_log_start(*partition, *offset, *broker, *sent_at)?;
                ("log start offsets", 1)
            }
            Observation::Schema(registration) => {
                self.schemas.check(*registration).context("registered_schemas")?;
                ("schemas", 1)
            }
            Observation::SchemaMissing { id, broker, sent_at } => {
                return self.schemas.check_missing(*id, *broker, *sent_at).context("registered_schemas");
            }
            Observation::JobWriters(writers) => {
                ("runs of jobs", self.job_owners.check(writers).context("single_job_owner")?)
            }
            Observation::Operation(name) => (*name, 1),
        };
        *self.checked.entry(name.to_owned()).or_default() += count as u64;
        Ok(())
    }
}
