//! How long a check waits, and how much it sends.

use std::time::Duration;

/// A pipeline retries for minutes, but a user waits for this answer.
pub(crate) const RETRY_PERIOD: Duration = Duration::from_secs(2);

pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// Allows a line of 0.5 Mbit/s.
pub(crate) const UPLOAD_TIMEOUT: Duration = Duration::from_secs(150);

/// The size of the parts that pipelines upload. A proxy with a limit on bodies rejects them, although it takes small objects.
pub(crate) const PART_BYTES: usize = 8 << 20;
