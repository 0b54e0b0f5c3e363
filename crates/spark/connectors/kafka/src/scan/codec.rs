//! The form in which a Kafka scan is sent to workers, and what they report of it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use andiron_client::Isolation;
use andiron_operators::codec::{Blob, Decoder, Encoder, Locality, NodeCodec, Plan, ReportId, stays};
use andiron_streaming::kafka::{OffsetRange, TopicPartition};
use andiron_values::SparkError;
use datafusion::common::Result;
use datafusion::physical_plan::ExecutionPlan;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Column, KafkaScan, KafkaTable, ReadSettings, read_range};
use crate::worker::ClientSpec;

/// The size of a record until its source has read one.
const ASSUMED_RECORD_BYTES: u64 = 256;

/// The most offsets of dead letters that are sent to workers with a plan.
const SKIPPED_MAX: usize = 100_000;

#[derive(Serialize, Deserialize)]
pub struct ScanSpec {
    client: ClientSpec,
    reads_committed: bool,
    poll_timeout: Duration,
    fail_on_data_loss: bool,
    group: String,
    /// Topic, partition, start and end.
    ranges: Vec<(String, i32, i64, i64)>,
    topic_ids: Vec<(String, [u8; 16])>,
    skipped: Vec<(String, i32, BTreeSet<i64>)>,
    columns: Vec<Column>,
    schema: Blob,
    report: ReportId,
}

#[derive(Serialize, Deserialize)]
struct Report {
    /// The records read from each range.
    counts: Vec<i64>,
    record_bytes: u64,
}

impl NodeCodec for KafkaScan {
    type Node = Self;
    type Spec = ScanSpec;

    /// Records that the driver has fetched already do not count.
    fn input_bytes(node: &Self) -> u64 {
        let KafkaTable { settings, ranges, fetched, .. } = &node.table;
        let record_bytes = match settings.record_bytes.load(Relaxed) {
            _ if node.is_limited || fetched.is_some() => 0,
            0 => ASSUMED_RECORD_BYTES,
            observed => observed,
        };
        ranges.iter().map(|range| range.size().unsigned_abs()).fold(0, u64::saturating_add).saturating_mul(record_bytes)
    }

    fn locality(node: &Self) -> Locality {
        let Some(network) = &node.table.settings.network else { return Locality::Any };
        let Some((cluster, _)) = network.client.cached_cluster() else { return Locality::Any };
        let leaders = node.table.ranges.iter().map(|range| network.client.cached_leader(&read_range(range).partition));
        Locality::Brokers(leaders.map(|leader| Some(format!("{cluster}/{}", leader?))).collect())
    }

    fn encode(node: &Self, encoder: &Encoder<'_>) -> Result<ScanSpec> {
        let KafkaTable { settings, ranges, counts, skipped, .. } = &node.table;
        if skipped.values().map(BTreeSet::len).sum::<usize>() > SKIPPED_MAX {
            return Err(stays("the batch has too many dead letters"));
        }
        let (counts, record_bytes) = (Arc::clone(counts), Arc::clone(&settings.record_bytes));
        let report = encoder.receive(move |report: Report| {
            counts.iter().zip(report.counts).for_each(|(count, read)| _ = count.fetch_max(read, Relaxed));
            if report.record_bytes > 0 {
                record_bytes.store(report.record_bytes, Relaxed);
            }
        });
        let range = |OffsetRange { at, start, end }: &OffsetRange| (at.topic.to_string(), at.partition, *start, *end);
        Ok(ScanSpec {
            client: ClientSpec::of(settings.network.as_ref())?,
            reads_committed: settings.isolation == Isolation::ReadCommitted,
            poll_timeout: settings.poll_timeout,
            fail_on_data_loss: settings.fail_on_data_loss,
            group: settings.group.clone(),
            ranges: ranges.iter().map(range).collect(),
            topic_ids: settings.topic_ids.iter().map(|(topic, id)| (topic.to_string(), id.into_bytes())).collect(),
            skipped: skipped
                .iter()
                .map(|(at, offsets)| (at.topic.to_string(), at.partition, offsets.clone()))
                .collect(),
            columns: node.columns.clone(),
            schema: encoder.schema(&node.schema())?,
            report,
        })
    }

    fn decode(spec: ScanSpec, _: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let worker = spec.client.decode(decoder).map_err(SparkError::into_datafusion)?;
        let settings = ReadSettings {
            access: Arc::new(worker.client.clone()),
            network: None,
            record_bytes: Arc::default(),
            topic_ids: Arc::new(
                spec.topic_ids.into_iter().map(|(topic, id)| (topic.into(), Uuid::from_bytes(id))).collect(),
            ),
            isolation: if spec.reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted },
            poll_timeout: spec.poll_timeout,
            fail_on_data_loss: spec.fail_on_data_loss,
            include_headers: spec.columns.contains(&Column::Headers),
            group: spec.group,
        };
        let range =
            |(topic, partition, start, end)| OffsetRange { at: TopicPartition::new(topic, partition), start, end };
        let skipped = spec
            .skipped
            .into_iter()
            .map(|(topic, partition, offsets)| (TopicPartition::new(topic, partition), offsets));
        let table = KafkaTable::new(settings, spec.ranges.into_iter().map(range).collect()).skipping(skipped.collect());
        let read = table.clone();
        decoder.report(spec.report, move || Report {
            counts: read.counts.iter().map(|count| count.load(Relaxed)).collect(),
            record_bytes: read.settings.record_bytes.load(Relaxed),
        });
        // Other workers read most of the ranges, so each partition opens only its own.
        let (opened, worker) = (Mutex::new(Some(Vec::new())), Some(Arc::new(worker)));
        Ok(Arc::new(Self { opened, worker, ..Self::new(table, spec.columns, decoder.schema(spec.schema)?) }))
    }
}
