//! A power loss can take the end of a segment and keep the next one, so recovery truncates a log at such a gap. A compacted log has
//! gaps of its own, and therefore syncs a segment before it rolls. Any other log leaves the empty file `andiron-unsynced-roll`
//! instead, because its topic may become compacted while the broker is down.

use super::Log;
use crate::disk::OpenMode;
use crate::types::{LogError, unless_gone};

pub(super) const FILE: &str = "andiron-unsynced-roll";

impl Log {
    /// To be called before the next segment is created.
    pub(super) fn sync_or_note_roll(&mut self) -> Result<(), LogError> {
        let active = self.segments.len() - 1;
        if self.config.compact {
            return self.sync_records(active);
        }
        if !self.has_unsynced_roll && self.segments[active].synced < self.segments[active].size {
            let created = self.disk.open(&self.dir.join(FILE), OpenMode::Create).map(drop);
            self.unless_full("rolling", created)?;
            self.sync_names()?;
            self.has_unsynced_roll = true;
        }
        Ok(())
    }

    /// Syncs the closed segments and removes the file, after which compaction may leave gaps.
    pub(super) fn sync_rolls(&mut self) -> Result<(), LogError> {
        if !self.has_unsynced_roll {
            return Ok(());
        }
        self.online()?;
        for at in self.floor_segment(self.synced)..self.segments.len() - 1 {
            self.sync_records(at)?;
        }
        let removed = unless_gone(self.disk.remove_file(&self.dir.join(FILE)));
        self.fail("removing a file", removed)?;
        self.has_unsynced_roll = false;
        self.sync_names()
    }

    fn sync_records(&mut self, at: usize) -> Result<(), LogError> {
        let segment = &mut self.segments[at];
        let synced = segment.log().and_then(|log| log.sync_data());
        segment.synced = segment.size;
        self.fail("syncing", synced)
    }
}
