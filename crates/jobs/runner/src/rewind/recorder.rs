//! What a running query of a job stores for a later rewind: its description, its tables and its hourly points.

use std::sync::Arc;

use andiron_connector_api::connector::{Pending, QueryWrites};
use andiron_stateful::rewind as state;
use andiron_tables::mirror::LATEST_PER_KEY;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use andiron_values::settings::{REWIND_HOUR_MS, REWIND_HOURS, Setting};

use super::folder::{Description, FirstBatch, Folder, Rewound, batch_of_entry, first_batch};
use super::sources::Source;
use super::static_tables::StaticTable;
use andiron_engine::hooks::{QueryObserver, Recovered};
use andiron_engine::job::JobRun;
use andiron_engine::{NewQuery, Recording, Session};

pub(super) struct Recorder {
    job: Arc<dyn JobRun>,
    folder: Folder,
    description: Description,
    first_batch: i64,
    rewinds: Vec<Rewound>,
    hours: i64,
    hour_ms: i64,
    /// The hour since the epoch of the last point that no rewind has undone.
    last_hour: Option<i64>,
    /// Whether this run has yet to delete expired points. A version on trial deletes none.
    is_new: bool,
}

fn at_least(conf: &Conf, setting: Setting<i64>, min: i64) -> Result<i64, SparkError> {
    let key = setting.key;
    let number = conf.value(setting);
    if number < min {
        return Err(SparkError::illegal_argument(format!("{key} must be a number from {min} on, not {number}")));
    }
    Ok(number)
}

impl Recorder {
    pub async fn open(session: &Session, job: &Arc<dyn JobRun>, query: NewQuery<'_>) -> Result<Recording, SparkError> {
        let conf = session.conf();
        let hours = at_least(conf, REWIND_HOURS, 0)?;
        let hour_ms = at_least(conf, REWIND_HOUR_MS, 1)?;
        let folder = Folder::new(query.checkpoint.root().clone());
        let (batch, is_planned) = query.checkpoint.next_batch().await?;
        let rewinds = folder.rewinds().await?;
        let next = batch + i64::from(is_planned);
        let earlier = folder.description().await?;
        let id_from = earlier.as_ref().map_or(0, |earlier| if earlier.id == query.id { earlier.id_from } else { next });
        let earlier = earlier.filter(|earlier| earlier.id == query.id);
        let mut static_tables = StaticTable::all_of(session, query.rows)?;
        // The earlier version may return, and be rewound before it runs.
        if let Some(earlier) = &earlier
            && job.is_trial()
        {
            static_tables.extend(earlier.static_tables.iter().cloned());
        }
        let mut sources =
            Vec::from_iter(query.sources.iter().map(|planned| Source::new(session, job.settings(), planned)));
        for (source, earlier) in sources.iter_mut().zip(earlier.iter().flat_map(|earlier| &earlier.sources)) {
            source.inherit(earlier);
        }
        let description = Description {
            id: query.id.to_owned(),
            tracked_from: earlier.map_or(next, |earlier| earlier.tracked_from),
            id_from,
            sources,
            static_tables,
            endpoint_settings: Some(super::stores::endpoint_settings(conf)),
            node_variables: Some(super::stores::node_variables()),
            upserts: query.sink_options.value(LATEST_PER_KEY).unwrap_or(false),
            sink_format: query.sink.table_format().map(|_| query.sink.name().to_owned()),
        };

        let first_batch = first_batch(&rewinds);
        let starts_over = first_batch > 0 && batch == first_batch;
        let tables = QueryWrites::stored_tables(&folder.store).await?;
        let writes = Arc::new(QueryWrites::new(folder.store.clone(), query.id, tables, batch, starts_over));

        let last = folder.hourly_points().await?.pop();
        let last = last.filter(|(batch, _)| rewinds.iter().all(|it| it.closing_batch < *batch));
        let last_hour = last.map(|(_, time_ms)| time_ms / hour_ms);
        let job = Arc::clone(job);
        let recorder = Self { job, folder, description, first_batch, rewinds, hours, hour_ms, last_hour, is_new: true };
        Ok(Recording { writes, observer: Box::new(recorder) })
    }

    /// A source that begins with all rows of a table tells by its first offset which version that was.
    async fn keep_first_ends(&self, time_ms: i64) -> Result<(), SparkError> {
        let batch = self.first_batch;
        let ends = self.folder.offsets(batch).await?.map(|seq| seq.sources).unwrap_or_default();
        self.folder.write_first_batch(&FirstBatch { batch, time_ms, ends }).await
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

impl QueryObserver for Recorder {
    fn started<'a>(&'a mut self, _query: Recovered<'a>) -> Pending<'a, ()> {
        Box::pin(self.folder.write_description(&self.description))
    }

    fn planned(&mut self, batch: i64, time_ms: i64) -> Pending<'_, ()> {
        Box::pin(async move {
            if batch == self.first_batch {
                Box::pin(self.folder.write_first_batch(&FirstBatch { batch, time_ms, ends: Vec::new() })).await?;
            }
            Ok(())
        })
    }

    /// Keeps the first batch of each hour.
    fn committed(&mut self, batch: i64, time_ms: i64) -> Pending<'_, ()> {
        Box::pin(async move {
            if batch == self.first_batch {
                Box::pin(self.keep_first_ends(time_ms)).await?;
            }
            let hour = time_ms / self.hour_ms;
            let is_due = self.hours > 0 && self.last_hour.is_none_or(|last| last < hour);
            if is_due {
                Box::pin(self.add_point(batch)).await?;
                self.last_hour = Some(hour);
            }
            if (self.is_new || is_due) && !self.job.is_trial() {
                self.is_new = false;
                Box::pin(self.expire(time_ms)).await?;
            }
            Ok(())
        })
    }
}
