//! The limits of requests for credentials.

use std::time::Duration;

use andiron_backoff::Backoff;

/// For a connection to a service that issues credentials, and again for the response.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for the metadata service, which most machines do not have.
pub(crate) const METADATA_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a request is retried while the service has never responded, and so is probably not there.
pub(crate) const FIRST_CONTACT_RETRY_PERIOD: Duration = Duration::from_secs(3);
/// How long a request is retried once the service has responded.
pub(crate) const RETRY_PERIOD: Duration = Duration::from_secs(60);
pub(crate) const BACKOFF: Backoff = Backoff::new(50, 5_000);

/// For a response, and for the output of a `credential_process`.
pub(crate) const ANSWER_BYTES_MAX: usize = 64 * 1024;
pub(crate) const PROCESS_TIMEOUT: Duration = Duration::from_secs(60);

/// For issued credentials that name no expiry.
pub(crate) const LIFETIME_DEFAULT: Duration = Duration::from_secs(3600);
/// How long before its expiry the token of IAM Identity Center is refreshed, as in botocore.
pub(crate) const SSO_REFRESH_LEAD: Duration = Duration::from_secs(15 * 60);
/// How often the keys of a profile are read again, since other programs replace them.
pub(crate) const PROFILE_READ_INTERVAL: Duration = Duration::from_secs(10);
/// The profiles that `source_profile` may lead through.
pub(crate) const PROFILE_CHAIN_MAX: usize = 16;
pub(crate) const SHARED_PROVIDERS_MAX: usize = 256;
/// How long a file of profiles may lack an identity that it had, before that counts.
pub(crate) const REWRITE_PERIOD: Duration = Duration::from_secs(60);
pub(crate) const REMEMBERED_FILES_MAX: usize = 256;
