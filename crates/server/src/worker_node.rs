//! A node with `process.roles=worker`: an engine process and the HTTP port, without Kafka and without data.

use andiron_broker::config::BrokerConfig;
use andiron_broker::metrics::BrokerState;

use crate::spark_listener::SparkListener;
use crate::{Address, EngineProcess, Monitoring, StartError};
use andiron_network::descriptors::{self, Permit};

/// A running node that is only a worker.
pub struct WorkerNode {
    /// Its worker port, and Spark Connect if its port is set.
    pub addresses: Vec<Address>,
    /// Its port for metrics and health checks.
    pub monitoring: Monitoring,
    engine: EngineProcess,
    _descriptors: Permit,
}

impl WorkerNode {
    /// Starts the node within the current runtime.
    pub fn start(mut config: BrokerConfig) -> Result<WorkerNode, StartError> {
        let (_, descriptors) = descriptors::add_node()?;
        let listener = SparkListener::bind(&mut config)?;
        let listener = listener.ok_or_else(|| StartError::Workers("the node has no worker port".to_owned()))?;
        let (addresses, monitoring) = (listener.addresses(), Monitoring::open(&config)?);
        let engine = listener.serve(&config, None, None, &monitoring)?;

        monitoring.set_state(BrokerState::Running);
        tracing::info!(version = env!("CARGO_PKG_VERSION"), pid = std::process::id(), "started as a worker");
        Ok(WorkerNode { addresses, monitoring, engine, _descriptors: descriptors })
    }

    /// Ends the running tasks, which their drivers repeat on other workers, and closes the ports.
    pub async fn shutdown(self) {
        self.monitoring.set_state(BrokerState::ShuttingDown);
        self.engine.shutdown().await;
        self.monitoring.close().await;
        tracing::info!("stopped");
    }
}
