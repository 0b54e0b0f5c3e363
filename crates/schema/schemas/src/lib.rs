//! Avro, Protobuf and JSON Schema as Confluent's registry treats them: parsing, canonical text, compatibility, and
//! single records as JSON. The registry, the engine and the console tools share this crate.

pub mod avro;
mod codec;
pub mod json;
pub mod json_schema;
mod limits;
mod parsed;
pub mod protobuf;
mod sides;
mod value;
mod wire;

pub use codec::{JsonCodec, canonical_text};
pub use parsed::{DIFFERENT_TYPE, Parsed, SchemaType, Strictness};
pub use sides::Sides;
