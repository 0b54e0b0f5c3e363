//! Bounds on the work that a peer or a file can demand.

/// Iterations that a broker may demand in a SCRAM exchange. Kafka's brokers allow 16,384.
pub const SCRAM_ITERATIONS_MAX: u32 = 1_000_000;

/// Iterations of a key store's password derivation, as many as Java accepts.
pub const KEY_STORE_ITERATIONS_MAX: u32 = 5_000_000;

/// Frames of one SASL login. Clients need at most six.
pub const LOGIN_FRAMES_MAX: usize = 16;

/// The shortest time between two re-authentications of a connection, as in Kafka.
pub const REAUTHENTICATION_INTERVAL_MS_MIN: i64 = 1_000;

/// Characters of a user's or mechanism's name in the log line of a failed login.
pub const LOGGED_NAME_CHARS_MAX: usize = 100;

/// The time from a new connection to the end of its TLS handshake and SASL login.
pub const LOGIN_TIME_MAX: std::time::Duration = std::time::Duration::from_secs(10);

/// Certificates that a peer may send, as many as Java accepts.
pub const CHAIN_LENGTH_MAX: usize = 10;

/// Authorities between a certificate and the trusted one in a chain that is out of order, as many as Java tries.
pub const UNORDERED_AUTHORITIES_MAX: usize = 5;

/// Issuers that are tried in a chain that is out of order.
pub const ISSUER_TRIALS_MAX: usize = 100;

/// Names, constraints or policies in one list of a certificate.
pub const EXTENSION_ENTRIES_MAX: usize = 1_000;
