//! A sample of a topic's records, from which the types of its table are inferred.

use andiron_client::{ConsumerRecord, FetchError, ReadRange};
use andiron_connector_api::kafka_access::{KafkaAccess, RunStream};
use andiron_values::SparkError;
use futures::StreamExt;

use super::{KafkaTable, fetch_failed, read_range};

/// The partitions that are sampled, unless the whole topic fits the sample.
const PARTITIONS_MAX: usize = 16;
/// The bytes of keys and values at which a sample ends.
const BYTES_MAX: usize = 64 * 1024 * 1024;

impl KafkaTable {
    /// About `size` records: the oldest and the newest of the largest partitions.
    pub(crate) async fn sample(&self, size: u32) -> Result<Vec<ConsumerRecord>, SparkError> {
        let mut ranges: Vec<ReadRange> = self.ranges.iter().filter(|range| range.size() > 0).map(read_range).collect();
        if ranges.iter().map(|range| range.end - range.start).fold(0, i64::saturating_add) <= size.into() {
            return self.first_records(ranges, size).await;
        }
        ranges.sort_by_key(|range| range.start - range.end);
        ranges.truncate(PARTITIONS_MAX);

        let share = size.div_ceil(2 * ranges.len() as u32);
        let ends = ranges.iter().flat_map(|range| {
            let end = range.end.min(range.start.saturating_add(share.into()));
            [
                ReadRange { end, ..range.clone() },
                ReadRange { start: end.max(range.end - i64::from(share)), ..range.clone() },
            ]
        });
        let records = self.first_records(ends.collect(), share).await?;
        // Compaction and transactions leave offsets without values.
        if records.is_empty() { self.first_records(ranges, share).await } else { Ok(records) }
    }

    /// Up to `count` records of each range, without tombstones.
    async fn first_records(&self, ranges: Vec<ReadRange>, count: u32) -> Result<Vec<ConsumerRecord>, SparkError> {
        let bytes_max = BYTES_MAX / ranges.len().max(1);
        let mut reads = Vec::new();
        for (runs, range) in self.settings.read(ranges.clone()).into_iter().zip(ranges) {
            reads.push(take(&*self.settings.access, runs, range, count as usize, bytes_max));
        }
        Ok(futures::future::try_join_all(reads).await?.into_iter().flatten().collect())
    }
}

async fn take(
    access: &dyn KafkaAccess,
    mut runs: RunStream,
    range: ReadRange,
    count: usize,
    bytes_max: usize,
) -> Result<Vec<ConsumerRecord>, SparkError> {
    let (mut records, mut bytes) = (Vec::new(), 0);
    loop {
        let run = match runs.next().await {
            None | Some(Err(FetchError::OffsetOutOfRange { .. })) => return Ok(records),
            Some(run) => run.map_err(|error| fetch_failed(access, &error))?,
        };
        for record in run.decode(&range.partition) {
            let record = record.map_err(|error| fetch_failed(access, &error))?;
            let Some(value) = &record.value else { continue };
            bytes += value.len() + record.key.as_ref().map_or(0, |key| key.len());
            records.push(record);
            if records.len() >= count || bytes >= bytes_max {
                return Ok(records);
            }
        }
    }
}
