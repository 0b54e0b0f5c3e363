//! A node's status as something to await.

use std::sync::Arc;

use tokio::sync::watch;

use andiron_broker::{Node, NodeStatus};

#[derive(Clone)]
pub struct StatusWatch {
    node: Arc<Node>,
    changes: watch::Receiver<()>,
}

impl StatusWatch {
    pub fn new(node: &Arc<Node>) -> StatusWatch {
        let (changed, changes) = watch::channel(());
        node.on_status_change(Box::new(move || changed.send_replace(())));
        StatusWatch { node: Arc::clone(node), changes }
    }

    /// Waits for a status of which `select` makes a value.
    pub async fn wait<T>(&self, select: impl Fn(NodeStatus) -> Option<T>) -> T {
        let mut changes = self.changes.clone();
        loop {
            if let Some(selected) = select(self.node.status()) {
                return selected;
            }
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Waits while the node is starting, and returns whether it then serves clients.
    pub(crate) async fn serves(&self) -> bool {
        self.wait(|status| (status != NodeStatus::Starting).then_some(status == NodeStatus::Ready)).await
    }

    /// Waits until the node has joined its cluster. Before that it would answer from incomplete metadata.
    pub async fn joined(&self) {
        self.wait(|status| matches!(status, NodeStatus::Ready).then_some(())).await;
    }
}
