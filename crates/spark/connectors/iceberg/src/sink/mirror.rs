//! The sink of a mirror, for the options `schemaEvolution` and `latestPerKey`. It creates its table, changes the columns
//! to fit each batch, and maintains the table. Other writers may maintain and alter it at any time.

mod columns;
mod deleted;
mod upkeep;

use andiron_connector_api::connector::{
    Batch, ConnectorSession, Endpoint, MicroBatchSink, OutputMode, Pending, SinkWrite, StreamWrite, TableWrite,
};
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::{Removal, last_epoch};
use andiron_plan::spec::{CreateTable, SaveMode, StructType, Transform};
use andiron_plan::sql;
use andiron_planner::Resolved;
use andiron_tables::changes::Upserts;
use andiron_tables::mirror::upserts::{self, Changes, DeletedKeys as _};
use andiron_tables::widening::Growth;
use andiron_values::conf::Conf;
use andiron_values::types::nullable_schema;
use andiron_values::{Options, SparkError};

use self::deleted::DeletedTable;
use self::upkeep::Upkeep;
use super::{Written, epoch, is_written, write_batch};
use crate::files::settings::Settings;
use crate::{create, dml, reference, scan, types, write};

const EVOLUTION: &str = "schemaEvolution";

pub(super) fn is_mirror(options: &Options) -> Result<bool, SparkError> {
    Ok(options.bool(EVOLUTION)? == Some(true) || options.bool(upserts::OPTION)? == Some(true))
}

pub(super) struct MirrorSink {
    conf: Conf,
    reference: String,
    endpoint: Endpoint,
    options: Options,
    partition_by: Vec<String>,
    /// None without `mergeSchema`.
    growth: Option<Growth>,
    upserts: bool,
    /// The latest version that the sink has seen. None until the table exists.
    table: Option<Table>,
    /// Of the table, and of that of its deleted keys.
    upkeep: [Upkeep; 2],
}

impl MirrorSink {
    pub(super) async fn open(
        session: &dyn ConnectorSession,
        reference: String,
        request: StreamWrite<'_>,
    ) -> Result<Self, SparkError> {
        let StreamWrite { options, partition_by, mode, rows, .. } = request;
        if mode != OutputMode::Append {
            let what = format!("the options `{EVOLUTION}` and `{}` for Iceberg in {mode} mode", upserts::OPTION);
            return Err(SparkError::unsupported(what));
        }
        let upserts = options.bool(upserts::OPTION)?.unwrap_or(false);
        if upserts {
            upserts::check(rows, true)?;
        }
        let growth = if options.bool(EVOLUTION)? == Some(true) { Growth::FieldsAndNumbers } else { Growth::Fields };
        let growth = write::merges_schema(session.conf(), &options).then_some(growth);

        let table = reference::find(session.conf(), &reference).await?;
        if let Some(table) = &table {
            Settings { options: &options, conf: session.conf(), metadata: &table.metadata }.check()?;
        }
        let endpoint = match &table {
            Some(table) => reference::endpoint_of(table),
            None => reference::future_endpoint(session.conf(), &reference)?,
        };
        Ok(Self {
            conf: session.conf().clone(),
            reference,
            endpoint,
            options,
            partition_by,
            growth,
            upserts,
            table,
            upkeep: Default::default(),
        })
    }

    async fn find(&self) -> Result<Option<Table>, SparkError> {
        match &self.table {
            Some(table) => table.refresh().await.map(Some),
            None => reference::find(&self.conf, &self.reference).await,
        }
    }

    /// The latest version. The first batch creates the table.
    async fn latest(&self, batch: &Batch<'_>, columns: &StructType) -> Result<Table, SparkError> {
        let session = batch.session;
        let reference = &self.reference;
        if let Some(table) = self.find().await? {
            return Ok(table);
        }
        if batch.id > 0 {
            return Err(SparkError::illegal_argument(format!(
                "The table {reference} is gone, and the query has written to it before. Delete the checkpoint to start over."
            )));
        }
        let transform = |text: &String| match columns.fields.iter().any(|it| it.name.eq_ignore_ascii_case(text)) {
            true => Ok(Transform::identity(vec![text.clone()])),
            false => Transform::of_expression(&sql::expression(text)?),
        };
        let statement = CreateTable {
            schema: Some(nullable_schema(columns)),
            transforms: self.partition_by.iter().map(transform).collect::<Result<_, _>>()?,
            properties: upkeep::table_properties().collect(),
            ..CreateTable::new(vec![reference.clone()], SaveMode::Ignore)
        };
        let request = SinkWrite {
            format: "iceberg".to_owned(),
            options: Options::new([("path", reference)]),
            mode: SaveMode::Ignore,
            partition_by: Vec::new(),
            table: TableWrite::default(),
        };
        create::create(session, &statement, None, &request).await?;
        reference::open(session.conf(), reference).await
    }

    async fn write(&mut self, batch: &Batch<'_>) -> Result<Option<i64>, SparkError> {
        let session = batch.session;
        let columns =
            if self.upserts { upserts::stored_columns(batch.rows)? } else { batch.rows.schema()? }.without_udts();
        let table = self.latest(batch, &columns).await?;
        self.table = Some(table.clone());
        if is_written(batch, &table) {
            return Ok(None);
        }

        let deleted = self.upserts.then(|| DeletedTable::of(&table)).transpose()?;
        if let Some(deleted) = deleted.as_ref().filter(|_| batch.id == 0 && table.metadata.snapshots.is_empty()) {
            deleted.clear().await?;
        }
        let changes = match deleted.as_ref().filter(|_| !upserts::is_captured(batch.rows)) {
            Some(deleted) => Some(Changes::of(batch, deleted).await?),
            None => None,
        };
        let sink = &*self;
        let columns = &columns;
        let deleted = deleted.as_ref();
        let changes = changes.as_ref();
        let attempt = |table| -> Pending<'_, _> {
            Box::pin(async move {
                let table = columns::fit(session, table, columns, sink.growth).await?;
                match (changes, deleted) {
                    (Some(changes), _) => upsert(batch, &table, changes).await,
                    (None, Some(deleted)) => write_captured(batch, table, deleted).await,
                    (None, None) => append(batch, &table, &sink.options).await,
                }
            })
        };
        let (table, rows) = dml::with_reruns(table, &attempt).await?;

        let [of_table, of_deleted] = &mut self.upkeep;
        of_table.after_batch(session, &table).await;
        if let Some(table) = deleted.and_then(DeletedTable::changed) {
            of_deleted.after_batch(session, &table).await;
        }
        self.table = Some(table);
        Ok(Some(rows.cast_signed()))
    }
}

impl MicroBatchSink for MirrorSink {
    fn description(&self) -> String {
        format!("IcebergSink[{}]", self.reference)
    }

    fn endpoint(&self) -> Endpoint {
        self.endpoint.clone()
    }

    fn has_output<'a>(&'a self, query_id: &'a str) -> Pending<'a, bool> {
        // Changes that leave all rows as they are make no commit.
        let has_output = |table: &Table| self.upserts || last_epoch(&table.metadata, query_id).is_some();
        Box::pin(std::future::ready(Ok(self.table.as_ref().is_some_and(has_output))))
    }

    fn stored_schema(&self) -> Pending<'_, StructType> {
        Box::pin(async move {
            let stored = self.find().await?.map(|table| columns::stored(&table.metadata)).transpose()?;
            Ok(columns::with_reserved(stored.unwrap_or_default()))
        })
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(self.write(batch))
    }
}

async fn append(batch: &Batch<'_>, table: &Table, options: &Options) -> Result<Written, SparkError> {
    let converted = write::completed(batch.session, &table.metadata, batch.rows)?;
    write_batch(batch, table, converted, &Removal::Nothing, options).await
}

async fn upsert(batch: &Batch<'_>, table: &Table, changes: &Changes) -> Result<Written, SparkError> {
    let (statement, rows) = changes.merge(batch.session, &types::to_spark(table.metadata.schema())?).await?;
    dml::merge_rows(batch.session, table, &upserts::target(&table.name()), &statement, rows, epoch(batch)).await
}

/// Applies the changes of a database table.
async fn write_captured(batch: &Batch<'_>, table: Table, deleted: &DeletedTable) -> Result<Written, SparkError> {
    let session = batch.session;
    let planned = Upserts::of(batch, all_rows(session, &table).await?, deleted.rows(session).await?);
    let Some(planned) = Box::pin(planned).await? else { return Ok((table, 0)) };
    if let Some(rows) = &planned.deleted {
        deleted.append(session, rows).await?;
    }
    let target = upserts::target(&table.name());
    dml::merge_rows(session, &table, &target, &planned.statement, planned.rows.clone(), epoch(batch)).await
}

async fn all_rows(session: &dyn ConnectorSession, table: &Table) -> Result<Resolved, SparkError> {
    session.table(scan::open(session, table, &Options::default()).await?, &[])
}
