//! Consumers that replay partitions through the cache, from a store that answers between their fetches.

use std::collections::VecDeque;

use parking_lot::Mutex;

use andiron_protocol::Uuid;
use andiron_protocol::batch::{BatchBuilder, BatchOptions, Batches};
use andiron_tier::objects::Object;
use andiron_tier::read::{ReadRequest, RemoteLog, RemoteRead};
use andiron_tier::records::{Author, Record};
use andiron_tier::{Lineage, RemoteSegment, RemoteSegments, SegmentState};

use super::*;

/// The defaults of the broker, and of Java's consumer.
const CACHE_BYTES: u64 = 64 << 20;
const FETCH_BYTES: usize = 50 << 20;
const PARTITION_BYTES: usize = 1 << 20;
const LATENCY_MS: i64 = 30;
const FILE_TIME: i64 = 9_000;

/// Partitions with the same two segments, in which each batch has one record.
struct Tier {
    cache: Mutex<Cache>,
    partitions: Vec<RemoteSegments>,
    lineage: Lineage,
    objects: BTreeMap<String, Bytes>,
    requests: Vec<Wanted>,
    loaded_bytes: usize,
    now: i64,
}

/// The batches, the offset and time indexes, and the manifest.
fn segment_objects(offsets: Range<i64>, value_bytes: usize, timestamp: i64) -> [(Object, Bytes); 3] {
    let (mut log, mut index, value) = (Vec::new(), Vec::new(), vec![7; value_bytes]);
    for base_offset in offsets.clone() {
        if !log.is_empty() {
            index.extend(
                [(base_offset - offsets.start) as u32, log.len() as u32].into_iter().flat_map(u32::to_be_bytes),
            );
        }
        let mut builder =
            BatchBuilder::new(BatchOptions { base_offset, partition_leader_epoch: 0, ..BatchOptions::default() });
        builder.append(timestamp, None, Some(&value));
        log.extend_from_slice(&builder.build().unwrap());
    }
    let place = format!(r#"{{"position": 0, "size": {}}}"#, index.len());
    let times = if timestamp < 0 { Vec::new() } else { [&timestamp.to_be_bytes()[..], &[0; 4]].concat() };
    let places =
        format!(r#"{{"offset": {place}, "timestamp": {{"position": {}, "size": {}}}}}"#, index.len(), times.len());
    index.extend(times);
    let manifest = format!(r#"{{"version": "1", "compression": false, "segmentIndexes": {places}}}"#);
    [(Object::Log, log.into()), (Object::Indexes, index.into()), (Object::Manifest, manifest.into())]
}

impl Tier {
    fn new(partition_count: i32, batches: i64, value_bytes: usize) -> Tier {
        Tier::with_timestamps(partition_count, batches, value_bytes, [0, 0])
    }

    /// All records of a segment have the same timestamp.
    fn with_timestamps(partition_count: i32, batches: i64, value_bytes: usize, timestamps: [i64; 2]) -> Tier {
        let contents = [(0..batches / 2, timestamps[0]), (batches / 2..batches, timestamps[1])];
        let contents =
            contents.map(|(it, timestamp)| (it.clone(), timestamp, segment_objects(it, value_bytes, timestamp)));
        let (mut partitions, mut objects, author) =
            (Vec::new(), BTreeMap::new(), Author { broker_id: 1, timestamp: 0 });
        for index in 0..partition_count {
            let mut segments = RemoteSegments::default();
            for (offsets, timestamp, content) in &contents {
                let segment = RemoteSegment {
                    id: Uuid::from_u128(offsets.end as u128),
                    topic: "t".into(),
                    partition: (Uuid::max(), index),
                    offsets: offsets.clone(),
                    max_timestamp: if *timestamp < 0 { FILE_TIME } else { *timestamp },
                    epochs: vec![(0, offsets.start)],
                    bytes: content[0].1.len() as u64,
                    has_aborted: false,
                    summary: None,
                    metadata_offset: Some(0),
                };
                assert!(segments.apply(&Record::copy_started(&segment, author)));
                assert!(segments.apply(&Record::update(&segment, SegmentState::CopyFinished, None, author)));
                objects.extend(content.iter().map(|(object, bytes)| (segment.key(*object), bytes.clone())));
            }
            partitions.push(segments);
        }
        let lineage = Lineage { start: 0, local_start: batches, end: batches, epochs: vec![(0, 0)], tier_epoch: 0 };
        let cache = Mutex::new(Cache::new(CACHE_BYTES, 4 << 20));
        Tier { cache, partitions, lineage, objects, requests: Vec::new(), loaded_bytes: 0, now: 0 }
    }

    fn read(
        &mut self,
        index: usize,
        offset: i64,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<RemoteRead, ReadError> {
        let loader = Loader::new(&self.cache, (Uuid::max(), index as i32), self.now, true);
        let log = RemoteLog { segments: &self.partitions[index], lineage: &self.lineage, objects: &loader };
        let read = log.read(ReadRequest { offset, until: i64::MAX, below: i64::MAX, bytes_max, at_least_one });
        self.requests.extend(loader.finish().0);
        read
    }

    fn answer(&mut self) {
        self.now += LATENCY_MS;
        let mut cache = self.cache.lock();
        assert!(cache.bytes() <= CACHE_BYTES + 2 * PARTITION_BYTES as u64);
        for wanted in self.requests.drain(..) {
            let object = &self.objects[&wanted.key];
            let within = |position: u64| object.len().min(position as usize);
            let bytes = wanted.range.map_or(object.clone(), |(start, end)| object.slice(within(start)..within(end)));
            self.loaded_bytes += bytes.len();
            let content = verify(&wanted, Ok(bytes));
            cache.fill(wanted, content, self.now);
        }
    }

    /// The first batch at an offset.
    fn seek(&mut self, offset: i64) -> Result<RemoteRead, ReadError> {
        loop {
            match self.read(0, offset, 1, true) {
                Err(ReadError::Loading) => self.answer(),
                read => return read,
            }
        }
    }

    /// Reads all from `start` on, with a pause after each response that has records. Returns the bytes served.
    fn replay(&mut self, start: i64, pause_ms: i64) -> usize {
        let mut positions: VecDeque<_> = (0..self.partitions.len()).map(|index| (index, start)).collect();
        let (mut served, mut empty_fetches) = (0, 0);
        while !positions.is_empty() {
            let (mut bytes, mut advanced) = (0, Vec::new());
            for (index, mut offset) in std::mem::take(&mut positions) {
                let read = self.read(index, offset, PARTITION_BYTES.min(FETCH_BYTES.saturating_sub(bytes)), bytes == 0);
                let parts = read
                    .or_else(|error| if error == ReadError::Loading { Ok(RemoteRead::default()) } else { Err(error) });
                let parts = parts.unwrap().batches;
                for batch in parts.iter().flat_map(|part| Batches::new(part)).map(Result::unwrap) {
                    assert_eq!(batch.header.base_offset, offset);
                    offset += 1;
                    bytes += batch.bytes.len();
                }
                if parts.is_empty() {
                    positions.push_back((index, offset));
                } else if offset < self.lineage.end {
                    advanced.push((index, offset));
                }
            }
            positions.extend(advanced);
            self.answer();
            self.now += if bytes > 0 { pause_ms } else { 0 };
            served += bytes;
            empty_fetches = if bytes > 0 { 0 } else { empty_fetches + 1 };
            assert!(empty_fetches * LATENCY_MS < TIER_UNREAD_MS, "the consumer makes no progress");
        }
        served
    }
}

#[test]
fn a_replay_gets_each_byte_from_the_store_about_once() {
    // Partitions, batches, their size, the first offset, and the consumer's pause.
    for case @ (partitions, batches, value_bytes, start, pause_ms) in [
        (1, 2_000, 16_000, 0, 0),
        (64, 200, 16_000, 0, 0),
        (64, 200, 16_000, 37, 20_000),
        (1_000, 12, 16_000, 0, 0),
        (1_000, 12, 16_000, 1, 20_000),
        (100, 2, 1_000_000, 0, 0),
    ] {
        let mut tier = Tier::new(partitions, batches, value_bytes);
        let served = tier.replay(start, pause_ms);
        assert!(served as i64 > i64::from(partitions) * (batches - start) * value_bytes as i64, "{case:?}");
        assert!(tier.loaded_bytes as f64 <= 1.3 * served as f64, "{case:?}: {} bytes for {served}", tier.loaded_bytes);

        let mut cache = tier.cache.lock();
        cache.evict_idle(tier.now + TIER_UNREAD_MS + TIER_IDLE_MS);
        assert_eq!((cache.bytes(), cache.entries.len()), (0, 0), "{case:?}");
    }
}

#[test]
fn a_large_offset_index_is_read_by_blocks() {
    let mut tier = Tier::new(1, 20_000, 1);
    for offset in [9_999, 0, 1, 2_048, 2_049, 2_050, 4_097, 5_555, 10_000, 19_999] {
        tier.cache = Mutex::new(Cache::new(CACHE_BYTES, 1));
        tier.requests.clear();
        tier.loaded_bytes = 0;
        let read = tier.seek(offset).unwrap();
        assert_eq!((read.batches.len(), read.next_offset), (1, offset + 1));
        assert!(
            tier.loaded_bytes < 35_000,
            "{} bytes for the offset {offset}, of an index of 80,000",
            tier.loaded_bytes
        );
    }
}

#[test]
fn a_truncated_segment_is_read_up_to_its_end() {
    let mut tier = Tier::new(1, 20, 1_000);
    tier.objects.iter_mut().filter(|(key, _)| key.ends_with(".log")).for_each(|(_, bytes)| bytes.truncate(5_000));
    assert_eq!(tier.seek(3).unwrap().next_offset, 4);
    assert!(matches!(tier.seek(4), Err(ReadError::Damaged { .. })));
}

#[test]
fn the_search_for_the_greatest_timestamp_passes_a_segment_without_timestamps() {
    for (timestamps, expected) in [([-1, 7], Some(2)), ([7, -1], Some(0)), ([7, 7], Some(0)), ([-1, -1], None)] {
        let mut tier = Tier::with_timestamps(1, 4, 10, timestamps);
        let mut searched = 0;
        let found = loop {
            let loader = Loader::new(&tier.cache, (Uuid::max(), 0), tier.now, true);
            let log = RemoteLog { segments: &tier.partitions[0], lineage: &tier.lineage, objects: &loader };
            let found = log.newest(0, &mut searched);
            tier.requests.extend(loader.finish().0);
            match found {
                Err(ReadError::Loading) => tier.answer(),
                found => break found.unwrap(),
            }
        };
        assert_eq!(found.map(|found| found.offset), expected, "{timestamps:?}");
    }
}
