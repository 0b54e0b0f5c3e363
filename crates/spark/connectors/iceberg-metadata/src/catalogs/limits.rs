//! The limits of catalogs.

use std::time::Duration;

use andiron_backoff::Backoff;

/// The versions after the hint that are looked up one by one, before the directory is listed.
pub(crate) const VERSION_STEPS_MAX: usize = 4;
/// How often a table is looked up whose latest version is deleted before it is read.
pub(crate) const LOOKUPS_MAX: usize = 10;
/// The old versions that one commit deletes.
pub(crate) const VERSION_DELETIONS_MAX: usize = 100;
/// The tables whose parsed metadata a process keeps.
pub(crate) const CACHED_TABLES_MAX: usize = 32;
/// The directories that a listing of a namespace examines at a time.
pub(crate) const CONCURRENT_LOOKUPS_MAX: usize = 16;
/// The longest name of a directory.
pub(crate) const NAME_BYTES_MAX: usize = 255;
pub(crate) const GLUE_DATABASE_BYTES_MAX: usize = 252;
pub(crate) const GLUE_COMMENT_BYTES_MAX: usize = 255;
pub(crate) const GLUE_DESCRIPTION_BYTES_MAX: usize = 2048;
/// The unknown keys of catalogs that a process logs.
pub(crate) const LOGGED_KEYS_MAX: usize = 256;
/// The default of `client.assume-role.timeout-sec`.
pub(crate) const ROLE_DURATION_SECONDS: u32 = 3600;

/// The REST catalogs whose configuration and token a process keeps, and for how long it keeps them.
pub(crate) const CACHED_CLIENTS_MAX: usize = 64;
pub(crate) const CLIENT_AGE_MAX: Duration = Duration::from_secs(600);
/// How long the credentials that came with a table are used without asking for new ones.
pub(crate) const TABLE_CONFIG_AGE_MAX: Duration = Duration::from_secs(60);
/// The shortest time between two renewals of credentials that have not expired.
pub(crate) const RENEWAL_PAUSE_MS_MIN: i64 = 500;
/// The defaults of `rest.client.connection-timeout-ms` and `rest.client.socket-timeout-ms`.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Shorter than the time after which servers close an idle connection.
pub(crate) const IDLE_MAX: Duration = Duration::from_secs(2);
/// The default of `rest.client.max-retries`.
pub(crate) const RETRIES_MAX: u32 = 5;
pub(crate) const BACKOFF: Backoff = Backoff::new(100, 5_000);
/// After an error by which AWS limits the rate of requests.
pub(crate) const THROTTLED_BACKOFF: Backoff = Backoff::new(500, 20_000);
/// The longest `Retry-After` that is waited for.
pub(crate) const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);
/// Of one listing.
pub(crate) const PAGES_MAX: usize = 100_000;
/// For a token that does not say how long it lives.
pub(crate) const TOKEN_LIFETIME: Duration = Duration::from_secs(3600);
/// Of a server's message in an error.
pub(crate) const MESSAGE_CHARS_MAX: usize = 1_000;
