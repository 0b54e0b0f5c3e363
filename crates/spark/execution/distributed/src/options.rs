//! The settings of a node that is a driver or a worker.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::network::Transport;

/// Completes when the node's log hides these secrets of a job, and the token of its run.
pub type HideSecrets = Arc<dyn Fn(&[String]) -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Clone)]
pub struct ClusterOptions {
    /// Identifies the build, in ASCII. Nodes work together only if it is equal.
    pub version: String,
    /// The broker on this node, as `<cluster id>/<node id>`.
    pub broker: Option<String>,
    /// A plan that reads fewer bytes stays in the driver.
    pub bytes_min: u64,
    /// The absolute local directories in which all nodes see the same files.
    pub shared_paths: Vec<PathBuf>,
    /// A node that is silent for so long is lost.
    pub timeout: Duration,
    pub transport: Arc<dyn Transport>,
    pub hide_secrets: HideSecrets,
}
