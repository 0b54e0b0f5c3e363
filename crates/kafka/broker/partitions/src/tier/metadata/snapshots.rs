//! The files in the first log directory from which a broker goes on in `__remote_log_metadata` after a start.

use std::io;
use std::path::PathBuf;

use andiron_storage::Disk;
use andiron_storage::disk::{read_small, replace_small};
use andiron_tier::snapshot;

use super::Round;
use super::reader::Progress;
use crate::tier::Tier;

impl Tier {
    fn snapshot_file(&self, round: Round) -> Option<(&dyn Disk, PathBuf)> {
        let dir = self.replicas.dirs.first()?;
        Some((&**dir.disk(), dir.path().join(format!("remote-log-metadata-{}.snapshot", round.source.1))))
    }

    pub(super) fn load_snapshot(&self, round: Round) {
        let Some((disk, path)) = self.snapshot_file(round) else { return };
        let Some(bytes) = read_small(disk, &path).transpose() else { return };
        match bytes.ok().and_then(|bytes| snapshot::decode(round.source, &bytes)) {
            Some((last_batch, partitions)) => self.with_reader(round, |reader| {
                reader.due.extend(partitions.keys());
                reader.progress = Progress::from_snapshot(last_batch, partitions);
            }),
            None => {
                tracing::warn!(file = %path.display(), "snapshot is damaged or of another topic; reading the tier's metadata from its start");
                // It is only in the way of the next start.
                let _ = disk.remove_file(&path);
            }
        }
    }

    pub(super) fn save_snapshot_if_due(&self, round: Round) {
        let taken = self.with_reader(round, |reader| {
            let taken = if reader.is_saving { None } else { reader.progress.take_snapshot() };
            reader.is_saving |= taken.is_some();
            taken
        });
        let Some((last_batch, partitions)) = taken else { return };
        self.spawn_disk_job(move |tier, _| {
            let encoded = snapshot::encode(round.source, last_batch, &partitions).map_err(io::Error::other);
            drop(partitions);
            if let Some((disk, path)) = tier.snapshot_file(round)
                && let Err(error) = encoded.and_then(|bytes| replace_small(disk, &path, &bytes))
            {
                tracing::warn!(file = %path.display(), %error, "cannot write a snapshot; the next start reads more of the tier's metadata");
            }
            tier.with_reader(round, |reader| reader.is_saving = false);
        });
    }
}
