//! A table format in one file, which keeps its versions in memory. It gets mirrors, upserts, placement and rewinds from the
//! traits alone: no other code knows its name.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_connector_api::connector::rewind::{Cut, FoundTable, RewindableFormat, TableChange, TableRewind, Versions};
use andiron_connector_api::connector::{
    Batch, Capability, Connector, ConnectorSession, Connectors, Endpoint, MicroBatchSink, Pending, SourceRead,
    StreamWrite, TableDetails, TableFormat, WrittenTable,
};
use andiron_engine::conf::Conf;
use andiron_engine::{EngineOptions, Resolved, SparkError};
use andiron_operators::MemoryTable;
use andiron_plan::spec::{DataType, Expr, MergeIntoTable, ReadSource, RelationNode, StructType};
use andiron_store::Location;
use andiron_tables::mirror::{DELETED_KEYS, ExpectedTable, MirrorOptions, MirrorSink, MirrorTable, merged_rows};
use andiron_tables::relations::projected;
use andiron_tables::widening::{Growth, grown_fields};
use andiron_values::types;
use arrow::array::RecordBatch;
use arrow::datatypes::{Field, Schema};
use datafusion::catalog::TableProvider;
use futures::TryStreamExt as _;
use parking_lot::Mutex;

use crate::job::{Job, RECORDS, time_between_batches};

const NAME: &str = "toy";

/// The versions of each table, by its path. A table has one writer.
static TABLES: Mutex<BTreeMap<String, Vec<Version>>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Default)]
struct Version {
    columns: StructType,
    rows: Vec<RecordBatch>,
    /// The batch whose end it is.
    batch: Option<i64>,
    /// The id of the rewind that has made it, and that rewind's result.
    rewind: Option<(String, Versions)>,
}

fn versions(path: &str) -> Vec<Version> {
    TABLES.lock().get(path).cloned().unwrap_or_default()
}

fn latest(path: &str) -> Version {
    versions(path).pop().unwrap_or_default()
}

impl Version {
    fn table(&self) -> Arc<dyn TableProvider> {
        let fields =
            self.columns.fields.iter().map(|it| Field::new(&it.name, types::to_arrow(&it.data_type).unwrap(), true));
        let schema = Arc::new(Schema::new(Vec::from_iter(fields)));
        let rows = self.rows.iter().map(|rows| types::under_names(rows, &schema).unwrap()).collect();
        Arc::new(MemoryTable::new(schema, vec![rows]))
    }
}

async fn conformed(
    session: &dyn ConnectorSession,
    rows: Resolved,
    columns: &StructType,
) -> Result<Resolved, SparkError> {
    let schema = DataType::Struct(types::nullable_schema(columns));
    session.resolved_over(rows, |rows| RelationNode::ToSchema { input: Box::new(rows), schema }.into()).await
}

/// Adds a version that has the rows of all `parts`.
async fn commit(
    session: &dyn ConnectorSession,
    path: &str,
    columns: &StructType,
    parts: Vec<Resolved>,
) -> Result<(), SparkError> {
    let mut rows = Vec::new();
    for part in parts {
        rows.extend(session.run(&conformed(session, part, columns).await?).await?.try_collect::<Vec<_>>().await?);
    }
    let writes = session.statement().writes().expect("the query is a job's");
    let batch = writes.batch();
    let version = versions(path).len() as u64;
    let path = path.to_owned();
    let format = NAME.to_owned();
    writes
        .note(WrittenTable { format, path: path.clone(), id: path.clone(), batch, version, definition: None })
        .await?;
    TABLES.lock().entry(path).or_default().push(Version {
        columns: columns.clone(),
        rows,
        batch: Some(batch),
        rewind: None,
    });
    Ok(())
}

#[derive(Debug)]
struct Toy;

impl Connector for Toy {
    fn name(&self) -> &'static str {
        NAME
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Read, Capability::StreamWrite, Capability::Directory]
    }

    fn table<'a>(&'a self, _: &'a dyn ConnectorSession, read: &'a SourceRead) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async { Ok(latest(&read.all_paths()[0]).table()) })
    }

    fn micro_batch_sink<'a>(
        &'a self,
        _: &'a dyn ConnectorSession,
        request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(async move {
            let path = request.path.clone().unwrap();
            let endpoint = Endpoint::table_at(NAME, &path);
            let options = MirrorOptions::parse(&request.options)?;
            let table = Box::new(ToyMirror { path, growth: options.growth(), fitted: StructType::default() });
            Ok(Box::new(MirrorSink::new(&request, options, table, "a toy".to_owned(), endpoint)?) as _)
        })
    }

    fn table_format(&self) -> Option<&dyn TableFormat> {
        Some(self)
    }
}

impl TableFormat for Toy {
    fn rewindable(&self) -> Option<&dyn RewindableFormat> {
        Some(self)
    }

    fn is_table<'a>(&'a self, directory: &'a Location) -> Pending<'a, bool> {
        Box::pin(async { Ok(!versions(&directory.plain()).is_empty()) })
    }

    fn schema<'a>(&'a self, path: &'a str, _: &'a Conf) -> Pending<'a, Option<StructType>> {
        Box::pin(async { Ok(versions(path).pop().map(|version| version.columns)) })
    }

    fn has_types_of(&self, _: &StructType) -> bool {
        true
    }

    fn details<'a>(&'a self, _: &'a str, _: &'a Conf) -> Pending<'a, TableDetails> {
        Box::pin(async { Ok(TableDetails::default()) })
    }

    fn reads_latest(&self, _: &SourceRead) -> bool {
        true
    }
}

/// The number of versions up to the last one that stays.
fn kept(versions: &[Version], cut: &Cut) -> usize {
    let stays = |version: &Version| version.batch.is_none_or(|batch| cut.batch.is_some_and(|last| batch <= last));
    versions.iter().rposition(stays).map_or(0, |last| last + 1)
}

impl RewindableFormat for Toy {
    fn find<'a>(&'a self, _: &'a dyn ConnectorSession, path: &'a str) -> Pending<'a, Option<FoundTable>> {
        let found = |version| FoundTable { url: format!("{path}/"), id: path.to_owned(), version };
        let table = (versions(path).len() as u64).checked_sub(1).map(found);
        Box::pin(async { Ok(table) })
    }

    fn plan<'a>(&'a self, _: &'a dyn ConnectorSession, rewind: &'a TableRewind) -> Pending<'a, TableChange> {
        let all = versions(&rewind.path);
        let undone = (kept(&all, &rewind.cuts[0]) as u64..all.len() as u64).collect();
        Box::pin(async { Ok(TableChange { undone, ..TableChange::default() }) })
    }

    fn execute<'a>(
        &'a self,
        _: &'a dyn ConnectorSession,
        rewind: &'a TableRewind,
        id: &'a str,
    ) -> Pending<'a, Versions> {
        Box::pin(async move {
            let newest = latest(&rewind.path);
            if let Some((_, result)) = newest.rewind.filter(|(earlier, _)| earlier == id) {
                return Ok(result);
            }
            let mut tables = TABLES.lock();
            let all = tables.get_mut(&rewind.path).unwrap();
            let kept = kept(all, &rewind.cuts[0]);
            let result = Versions::from_iter(std::iter::once(kept as u64..=all.len() as u64));
            let restored =
                all[..kept].last().cloned().unwrap_or(Version { columns: newest.columns, ..Version::default() });
            all.push(Version { rewind: Some((id.to_owned(), result.clone())), ..restored });
            Ok(result)
        })
    }
}

struct ToyMirror {
    path: String,
    growth: Growth,
    /// The columns of the next version.
    fitted: StructType,
}

impl MirrorTable for ToyMirror {
    fn columns(&self) -> Pending<'_, StructType> {
        Box::pin(async { Ok(latest(&self.path).columns) })
    }

    fn id(&self) -> Pending<'_, Option<String>> {
        Box::pin(async { Ok(versions(&self.path).first().map(|_| self.path.clone())) })
    }

    /// A toy table cannot be dropped.
    fn require(&mut self, _: ExpectedTable) {}

    fn begin<'a>(&'a mut self, batch: &'a Batch<'a>, _: &'a StructType) -> Pending<'a, bool> {
        Box::pin(async { Ok(latest(&self.path).batch.is_none_or(|last| last < batch.id)) })
    }

    fn fit<'a>(&'a mut self, _: &'a Batch<'a>, columns: &'a StructType) -> Pending<'a, StructType> {
        self.fitted = grown_fields(&latest(&self.path).columns, columns, self.growth);
        Box::pin(async { Ok(self.fitted.clone()) })
    }

    fn append<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async {
            let parts = vec![self.rows(batch.session).await?, batch.rows.clone()];
            commit(batch.session, &self.path, &self.fitted, parts).await.map(|()| None)
        })
    }

    fn merge<'a>(
        &'a mut self,
        batch: &'a Batch<'a>,
        statement: &'a MergeIntoTable,
        source: Resolved,
    ) -> Pending<'a, Option<i64>> {
        Box::pin(async {
            let rows = merged_rows(batch.session, self.rows(batch.session).await?, statement, source).await?;
            commit(batch.session, &self.path, &self.fitted, vec![rows]).await.map(|()| None)
        })
    }

    fn rows<'a>(&'a self, session: &'a dyn ConnectorSession) -> Pending<'a, Resolved> {
        Box::pin(async { conformed(session, session.table(latest(&self.path).table(), &[])?, &self.fitted).await })
    }

    fn deleted_keys<'a>(&'a self, session: &'a dyn ConnectorSession) -> Pending<'a, Option<Resolved>> {
        let keys = versions(&format!("{}/{DELETED_KEYS}", self.path)).pop();
        Box::pin(async { keys.map(|keys| session.table(keys.table(), &[])).transpose() })
    }

    fn add_deleted_keys<'a>(&'a mut self, session: &'a dyn ConnectorSession, keys: &'a Resolved) -> Pending<'a, ()> {
        Box::pin(async {
            let parts = self.deleted_keys(session).await?.into_iter().chain([keys.clone()]).collect();
            commit(session, &format!("{}/{DELETED_KEYS}", self.path), &keys.schema()?, parts).await
        })
    }
}

async fn new_job() -> Job {
    let options = EngineOptions::default();
    let connectors = Vec::from_iter(options.connectors.iter().chain([&Toy as &dyn Connector]));
    let job = Job::with_options(EngineOptions { connectors: Connectors::new(connectors.leak()), ..options });
    let folder = job.path("shared/records");
    job.sql(&format!("CREATE TABLE records (k STRING, v STRING, p INT, t INT) USING delta LOCATION '{folder}'")).await;
    job
}

/// Streams the new records into a toy table, with one option of a mirror.
async fn mirror(job: &Job, columns: &str, option: &str, table: &str) {
    job.stream(&format!("SELECT {columns} FROM STREAM(records)"), NAME, &job.path(table), &[option]).await.unwrap();
}

async fn read(job: &Job, table: &str, columns: [&str; 2]) -> Vec<String> {
    let read = ReadSource { format: Some(NAME.to_owned()), paths: vec![job.path(table)], ..ReadSource::default() };
    let columns = columns.map(|name| Expr::attribute([name])).to_vec();
    job.rows(&projected(RelationNode::ReadSource(read).into(), columns)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_appends_and_widens() {
    let job = new_job().await;
    job.sql("INSERT INTO records VALUES ('a', 'x', 0, 1)").await;
    mirror(&job, "t", "schemaEvolution", "table").await;
    job.sql("INSERT INTO records VALUES ('b', 'y', 0, 2)").await;
    mirror(&job, "t * 10000000000 AS t, k", "schemaEvolution", "table").await;
    assert_eq!(read(&job, "table", ["t", "k"]).await, ["1 NULL", "20000000000 b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn upserts_and_their_deleted_keys_are_rewound() {
    let job = new_job().await;
    job.sql("INSERT INTO records VALUES ('a', 'old', 0, 1), ('a', 'x', 0, 2), ('b', 'y', 0, 3), ('c', 'z', 0, 4)")
        .await;
    mirror(&job, RECORDS, "latestPerKey", "table").await;
    let time_ms = time_between_batches();
    job.sql("INSERT INTO records VALUES ('a', 'new', 0, 5), ('b', NULL, 0, 7)").await;
    mirror(&job, RECORDS, "latestPerKey", "table").await;
    // This record of another partition is older than the tombstone.
    job.sql("INSERT INTO records VALUES ('b', 'late', 1, 6)").await;
    mirror(&job, RECORDS, "latestPerKey", "table").await;
    assert_eq!(read(&job, "table", ["k", "v"]).await, ["a new", "c z"]);

    let changes = job.plan_rewind(time_ms).await.unwrap().join("\n");
    assert!(changes.contains("table loses 2 commits from version 1 on"), "{changes}");
    assert!(changes.contains("_deleted_keys loses 1 commit from version 0 on"), "{changes}");
    job.rewind("first", time_ms).await.unwrap();
    assert_eq!(read(&job, "table", ["k", "v"]).await, ["a x", "b y", "c z"]);

    mirror(&job, &RECORDS.replacen("v,", "upper(v) AS v,", 1), "latestPerKey", "table").await;
    assert_eq!(read(&job, "table", ["k", "v"]).await, ["a NEW", "c z"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_table_keeps_its_job_on_its_node() {
    let job = new_job().await;
    mirror(&job, "k", "schemaEvolution", "shared/table").await;
    mirror(&job, "k", "schemaEvolution", "table").await;
    assert_eq!(Vec::from_iter(job.queries().iter().map(|query| query.is_shared)), [true, false]);
}
