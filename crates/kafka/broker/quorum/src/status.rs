//! What other threads may read of a node's membership.

/// The state of a node's membership of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeStatus {
    /// The node has not joined the cluster yet.
    Starting,
    /// The broker has been unfenced, or a node that is only a controller has found the quorum's leader.
    Ready,
    /// The controlled shutdown is over.
    ShutDown,
    /// The node cannot go on, for this reason.
    Failed(String),
}

/// What a node knows of the quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    /// The current epoch.
    pub epoch: i32,
    /// Its leader, if known.
    pub leader: Option<i32>,
    /// Whether this node leads.
    pub is_leader: bool,
    /// Whether this node, with its current metadata directory, is a voter.
    pub is_voter: bool,
    /// The offset below which the metadata log is known to be committed.
    pub high_watermark: i64,
    /// The end offset of this node's metadata log.
    pub log_end: i64,
    /// 1 if the log names the voters, 0 if they are static.
    pub kraft_version: i16,
    /// Whether the disk is too full for this node to follow the other voters, so that its metadata goes stale.
    pub is_out_of_space: bool,
}
