//! Validates the member of an OffsetCommit or OffsetFetch for a consumer group.

use uuid::Uuid;

use super::Group;
use super::member::Member;
use crate::error::{CommitError, MemberError};
use crate::modern::Commit;

/// From this version on a commit can be told that its epoch is stale.
const COMMIT_KNOWS_STALE_EPOCH_VERSION: i16 = 9;

fn stale(member: &Member) -> CommitError {
    if member.classic.is_some() { MemberError::IllegalGeneration.into() } else { CommitError::StaleEpoch }
}

impl Group {
    /// Checks who commits. Of a transaction (`transactional`) nothing need be known but its producer.
    pub(super) fn check_committer(
        &self,
        commit: &Commit<'_>,
        mut partitions: impl Iterator<Item = (Uuid, i32)>,
    ) -> Result<(), CommitError> {
        let Commit { member: id, instance, epoch, version, transactional } = *commit;
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        if transactional && epoch == -1 && id.is_empty() && instance.is_none() {
            return Ok(());
        }
        let member = self.members.get(id).ok_or(MemberError::UnknownMember)?;
        if !transactional && member.classic.is_none() && version < COMMIT_KNOWS_STALE_EPOCH_VERSION {
            return Err(CommitError::UnsupportedVersion);
        }
        // A member that has moved on may commit only what it has had since the epoch that it names.
        let has_had = |(topic, partition)| member.epoch_of(topic, partition).is_some_and(|since| epoch >= since);
        if epoch == member.epoch || (epoch < member.epoch && partitions.all(has_had)) {
            Ok(())
        } else {
            Err(stale(member))
        }
    }

    /// Validates the member of an OffsetFetch. Requests without member id and epoch are always allowed.
    pub(super) fn check_fetcher(&self, id: Option<&str>, epoch: i32) -> Result<(), CommitError> {
        if id.is_none() && epoch < 0 {
            return Ok(());
        }
        let member = self.members.get(id.unwrap_or_default()).ok_or(MemberError::UnknownMember)?;
        if member.epoch == epoch { Ok(()) } else { Err(stale(member)) }
    }
}
