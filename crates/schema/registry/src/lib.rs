//! A schema registry as Confluent's: subjects with their versions, ids, references, and the rules of compatibility of Avro,
//! Protobuf and JSON Schema. It is a replicated state machine over the records of `_schemas`, and a function from requests of
//! the REST API to answers; sockets, clocks and the log are others' matter.

pub mod avro;
mod codec;
mod config;
mod error;
mod framed;
mod json;
pub mod json_schema;
pub mod limits;
mod machine;
mod parsed;
pub mod protobuf;
mod record;
mod register;
mod request;
pub mod rest;
mod schema;
mod sides;
mod state;
mod subject;
mod wire;

pub use codec::{JsonCodec, canonical_text};
pub use error::RegistryError;
pub use framed::{Framing, KEY_HEADER, VALUE_HEADER};
pub use machine::Registry;
pub use record::{Record, TOPIC};
pub use request::{Change, Reply, SchemaRequest};
pub use schema::SchemaType;
pub use state::State;
