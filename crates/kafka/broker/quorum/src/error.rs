//! Why a node cannot start.

use std::path::PathBuf;

use andiron_storage::{LogDirError, LogError};

/// Why a node cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// A log directory cannot be used.
    #[error(transparent)]
    Dir(#[from] LogDirError),
    /// A log cannot be used.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The directory belongs to another node.
    #[error(
        "{path} belongs to node {found}, not to node {wanted}: check that the right disk is mounted there, and node.id and log.dirs"
    )]
    OtherNode {
        /// The folder.
        path: PathBuf,
        /// The node id in its `meta.properties`.
        found: i32,
        /// This node's id.
        wanted: i32,
    },
    /// The folders belong to different clusters.
    #[error(
        "{path} belongs to cluster {found}, another folder of log.dirs to cluster {wanted}: check that the right disks are mounted, and log.dirs"
    )]
    OtherCluster {
        /// The folder.
        path: PathBuf,
        /// Its cluster.
        found: String,
        /// The cluster of the first folder.
        wanted: String,
    },
    /// A checkpoint or a quorum file cannot be used.
    #[error("{path}: {reason}")]
    Metadata {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// A node with peers does not know its cluster's id.
    #[error(
        "{path} is not formatted, and this node is one of several: if it has run before, check that its disk is mounted. Only for a new node or disk, run `andiron kafka-storage format --config FILE --cluster-id ID{options}` with the same ID on every node (`andiron kafka-cluster cluster-id` prints that of a running cluster, `andiron kafka-storage random-uuid` makes one for a new cluster)"
    )]
    Unformatted {
        /// The metadata log directory.
        path: PathBuf,
        /// What else the command needs.
        options: &'static str,
    },
    /// One directory is empty, and may have held data of this node.
    #[error(
        "No `meta.properties` found in {path}, although this node's other directories are formatted: check that its disk is mounted. Only for a new disk, run `andiron kafka-storage format --config FILE --cluster-id {cluster_id} --ignore-formatted{options}`; the node then goes on without the data of the old one"
    )]
    PartlyFormatted {
        /// The directory.
        path: PathBuf,
        /// The cluster of the other directories.
        cluster_id: String,
        /// What else the command needs.
        options: &'static str,
    },
    /// The metadata log is in another directory than the configured one.
    #[error(
        "the metadata log is in {found}, not in {wanted}: check where the disks are mounted, metadata.log.dir, and the order of log.dirs"
    )]
    MisplacedMetadata {
        /// Where it is.
        found: PathBuf,
        /// Where it should be.
        wanted: PathBuf,
    },
    /// The only voter has partitions but no metadata.
    #[error(
        "{path} has no metadata log, although there are partitions such as {partition}: check that its disk is mounted, or restore its folder __cluster_metadata-0. To begin a new cluster without these partitions, set log.dirs to other directories"
    )]
    MissingMetadata {
        /// The metadata log directory.
        path: PathBuf,
        /// The folder of a partition.
        partition: PathBuf,
    },
    /// The node cannot be a member of its cluster.
    #[error("{0}")]
    Cluster(String),
}

impl NodeError {
    /// Whether another process has one of the log directories open.
    pub fn is_folder_in_use(&self) -> bool {
        matches!(self, NodeError::Dir(LogDirError::InUse(_)))
    }
}
