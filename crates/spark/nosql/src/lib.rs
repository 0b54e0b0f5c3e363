//! The connectors for Cassandra, MongoDB and Elasticsearch.
