//! Events that an operator wants to see. The coordinators return them with their decisions; the broker logs them.

use std::sync::Arc;

use andiron_protocol::ErrorCode;

/// A change of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupEvent {
    pub group: Arc<str>,
    pub kind: GroupEventKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupEventKind {
    MemberJoined {
        member: Arc<str>,
        instance_id: Option<Arc<str>>,
        client_id: Arc<str>,
        client_host: Arc<str>,
    },
    MemberRemoved {
        member: Arc<str>,
        reason: RemovalReason,
    },
    /// `generation` is the one that the rebalance leads to; in a consumer group (KIP-848) it is the group epoch.
    RebalanceStarted {
        generation: i32,
        reason: RebalanceReason,
    },
    /// The assignment of a generation is stored, or the group became empty.
    RebalanceCompleted {
        generation: i32,
        members: usize,
        assignor: Option<Arc<str>>,
    },
    /// The group changed to the protocol `classic`, `consumer` or `streams`.
    Migrated {
        protocol: &'static str,
    },
    OffsetsExpired {
        partitions: usize,
    },
    ShareOffsetsAltered {
        partitions: usize,
    },
    ShareOffsetsDeleted {
        partitions: usize,
    },
    /// The share coordinator did not initialize or delete the state of these partitions; `error` is that of the first.
    ShareStateFailed {
        partitions: usize,
        error: ErrorCode,
    },
    /// An empty group without offsets was removed.
    Expired,
    Deleted,
}

impl GroupEventKind {
    pub(crate) fn of(self, group: &str) -> GroupEvent {
        GroupEvent { group: group.into(), kind: self }
    }
}

/// Why a member is no longer active in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalReason {
    Left,
    /// A static member left and keeps its partitions until its session times out.
    LeftTemporarily,
    SessionTimeout,
    /// It did not rejoin, sync or revoke its partitions in time.
    RebalanceTimeout,
    /// Another process joined with its `group.instance.id`.
    Replaced,
    GroupFull,
}

impl RemovalReason {
    pub(crate) fn of(self, group: &str, member: &str) -> GroupEvent {
        GroupEventKind::MemberRemoved { member: member.into(), reason: self }.of(group)
    }
}

/// The trigger of a rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RebalanceReason {
    MemberJoined,
    /// A known member sent JoinGroup again, with the client's own reason (KIP-800) if it gave one.
    MemberRejoined {
        member: Arc<str>,
        client_reason: Option<Arc<str>>,
    },
    MemberRemoved(RemovalReason),
    SubscriptionChanged,
    TopicsChanged,
    /// Partitions of a share group have got their share state.
    PartitionsInitialized,
    InitializationRetried,
    SettingsChanged,
    GroupTooLarge,
    Migration,
    AppendFailed,
}

/// A transaction that the coordinator aborts on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionEvent {
    TimedOut {
        transactional_id: Arc<str>,
        producer_id: i64,
        timeout_ms: i32,
        partitions: usize,
    },
    /// Another producer initialized the same transactional id while the transaction was open.
    ProducerFenced {
        transactional_id: Arc<str>,
        producer_id: i64,
    },
}
