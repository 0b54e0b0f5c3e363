//! No partition is owned by two members of a group: a generation or member epoch assigns it to one member, and once it has
//! gone to another, the commits of the former owner are refused (KIP-848).

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

/// A member's claim to a partition.
pub(crate) struct Ownership {
    pub(crate) member: String,
    pub(crate) epoch: i32,
    pub(crate) partition: i32,
}

/// The owner of each partition and epoch, and when it received the assignment.
#[derive(Default)]
pub(super) struct SingleOwner(BTreeMap<(i32, i32), (String, i64)>);

impl SingleOwner {
    pub(super) fn check_assignment(&mut self, ownership: &Ownership, now: i64) -> Result<()> {
        let Ownership { member, epoch, partition } = ownership;
        let (owner, _) = self.0.entry((*partition, *epoch)).or_insert_with(|| (member.clone(), now));
        ensure!(owner == member, "{owner} and {member} both own partition {partition} in epoch {epoch}");
        Ok(())
    }

    pub(super) fn check_commit(&self, ownership: &Ownership, sent_at: i64) -> Result<()> {
        let Ownership { member, epoch, partition } = ownership;
        for ((_, later), (owner, since)) in self.0.range((*partition, *epoch)..=(*partition, i32::MAX)) {
            ensure!(
                owner == member || *since > sent_at,
                "{member} commits partition {partition} in epoch {epoch}, but {owner} owns it in epoch {later}"
            );
        }
        Ok(())
    }
}
