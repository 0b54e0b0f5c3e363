//! Mistakes of the kinds that other Kafka implementations and message brokers have made. See docs/development/simulation.md.

use super::{Check, Mutant};

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a new leader appends a replicated batch again",
        file: "crates/kafka/storage/src/log/replicate.rs",
        original: "self.note(&batch.header, control_of(&batch))?;",
        mutated: "let mut header = batch.header;
            if !header.attributes.is_transactional() { header.producer_id = -1; }
            self.note(&header, control_of(&batch))?;",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "a fetch that reaches its byte limit skips offsets",
        file: "crates/kafka/broker/partitions/src/partition/read.rs",
        original: "let (parts, end) = self.read_records(&mut core, offset, bounds.readable_end(isolation), limits)?;",
        mutated: "let below = bounds.readable_end(isolation);
            let (mut parts, _) = self.read_records(&mut core, offset, below, limits)?;
            let end = below;
            if offset + 9 < below && limits.bytes_max < 1000 {
                parts.extend(self.read_records(&mut core, below - 1, below, limits)?.0);
            }",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "a coordinator responds at the local append",
        file: "crates/kafka/broker/coordinators/src/machine_runtime.rs",
        original: "let committed = self.partition.committed();",
        mutated: "let committed = self.partition.log_end();",
        found_by: Check::Seed(6),
    },
    Mutant {
        name: "a transaction marker is acknowledged before it is replicated",
        file: "crates/kafka/broker/coordinators/src/transactions/markers.rs",
        original: "appending.settle(errors::append(&refused).0);",
        mutated: "appending.settle(errors::append(&refused).0); } else { appending.settle(ErrorCode::None);",
        found_by: Check::Seed(15),
    },
    Mutant {
        name: "records count as replicated in the fetch that returns them",
        file: "crates/kafka/broker/partitions/src/partition/leader.rs",
        original: "log_end: from.offset }",
        mutated: "log_end: core.replica.log_end() }",
        found_by: Check::Seed(3),
    },
    Mutant {
        name: "AlterPartition reaches only a controller on the same node",
        file: "crates/kafka/broker/quorum/src/alter_partition.rs",
        original: "self.quorum.submit_to_controller(now, request, Box::new(done));",
        mutated: "if !self.quorum.quorum_status().is_leader { return done(Err(ErrorCode::NotController)); }
            self.quorum.submit_to_controller(now, request, Box::new(done));",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "a batch with a gap in its sequence is accepted",
        file: "crates/kafka/storage/src/producer_state.rs",
        original: "if !in_order {",
        mutated: "if !in_order && first < current {",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "a follower does not index aborted transactions",
        file: "crates/kafka/storage/src/log/replicate.rs",
        original: "self.aborted_by(&header, control_of(first))",
        mutated: "None",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "a retried batch is acknowledged at offset zero",
        file: "crates/kafka/storage/src/log/append.rs",
        original: "base_offset: seen.first_offset(),",
        mutated: "base_offset: 0,",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "a follower acknowledges before fsync despite andiron.fsync=always",
        file: "crates/kafka/broker/partitions/src/replication/fetcher.rs",
        original: "if replicas.config().fsync_always {",
        mutated: "if false {",
        found_by: Check::Seed(88),
    },
    Mutant {
        name: "a batch with a flipped bit is served and replicated",
        file: "crates/kafka/storage/src/log/verify.rs",
        original: "|| batch.check_crc().is_err()",
        mutated: "",
        found_by: Check::Seed(9),
    },
    Mutant {
        name: "a node with an empty disk founds a new cluster",
        file: "crates/kafka/broker/node/src/identity.rs",
        original: "None if !is_single => {",
        mutated: "None if false => {",
        found_by: Check::Seed(2),
    },
    Mutant {
        name: "a node starts on the disk of another node",
        file: "crates/kafka/broker/node/src/identity.rs",
        original: "if meta.node_id != config.node_id {",
        mutated: "if false {",
        found_by: Check::Seed(2),
    },
    Mutant {
        name: "corrupt metadata is not repaired at startup",
        file: "crates/kafka/broker/quorum/src/metadata_log.rs",
        original: "disk.exists(&path) && repair.run()?;",
        mutated: "false && repair.run()?;",
        found_by: Check::Seed(7),
    },
    Mutant {
        name: "a broker reads schemas without catching up with their leader",
        file: "crates/kafka/broker/coordinators/src/registry.rs",
        original: "Ok(Location::Remote(_)) | Err(_) => false,",
        mutated: "Ok(Location::Remote(_)) => true, Err(_) => false,",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "share group: an acknowledgement is answered before it is stored",
        file: "crates/kafka/coordinator/src/share_partition/acknowledge.rs",
        original: "write = write.max(self.window[index].write);",
        mutated: "write = write.min(self.window[index].write);",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "share group: a record that a member holds is handed out again",
        file: "crates/kafka/coordinator/src/share_partition/acquire.rs",
        original: "entry.state == State::Available && self.is_committed(entry.write)",
        mutated: "matches!(entry.state, State::Available | State::Acquired { .. }) && self.is_committed(entry.write)",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "share group: a lock never expires",
        file: "crates/kafka/coordinator/src/share_partition/acknowledge.rs",
        original: "State::Acquired { until, .. } if until <= now => {",
        mutated: "State::Acquired { until, .. } if until <= now => {} State::Acquired { until, .. } if until < 0 => {",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "share group: a new leader takes accepted records for available",
        file: "crates/kafka/coordinator/src/share_partition.rs",
        original: "ACKNOWLEDGED => State::Acknowledged,",
        mutated: "ACKNOWLEDGED => State::Available,",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "share group: the start offset passes a released record",
        file: "crates/kafka/coordinator/src/share_partition.rs",
        original: "entry.state.is_complete() && self.is_committed(entry.write);",
        mutated: "entry.write > 0 && !matches!(entry.state, State::Acquired { .. }) && self.is_committed(entry.write);",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "tier: a segment that is also local counts twice towards retention.bytes",
        file: "crates/kafka/tier/src/retention.rs",
        original: "sizes.excess_end(limit)",
        mutated:
            "let twice = sizes.parts.iter().filter(|(part, _)| part.is_tiered && part.offsets.end > log.local_start);
            sizes.excess_end(limit.saturating_sub(twice.map(|(_, bytes)| bytes).sum()))",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "tier: after a restart the log starts at its first local segment",
        file: "crates/kafka/storage/src/log/open.rs",
        original: "if log.config.tier.is_some() { 0 } else { log.segments[0].base }",
        mutated: "log.segments[0].base",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "tier: the segments of earlier leaders are never deleted",
        file: "crates/kafka/tier/src/retention.rs",
        original: "below.filter(move |segment| segment.last_epoch() <= leader_epoch)",
        mutated: "below.filter(move |segment| segment.last_epoch() == leader_epoch)",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "tier: an abort marker in a later segment is missed",
        file: "crates/kafka/tier/src/read.rs",
        original: "self.segments.next_aborted_or_gap(end).min(self.lineage.local_start)",
        mutated: "self.segments.next_aborted_or_gap(end).max(self.lineage.local_start)",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "tier: a local segment goes once its copy has started",
        file: "crates/kafka/broker/partitions/src/partition/tiered.rs",
        original: "|log| log.closed_segment(offsets))",
        mutated: "|log| log.closed_segment(offsets.clone()).inspect(|_| log.raise_tiered_end(offsets.end)))",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "tier: a copy from before the tier was turned off counts",
        file: "crates/kafka/metadata/src/controller/tier_configs.rs",
        original: "{ image.offset() + 1 }",
        mutated: "{ image.offset().min(0) }",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "tier: the objects of a tier that is off stay",
        file: "crates/kafka/tier/src/ended.rs",
        original: "metadata_offsets: FOREIGN..image_offset + 1,",
        mutated: "metadata_offsets: FOREIGN..0,",
        found_by: Check::Seed(1),
    },
    Mutant {
        name: "tier: a follower backs off while retention moves the log start past it",
        file: "crates/kafka/broker/partitions/src/replication/fetch_state.rs",
        original: "(followed.failures, followed.failed_at) = (0, sent.offset);",
        mutated: "",
        found_by: Check::Seed(6379),
    },
    Mutant {
        name: "tier: a leader and its follower wait for each other behind deleted segments",
        file: "crates/kafka/tier/src/replica.rs",
        original: "Some(StartAdoption::RaiseAndWait(self.committed))",
        mutated: "Some(StartAdoption::Wait)",
        found_by: Check::Tests("cluster::followers_join_a_leader"),
    },
];
