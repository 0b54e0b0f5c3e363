//! The limits of this crate that Kafka has no setting for.

/// How long a member that has no id yet may wait for its first rebalance before it is given up. It cannot beat, so its
/// session timeout does not apply; a client that is still there asks again.
pub const NEW_MEMBER_JOIN_TIMEOUT_MS: i64 = 300_000;

/// Ids given out by MEMBER_ID_REQUIRED that one group keeps waiting for; a join beyond them is answered as to a full group.
pub const PENDING_MEMBERS_MAX: usize = 10_000;

/// Offsets in the window of a share partition. The last batch may exceed the group's limit of record locks, but not this.
pub const SHARE_WINDOW_MAX: usize = 32_768;

/// The greatest delivery count that gauges tell apart, which is the greatest limit that a group can have.
pub const SHARE_DELIVERY_COUNTS_SHOWN: usize = 25;

/// Members whose session may end in one call of `on_deadline`; the rest follows in the next.
pub const DEADLINES_PER_CALL_MAX: usize = 1_000;

/// The pause before the tombstones for the offsets of a deleted topic are written again, if the log has refused them.
pub const TOMBSTONE_RETRY_MS: i64 = 1_000;

/// Offsets whose expiry one call of `on_deadline` may write, so that the batch stays far below any message size limit.
pub const EXPIRED_OFFSETS_PER_CALL_MAX: usize = 2_000;

/// The size of the records that a share coordinator writes in one call of `on_deadline`, unless one alone is larger.
pub const UPKEEP_BYTES_PER_CALL_MAX: usize = 256 << 10;

/// State batches of one share partition beyond which every change is a snapshot, which the log refuses once it is too large.
pub const UNSNAPSHOTTED_BATCHES_MAX: usize = 50_000;

/// How long the topics of a consumer group's patterns are not looked up again, whatever changes.
pub const PATTERN_REST_MS: i64 = 10_000;

/// What the compiled form of one pattern may take.
pub const PATTERN_PROGRAM_BYTES_MAX: usize = 1 << 20;

/// The minimum extension of a rebalance in which only absent static members remain. Their rebalance timeout may be 0,
/// and the deadline would be due at once, again and again.
pub const REBALANCE_REST_MS: i64 = 1_000;

/// How often the topology of a streams group may name a topic. Sizing its repartition topics takes the square of it.
pub const STREAMS_TOPOLOGY_TOPICS_MAX: usize = 10_000;

/// Tasks of one streams group. The record of so many is as large as the default `message.max.bytes`.
pub const STREAMS_TASKS_MAX: i64 = 250_000;
