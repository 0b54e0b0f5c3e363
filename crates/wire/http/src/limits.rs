//! Bounds on what a server can make this client read, and the times of renewals.

use std::time::Duration;

/// The longest response of an OAuth token endpoint.
pub const TOKEN_RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// The longest response of an [`crate::HttpServer`], such as a schema registry.
pub const HTTP_RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
pub(crate) const PROXY_RESPONSE_BYTES_MAX: usize = 16 * 1024;

pub(crate) const ERROR_CODE_BYTES_MAX: usize = 64;
pub(crate) const ERROR_MESSAGE_CHARS_MAX: usize = 300;

/// How long before their expiry the credentials of a cloud are renewed.
pub const RENEWAL_LEAD: Duration = Duration::from_secs(300);
/// How long a request waits for the renewal of credentials that are still valid.
pub const RENEWAL_WAIT: Duration = Duration::from_secs(1);
/// Credentials with less time left could expire on the way, so a request waits for new ones.
pub(crate) const EXPIRY_MARGIN: Duration = Duration::from_secs(5);
/// The pause between two renewals.
pub(crate) const RENEWAL_INTERVAL_MIN: Duration = Duration::from_secs(1);
pub(crate) const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(20);
