//! Bounds on the hashing that a peer or a file can demand.

/// Iterations that a broker may demand in a SCRAM exchange. Kafka's brokers allow 16,384.
pub const SCRAM_ITERATIONS_MAX: u32 = 1_000_000;

/// Iterations of a key store's password derivation, as many as Java accepts.
pub const KEY_STORE_ITERATIONS_MAX: u32 = 5_000_000;
