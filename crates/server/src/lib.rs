//! Starts a node: binds its ports, serves HTTP (schema registry, metrics, console, Iceberg catalog) and supervises the engine
//! process. Kafka's connections are served by `network`, those of Spark Connect by `connect`.

mod console;
#[cfg(feature = "spark")]
mod engine_process;
mod error;
mod http;
#[cfg(feature = "spark")]
mod iceberg;
mod instance;
mod jobs;
mod limits;
mod monitoring;
mod node;
mod ports;
mod registry;
mod sockets;
#[cfg(feature = "spark")]
mod spark_listener;
mod tier;
mod token;
#[cfg(feature = "spark")]
mod worker_node;
#[cfg(feature = "spark")]
mod workers;

pub use andiron_broker::RealDisk;
pub use andiron_broker::config::{BrokerConfig, ConfigError, Providers};
pub use andiron_broker::{Level, Loggers, ROOT_LOGGER};
pub use andiron_console::without_formula;
#[cfg(feature = "spark")]
pub use andiron_engine::EngineOptions;
pub use andiron_network::now_ms;
#[cfg(feature = "spark")]
pub use andiron_store::catalog::LOCAL_CATALOG_PREFIX;
#[cfg(feature = "spark")]
pub use andiron_values::settings::TOPIC_TABLE_PREFIX;
#[cfg(feature = "spark")]
pub use engine_process::{
    ENGINE_COMMAND, EngineLog, EngineProcess, Launch, Protection, QueryMetrics, run_engine, set_engine_log,
};
pub use error::StartError;
pub use instance::{Instance, Starter};
pub use monitoring::Monitoring;
pub use node::{
    Address, Running, SPARK_CONNECT, SPARK_CONNECT_PORT, SPARK_CONNECT_TLS, WORKER, runtime, start, start_for_script,
};
pub use registry::{SCHEMA_REGISTRY, SCHEMA_REGISTRY_LISTENERS};
pub use token::{SPARK_CONNECT_TOKEN, Token};
#[cfg(feature = "spark")]
pub use worker_node::WorkerNode;
