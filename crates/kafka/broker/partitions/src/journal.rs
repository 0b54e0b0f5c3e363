//! Tracks which logs have records in a directory's journal. Those logs must be synced before a journal file is reused.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_broker_context::config::BrokerConfig;
use andiron_protocol::Uuid;
use andiron_storage::disk::is_no_space;
use andiron_storage::{Journal, JournalRecovery, LogDir, LogDirError, Tail};

use crate::limits::JOURNALED_BYTES_MAX;

/// A log whose tail can be made durable in the journal.
pub trait JournaledLog {
    fn journal_mark(&self) -> &JournalMark;
    /// Whether the log has been neither truncated nor deleted since the tail was taken.
    fn has_tail(&self, tail: &Tail) -> bool;
    /// Records that the tail is durable in the journal.
    fn journaled(&self, tail: &Tail);
    /// Whether the log failed. A deleted log did not.
    fn is_offline(&self) -> bool;
}

/// What the journal keeps for each log.
#[derive(Default)]
pub struct JournalMark {
    /// The number of the file that last took its records.
    file: AtomicU64,
    /// Bytes journaled since they last caused a sync of the log.
    bytes: AtomicUsize,
}

/// The journals of a node's log directories, by directory index.
pub(crate) struct Journals<L> {
    dirs: Vec<DirState<L>>,
}

struct DirState<L> {
    /// `None` if fsync or the journal is turned off.
    written: Option<Arc<DirJournal<L>>>,
    journal_recovery: Mutex<Option<Arc<JournalRecovery>>>,
}

impl<L: JournaledLog> Journals<L> {
    pub(crate) fn open(config: &BrokerConfig, dirs: &[Arc<LogDir>]) -> Result<Self, LogDirError> {
        let bytes = u64::try_from(config.settings.long("andiron.journal.bytes")).unwrap_or(0);
        let open = |(index, dir): (u32, &Arc<LogDir>)| {
            let opened = Journal::open(Arc::clone(dir.disk()), dir.path(), bytes, dir.was_clean());
            let (journal, journal_recovery) =
                opened.map_err(|source| LogDirError::Io { path: dir.path().to_path_buf(), source })?;
            let written = (config.fsync && bytes > 0).then(|| DirJournal::new(journal, index));
            Ok(DirState { written, journal_recovery: Mutex::new(Some(Arc::new(journal_recovery))) })
        };
        let dirs = (0..).zip(dirs).map(open).collect::<Result<_, LogDirError>>()?;
        Ok(Journals { dirs })
    }

    /// A directory's journal, and the entries that the previous process left in it.
    pub(crate) fn of(&self, dir: usize) -> (Option<Arc<DirJournal<L>>>, Option<Arc<JournalRecovery>>) {
        self.dirs.get(dir).map_or((None, None), |dir| (dir.written.clone(), dir.journal_recovery.lock().clone()))
    }

    /// The logs with entries in the previous process's journals.
    pub(crate) fn recovered_logs(&self) -> Vec<(Uuid, i32)> {
        let recoveries: Vec<_> = self.dirs.iter().filter_map(|dir| dir.journal_recovery.lock().clone()).collect();
        recoveries.iter().flat_map(|recovery| recovery.logs()).collect()
    }

    /// Removes the previous process's journals once the logs of the first image are open. One is kept if a log with
    /// entries in it failed to open.
    pub(crate) fn finish_recovery(&self, is_recovered: impl Fn(Uuid, i32) -> bool) {
        for dir in &self.dirs {
            let Some(journal_recovery) = dir.journal_recovery.lock().take() else { continue };
            if !journal_recovery.logs().all(|(topic_id, index)| is_recovered(topic_id, index)) {
                tracing::warn!("keeping the previous journal: a log with records in it failed to open");
                *dir.journal_recovery.lock() = Some(journal_recovery);
            } else if let Err(error) = journal_recovery.remove() {
                tracing::warn!(%error, "cannot remove the previous journal");
            }
        }
    }

    /// Removes the journals, after all logs were closed.
    pub(crate) fn remove(&self) {
        for journal in self.dirs.iter().filter_map(|dir| dir.written.as_ref()) {
            if let Err(error) = journal.remove() {
                tracing::warn!(%error, "cannot remove the journal");
            }
        }
    }
}

/// The journal of a log directory.
pub struct DirJournal<L> {
    state: Mutex<State<L>>,
}

struct State<L> {
    /// None after an error, or when the directory has been closed.
    journal: Option<Journal>,
    /// The logs with records in the current file.
    current: Vec<Weak<L>>,
    /// The logs with records in the previous file.
    previous: Vec<Weak<L>>,
    /// The number of the current file, which a log notes in its [`JournalMark`]. Each journal has its own range of
    /// numbers, because a partition may move between directories.
    file: u64,
}

impl<L: JournaledLog> DirJournal<L> {
    /// `dir` is the index of the log directory.
    pub(crate) fn new(journal: Journal, dir: u32) -> Arc<DirJournal<L>> {
        let file = (u64::from(dir) << 32) + 1;
        let state = State { journal: Some(journal), current: Vec::new(), previous: Vec::new(), file };
        Arc::new(DirJournal { state: Mutex::new(state) })
    }

    /// Makes the tails durable. When a file is full, `sync_later` gets the logs with entries in it, to sync them while
    /// the next file is written; `await_synced` returns when that is done. Returns the logs that need their own
    /// fdatasync.
    pub(crate) fn commit(
        &self,
        tails: Vec<(Arc<L>, Tail)>,
        sync_later: &dyn Fn(Vec<Arc<L>>),
        await_synced: &dyn Fn(),
    ) -> Vec<Arc<L>> {
        let mut state = self.state.lock();
        let State { journal: slot, current, previous, file } = &mut *state;
        let Some(journal) = slot.as_mut() else { return tails.into_iter().map(|(partition, _)| partition).collect() };
        let mut separate = Vec::new();
        let mut taken: Vec<(Arc<L>, Tail)> = Vec::with_capacity(tails.len());
        let bytes = tails.iter().map(|(_, tail)| tail.bytes()).sum();
        let mut written = Ok(());

        if journal.is_full(tails.len(), bytes) {
            await_synced();
            let safe =
                previous.drain(..).filter_map(|partition| partition.upgrade()).all(|partition| !partition.is_offline());
            if safe {
                written = journal.rotate();
            } else {
                written = Err(std::io::Error::other("a log whose records it has cannot be synced"));
            }
            *previous = std::mem::take(current);
            *file += 1;
            sync_later(previous.iter().filter_map(Weak::upgrade).collect());
        }

        for (partition, tail) in tails {
            if partition.has_tail(&tail) && journal.add(&tail).is_ok() {
                taken.push((partition, tail));
            } else {
                separate.push(partition);
            }
        }
        written = written.and_then(|()| match journal.write() {
            // The journal stays in use; this round syncs the logs instead.
            Err(error) if is_no_space(&error) => {
                separate.extend(taken.drain(..).map(|(partition, _)| partition));
                Ok(())
            }
            other => other,
        });

        if let Err(error) = written {
            tracing::error!(%error, "journal failed; syncing each log separately until restart");
            // Records that only the journal had must now be synced in their logs.
            *slot = None;
            separate.extend(taken.into_iter().map(|(partition, _)| partition));
            separate.extend(current.drain(..).chain(previous.drain(..)).filter_map(|partition| partition.upgrade()));
            return separate;
        }

        for (partition, tail) in taken {
            let mark = partition.journal_mark();
            if mark.file.swap(*file, Ordering::Relaxed) != *file {
                current.push(Arc::downgrade(&partition));
            }
            partition.journaled(&tail);
            if mark.bytes.fetch_add(tail.bytes(), Ordering::Relaxed) + tail.bytes() >= JOURNALED_BYTES_MAX {
                mark.bytes.store(0, Ordering::Relaxed);
                sync_later(vec![partition]);
            }
        }
        separate
    }

    /// Runs `remove_records` while the journal has no entries of `log`, because recovery would append them again. If it has
    /// any, `sync` is called for all logs with entries and the journal is cleared.
    pub(crate) fn without_entries_of<T>(
        &self,
        log: &L,
        sync: impl Fn(&L),
        remove_records: impl FnOnce() -> T,
    ) -> std::io::Result<T> {
        let mut state = self.state.lock();
        let State { journal, current, previous, file } = &mut *state;
        let listed = || current.iter().chain(previous.iter());
        if let Some(journal) = journal.as_mut().filter(|_| listed().any(|other| std::ptr::eq(other.as_ptr(), log))) {
            for other in listed().filter_map(Weak::upgrade) {
                sync(&other);
                if other.is_offline() {
                    return Err(std::io::Error::other("a log with records in the journal cannot be synced"));
                }
            }
            journal.clear()?;
            current.clear();
            previous.clear();
            *file += 1;
        }
        Ok(remove_records())
    }

    /// Removes the files, after all logs of the directory were closed.
    pub(crate) fn remove(&self) -> std::io::Result<()> {
        self.state.lock().journal.take().map_or(Ok(()), |mut journal| journal.remove())
    }
}
