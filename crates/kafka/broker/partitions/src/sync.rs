//! Group commit. Each round makes durable what was appended since the previous one began. Short log tails go into their
//! directory's journal and share one fdatasync. Other logs (new segment, large batch) are synced concurrently, so that
//! the file system commits once. A round first waits briefly for the producers that the previous round acknowledged, so
//! that their next batches share a sync. A single producer never waits.
//!
//! Records can be read before they are durable. Records derived from them must not survive a power loss without them,
//! so appends are committed only when a whole round has finished in every log directory.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use andiron_storage::{Tail, Unsynced};

use crate::journal::{DirJournal, JournaledLog};
use crate::limits::{GROUP_COMMIT_GATHER_MAX, JOURNAL_TAIL_BYTES_MAX};

/// A log that takes part in group commit.
pub trait SyncedLog: JournaledLog + Sized {
    fn sync_mark(&self) -> &SyncMark;
    fn end_offset(&self) -> i64;
    /// Returns the data that is not durable yet, and the journal that may take it.
    fn unsynced(&self) -> (Unsynced, Option<Arc<DirJournal<Self>>>);
    /// Syncs the log's own files without holding its lock. Returns the numbers of records and of fdatasync calls.
    fn sync(&self, now: &dyn Fn() -> i64) -> (u64, u64);
    /// Ends a round: the records before `end` are durable, and so is everything that was readable when they were written.
    fn commit(&self, end: i64, now: i64);
}

/// Work for a sync thread, which passes the time.
pub type Job = Box<dyn FnOnce(i64) + Send>;

/// Whether a log is queued for the next round.
#[derive(Default)]
pub struct SyncMark(AtomicBool);

/// The partitions that have something to sync.
pub struct SyncQueue<L> {
    queue: Mutex<Queue<L>>,
    /// The leading sync thread waits here for work, for more appends, or for the end of a round.
    lead: Condvar,
    /// The other sync threads wait here for a share of a round.
    help: Condvar,
    /// Appends since the last round began.
    appends: AtomicU64,
    /// The number of appends the leading thread is waiting for; 0 if it is not waiting.
    awaited: AtomicU64,
    records_synced: AtomicU64,
    syncs: AtomicU64,
}

struct Queue<L> {
    /// For the next round, each once.
    dirty: Vec<Arc<L>>,
    /// Logs of this round that no thread has taken yet.
    round: VecDeque<Arc<L>>,
    /// The number of logs of this round that are not synced yet.
    unfinished: usize,
    /// Logs to sync before a journal file is reused. The round comes first.
    settling: VecDeque<Arc<L>>,
    /// The number of settling logs that are queued or being synced.
    unsettled: usize,
    /// Work that waits for the disk and is independent of the rounds.
    jobs: VecDeque<Job>,
    /// To run when the next round has finished.
    after_round: Vec<Job>,
    led: bool,
    stopped: bool,
}

/// Partitions that are synced together.
struct Round<L> {
    partitions: Vec<Arc<L>>,
    /// The offsets up to which they are committed when the round has finished.
    ends: Vec<(Arc<L>, i64)>,
    then: Vec<Job>,
}

impl<L: SyncedLog> Round<L> {
    /// Commits the logs and runs the waiting jobs, after all syncs.
    fn finish(self, now: &dyn Fn() -> i64) {
        for (partition, end) in self.ends {
            partition.commit(end, now());
        }
        self.then.into_iter().for_each(|job| job(now()));
    }
}

/// The log tails for one journal.
type JournalWrite<L> = (Arc<DirJournal<L>>, Vec<(Arc<L>, Tail)>);

/// Splits a group-commit round: short tails grouped by journal, and partitions that need their own fdatasync.
fn split_round<L: SyncedLog>(round: Vec<Arc<L>>) -> (Vec<JournalWrite<L>>, Vec<Arc<L>>) {
    let mut tails: Vec<JournalWrite<L>> = Vec::new();
    let mut separate = Vec::new();
    for partition in round {
        match partition.unsynced() {
            (Unsynced::Nothing, _) => {}
            (Unsynced::Tail(tail), Some(journal)) if tail.bytes() <= JOURNAL_TAIL_BYTES_MAX => {
                match tails.iter_mut().find(|(known, _)| Arc::ptr_eq(known, &journal)) {
                    Some((_, tails)) => tails.push((partition, tail)),
                    None => tails.push((journal, vec![(partition, tail)])),
                }
            }
            _ => separate.push(partition),
        }
    }
    (tails, separate)
}

impl<L: SyncedLog> SyncQueue<L> {
    pub(crate) fn new() -> Self {
        let queue = Queue {
            dirty: Vec::new(),
            round: VecDeque::new(),
            unfinished: 0,
            settling: VecDeque::new(),
            unsettled: 0,
            jobs: VecDeque::new(),
            after_round: Vec::new(),
            led: false,
            stopped: false,
        };
        SyncQueue {
            queue: Mutex::new(queue),
            lead: Condvar::new(),
            help: Condvar::new(),
            appends: AtomicU64::new(0),
            awaited: AtomicU64::new(0),
            records_synced: AtomicU64::new(0),
            syncs: AtomicU64::new(0),
        }
    }

    /// Queues a partition for the next round, after an append.
    pub(crate) fn push(&self, partition: &Arc<L>) {
        let appends = self.appends.fetch_add(1, Ordering::SeqCst) + 1;
        let awaited = self.awaited.load(Ordering::SeqCst);
        if !partition.sync_mark().0.swap(true, Ordering::AcqRel) {
            self.queue.lock().dirty.push(Arc::clone(partition));
            // While the leading thread waits for appends, only the last awaited one wakes it.
            if awaited == 0 {
                self.lead.notify_one();
            }
        }
        if awaited > 0 && appends >= awaited {
            // Under the lock, so that the leading thread cannot miss it between its check and its wait.
            let _queue = self.queue.lock();
            self.lead.notify_one();
        }
    }

    /// Runs `job` on a sync thread that does not lead the rounds.
    pub(crate) fn spawn(&self, job: Job) {
        self.queue.lock().jobs.push_back(job);
        self.help.notify_one();
    }

    /// Runs `job` when all logs that have been pushed so far are synced.
    pub(crate) fn after_round(&self, job: Job) {
        self.queue.lock().after_round.push(job);
        self.lead.notify_one();
    }

    /// Syncs partitions until `stop`, and then those that are still queued. The number of calling threads is the number
    /// of concurrent syncs.
    pub fn run(&self, now: &dyn Fn() -> i64) {
        let mut queue = self.queue.lock();
        loop {
            if let Some(partition) = queue.round.pop_front() {
                drop(queue);
                self.sync(&partition, now);
                queue = self.queue.lock();
                queue.unfinished -= 1;
                if queue.unfinished == 0 {
                    self.lead.notify_one();
                }
            } else if let Some(partition) = queue.settling.pop_front() {
                drop(queue);
                self.sync(&partition, now);
                queue = self.queue.lock();
                queue.unsettled -= 1;
                if queue.unsettled == 0 {
                    self.lead.notify_one();
                }
            } else if let Some(job) = queue.jobs.pop_front() {
                drop(queue);
                job(now());
                queue = self.queue.lock();
            } else if queue.led {
                if queue.stopped && queue.dirty.is_empty() {
                    return;
                }
                self.help.wait(&mut queue);
            } else {
                queue.led = true;
                drop(queue);
                self.lead(now);
                queue = self.queue.lock();
                queue.led = false;
                self.help.notify_all();
                return;
            }
        }
    }

    fn begin_round(&self) -> Round<L> {
        let (due, then) = {
            let mut queue = self.queue.lock();
            (std::mem::take(&mut queue.dirty), std::mem::take(&mut queue.after_round))
        };
        for partition in &due {
            // Later appends queue the partition for the next round, even if this one happens to sync them.
            partition.sync_mark().0.store(false, Ordering::Release);
        }
        let ends: Vec<(Arc<L>, i64)> =
            due.iter().map(|partition| (Arc::clone(partition), partition.end_offset())).collect();
        let mut partitions = due;
        // Records below these ends may derive from appends to other partitions since the queue was taken, so those are
        // synced too.
        let known: HashSet<*const L> = partitions.iter().map(Arc::as_ptr).collect();
        let late = self
            .queue
            .lock()
            .dirty
            .iter()
            .filter(|partition| !known.contains(&Arc::as_ptr(partition)))
            .cloned()
            .collect();
        partitions.extend::<Vec<_>>(late);
        Round { partitions, ends, then }
    }

    /// The jobs and one round, on this thread alone; false when nothing was due.
    pub fn run_round(&self, now: &dyn Fn() -> i64) -> bool {
        let jobs = std::mem::take(&mut self.queue.lock().jobs);
        let had_jobs = !jobs.is_empty();
        jobs.into_iter().for_each(|job| job(now()));
        let mut round = self.begin_round();
        let any = had_jobs || !round.ends.is_empty() || !round.then.is_empty();
        let (tails, separate) = split_round(std::mem::take(&mut round.partitions));
        for partition in self.commit(tails, now).into_iter().chain(separate) {
            self.sync(&partition, now);
        }
        round.finish(now);
        any
    }

    fn lead(&self, now: &dyn Fn() -> i64) {
        let mut expected_appends = 0;
        let mut took = Duration::ZERO;
        loop {
            let mut queue = self.queue.lock();
            while queue.dirty.is_empty() && queue.after_round.is_empty() {
                if queue.stopped {
                    return;
                }
                self.lead.wait(&mut queue);
            }
            if expected_appends > 1 && !queue.stopped {
                // Wait for the producers that are queued or were just acknowledged, for at most the duration of the
                // last round.
                let until = Instant::now() + took.min(GROUP_COMMIT_GATHER_MAX);
                self.awaited.store(expected_appends, Ordering::SeqCst);
                while self.appends.load(Ordering::SeqCst) < expected_appends {
                    if self.lead.wait_until(&mut queue, until).timed_out() {
                        break;
                    }
                }
                self.awaited.store(0, Ordering::SeqCst);
            }
            let served = self.appends.swap(0, Ordering::AcqRel);
            drop(queue);

            let began = Instant::now();
            let mut round = self.begin_round();
            let (tails, separate) = split_round(std::mem::take(&mut round.partitions));
            let mut queue = self.queue.lock();
            queue.unfinished = separate.len();
            let helpers = if tails.is_empty() { separate.len().saturating_sub(1) } else { separate.len() };
            queue.round = separate.into();
            for _ in 0..helpers {
                self.help.notify_one();
            }

            if !tails.is_empty() {
                drop(queue);
                for partition in self.commit(tails, now) {
                    self.sync(&partition, now);
                }
                queue = self.queue.lock();
            }
            while let Some(partition) = queue.round.pop_front() {
                drop(queue);
                self.sync(&partition, now);
                queue = self.queue.lock();
                queue.unfinished -= 1;
            }
            while queue.unfinished > 0 {
                self.lead.wait(&mut queue);
            }
            drop(queue);

            round.finish(now);
            took = began.elapsed();
            expected_appends = served + self.appends.load(Ordering::Acquire);
        }
    }

    /// Writes the tails to their journals. Returns the logs that need their own fdatasync.
    fn commit(&self, tails: Vec<JournalWrite<L>>, now: &dyn Fn() -> i64) -> Vec<Arc<L>> {
        let mut separate = Vec::new();
        for (journal, tails) in tails {
            let records: i64 = tails.iter().map(|(_, tail)| tail.end_offset() - tail.begin_offset()).sum();
            self.records_synced.fetch_add(records.unsigned_abs(), Ordering::Relaxed);
            self.syncs.fetch_add(1, Ordering::Relaxed);
            separate
                .extend(journal.commit(tails, &|partitions| self.settle(partitions), &|| self.wait_until_settled(now)));
        }
        separate
    }

    /// Queues logs for a sync outside the rounds.
    fn settle(&self, partitions: Vec<Arc<L>>) {
        let mut queue = self.queue.lock();
        queue.unsettled += partitions.len();
        queue.settling.extend(partitions);
        self.help.notify_one();
    }

    /// Syncs queued logs until none is settling.
    fn wait_until_settled(&self, now: &dyn Fn() -> i64) {
        let mut queue = self.queue.lock();
        while queue.unsettled > 0 {
            if let Some(partition) = queue.settling.pop_front() {
                drop(queue);
                self.sync(&partition, now);
                queue = self.queue.lock();
                queue.unsettled -= 1;
            } else {
                self.lead.wait(&mut queue);
            }
        }
    }

    fn sync(&self, partition: &Arc<L>, now: &dyn Fn() -> i64) {
        let (records, syncs) = partition.sync(now);
        self.records_synced.fetch_add(records, Ordering::Relaxed);
        self.syncs.fetch_add(syncs, Ordering::Relaxed);
    }

    /// Records made durable so far, and how many times fdatasync was called for them.
    pub(crate) fn totals(&self) -> (u64, u64) {
        (self.records_synced.load(Ordering::Relaxed), self.syncs.load(Ordering::Relaxed))
    }

    /// Ends `run` when the queue is empty.
    pub fn stop(&self) {
        self.queue.lock().stopped = true;
        self.lead.notify_all();
        self.help.notify_all();
    }
}
