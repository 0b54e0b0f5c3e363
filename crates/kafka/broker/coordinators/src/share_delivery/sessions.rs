//! Share sessions: the partitions that a member fetches from this node. A session ends with the connection that opened it,
//! and the member's records are then released.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use andiron_broker_context::Component as _;
use andiron_broker_context::session::Session;
use andiron_broker_partitions::partition::PartitionId;
use andiron_protocol::ErrorCode;

use super::fetch::{DelayedShareFetch, FetchedPartitions};
use super::settings::GroupSettings;
use super::{Group, Groups, ShareDelivery};
use crate::limits::SHARE_SESSION_PARTITIONS_MAX;

/// The epoch of the request that opens a session.
pub const OPENING_EPOCH: i32 = 0;
/// The epoch of the request that closes it.
pub const CLOSING_EPOCH: i32 = -1;

/// A member of a share group, which names its session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub group: Arc<str>,
    pub id: Arc<str>,
}

/// What a request is told of its session.
#[derive(Debug)]
pub struct SessionView {
    pub lock_duration_ms: i32,
    /// The partition that has waited longest for its turn comes first.
    pub partitions: Vec<PartitionId>,
}

pub(super) struct ShareSession {
    /// That of the next request.
    epoch: i32,
    connection: u64,
    pub(super) partitions: BTreeMap<PartitionId, SessionPartition>,
    last_turn: u64,
    pub(super) fetch: Weak<DelayedShareFetch>,
}

pub(super) struct SessionPartition {
    turn: u64,
    /// The next response names it even without records: it is new, or had an error.
    must_respond: bool,
    /// It has not been fetched in this session.
    pub(super) is_new: bool,
}

impl ShareSession {
    fn add(&mut self, ids: &[PartitionId], must_respond: bool) {
        for id in ids {
            self.last_turn += 1;
            self.partitions.entry(*id).or_insert(SessionPartition { turn: self.last_turn, must_respond, is_new: true });
        }
    }

    fn view(&self, settings: &GroupSettings) -> SessionView {
        let mut partitions: Vec<(u64, PartitionId)> = self.partitions.iter().map(|(id, one)| (one.turn, *id)).collect();
        partitions.sort_unstable();
        let lock_duration_ms = settings.delivery.lock_duration_ms as i32;
        SessionView { lock_duration_ms, partitions: partitions.into_iter().map(|(_, id)| id).collect() }
    }
}

/// Ends a fetch that still waits, which would acquire records for a response that no client reads.
pub(super) fn cancel(fetch: &Weak<DelayedShareFetch>, now: i64) {
    fetch.upgrade().iter().for_each(|fetch| fetch.cancel(now));
}

impl Groups {
    fn session(&mut self, member: &Member) -> Option<(&mut ShareSession, &GroupSettings)> {
        let group = self.by_name.get_mut(&member.group)?;
        Some((group.sessions.get_mut(&member.id)?, &group.settings))
    }
}

impl ShareDelivery {
    /// Opens a session, in the place of any that the member has. The member keeps its records.
    pub fn open_session(
        &self,
        member: &Member,
        connection: &Session,
        partitions: &[PartitionId],
        now: i64,
    ) -> Result<SessionView, ErrorCode> {
        if partitions.len() > SHARE_SESSION_PARTITIONS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        let mut groups = self.groups.lock();
        if groups.session(member).is_none() {
            if groups.session_count as i64 >= self.config().settings.long("group.share.max.share.sessions") {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            groups.session_count += 1;
        }
        let connection = *connection.share_connection.get_or_init(|| groups.next_number());
        let mut session =
            ShareSession { epoch: 1, connection, partitions: BTreeMap::new(), last_turn: 0, fetch: Weak::new() };
        session.add(partitions, false);

        let group = groups.by_name.entry(Arc::clone(&member.group)).or_insert_with(|| Group {
            settings: GroupSettings::read(&self.backend, &member.group),
            sessions: BTreeMap::new(),
            connections: Default::default(),
            partitions: BTreeMap::new(),
        });
        group.connections.insert(connection);
        let view = session.view(&group.settings);
        let replaced = group.sessions.insert(Arc::clone(&member.id), session);
        drop(groups);
        replaced.iter().for_each(|replaced| cancel(&replaced.fetch, now));
        Ok(view)
    }

    /// Checks and advances the epoch of a session, and changes its partitions. The view of a session that is about to be
    /// closed has no partitions.
    pub fn continue_session(
        &self,
        member: &Member,
        epoch: i32,
        added: &[PartitionId],
        forgotten: &[PartitionId],
    ) -> Result<SessionView, ErrorCode> {
        if epoch == OPENING_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let mut groups = self.groups.lock();
        let (session, settings) = groups.session(member).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch == CLOSING_EPOCH {
            return Ok(SessionView { partitions: Vec::new(), ..session.view(settings) });
        }
        if epoch != session.epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let new = added.iter().filter(|id| !session.partitions.contains_key(id)).count();
        if session.partitions.len() + new > SHARE_SESSION_PARTITIONS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        session.epoch = epoch.checked_add(1).unwrap_or(1);
        session.add(added, true);
        forgotten.iter().for_each(|id| _ = session.partitions.remove(id));
        Ok(session.view(settings))
    }

    /// Notes what a fetch has found, and removes the partitions of which the member needs no news.
    pub fn note_response(&self, member: &Member, epoch: i32, fetched: &mut FetchedPartitions) {
        let mut groups = self.groups.lock();
        let Some((session, _)) = groups.session(member) else { return };
        fetched.retain(|response| {
            let Some(partition) = session.partitions.get_mut(&response.id) else { return true };
            if !response.acquired.is_empty() {
                session.last_turn += 1;
                partition.turn = session.last_turn;
            }
            let has_error = !response.error.is_none();
            epoch == OPENING_EPOCH
                || std::mem::replace(&mut partition.must_respond, has_error)
                || has_error
                || !response.acquired.is_empty()
        });
    }

    /// Closes a member's session and releases its records.
    pub fn close_session(&self, member: &Member, now: i64) {
        self.close_if(member, now, |_| true);
    }

    /// Closes the sessions that a connection has opened.
    pub fn disconnected(&self, connection: &Session, now: i64) {
        let Some(&number) = connection.share_connection.get() else { return };
        self.close_sessions(now, |session| session.connection == number);
        let mut groups = self.groups.lock();
        let left =
            groups.by_name.iter_mut().filter_map(|(name, group)| group.connections.take(&number).and(Some(name)));
        let left: Vec<Arc<str>> = left.cloned().collect();
        left.iter().for_each(|name| groups.tidy(name));
    }

    pub(super) fn close_sessions(&self, now: i64, is_meant: impl Fn(&ShareSession) -> bool) {
        let mut members = Vec::new();
        for (name, group) in &self.groups.lock().by_name {
            let meant = group.sessions.iter().filter(|(_, session)| is_meant(session));
            members.extend(meant.map(|(id, _)| Member { group: Arc::clone(name), id: Arc::clone(id) }));
        }
        members.iter().for_each(|member| self.close_if(member, now, &is_meant));
    }

    fn close_if(&self, member: &Member, now: i64, is_meant: impl Fn(&ShareSession) -> bool) {
        let fetch =
            self.groups.lock().session(member).filter(|(one, _)| is_meant(one)).map(|(one, _)| one.fetch.clone());
        fetch.iter().for_each(|fetch| cancel(fetch, now));

        let mut groups = self.groups.lock();
        let Some(group) = groups.by_name.get_mut(&member.group) else { return };
        if !group.sessions.get(&member.id).is_some_and(is_meant) {
            return;
        }
        group.sessions.remove(&member.id);
        let partitions: Vec<_> = group.partitions.values().cloned().collect();
        // Under the lock, so that the member's next session cannot have acquired a record yet.
        partitions.iter().for_each(|loaded| loaded.change(|machine| machine.release_all(&member.id)));
        groups.session_count -= 1;
        groups.tidy(&member.group);
        drop(groups);
        partitions.iter().for_each(|loaded| loaded.flush(now));
    }
}
