//! What a running query of a job stores for a later rewind: its description, its tables and its hourly points.

use std::sync::Arc;

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{Connector, MicroBatchSource, Pending, QueryWrites, StreamingSource};
use andiron_stateful::rewind as state;
use andiron_values::SparkError;
use andiron_values::conf::{Conf, Settings};

use super::folder::{Description, FirstBatch, Folder, Rewound, batch_of_entry, first_batch};
use super::sources::Source;
use crate::Session;

const HOURS: &str = "spark.andiron.rewind.hours";
/// For tests: the length of an hour.
const HOUR_MS: &str = "spark.andiron.rewind.hourMs";
const HOUR_MS_DEFAULT: i64 = 3_600_000;

pub(crate) struct Recorder {
    folder: Folder,
    description: Description,
    pub writes: Arc<QueryWrites>,
    first_batch: i64,
    rewinds: Vec<Rewound>,
    /// Whether the query was rewound to its start, and has committed no batch since.
    pub starts_over: bool,
    hours: i64,
    hour_ms: i64,
    /// The hour since the epoch of the last point that no rewind has undone.
    last_hour: Option<i64>,
    /// Whether this run has yet to delete expired points.
    is_new: bool,
}

fn number(conf: &Conf, key: &str, default: i64, min: i64) -> Result<i64, SparkError> {
    let Some(text) = conf.get(key) else { return Ok(default) };
    let parsed = text.trim().parse().ok().filter(|number| *number >= min);
    parsed.ok_or_else(|| SparkError::illegal_argument(format!("{key} must be a number from {min} on, not {text}")))
}

impl Recorder {
    pub fn open<'a>(conf: &'a Conf, checkpoint: &'a CheckpointStore, id: &'a str, upserts: bool) -> Pending<'a, Self> {
        Box::pin(async move {
            let hours = number(conf, HOURS, 0, 0)?;
            let hour_ms = number(conf, HOUR_MS, HOUR_MS_DEFAULT, 1)?;
            let folder = Folder::new(checkpoint.root().clone());
            let (batch, is_planned) = checkpoint.next_batch().await?;
            let rewinds = folder.rewinds().await?;
            let earlier = folder.description().await?.filter(|earlier| earlier.id == id);
            let tracked_from = earlier.map_or(batch + i64::from(is_planned), |earlier| earlier.tracked_from);
            let description =
                Description { id: id.to_owned(), tracked_from, sources: Vec::new(), upserts, sink_format: None };

            let first_batch = first_batch(&rewinds);
            let starts_over = first_batch > 0 && batch == first_batch;
            let tables = QueryWrites::stored_tables(&folder.store).await?;
            let writes = Arc::new(QueryWrites::new(folder.store.clone(), id, tables, batch, starts_over));
            let last = folder.hourly_points().await?.pop();
            let last = last.filter(|(batch, _)| rewinds.iter().all(|it| it.closing_batch < *batch));
            let last_hour = last.map(|(_, time_ms)| time_ms / hour_ms);
            Ok(Self {
                folder,
                description,
                writes,
                first_batch,
                rewinds,
                starts_over,
                hours,
                hour_ms,
                last_hour,
                is_new: true,
            })
        })
    }

    pub fn add_source(
        &mut self,
        session: &Session,
        job_settings: &Settings,
        leaf: &StreamingSource,
        source: &dyn MicroBatchSource,
        dead_letter_topics: Vec<String>,
    ) {
        self.description.sources.push(Source::new(session, job_settings, leaf, source, dead_letter_topics));
    }

    pub fn set_sink(&mut self, connector: &dyn Connector) {
        self.description.sink_format = connector.table_format().map(|_| connector.name().to_owned());
    }

    /// Follows the recovery, so that a query which does not fit the checkpoint leaves the description as it is.
    pub fn started(&self) -> Pending<'_, ()> {
        Box::pin(self.folder.write_description(&self.description))
    }

    /// Precedes the offsets of a batch.
    pub async fn planned(&self, batch: i64, time_ms: i64) -> Result<(), SparkError> {
        if batch == self.first_batch {
            Box::pin(self.folder.write_first_batch(&FirstBatch { batch, time_ms })).await?;
        }
        Ok(())
    }

    /// Keeps the first batch of each hour.
    pub async fn committed(&mut self, batch: i64, time_ms: i64) -> Result<(), SparkError> {
        let hour = Some(time_ms / self.hour_ms);
        let is_due = self.hours > 0 && hour > self.last_hour;
        if is_due {
            Box::pin(self.add_point(batch)).await?;
            self.last_hour = hour;
        }
        if std::mem::take(&mut self.is_new) || is_due {
            Box::pin(self.expire(time_ms)).await?;
        }
        Ok(())
    }

    async fn add_point(&self, batch: i64) -> Result<(), SparkError> {
        let Some(point) = self.folder.logged_point(batch).await? else { return Ok(()) };
        state::keep(self.folder.root(), batch).await?;
        self.folder.write_hourly_point(&point).await
    }

    /// The last point before the period stays, so that all of the period can be reached.
    async fn expire(&self, now_ms: i64) -> Result<(), SparkError> {
        let is_undone = |(batch, _): &(i64, i64)| batch_of_entry(*batch, &self.rewinds).is_none();
        let (undone, points): (Vec<_>, Vec<_>) = self.folder.hourly_points().await?.into_iter().partition(is_undone);
        let since_ms = now_ms.saturating_sub(self.hours.saturating_mul(self.hour_ms));
        let last_before = points.iter().rposition(|(_, time_ms)| *time_ms <= since_ms).unwrap_or(0);
        let (expired, kept) = points.split_at(if self.hours == 0 { points.len() } else { last_before });
        self.folder.discard_hourly_points(&[&undone, expired].concat()).await;
        state::keep_only(self.folder.root(), &Vec::from_iter(kept.iter().map(|(batch, _)| *batch))).await
    }
}
