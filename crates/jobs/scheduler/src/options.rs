//! The options of a job. They are stored among its settings, which every release keeps and signs, even if it does not know them.

/// The beginning of their keys.
pub(crate) const PREFIX: &str = "andiron.job.";

pub const EVERY: &str = "andiron.job.every";
pub const CRON: &str = "andiron.job.cron";
pub const TIME_ZONE: &str = "andiron.job.timeZone";

pub(crate) const ALL: &[&str] = &[EVERY, CRON, TIME_ZONE];

/// The feature level of this release. A node of level 0 knows no option, and would run a job without them.
pub const LEVEL: u32 = 1;
