//! Which kind of group an id has. The only file that lists all the coordinator's maps of groups.

use std::sync::Arc;

use super::GroupCoordinator;
use crate::group_kind::GroupKind;
use crate::modern::ModernGroup;
use crate::record::Record;

/// All groups of the coordinator that are not classic, borrowed by `$iter` as `$as`.
macro_rules! modern_groups {
    ($coordinator:expr, $iter:ident, $as:ty) => {
        ($coordinator.consumer_groups.$iter().map(|group| group as $as))
            .chain($coordinator.share_groups.$iter().map(|group| group as $as))
            .chain($coordinator.streams_groups.$iter().map(|group| group as $as))
    };
}

impl GroupCoordinator {
    /// The kind of the group with this id, if there is one.
    pub fn kind_of(&self, id: &str) -> Option<GroupKind> {
        self.modern(id).map(ModernGroup::kind).or_else(|| self.groups.contains_key(id).then_some(GroupKind::Classic))
    }

    /// The group with this id, unless it is a classic one.
    pub(super) fn modern(&self, id: &str) -> Option<&dyn ModernGroup> {
        (self.consumer_groups.get(id).map(|group| group as &dyn ModernGroup))
            .or_else(|| Some(self.share_groups.get(id)?))
            .or_else(|| Some(self.streams_groups.get(id)?))
    }

    pub(super) fn modern_groups(&self) -> impl Iterator<Item = &dyn ModernGroup> {
        modern_groups!(self, values, &dyn ModernGroup)
    }

    pub(super) fn modern_groups_mut(&mut self) -> impl Iterator<Item = &mut dyn ModernGroup> {
        modern_groups!(self, values_mut, &mut dyn ModernGroup)
    }

    pub(super) fn clear_modern_groups(&mut self) {
        self.consumer_groups.clear();
        self.share_groups.clear();
        self.streams_groups.clear();
    }

    /// Sets the timers of the group with this id, unless it is a classic one.
    pub(super) fn start_modern_sessions(&mut self, id: &str, now: i64) {
        let mut timers = std::mem::take(&mut self.timers);
        if let Some(group) = self.modern(id) {
            group.start_sessions(now, &self.config, &self.topics, &mut timers);
        }
        self.timers = timers;
    }

    /// The first record of a group that is not classic is replayed: returns its id. Offsets alone, which compaction may
    /// have left in front of it, made a classic group of it.
    pub(super) fn displace_classic(&mut self, id: &str) -> Arc<str> {
        if let Some(classic) = self.groups.remove(id) {
            classic.cancel_timers(&mut self.timers);
        }
        id.into()
    }

    /// The tombstones of an empty group that expires, or that a classic group replaces.
    pub(super) fn tombstones_if_empty(&self, id: &str) -> Vec<Record> {
        let mut records = Vec::new();
        if let Some(group) = self.modern(id).filter(|group| group.kind().has_offsets() && group.member_count() == 0) {
            group.delete(&mut records);
        }
        records
    }
}
