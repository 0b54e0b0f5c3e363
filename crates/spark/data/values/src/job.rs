//! The run of a job, as the layers below the engine see it through a session's settings.

use std::pin::Pin;

use crate::SparkError;

pub trait JobLease: Send + Sync {
    /// Waits while the node's lease has lapsed, and fails once the run has ended or moved.
    ///
    /// A writer calls it after it has read a log and before its conditional write. A run that is paused in between then
    /// fails at that write if its successor has written to the log.
    fn check(&self) -> Pin<Box<dyn Future<Output = Result<(), SparkError>> + Send + '_>>;

    /// Adds lines to the job's log.
    fn print(&self, text: &str);
}
