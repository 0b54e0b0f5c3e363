//! The past of one query, without the batches that earlier rewinds have undone.

use andiron_connector_api::connector::rewind::{REFRESH_ADVICE, obstacle};
use andiron_connector_api::connector::{QueryWrites, WrittenTable};
use andiron_jobs::endpoint::Endpoint;
use andiron_jobs::job::{Query, RewindMode};
use andiron_stateful::rewind as state;
use andiron_streaming::machine::OffsetText;
use andiron_values::SparkError;
use futures::{StreamExt as _, TryStreamExt as _};

use super::folder::{Description, Folder, Point, batch_of_entry, first_batch};
use super::{incomplete, rewindable_format, stores, time_text};
use andiron_engine::Session;

const CONCURRENT_READS: usize = 16;
const STATE_IS_GONE: &str = "CANNOT_LOAD_STATE_STORE.CANNOT_READ_DELTA_FILE_NOT_EXISTS";

pub(super) struct CheckpointHistory<'a> {
    pub query: &'a Query,
    pub sink: Endpoint,
    pub folder: Folder,
    pub description: Description,
    pub tables: Vec<WrittenTable>,
    /// The points to which it can go back, ascending.
    pub points: Vec<Point>,
    /// The last batch that has offsets, and whether it lacks its commit.
    pub last_batch: Option<i64>,
    pub is_unfinished: bool,
    /// The offsets of that batch.
    pub end: Vec<OffsetText>,
    first_batch: i64,
    /// When the first batch was planned, if that is known.
    pub first_batch_ms: Option<i64>,
    /// Its offsets, or none.
    pub first_ends: Vec<OffsetText>,
}

/// Where a query goes.
#[derive(Default)]
pub(super) struct Target {
    /// None for the start.
    pub point: Option<Point>,
    pub offsets: Vec<OffsetText>,
    pub has_state: bool,
}

impl Target {
    pub fn batch(&self) -> Option<i64> {
        self.point.as_ref().map(|point| point.batch)
    }

    /// The first batch that does not stay.
    pub fn first_undone(&self) -> i64 {
        self.batch().map_or(0, |batch| batch + 1)
    }

    pub fn offset(&self, source: usize) -> Option<&str> {
        self.offsets.get(source)?.as_deref()
    }
}

impl<'a> CheckpointHistory<'a> {
    pub async fn read(session: &Session, query: &'a Query) -> Result<Self, SparkError> {
        let folder = Folder::at(&query.checkpoint, session.conf())?;
        let description = folder.description().await?.filter(|description| description.id == query.id);
        let description = description.ok_or_else(|| {
            let Query { checkpoint, .. } = query;
            obstacle(format!("the checkpoint {checkpoint} is gone, or the job has not run with it yet"))
        })?;
        let sink = query.endpoints().sink;
        if folder.incomplete(false).await?.is_some() {
            return Err(incomplete(&folder));
        }

        let rewinds = folder.rewinds().await?;
        let mut points = Vec::new();
        for name in folder.hourly_points().await? {
            points.extend(folder.hourly_point(name).await?);
        }
        let reads =
            Vec::from_iter(folder.checkpoint.committed_batches().await?.into_iter().map(|it| folder.logged_point(it)));
        let logged: Vec<_> = futures::stream::iter(reads).buffered(CONCURRENT_READS).try_collect().await?;
        points.extend(logged.into_iter().flatten());
        let live = |point: Point| Some(Point { batch: batch_of_entry(point.stored_batch, &rewinds)?, ..point });
        let mut points = Vec::from_iter(points.into_iter().filter_map(live));
        points.sort_by_key(|point| (point.batch, point.stored_batch));

        let (next, is_unfinished) = folder.checkpoint.next_batch().await?;
        let last_entry = next - i64::from(!is_unfinished);
        let end = folder.offsets(last_entry).await?.map(|seq| seq.sources).unwrap_or_default();
        let last_batch = batch_of_entry(last_entry, &rewinds).filter(|batch| *batch >= 0);
        let first_batch = first_batch(&rewinds);
        let first = folder.first_batch().await?.filter(|it| it.batch == first_batch);
        let first_batch_ms = first.as_ref().map(|it| it.time_ms);
        let logged_ends = folder.offsets(first_batch).await?.map(|seq| seq.sources);
        let first_ends = logged_ends.or(first.map(|it| it.ends)).unwrap_or_default();
        let tables = QueryWrites::stored_tables(&folder.store).await?;
        if let Some(recorded) = &description.endpoint_settings {
            let present = stores::node_variables();
            let earlier = description.node_variables.as_ref().unwrap_or(&present);
            let recorded = &stores::with_earlier_variables(recorded, earlier, &present);
            for table in query.endpoints().locations().chain(tables.iter().map(|table| &table.path)) {
                stores::check(session.conf(), recorded, table)?;
            }
        }
        Ok(Self {
            query,
            sink,
            folder,
            description,
            tables,
            points,
            last_batch,
            is_unfinished,
            end,
            first_batch,
            first_batch_ms,
            first_ends,
        })
    }

    /// Fails if a source or the sink is of a kind that cannot go back.
    pub fn check_kinds(&self, session: &Session) -> Result<(), SparkError> {
        self.description.sources.iter().try_for_each(|source| source.check_kind(session))?;
        if let Some(format) = &self.description.sink_format
            && rewindable_format(session, format).is_none()
        {
            let sink = &self.query.sink;
            return Err(SparkError::unsupported(format!("rewinding the sink {sink} of the format {format}")));
        }
        Ok(())
    }

    /// Fails if the batches after the target would not be undone, or not run again.
    pub fn check_repeatable(&self, target: &Target, mode: &RewindMode) -> Result<(), SparkError> {
        let checkpoint = &self.query.checkpoint;
        let id_from = self.description.id_from;
        if target.first_undone().max(self.first_batch) < id_from && !mode.is_full_refresh() {
            return Err(obstacle(format!(
                "the batches of {checkpoint} before {id_from} had another query id, so their rows would stay; {REFRESH_ADVICE}"
            )));
        }
        if self.query.is_skipped && *mode == RewindMode::Lossless {
            return Err(obstacle(format!(
                "the script's last run has not started the query of {checkpoint}, so its rows may not be computed again; \
                 give --allow-deleted-rows if it will run again, or keep them with `andiron jobs forget JOB {checkpoint}`"
            )));
        }
        Ok(())
    }

    /// A time before which no batch after the target was planned.
    pub fn undone_since_ms(&self, target: &Target) -> i64 {
        let Some(kept) = &target.point else { return self.first_batch_ms.unwrap_or(0) };
        self.points.iter().find(|point| point.batch == kept.stored_batch + 1).unwrap_or(kept).time_ms
    }

    /// Whether it has a batch that going to the target undoes.
    pub fn is_beyond(&self, target: &Target) -> bool {
        self.last_batch.is_some_and(|last| last >= target.first_undone())
    }

    /// Its name, or else its id.
    pub fn label(&self) -> &str {
        self.query.name.as_deref().unwrap_or(&self.query.id)
    }

    /// The last point up to a time whose offsets are accepted and whose state exists, or the start if that is next.
    pub async fn target(
        &self,
        to_ms: i64,
        accepts: &(dyn Fn(&[OffsetText]) -> Result<bool, SparkError> + Sync),
    ) -> Result<Target, SparkError> {
        if to_ms <= 0 {
            return Ok(Target::default());
        }
        let mut is_start_next = self.first_batch_ms.is_some_and(|first_ms| to_ms < first_ms)
            || self.last_batch.is_none_or(|last| last == self.first_batch && self.is_unfinished);
        let mut lost = "batch";
        for point in self.points.iter().rev() {
            let offsets = point.offsets()?.sources;
            if point.time_ms > to_ms || !accepts(&offsets)? {
                is_start_next |= point.batch == self.first_batch;
                continue;
            }
            match state::has_state(self.folder.root(), point.stored_batch).await {
                Ok(has_state) => return Ok(Target { point: Some(point.clone()), offsets, has_state }),
                Err(error) if error.class() == Some(STATE_IS_GONE) => lost = "state",
                Err(error) => return Err(error),
            }
        }
        is_start_next.then(Target::default).ok_or_else(|| {
            obstacle(format!(
                "the checkpoint of the query {} no longer has the {lost} of {}; the setting spark.andiron.rewind.hours keeps \
                 hourly points",
                self.label(),
                time_text(to_ms)
            ))
        })
    }
}
