//! Reads the committed records of partitions forwards or backwards, merged by timestamp. Within a partition the order is
//! that of the offsets, so one offset for each says how far a scan has come.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use andiron_client::{Client, ConsumerRecord, Isolation, OffsetSpec, ReadRange, TopicPartition};
use bytes::Bytes;
use tokio::sync::SemaphorePermit;

use super::Cursor;
use crate::ApiError;
use crate::call::Call;
use crate::limits::{SCAN_BYTES_MAX, SCAN_PARTITIONS_MAX, SCAN_WINDOW_MAX};

const ISOLATION: Isolation = Isolation::ReadCommitted;
const FIRST_WINDOW: i64 = 16;

pub(crate) enum Start {
    Newest,
    Offset(i64),
    Timestamp(i64),
    Cursor(Cursor),
}

/// The scan of one partition.
struct PartitionScan {
    partition: TopicPartition,
    is_backwards: bool,
    /// The end offset when the scan began.
    end: i64,
    unfetched: Range<i64>,
    /// In the scan's direction.
    fetched: VecDeque<ConsumerRecord>,
    /// The offsets to fetch next. It grows, for long searches and for the gaps of compacted logs.
    window: i64,
}

impl PartitionScan {
    fn unread(&self) -> Range<i64> {
        match self.fetched.front() {
            None => self.unfetched.clone(),
            Some(next) if self.is_backwards => self.unfetched.start..next.offset + 1,
            Some(next) => next.offset..self.unfetched.end,
        }
    }

    /// The lowest goes first. A partition that must be fetched has none, which is lower than any.
    fn rank(&self) -> Option<i64> {
        self.fetched
            .front()
            .map(|next| if self.is_backwards { next.timestamp.saturating_neg() } else { next.timestamp })
    }

    /// Fetches the next window, and narrows it to the records that fit into `bytes_max`, but at least one.
    async fn fetch(&mut self, client: &Client, bytes_max: usize) -> Result<(), ApiError> {
        let Range { mut start, mut end } = self.unfetched;
        match self.is_backwards {
            true => start = start.max(end - self.window),
            false => end = end.min(start.saturating_add(self.window)),
        }

        let mut bytes = 0;
        let mut records =
            client.read_records(vec![ReadRange { partition: self.partition.clone(), start, end }], ISOLATION);
        while let Some(record) = records.next().await?.map(detach) {
            bytes += size(&record);
            if self.is_backwards {
                while bytes > bytes_max
                    && let Some(oldest) = self.fetched.pop_back()
                {
                    (start, bytes) = (oldest.offset + 1, bytes - size(&oldest));
                }
                self.fetched.push_front(record);
            } else if bytes > bytes_max && !self.fetched.is_empty() {
                end = record.offset;
                break;
            } else {
                self.fetched.push_back(record);
            }
        }

        self.unfetched = if self.is_backwards { self.unfetched.start..start } else { end..self.unfetched.end };
        self.window = ((end - start) * if bytes < bytes_max / 4 { 4 } else { 1 }).min(SCAN_WINDOW_MAX);
        Ok(())
    }
}

/// Copies a record's bytes, which would keep the whole response in memory.
fn detach(mut record: ConsumerRecord) -> ConsumerRecord {
    let headers = record.headers.iter_mut().flat_map(|(key, value)| [key].into_iter().chain(value));
    for bytes in headers.chain(&mut record.key).chain(&mut record.value) {
        *bytes = Bytes::copy_from_slice(bytes);
    }
    record
}

fn size(record: &ConsumerRecord) -> usize {
    let headers = record.headers.iter().flat_map(|(key, value)| [key].into_iter().chain(value));
    let content: usize = headers.chain(&record.key).chain(&record.value).map(Bytes::len).sum();
    size_of_val(record) + size_of_val(&*record.headers) + content
}

pub(crate) struct Scan<'a> {
    client: &'a Client,
    is_backwards: bool,
    partitions: Vec<PartitionScan>,
    /// The ranks and indexes of the partitions that are being merged.
    merging: BinaryHeap<Reverse<(Option<i64>, usize)>>,
    /// The indexes of those that follow as others end.
    waiting: VecDeque<usize>,
    partition_bytes_max: usize,
    time_max: Duration,
    /// Set when the cursor first moves, so that every request gets further.
    deadline: Option<Instant>,
    /// The records returned so far.
    pub(crate) scanned: i64,
    _permit: SemaphorePermit<'a>,
}

impl<'a> Scan<'a> {
    pub(crate) async fn open(
        call: &'a Call<'_>,
        partitions: Vec<TopicPartition>,
        start: Start,
        time_max: Duration,
    ) -> Result<Scan<'a>, ApiError> {
        let (client, permit) = (&call.client, call.console.scans.acquire().await.map_err(ApiError::unavailable)?);
        let (is_backwards, offsets) = match start {
            Start::Newest => (true, vec![i64::MAX; partitions.len()]),
            Start::Offset(offset) => (false, vec![offset; partitions.len()]),
            Start::Timestamp(time) => {
                let found = client.offsets_or_ends(&partitions, OffsetSpec::Timestamp(time), ISOLATION).await?;
                (false, found.into_iter().map(|(offset, _)| offset).collect())
            }
            Start::Cursor(Cursor { is_backwards, offsets }) => {
                (is_backwards, partitions.iter().map(|at| offsets.get(&at.partition).copied().unwrap_or(0)).collect())
            }
        };

        let ranges = client.offset_ranges(&partitions, ISOLATION).await?;
        let partitions =
            partitions.into_iter().zip(ranges).zip(offsets).map(|((partition, Range { start, end }), offset)| {
                let offset = offset.clamp(start, end);
                let unfetched = if is_backwards { start..offset } else { offset..end };
                PartitionScan {
                    partition,
                    is_backwards,
                    end,
                    unfetched,
                    fetched: VecDeque::new(),
                    window: FIRST_WINDOW,
                }
            });
        let partitions: Vec<_> = partitions.collect();

        let mut unread = (0..partitions.len()).filter(|index| !partitions[*index].unfetched.is_empty());
        let merging: BinaryHeap<_> =
            unread.by_ref().take(SCAN_PARTITIONS_MAX).map(|index| Reverse((None, index))).collect();
        let (waiting, partition_bytes_max) = (unread.collect(), SCAN_BYTES_MAX / merging.len().max(1));
        Ok(Scan {
            client,
            is_backwards,
            partitions,
            merging,
            waiting,
            partition_bytes_max,
            time_max,
            deadline: None,
            scanned: 0,
            _permit: permit,
        })
    }

    /// Returns `None` at the end, and when the time is over.
    pub(crate) async fn next(&mut self) -> Result<Option<ConsumerRecord>, ApiError> {
        tokio::task::consume_budget().await;
        while self.deadline.is_none_or(|deadline| Instant::now() < deadline)
            && let Some(Reverse((_, index))) = self.merging.pop()
        {
            let partition = &mut self.partitions[index];
            let record = partition.fetched.pop_front();
            if record.is_none() {
                partition.fetch(self.client, self.partition_bytes_max).await?;
            }
            if record.is_some() || partition.fetched.is_empty() {
                self.deadline.get_or_insert_with(|| Instant::now() + self.time_max);
            }

            match partition.unread().is_empty() {
                true => self.merging.extend(self.waiting.pop_front().map(|index| Reverse((None, index)))),
                false => self.merging.push(Reverse((partition.rank(), index))),
            }
            if record.is_some() {
                self.scanned += 1;
                return Ok(record);
            }
        }
        Ok(None)
    }

    /// The offsets that are left.
    pub(crate) fn remaining(&self) -> i64 {
        self.partitions
            .iter()
            .map(PartitionScan::unread)
            .map(|unread| unread.end - unread.start)
            .fold(0, i64::saturating_add)
    }

    pub(crate) fn cursor(&self) -> Cursor {
        self.cursor_at(
            self.is_backwards,
            |scan| if scan.is_backwards { scan.unread().end } else { scan.unread().start },
        )
    }

    /// Leads to the records that are written after the scan began.
    pub(crate) fn tail_cursor(&self) -> Cursor {
        self.cursor_at(false, |scan| scan.end)
    }

    fn cursor_at(&self, is_backwards: bool, offset: fn(&PartitionScan) -> i64) -> Cursor {
        Cursor {
            is_backwards,
            offsets: self.partitions.iter().map(|scan| (scan.partition.partition, offset(scan))).collect(),
        }
    }
}
