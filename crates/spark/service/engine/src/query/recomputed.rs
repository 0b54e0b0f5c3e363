//! A query without a stream as the source of a streaming query, for materialized views and for flows that run once.
//!
//! Each batch is the whole result. Its offset is a hash of the query and of the versions of its tables, so a new version starts
//! a batch. The rows are read after the versions and may be newer, which costs one more batch and misses no change.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_analyzer::{ResolverSession, resolve};
use andiron_catalog::bindings::{StaticRead, static_reads};
use andiron_catalog::cache::Source;
use andiron_catalog::views;
use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::rewind::FoundTable;
use andiron_connector_api::connector::{
    BoundedRows, ConnectorSession, Endpoint, MicroBatchSource, Pending, SourceRead,
};
use andiron_functions::scalar::effects::Effects;
use andiron_plan::spec::{Relation, StructType};
use andiron_plan::types::to_ddl;
use andiron_planner::python::PythonMap;
use andiron_planner::resolved::{Resolved, StreamingSource, StreamingTable, refuse_streaming};
use andiron_planner::streaming::extension;
use andiron_store::Location;
use andiron_streaming::machine::OffsetText;
use andiron_tables::merge::{StoredSource, numbered, store_source, with_columns_of};
use andiron_tables::relations::is_volatile;
use andiron_traversal::TraversePlan as _;
use andiron_values::datetime::now_ms;
use andiron_values::types::nullable_schema;
use andiron_values::{Options, SparkError};
use async_trait::async_trait;
use datafusion::common::tree_node::TreeNodeRecursion;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::watch;

use crate::Session;
use crate::query_manager::StreamingQuery;

/// The pauses between two looks for the commits of other programs. They grow while nothing changes.
const POLL_MIN: Duration = Duration::from_millis(500);
const POLL_MAX: Duration = Duration::from_secs(10);

/// When a result replaces the one before.
pub struct Refresh {
    /// A hash of what defines the result besides its query.
    pub definition: u64,
    /// How long a result lasts that depends on the time, on random numbers or on an input without versions. The
    /// names in other queries are looked up again after this time.
    pub period_ms: i64,
    /// The queries after whose batches an input may have a new version.
    pub writers: Vec<Arc<StreamingQuery>>,
}

pub(super) struct Recomputed {
    /// A copy, so that names keep their meaning.
    session: ResolverSession,
    query: Relation,
    columns: StructType,
    refresh: Option<Refresh>,
    started_ms: i64,
    first_plan: PlanSummary,
    /// What the query reads, each with the name of its format.
    pub inputs: Vec<(Endpoint, String)>,
}

/// What the names of a query stand for. It changes when a stored view or function is replaced, or a table is renamed.
#[derive(Clone)]
struct PlanSummary {
    hash: u64,
    is_volatile: bool,
    reads: Arc<[StaticRead]>,
    resolved_ms: i64,
}

impl PlanSummary {
    async fn resolve(
        session: &ResolverSession,
        query: &Relation,
        started_ms: i64,
    ) -> Result<(Resolved, Self), SparkError> {
        let (rows, key) = resolve::keyed(session, query).await?;
        refuse_streaming(&rows)?;
        let columns = to_ddl(&nullable_schema(&rows.schema()?));
        let mut hasher = DefaultHasher::new();
        (query.semantic_hash(), columns).hash(&mut hasher);
        for source in key.sources {
            match source {
                Source::Table((database, name)) => {
                    let view = views::stored(session, &[database, name]).await?;
                    view.map(|it| (it.view.text, it.view.aliases, it.database, it.settings)).hash(&mut hasher);
                }
                Source::Routine(definition) => definition.hash(&mut hasher),
                Source::View(_) | Source::Path(_) | Source::Remembered(_) => {}
            }
        }
        // This has what the session's own views stand for.
        rows.plan.display_indent().to_string().hash(&mut hasher);
        // A function is pickled without the modules that it imports, which may have changed since the last start.
        if calls_python(&rows)? {
            started_ms.hash(&mut hasher);
        }
        let depends_on_time = rows.clone().at_time(0)?.plan != rows.clone().at_time(now_ms())?.plan;
        let summary = Self {
            hash: hasher.finish(),
            is_volatile: depends_on_time || is_volatile(&rows)?,
            reads: static_reads(&rows)?.into(),
            resolved_ms: now_ms(),
        };
        Ok((rows, summary))
    }
}

fn calls_python(rows: &Resolved) -> Result<bool, SparkError> {
    let mut found = false;
    rows.plan.apply_into_subqueries(|node| {
        found |= extension::<PythonMap>(node).is_some();
        found |= node.expressions().iter().any(|expr| Effects::of(expr).calls_python);
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// The results of a query as a stream. Without `refresh` it has one batch, which its sink appends.
pub fn recomputed<'a>(session: &'a Session, query: &'a Relation, refresh: Option<Refresh>) -> Pending<'a, Resolved> {
    Box::pin(async move {
        let started_ms = now_ms();
        let (rows, first_plan) = PlanSummary::resolve(session, query, started_ms).await?;
        let columns = nullable_schema(&rows.schema()?);
        let mut inputs = Vec::new();
        for read in &*first_plan.reads {
            let input = (endpoint(session, read).await, read.format.to_owned());
            if !inputs.contains(&input) {
                inputs.push(input);
            }
        }
        let own = Recomputed {
            session: session.detached(),
            query: query.clone(),
            columns,
            refresh,
            started_ms,
            first_plan,
            inputs,
        };
        let read = SourceRead {
            format: "recomputed".to_owned(),
            options: Options::default(),
            schema: None,
            paths: Vec::new(),
            predicates: Vec::new(),
            source_name: None,
        };
        let leaf = StreamingSource { pushed: Some(Arc::new(own)), ..StreamingSource::new(read, numbered(&rows)) };
        with_columns_of(session.for_connectors(), Arc::new(StreamingTable { source: Arc::new(leaf) }), &rows)
    })
}

/// What a flow that runs once reads, if these are its rows.
pub fn reads_of_once(rows: &Resolved) -> Arc<[StaticRead]> {
    let own = rows.streaming_sources().iter().find_map(|leaf| Recomputed::of(leaf));
    own.filter(|own| own.refresh.is_none()).map(|own| Arc::clone(&own.first_plan.reads)).unwrap_or_default()
}

/// The newest version of what is read. None if it has no versions, or if only the reader's own options can open it.
async fn newest(session: &ResolverSession, read: &StaticRead) -> Option<FoundTable> {
    let format = session.connectors().table_format(read.format)?.rewindable()?;
    format.find(session, read.paths.first()?).await.ok()?
}

async fn endpoint(session: &ResolverSession, read: &StaticRead) -> Endpoint {
    let Some(path) = read.paths.iter().find(|path| !path.is_empty()) else { return Endpoint::Other };
    let location = Location::for_node(path, session.conf());
    match session.connectors().table_format(read.format) {
        None => Endpoint::Folder { location },
        Some(format) if format.catalogs().is_some() && !path.contains('/') => Endpoint::Table {
            format: read.format.to_owned(),
            name: Some(path.replace('`', "")),
            locations: format.locations(path, session.conf()).await.unwrap_or_default(),
        },
        Some(_) => Endpoint::table_at(read.format, &location),
    }
}

impl Recomputed {
    pub fn of(leaf: &StreamingSource) -> Option<Arc<Self>> {
        leaf.pushed.clone()?.downcast().ok()
    }

    /// Whether each batch of these rows takes the place of those before.
    pub fn replaces(rows: &Resolved) -> bool {
        rows.streaming_sources().iter().filter_map(|leaf| Self::of(leaf)).any(|own| own.refresh.is_some())
    }

    pub fn source(self: Arc<Self>) -> Box<dyn MicroBatchSource> {
        let writers = self.refresh.iter().flat_map(|refresh| &refresh.writers);
        Box::new(RecomputedSource {
            reports: writers.map(|query| query.reports()).collect(),
            plan: self.first_plan.clone(),
            versions: vec![(None, None); self.first_plan.reads.len()],
            query: self,
            last_offset: None,
            last_batch: Instant::now(),
            result: None,
        })
    }
}

struct RecomputedSource {
    query: Arc<Recomputed>,
    reports: Vec<watch::Receiver<()>>,
    plan: PlanSummary,
    /// For each read, the fingerprint of its table and the version that was found with it.
    versions: Vec<(Option<u64>, Option<FoundTable>)>,
    /// Set for `availableNow`.
    last_offset: Option<String>,
    last_batch: Instant,
    /// Holds the memory of the current batch.
    result: Option<StoredSource>,
}

impl RecomputedSource {
    /// Resolves the query again if that is due. A result that expires needs no such look, since each batch resolves it.
    async fn update_plan(&mut self, now: i64) -> Result<(), SparkError> {
        let Recomputed { session, query, refresh, .. } = &*self.query;
        let is_due = refresh.as_ref().is_some_and(|refresh| now - self.plan.resolved_ms >= refresh.period_ms);
        if is_due && !self.expires() {
            let session = session.with_statement(session.statement().begin());
            (_, self.plan) = PlanSummary::resolve(&session, query, self.query.started_ms).await?;
            self.versions = vec![(None, None); self.plan.reads.len()];
        }
        Ok(())
    }

    fn expires(&self) -> bool {
        self.plan.is_volatile || self.versions.iter().any(|(_, version)| version.is_none())
    }

    async fn offset(&mut self, now: i64) -> String {
        let Recomputed { session, refresh, .. } = &*self.query;
        let Some(refresh) = refresh else { return "0".to_owned() };
        self.reports.iter_mut().for_each(watch::Receiver::mark_unchanged);
        let mut hasher = DefaultHasher::new();
        (self.plan.hash, refresh.definition).hash(&mut hasher);

        for (read, (known, version)) in self.plan.reads.iter().zip(&mut self.versions) {
            let format = session.connectors().table_format(read.format);
            let path = read.paths.first().map(|path| Location::for_node(path, session.conf()));
            let fingerprint = format.zip(path).and_then(|(format, path)| format.fingerprint(&path));
            if fingerprint.is_none() || fingerprint != *known || version.is_none() {
                *version = newest(session, read).await;
                *known = fingerprint;
            }
            if let Some(table) = version {
                (&table.id, table.version).hash(&mut hasher);
            }
        }
        if self.expires() {
            (now / refresh.period_ms.max(1)).hash(&mut hasher);
        }
        format!("\"{:016x}\"", hasher.finish())
    }
}

#[async_trait]
impl MicroBatchSource for RecomputedSource {
    fn description(&self) -> String {
        "RecomputedQuery".to_owned()
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Generated
    }

    async fn initialize(&mut self, _checkpoint: &CheckpointStore, _index: usize) -> Result<(), SparkError> {
        Ok(())
    }

    async fn prepare_available_now(&mut self) -> Result<(), SparkError> {
        self.last_offset = Some(self.offset(now_ms()).await);
        Ok(())
    }

    fn ignore_limits(&mut self) {}

    async fn latest(&mut self, _from: Option<&str>, now: i64) -> Result<OffsetText, SparkError> {
        if self.last_offset.is_some() {
            return Ok(self.last_offset.clone());
        }
        self.update_plan(now).await?;
        Ok(Some(self.offset(now).await))
    }

    async fn wait_for_data(&mut self, polling_delay: Duration) {
        let delay = (self.last_batch.elapsed() / 10).clamp(POLL_MIN, POLL_MAX).max(polling_delay);
        let mut reports = FuturesUnordered::new();
        for receiver in &mut self.reports {
            reports.push(receiver.changed());
        }
        tokio::select! {
            Some(Ok(())) = reports.next() => {}
            () = tokio::time::sleep(delay) => {}
        }
    }

    fn reported_latest(&self) -> Option<String> {
        None
    }

    async fn rows(
        &mut self,
        _session: &dyn ConnectorSession,
        _start: Option<&str>,
        _end: &str,
    ) -> Result<BoundedRows, SparkError> {
        self.last_batch = Instant::now();
        let Recomputed { session, query, columns, .. } = &*self.query;
        // It is resolved again, since that lists files and finds the values of a pivot.
        let session = session.with_statement(session.statement().begin());
        let rows = resolve::relation(&session, query).await?;
        let found = to_ddl(&nullable_schema(&rows.schema()?));
        if found != to_ddl(columns) {
            let message = format!("The columns of the query have become {found}. Its next start takes them.");
            return Err(SparkError::analysis("INCOMPATIBLE_VIEW_SCHEMA_CHANGE", "51024", message));
        }
        let table = &self.result.insert(store_source(&session, &rows).await?).table;
        BoundedRows::of_tables(vec![Arc::clone(table)], &table.schema())
    }

    fn committed(&mut self, _query: &str, _end: Option<&str>) {
        self.result = None;
    }
}
