//! An Iceberg table as the table of a mirror. Unlike the plain sink, a mirror creates and maintains its table.

mod columns;
mod deleted;
mod upkeep;

use andiron_connector_api::connector::{
    Batch, ConnectorSession, OutputMode, Pending, SinkWrite, StreamWrite, TableWrite,
};
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::{Removal, has_written};
use andiron_plan::spec::{CreateTable, MergeIntoTable, SaveMode, StructType, Transform};
use andiron_plan::sql;
use andiron_planner::Resolved;
use andiron_tables::mirror::{
    ExpectedTable, LATEST_PER_KEY, Maintenance, MirrorOptions, MirrorSink, MirrorTable, SCHEMA_EVOLUTION, merge_target,
};
use andiron_tables::widening::Growth;
use andiron_values::conf::Conf;
use andiron_values::options::location;
use andiron_values::types::nullable_schema;
use andiron_values::{Options, SparkError};

use self::deleted::DeletedTable;
pub(crate) use self::deleted::deleted_keys;
use self::upkeep::Upkeep;
use super::{epoch, is_written, write_batch};
use crate::files::settings::Settings;
use crate::{create, dml, reference, scan, types, write};

pub(super) async fn open(
    session: &dyn ConnectorSession,
    reference: String,
    request: &StreamWrite<'_>,
    mirror: MirrorOptions,
) -> Result<MirrorSink, SparkError> {
    let StreamWrite { options, partition_by, mode, .. } = request;
    if *mode != OutputMode::Append {
        let what = format!("the options `{SCHEMA_EVOLUTION}` and `{LATEST_PER_KEY}` for Iceberg in {mode} mode");
        return Err(SparkError::unsupported(what));
    }
    let table = reference::find(session.conf(), &reference).await?;
    if let Some(table) = &table {
        Settings { options, conf: session.conf(), metadata: &table.metadata }.check()?;
    }
    let endpoint = match &table {
        Some(table) => reference::endpoint_of(table),
        None => reference::future_endpoint(session.conf(), &reference).await?,
    };
    let description = format!("IcebergSink[{reference}]");
    let table = IcebergMirror {
        conf: session.conf().clone(),
        reference,
        options: options.clone(),
        partition_by: partition_by.clone(),
        growth: write::merges_schema(session.conf(), options).then_some(mirror.growth()),
        upserts: mirror.latest_per_key,
        table,
        expected: None,
        refreshed: None,
        attempted: None,
        reruns: 0,
        deleted: None,
        upkeep: Upkeep::default(),
        deleted_upkeep: Upkeep::default(),
    };
    MirrorSink::new(request, mirror, Box::new(table), description, endpoint)
}

struct IcebergMirror {
    conf: Conf,
    reference: String,
    options: Options,
    partition_by: Vec<String>,
    /// The columns grow only with `mergeSchema`.
    growth: Option<Growth>,
    upserts: bool,
    /// The latest version that the sink has seen, once the table exists.
    table: Option<Table>,
    expected: Option<ExpectedTable>,
    /// The version that was found for the current batch while its offsets were written.
    refreshed: Option<Table>,
    /// The version on which the current attempt began.
    attempted: Option<Table>,
    /// The number of conflicts of the current batch.
    reruns: u32,
    /// Each batch of upserts opens it again, since the table's credentials may have been renewed.
    deleted: Option<DeletedTable>,
    upkeep: Upkeep,
    deleted_upkeep: Upkeep,
}

fn not_begun() -> SparkError {
    SparkError::internal("the table of a mirror is used before its batch has begun")
}

impl IcebergMirror {
    fn table(&self) -> Result<&Table, SparkError> {
        self.table.as_ref().ok_or_else(not_begun)
    }

    async fn find(&self) -> Result<Option<Table>, SparkError> {
        let Some(table) = &self.table else { return reference::find(&self.conf, &self.reference).await };
        let Some(expected) = &self.expected else { return table.refresh().await.map(Some) };
        // `Table::refresh` would reject another table too, but its error names no remedy.
        let latest = table.catalog.refresh(table).await?;
        expected.check(latest.as_ref().map(|latest| latest.metadata.table_uuid.as_str()))?;
        Ok(latest)
    }

    /// The latest version. The first batch creates the table.
    async fn latest(&self, batch: &Batch<'_>, columns: &StructType) -> Result<Table, SparkError> {
        let session = batch.session;
        let reference = &self.reference;
        if let Some(table) = self.find().await? {
            return Ok(table);
        }
        let transform = |text: &String| {
            if columns.fields.iter().any(|it| it.name.eq_ignore_ascii_case(text)) {
                Ok(Transform::identity(vec![text.clone()]))
            } else {
                Transform::of_expression(&sql::expression(text)?)
            }
        };
        let statement = CreateTable {
            schema: Some(nullable_schema(columns)),
            transforms: self.partition_by.iter().map(transform).collect::<Result<_, _>>()?,
            properties: upkeep::table_properties().collect(),
            ..CreateTable::new(vec![reference.clone()], SaveMode::Ignore)
        };
        let request = SinkWrite {
            format: "iceberg".to_owned(),
            options: Options::new([(location::PATH.key, reference)]),
            mode: SaveMode::Ignore,
            partition_by: Vec::new(),
            table: TableWrite::default(),
        };
        create::create(session, &statement, None, &request).await?;
        reference::open(session.conf(), reference).await
    }
}

impl MirrorTable for IcebergMirror {
    fn columns(&self) -> Pending<'_, StructType> {
        Box::pin(async move {
            let stored = self.find().await?.map(|table| columns::stored(&table.metadata)).transpose()?;
            Ok(columns::with_reserved(stored.unwrap_or_default()))
        })
    }

    fn id(&self) -> Pending<'_, Option<String>> {
        let uuid = self.table.as_ref().map(|table| table.metadata.table_uuid.clone());
        Box::pin(std::future::ready(Ok(uuid)))
    }

    fn require(&mut self, expected: ExpectedTable) {
        self.expected = Some(expected);
    }

    fn prepare_batch<'a>(&'a mut self, _query_id: &'a str, _batch: i64) -> Pending<'a, ()> {
        Box::pin(async move {
            if self.table.as_ref().is_some_and(Table::is_remote) {
                self.refreshed = self.find().await?;
            }
            Ok(())
        })
    }

    fn begin<'a>(&'a mut self, batch: &'a Batch<'a>, columns: &'a StructType) -> Pending<'a, bool> {
        Box::pin(async move {
            let latest = match self.refreshed.take() {
                Some(table) => table,
                None => self.latest(batch, columns).await?,
            };
            let table = self.table.insert(latest);
            super::note_sink(batch.session, table).await?;
            if is_written(batch, table).await? {
                return Ok(false);
            }
            if self.upserts {
                let starts_over = batch.session.statement().writes().is_some_and(|writes| writes.starts_over());
                if (batch.id == 0 || starts_over) && table.metadata.snapshots.is_empty() {
                    *table = DeletedTable::start(table.clone()).await?;
                }
                self.deleted = Some(DeletedTable::of(table));
            }
            self.reruns = 0;
            Ok(true)
        })
    }

    fn fit<'a>(&'a mut self, batch: &'a Batch<'a>, columns: &'a StructType) -> Pending<'a, StructType> {
        Box::pin(async move {
            self.attempted = self.table.clone();
            let fitted = columns::fit(batch.session, self.table()?.clone(), columns, self.growth).await?;
            let table = self.table.insert(fitted);
            types::to_spark(table.metadata.schema())
        })
    }

    fn append<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let table = self.table()?;
            let converted = write::completed(batch.session, &table.metadata, batch.rows)?;
            let (table, rows) = write_batch(batch, table, converted, &Removal::Nothing, &self.options).await?;
            self.table = Some(table);
            Ok(Some(rows.cast_signed()))
        })
    }

    fn merge<'a>(
        &'a mut self,
        batch: &'a Batch<'a>,
        statement: &'a MergeIntoTable,
        source: Resolved,
    ) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let table = self.table()?;
            let target = merge_target(&table.name());
            let (table, rows) = dml::merge_rows(batch.session, table, &target, statement, source, epoch(batch)).await?;
            self.table = Some(table);
            Ok(Some(rows.cast_signed()))
        })
    }

    fn rows<'a>(&'a self, session: &'a dyn ConnectorSession) -> Pending<'a, Resolved> {
        Box::pin(async move { all_rows(session, self.table()?).await })
    }

    fn deleted_keys<'a>(&'a self, session: &'a dyn ConnectorSession) -> Pending<'a, Option<Resolved>> {
        Box::pin(async move { self.deleted.as_ref().ok_or_else(not_begun)?.rows(session).await })
    }

    fn add_deleted_keys<'a>(&'a mut self, session: &'a dyn ConnectorSession, keys: &'a Resolved) -> Pending<'a, ()> {
        Box::pin(async move { self.deleted.as_mut().ok_or_else(not_begun)?.append(session, keys).await })
    }

    fn has_batch<'a>(&'a self, query_id: &'a str, batch: i64) -> Pending<'a, bool> {
        Box::pin(super::has_batch(self.table.as_ref(), query_id, batch))
    }

    fn has_output<'a>(&'a self, query_id: &'a str) -> Pending<'a, bool> {
        let has_output = |table: &Table| self.upserts || has_written(&table.metadata, query_id);
        Box::pin(std::future::ready(Ok(self.table.as_ref().is_some_and(has_output))))
    }

    fn recover(&mut self, error: SparkError) -> Pending<'_, ()> {
        Box::pin(async move {
            let attempted = self.attempted.take().ok_or_else(not_begun)?;
            self.table = Some(dml::version_for_rerun(&attempted, error, self.reruns).await?);
            self.reruns += 1;
            Ok(())
        })
    }

    fn due_maintenance(&mut self, session: &dyn ConnectorSession) -> Option<Maintenance> {
        let table = self.table.clone().filter(|table| self.upkeep.count_batch(table));
        let keys = self.deleted.take().and_then(|deleted| deleted.changed);
        let keys = keys.filter(|keys| self.deleted_upkeep.count_batch(keys));
        if table.is_none() && keys.is_none() {
            return None;
        }
        let session = session.with_own_reads();
        // An upsert would replace the files that are being merged.
        let only_appends = !self.upserts;
        Some(Box::new(move |mut lock| {
            Box::pin(async move {
                for table in table.into_iter().chain(keys) {
                    upkeep::run(&*session, &table, only_appends.then_some(&mut lock)).await;
                }
            })
        }))
    }
}

async fn all_rows(session: &dyn ConnectorSession, table: &Table) -> Result<Resolved, SparkError> {
    session.table(scan::open(session, table, &Options::default()).await?, &[])
}
