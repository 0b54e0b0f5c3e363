//! The connectors for Cassandra, MongoDB and Elasticsearch.

mod cassandra;
mod destination;
mod elasticsearch;
mod limits;
mod mongodb;
mod settings;
mod value;

pub use cassandra::Cassandra;
pub use elasticsearch::Elasticsearch;
pub use mongodb::MongoDb;
