//! Runs parts of plans on workers. datafusion-distributed sends the tasks and moves the rows between them. This crate
//! places the boundaries of its stages, encodes their plans, and repeats a query after the loss of a worker.
//! `docs/development/decisions/0011-stages-on-datafusion-distributed.md` has the reasons.

mod driver;
mod failure;
mod members;
mod message;
mod network;
mod options;
mod stages;
mod worker;

use std::io;
use std::sync::Arc;

use andiron_operators::codec::{Codec, Codecs};
use andiron_planner::cluster::Cluster;
use andiron_python::UserCode;
use datafusion::prelude::SessionContext;

pub use driver::DriverStatus;
pub use members::WorkerStatus;
pub use network::{Connection, Transport};
pub use options::{ClusterOptions, HideSecrets};
pub use worker::TaskCounts;

/// An engine as a driver of workers, and as a worker for the connections that it is given.
pub struct Node {
    driver: Arc<driver::Driver>,
    worker: Arc<worker::Worker>,
}

impl Node {
    /// Tasks run in `session`. `codecs` are those of the layers above `operators`.
    pub fn new(options: ClusterOptions, session: SessionContext, codecs: &[Codec]) -> io::Result<Self> {
        let codecs = Arc::new(Codecs([andiron_operators::stages::CODECS, stages::CODECS, codecs].concat()));
        let network = network::Network::new(Arc::clone(&options.transport), &options.version, options.timeout)?;
        let driver = driver::Driver::new(&options, Arc::clone(&network), Arc::clone(&codecs), session.task_ctx());
        Ok(Self { driver, worker: worker::Worker::new(&options, network, codecs, session)? })
    }

    /// Replaces the addresses of the workers, each as `host:port`. Queries that are running keep theirs.
    pub fn set_workers(&self, addresses: &[String]) {
        self.driver.members.set(addresses);
    }

    /// The workers for a session. That of a job has `secrets`, which they keep out of their logs.
    pub fn cluster(&self, user_code: UserCode, secrets: Option<Vec<String>>) -> Arc<dyn Cluster> {
        self.driver.cluster(user_code, secrets)
    }

    /// Serves a connection to the worker port in the background. Its tasks run in the current runtime.
    pub fn serve(&self, connection: std::net::TcpStream) {
        self.worker.serve(connection);
    }

    /// Closes the connections to the worker port, so that their drivers use other workers.
    pub async fn stop(&self) {
        self.worker.stop().await;
    }

    /// Contacts all workers, which brings [`Self::status`] up to date.
    pub async fn check_workers(&self) {
        self.driver.members.check(|_| true).await;
    }

    pub fn status(&self) -> DriverStatus {
        self.driver.status()
    }

    /// The tasks that this node has run as a worker.
    pub fn tasks(&self) -> TaskCounts {
        self.worker.counts()
    }
}
