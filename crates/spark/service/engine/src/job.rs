//! The sessions and queries of a job's run.

use std::path::Path;

use andiron_jobs::job::{Position, Query};
use andiron_values::conf::Settings;
pub use andiron_values::job::JobLease;

pub use andiron_operators::codec::is_shared;

/// The run to which the sessions of one user belong.
pub trait JobRun: JobLease {
    /// What its sessions start with.
    fn settings(&self) -> &Settings;

    /// The token that opens its sessions and no others, on a server that has a token. It is their user, a colon, and a
    /// random text, and needs no escaping in a URL.
    fn token(&self) -> &str;

    /// A text as it may be shown outside the run.
    fn without_secrets(&self, text: String) -> String;

    /// Whether all nodes see the same files under a local path.
    fn is_shared(&self, path: &Path) -> bool;

    /// Tells the coordinator of a query. [`JobLease::check`] waits until it is stored.
    fn register(&self, query: Query);

    fn set_positions(&self, checkpoint: &str, positions: Vec<Position>);
}
