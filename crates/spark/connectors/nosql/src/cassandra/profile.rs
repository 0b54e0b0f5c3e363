//! The defaults of requests: those of Java's driver, with the retries of the Spark Cassandra Connector.

use std::sync::Arc;
use std::time::Duration;

use scylla::client::execution_profile::ExecutionProfile;
use scylla::errors::{DbError, RequestAttemptError};
use scylla::policies::retry::{DefaultRetrySession, RequestInfo, RetryDecision, RetryPolicy, RetrySession};
use scylla::statement::{Consistency, SerialConsistency};

pub(super) fn new(request_timeout: Duration, retries: usize) -> ExecutionProfile {
    ExecutionProfile::builder()
        .request_timeout(Some(request_timeout))
        .consistency(Consistency::LocalOne)
        // With the library's LOCAL_SERIAL, writers in two datacenters could both insert a key with IF NOT EXISTS.
        .serial_consistency(Some(SerialConsistency::Serial))
        .retry_policy(Arc::new(Retries(retries)))
        .build()
}

/// Adds so many retries to the library's, for a read that timed out and for missing replicas. The writer repeats a write
/// that timed out.
#[derive(Debug)]
struct Retries(usize);

impl RetryPolicy for Retries {
    fn new_session(&self) -> Box<dyn RetrySession> {
        Box::new(Attempts::new(self.0))
    }
}

struct Attempts {
    of_library: DefaultRetrySession,
    retries: usize,
    retries_max: usize,
}

impl Attempts {
    fn new(retries_max: usize) -> Self {
        Self { of_library: DefaultRetrySession::new(), retries: 0, retries_max }
    }

    fn repeats(&mut self, error: &RequestAttemptError) -> bool {
        self.retries += 1;
        self.retries <= self.retries_max
            && matches!(
                error,
                RequestAttemptError::DbError(DbError::ReadTimeout { .. } | DbError::Unavailable { .. }, _)
            )
    }
}

impl RetrySession for Attempts {
    fn decide_should_retry(&mut self, request: RequestInfo<'_>) -> RetryDecision {
        let error = request.error;
        match self.of_library.decide_should_retry(request) {
            RetryDecision::DontRetry if self.repeats(error) => RetryDecision::RetrySameTarget(None),
            decision => decision,
        }
    }

    fn reset(&mut self) {
        *self = Self::new(self.retries_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_hold_across_datacenters() {
        let profile = new(Duration::from_secs(1), 0);
        assert_eq!(profile.get_serial_consistency(), Some(SerialConsistency::Serial));
        assert_eq!(profile.get_consistency(), Consistency::LocalOne);
    }

    #[test]
    fn a_read_timeout_and_missing_replicas_are_retried_up_to_the_count() {
        let consistency = Consistency::LocalOne;
        for (error, retries) in [
            (DbError::ReadTimeout { consistency, received: 0, required: 1, data_present: false }, 3),
            (DbError::Unavailable { consistency, required: 1, alive: 0 }, 3),
            (DbError::Invalid, 0),
        ] {
            let (error, mut attempts) = (RequestAttemptError::DbError(error, String::new()), Attempts::new(3));
            assert_eq!((0..9).take_while(|_| attempts.repeats(&error)).count(), retries);
        }
    }
}
