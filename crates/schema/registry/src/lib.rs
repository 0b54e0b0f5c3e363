//! A Confluent-compatible schema registry: subjects, versions, ids, references and compatibility levels. It consists of
//! a replicated state machine over the records of `_schemas` and a function from REST requests to responses. The caller
//! provides sockets, clocks and the log.

mod compatibility;
mod config;
mod error;
mod framed;
pub mod limits;
pub mod lines;
mod machine;
mod record;
mod register;
mod request;
pub mod rest;
mod schema;
mod state;
mod subject;
pub mod users;

pub use andiron_schemas::{JsonCodec, SchemaType, avro, canonical_text, json_schema, protobuf};
pub use error::RegistryError;
pub use framed::{Framing, KEY_HEADER, VALUE_HEADER};
pub use machine::Registry;
pub use record::{Record, TOPIC};
pub use request::{Change, Reply, SchemaRequest};
pub use state::{State, Version};
