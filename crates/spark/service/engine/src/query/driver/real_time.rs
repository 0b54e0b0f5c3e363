//! Real-time mode: a batch stays open for the trigger's duration, and each record goes to the sink as it arrives.
//!
//! To the state machine this is one long poll of the sources. It then has the offsets written, the rest of the batch
//! run, which evicts state and waits for the sink, and the commit written.

use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_connector_api::connector::RealTimeWriter;
use andiron_streaming::machine::OffsetText;
use andiron_values::SparkError;
use andiron_values::datetime::now_ms;
use futures::TryStreamExt as _;

use super::Driver;

/// How often an open batch looks for new partitions and topics, and for failed writes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(in crate::query) struct RealTime {
    pub batch_duration: Duration,
    pub writer: Arc<dyn RealTimeWriter>,
}

impl Driver {
    /// Sends the rows from `start` on until the batch's time is over, and returns its end offsets. Returns at once if
    /// there is no work for a batch.
    pub(super) async fn run_in_real_time(
        &mut self,
        RealTime { batch_duration, writer }: RealTime,
        batch: i64,
        start: Vec<OffsetText>,
    ) -> Result<Vec<OffsetText>, SparkError> {
        let started = Instant::now();
        let mut sent = start;
        loop {
            let latest = self.latest_offsets(&sent).await?;
            if latest == sent && self.batch != Some(batch) && self.batch_due_ms.is_none() {
                return Ok(sent);
            }
            self.begin_batch(batch, &sent, &latest).await?;
            self.send(&*writer, &mut sent, latest).await?;

            // The flush reports a failed write long before the batch ends.
            let interval = batch_duration.saturating_sub(started.elapsed()).min(CHECK_INTERVAL);
            futures::try_join!(writer.flush(), self.send_arrivals(&*writer, &mut sent, interval))?;
            if started.elapsed() >= batch_duration || self.query.is_draining() {
                self.current.is_sent = true;
                return Ok(sent);
            }
        }
    }

    /// Sends the records that arrive within `interval`, or until `processAllAvailable` is called.
    async fn send_arrivals(
        &mut self,
        writer: &dyn RealTimeWriter,
        sent: &mut Vec<OffsetText>,
        interval: Duration,
    ) -> Result<(), SparkError> {
        let started = Instant::now();
        while started.elapsed() < interval && !self.query.is_draining() {
            let mut arrived = Vec::with_capacity(sent.len());
            for (planned, from) in self.sources.iter_mut().zip(&*sent) {
                arrived.push(planned.source.arrived(from.as_deref(), now_ms()).await?.or_else(|| from.clone()));
            }

            if arrived == *sent {
                self.wait_for_data(Duration::ZERO, interval.saturating_sub(started.elapsed())).await;
            } else {
                self.send(writer, sent, arrived).await?;
            }
        }
        Ok(())
    }

    /// Sends the rows from `sent` to `end`, and advances `sent`.
    async fn send(
        &mut self,
        writer: &dyn RealTimeWriter,
        sent: &mut Vec<OffsetText>,
        end: Vec<OffsetText>,
    ) -> Result<(), SparkError> {
        if end == *sent {
            return Ok(());
        }

        let tables = self.source_tables(sent, &end).await?;
        let started = Instant::now();
        let mut results = self.state.run_in_real_time(tables, self.batch_time_ms).await?;
        while let Some(rows) = results.try_next().await? {
            writer.send(&rows).await?;
            self.current.output_rows += rows.num_rows() as i64;
        }

        self.progress.add_duration("addBatch", started.elapsed());
        self.current.count_input();
        *sent = end;
        // The writer's task was woken on this thread.
        tokio::task::yield_now().await;
        Ok(())
    }
}
