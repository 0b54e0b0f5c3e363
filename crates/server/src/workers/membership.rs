//! The engine process as a member of a cluster.

use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;

use andiron_connect_client::messages::ClusterSettings;
use andiron_engine::Engine;
use andiron_engine::distributed::{ClusterOptions, HideSecrets, Node};

use super::{build_id, transport};

pub(crate) struct Membership {
    pub(crate) engine: Arc<Engine>,
    pub(crate) settings: ClusterSettings,
    /// The runtime of queries.
    pub(crate) runtime: Handle,
    pub(crate) hide_secrets: HideSecrets,
}

impl Membership {
    /// Joins the cluster first if that is needed. The server sends the workers before any connection.
    pub(crate) fn set_workers(&self, addresses: &[String]) {
        let _inside = self.runtime.enter();
        let is_needed = self.settings.expects_workers || !addresses.is_empty();
        match self.engine.node().map(Ok).or_else(|| is_needed.then(|| self.join())) {
            Some(Ok(node)) => node.set_workers(addresses),
            Some(Err(error)) => tracing::error!(%error, "cannot join the cluster; queries run without workers"),
            None => {}
        }
    }

    pub(crate) fn serve(&self, connection: TcpStream) {
        let _inside = self.runtime.enter();
        if let Some(node) = self.engine.node() {
            node.serve(connection);
        }
    }

    fn join(&self) -> io::Result<&Node> {
        let ClusterSettings { broker, bytes_min, shared_paths, timeout_ms, tls, .. } = self.settings.clone();
        self.engine.join_cluster(ClusterOptions {
            version: build_id::version()?,
            broker,
            bytes_min,
            shared_paths: shared_paths.into_iter().map(Into::into).collect(),
            timeout: Duration::from_millis(timeout_ms),
            transport: transport::new(tls),
            hide_secrets: Arc::clone(&self.hide_secrets),
        })
    }
}
