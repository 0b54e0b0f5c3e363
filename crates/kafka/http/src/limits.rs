//! Bounds on what a server can make this client read.

/// The longest response of an OAuth token endpoint.
pub const TOKEN_RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// The longest response of an [`crate::HttpServer`], such as a schema registry.
pub const HTTP_RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
