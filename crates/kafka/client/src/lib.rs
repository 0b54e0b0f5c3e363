//! The Kafka client: connections, metadata, offsets, fetches, a producer, two consumers and a small admin.
//!
//! The engine's Kafka source and sink and the shell tools share it. Record batches reach Arrow as the bytes read from
//! the socket; only the group consumer decodes them into records.
//!
//! It knows nothing of Arrow, Spark or the broker's code. All I/O goes through [`transport::Transport`]: TCP in
//! production, scripted brokers in tests.
#![warn(missing_docs)]

pub mod admin;
mod backlogs;
pub mod client;
pub mod cluster;
pub mod config;
pub mod consume;
pub mod consumer;
mod coordinator;
pub mod dead_letter;
pub mod error;
mod fetch;
mod fetcher;
pub mod limits;
mod login;
mod metadata;
mod offsets;
mod pool;
pub mod producer;
mod reader;
mod record_reader;
mod requests;
mod sasl;
mod security;
mod session;
mod share;
mod time_bound;
pub mod transport;
mod visible;
mod wire;

/// The target of log messages about brokers that cannot be reached. Java's tools show them on standard error.
pub const NETWORK_LOG: &str = "andiron_client::network";

pub use admin::Admin;
pub use andiron_security::secret;
pub use client::Client;
pub use cluster::{PartitionInfo, TopicIds, TopicInfo, TopicPartition, Topics};
pub use config::{Acks, ClientConfig, Compression, ConfigError, Isolation};
pub use consume::{BatchRun, Fetched, ListedOffset, OffsetSpec, PartitionReader, ReadRange};
pub use consumer::{
    Assignor, CommitError, Consumer, ConsumerError, ConsumerRecord, ConsumerRecords, GroupMetadata, OffsetAndMetadata,
    RebalanceListener,
};
pub use error::{
    AdminError, AuthenticationError, Determinacy, FetchError, ListOffsetsError, MetadataError, ProduceError, SendError,
    TransactionError,
};
pub use login::NodeLogin;
pub use producer::{Delivery, Header, Producer, ProducerRecord, RecordMetadata};
pub use record_reader::RecordReader;
pub use secret::Secret;
pub use security::Security;
pub use share::{AcknowledgeType, ShareConsumer, ShareRecord, Unacknowledged};
pub use transport::{Address, Connection, Transport, TransportError};
