//! Carries out the steps of a task, each as a chain of callbacks that ends in [`Tier::end_step`].

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::gather::Gather;
use andiron_tier::copy::SegmentCopy;
use andiron_tier::objects::Object;
use andiron_tier::records::{LogStart, Record};
use andiron_tier::task::{Attempt, Step};
use andiron_tier::{Lineage, RemoteSegment, SegmentState};

use super::tasks::Task;
use super::{Operation, Tier};
use crate::partition::Partition;

/// A copy on its way: its first record, the segment, the other objects, its last record.
struct Copying {
    task: Arc<Task>,
    replica: Arc<Partition>,
    start: LogStart,
    segment: Arc<RemoteSegment>,
}

impl Tier {
    /// Starts a step. Only a copy needs the `replica`.
    pub(super) fn run(&self, task: Arc<Task>, replica: Option<Arc<Partition>>, step: Step) {
        match step {
            Step::StartDeletion(segments, start) => {
                self.record(task, &segments, SegmentState::DeleteStarted, Some(start))
            }
            Step::End(segments) => {
                let records: Vec<_> = segments.iter().map(|segment| Record::ended(segment, self.author())).collect();
                self.end_with(task, &records, Operation::Delete);
            }
            Step::Delete(segments) => self.delete_objects(task, segments, |tier, task, segments, _| {
                tier.record(task, segments, SegmentState::DeleteFinished, None);
            }),
            Step::Discard(segment) => self.delete_objects(task, vec![segment], |tier, task, _, now| {
                task.state.lock().attempt = None;
                tier.end_step(&task, Operation::Delete, Ok(()), now);
            }),
            Step::Copy(offsets, start) => {
                let Some(replica) = replica else {
                    let why = "the broker has no tiered replica".to_owned();
                    return self.end_step(&task, Operation::Copy, Err(why), self.now());
                };
                self.spawn_disk_job(move |tier, now| tier.start_copy(task, replica, offsets, start, now));
            }
        }
    }

    /// Ends a step with the records of a new state.
    fn record(&self, task: Arc<Task>, segments: &[Arc<RemoteSegment>], state: SegmentState, start: Option<LogStart>) {
        let records: Vec<_> = segments.iter().map(|it| Record::update(it, state, start, self.author())).collect();
        let operation = if state == SegmentState::CopyFinished { Operation::Copy } else { Operation::Delete };
        self.end_with(task, &records, operation);
    }

    fn end_with(&self, task: Arc<Task>, records: &[Record], operation: Operation) {
        self.write_metadata(task.id, records, move |tier, result, now| tier.end_step(&task, operation, result, now));
    }

    /// Records and then raises the log start offset, if no deletion of a segment carries it. This runs beside the steps, so that
    /// a store that hangs does not hold up retention.
    pub(super) fn record_log_start(&self, task: &Arc<Task>, replica: &Arc<Partition>, log: &Lineage, start: LogStart) {
        if task.is_recording_start.swap(true, Ordering::AcqRel) {
            return;
        }
        let (id, author) = (self.context().random.uuid(), self.author());
        let segment = RemoteSegment::without_objects(id, Arc::clone(&replica.topic), task.id, log, start.offset);
        let records = [
            Record::copy_started(&segment, author),
            Record::update(&segment, SegmentState::DeleteStarted, Some(start), author),
            Record::update(&segment, SegmentState::DeleteFinished, None, author),
        ];
        let (task, replica) = (Arc::clone(task), Arc::clone(replica));
        self.write_metadata(task.id, &records, move |tier, result, now| {
            // Without a metadata topic there are no copies, and the disk must not fill.
            let may_raise = result.is_ok() || tier.metadata_topic_id().is_none();
            if may_raise && replica.bounds().is_some_and(|bounds| bounds.leader_epoch == start.leader_epoch) {
                tier.raise_log_start(&replica, start.offset, now);
            }
            task.is_recording_start.store(false, Ordering::Release);
            match result {
                Ok(()) => tier.read_metadata_of([task.id], now),
                Err(why) => tier.note_failure(task.id, Operation::Delete, why),
            }
        });
    }

    fn delete_objects(
        &self,
        task: Arc<Task>,
        segments: Vec<Arc<RemoteSegment>>,
        then: fn(&Tier, Arc<Task>, &[Arc<RemoteSegment>], i64),
    ) {
        let keys: Vec<String> = segments.iter().flat_map(|segment| segment.keys()).collect();
        let first = keys.first().cloned().unwrap_or_default();
        let deleted = self.when_stored(move |tier, result, now| match result {
            Ok(()) => then(tier, task, &segments, now),
            Err(why) => {
                tier.end_step(&task, Operation::Delete, Err(format!("cannot delete {first} and others: {why}")), now)
            }
        });
        self.store.delete(keys, deleted);
    }

    fn start_copy(&self, task: Arc<Task>, replica: Arc<Partition>, offsets: Range<i64>, start: LogStart, now: i64) {
        let attempt = task.state.lock().attempt.clone();
        if let Some(stored) = attempt.as_ref().filter(|attempt| attempt.segment.summary.is_some()) {
            return self.record(task, std::slice::from_ref(&stored.segment), SegmentState::CopyFinished, Some(start));
        }
        // Before the records are taken, so that a copy never claims a later tier epoch than theirs.
        let image_offset = self.replicas.image().offset();
        let local = replica.prepare_copy(offsets, now).map_err(|error| error.to_string());
        let local = match local.and_then(|local| local.ok_or("the segment has changed".to_owned())) {
            Ok(local) => local,
            Err(why) => return self.end_step(&task, Operation::Copy, Err(why), now),
        };
        let attempt = attempt.unwrap_or_else(|| {
            let segment = RemoteSegment::new(
                self.context().random.uuid(),
                Arc::clone(&replica.topic),
                task.id,
                &local,
                image_offset,
            );
            Attempt { segment: Arc::new(segment), leader_epoch: start.leader_epoch, is_recorded: false }
        });
        task.state.lock().attempt = Some(attempt.clone());

        let content = SegmentCopy::new(RemoteSegment::clone(&attempt.segment), local);
        let (id, copying) = (task.id, Copying { task, replica, start, segment: attempt.segment });
        if attempt.is_recorded {
            return self.put_log(copying, content, now);
        }
        let started = Record::copy_started(&copying.segment, self.author());
        self.write_metadata(id, &[started], move |tier, result, now| match result {
            Ok(()) => {
                copying.task.state.lock().attempt.iter_mut().for_each(|attempt| attempt.is_recorded = true);
                tier.put_log(copying, content, now);
            }
            Err(why) => tier.end_step(&copying.task, Operation::Copy, Err(why), now),
        });
    }

    fn put_log(&self, copying: Copying, content: SegmentCopy, now: i64) {
        self.copy_quota.record(copying.segment.bytes as usize, now);
        let (key, content) = (copying.segment.key(Object::Log), Arc::new(Mutex::new(content)));
        let pieces = Arc::clone(&content);
        let stored = self.when_stored(move |tier, result, now| {
            let (finished, corrupt_offset) = {
                let mut content = content.lock();
                (content.finish(tier.chunk_bytes, tier.author()), content.corrupt_offset())
            };
            if let Some(offset) = corrupt_offset {
                // This starts the repair.
                let replica = Arc::clone(&copying.replica);
                tier.spawn_disk_job(move |_, _| _ = replica.scrub(offset, 0));
            }
            match result.and_then(|()| finished.ok_or("the store has not taken all of it".to_owned())) {
                Ok((segment, objects)) => tier.put_others(Copying { segment: Arc::new(segment), ..copying }, objects),
                Err(why) => {
                    let why = format!("cannot write {}: {why}", copying.segment.key(Object::Log));
                    tier.end_step(&copying.task, Operation::Copy, Err(why), now);
                }
            }
        });
        self.store.put(key, Box::new(std::iter::from_fn(move || pieces.lock().next())), stored);
    }

    fn put_others(&self, Copying { task, start, segment, .. }: Copying, objects: Vec<(String, Bytes)>) {
        let me = self.weak();
        let all = Gather::new(objects.len(), move |results: Vec<Result<(), String>>| {
            let Some(tier) = me.upgrade() else { return };
            if let Some(failure) = results.into_iter().find(Result::is_err) {
                return tier.end_step(&task, Operation::Copy, failure, tier.now());
            }
            tier.count(task.id, |counters| counters.copied_bytes += segment.bytes);
            task.state.lock().attempt.iter_mut().for_each(|attempt| attempt.segment = Arc::clone(&segment));
            tier.record(task, &[segment], SegmentState::CopyFinished, Some(start));
        });
        for (slot, (key, bytes)) in objects.into_iter().enumerate() {
            let (all, what) = (all.clone(), format!("cannot write {key}"));
            let stored =
                self.when_stored(move |_, result, _| all.put(slot, result.map_err(|why| format!("{what}: {why}"))));
            self.store.put(key, Box::new(std::iter::once(Ok(bytes))), stored);
        }
    }
}
