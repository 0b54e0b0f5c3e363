//! `org.apache.kafka.server.util.ThroughputThrottler`: limits the average number of records per second.

use std::time::Duration;

use crate::clock::now_ms;

/// Shorter pauses accumulate until they reach this length.
const SLEEP_MIN: Duration = Duration::from_millis(2);

/// A negative rate means no limit, and a rate of 0 blocks forever.
#[derive(Debug)]
pub(crate) struct Throttle {
    per_second: f64,
    started_ms: i64,
    deficit: Duration,
}

impl Throttle {
    pub(crate) fn new(per_second: f64) -> Throttle {
        Throttle { per_second, started_ms: now_ms(), deficit: Duration::ZERO }
    }

    /// Called after each record; sleeps if the rate is exceeded. `sent` counts the earlier records.
    pub(crate) async fn pace(&mut self, sent: i64) {
        if self.per_second < 0.0 {
            return;
        }
        let elapsed = (now_ms() - self.started_ms) as f64 / 1_000.0;
        if elapsed <= 0.0 || sent as f64 / elapsed <= self.per_second {
            return;
        }
        if self.per_second == 0.0 {
            std::future::pending::<()>().await;
        }
        self.deficit += Duration::from_secs_f64(1.0 / self.per_second);
        if self.deficit >= SLEEP_MIN {
            tokio::time::sleep(self.deficit).await;
            self.deficit = Duration::ZERO;
        }
    }
}
