//! Replaces a corrupt metadata log by its latest valid snapshot and the valid batches that follow it.
//!
//! Records that are lost so are fetched from the leader. Until then [`SyncedEnd`] keeps the log's former end, by which the
//! replica votes. A node that has no other voter to fetch from changes nothing and stops.

use std::io;
use std::path::{Path, PathBuf};

use andiron_broker_context::config::BrokerConfig;
use andiron_replication::quorum::{LogIndex, LogPosition, QuorumState};
use andiron_storage::disk::{copy_dir, replace_small};
use andiron_storage::{Disk, file_name, parse_file_name};

use super::survey::{Cause, Survey};
use super::synced_end::SyncedEnd;
use super::{INITIAL, wrong};
use crate::error::NodeError;

/// The folder within the log's directory that has a copy of the corrupt files until the lost records are back.
pub(super) const BACKUP: &str = "corrupt";

/// The files of one metadata log, which is not open.
pub(super) struct Repair<'a> {
    pub(super) config: &'a BrokerConfig,
    pub(super) disk: &'a dyn Disk,
    pub(super) dir: &'a Path,
    pub(super) state: Option<&'a QuorumState>,
    pub(super) synced_end: &'a mut SyncedEnd,
    /// No write was interrupted.
    pub(super) is_clean: bool,
}

impl Repair<'_> {
    /// Returns whether files were changed. An incomplete last write is left to the recovery of the log.
    pub(super) fn run(mut self) -> Result<bool, NodeError> {
        let synced = self.synced_end.position;
        let epoch_max = self.state.map_or(i32::MAX, |state| state.leader_epoch.max(synced.unwrap_or_default().epoch));
        let survey = Survey::take(self.disk, self.dir, epoch_max).map_err(|error| wrong(self.dir, error))?;
        let Some(former_end) = self.former_end(&survey) else { return Ok(false) };

        let mut intact = Vec::new();
        let file = self.damaged_file(&survey);
        survey.intact.iter().try_for_each(|range| range.read_into(&mut intact)).map_err(|error| wrong(&file, error))?;
        let mut index = LogIndex::new(survey.snapshot, survey.snapshot_voters.clone());
        index.extend(&intact, i32::MAX).map_err(|error| wrong(&file, error))?;

        let (kept, is_lost) = (survey.intact_end.offset, survey.intact_end < former_end);
        let lacks_voters = kept == 0 && !is_lost && survey.corrupt_snapshots.contains(&INITIAL);
        if lacks_voters || (is_lost && !self.has_other_voters(&index)) {
            let reason = format!(
                "corrupt or incomplete: the cluster's metadata from offset {kept} on cannot be read, and this node knows no other controller that has it. Nothing was changed. Keep a copy of {}; the node starts again with an intact copy of this file, from a backup or from a broker of the cluster",
                self.dir.display()
            );
            return Err(wrong(&file, reason));
        }

        let outcome = if is_lost { "the rest is fetched from the quorum's leader" } else { "no record is lost" };
        tracing::warn!(file = %file.display(), valid_to = kept, "the metadata log is corrupt or incomplete; {outcome}");
        self.rewrite(&survey, &intact, former_end).map_err(|error| wrong(&file, error))?;
        Ok(true)
    }

    /// Where the log ended before it was damaged; `None` if it is not.
    fn former_end(&self, survey: &Survey) -> Option<LogPosition> {
        let intact_end = survey.intact_end;
        let snapshot =
            survey.corrupt_snapshots.first().map(|id| LogPosition { epoch: id.epoch, offset: id.end_offset });
        let known = self.synced_end.position.max(snapshot).unwrap_or_default();
        let at_end = survey
            .defect
            .as_ref()
            .is_some_and(|defect| defect.offset >= intact_end.offset && defect.cause == Cause::Unknown);

        if at_end && !self.is_clean && known <= intact_end {
            // What follows an incomplete write was never acknowledged.
            return snapshot.map(|_| intact_end);
        }
        if at_end && self.synced_end.position.is_none() {
            return Some(known.max(survey.last_end).max(LogPosition { offset: intact_end.offset + 1, ..intact_end }));
        }
        let end = known.max(survey.last_end);
        (end > intact_end || survey.defect.is_some() || snapshot.is_some()).then_some(end)
    }

    fn damaged_file(&self, survey: &Survey) -> PathBuf {
        let snapshot = survey.corrupt_snapshots.first().map(|id| self.dir.join(id.file_name()));
        let defect = survey.defect.as_ref().map(|defect| defect.path.clone());
        let end = survey.intact_end.offset;
        let segment = survey.segments.iter().rfind(|(base, _)| *base <= end).map(|(_, path)| path.clone());
        snapshot.or(defect).or(segment).unwrap_or_else(|| self.dir.join(file_name(end, "log")))
    }

    /// The records that name the other voters may be among the lost ones, so the settings count too.
    fn has_other_voters(&self, index: &LogIndex) -> bool {
        let (config, me) = (self.config, self.config.node_id);
        let was_alone = self.state.is_some_and(|state| state.static_voters.as_deref() == Some(&[me]));
        let listed = config.static_voters();
        let mut voters = index.voters().unwrap_or_default().iter().chain(&listed);
        let has_server = listed.is_empty() && config.has_peers() && config.has_other_bootstrap_server();
        !was_alone && (has_server || voters.any(|voter| voter.voter_id != me))
    }

    /// After a crash between any two steps, the next start finds the log damaged again.
    fn rewrite(&mut self, survey: &Survey, intact: &[u8], former_end: LogPosition) -> io::Result<()> {
        let (disk, dir, base) = (self.disk, self.dir, survey.snapshot.end_offset);
        self.synced_end.store(former_end.max(survey.intact_end))?;

        let backup = dir.join(BACKUP);
        if survey.intact_end < former_end
            && !disk.exists(&backup)
            && let Err(error) = copy_dir(disk, dir, &backup)
        {
            tracing::warn!(%error, "cannot keep a copy of the corrupt metadata log");
            let _ = disk.remove_dir_all(&backup);
        }

        let segment = file_name(base, "log");
        replace_small(disk, &dir.join(&segment), intact)?;
        for entry in disk.list(dir)?.iter().rev() {
            if parse_file_name(&entry.name).is_some() && entry.name != segment {
                disk.remove_file(&dir.join(&entry.name))?;
            }
        }
        survey.corrupt_snapshots.iter().try_for_each(|id| disk.remove_file(&dir.join(id.file_name())))?;
        disk.sync_dir(dir)
    }
}
