//! Scans a version of a table, or some of its files.

mod files;
mod skipping;

use std::any::Any;
use std::collections::HashSet;
use std::sync::Arc;

use andiron_connectors::connector::{ConnectorSession, FileProperty};
use andiron_connectors::formats::files::IgnoredFiles;
use andiron_connectors::formats::files::parquet::adapter::ByName;
use andiron_execution::cluster::is_for_workers;
use andiron_execution::table_scan::{Planned, table_scan};
use andiron_functions::scalar::cast::CastRules;
use andiron_functions::scalar::table::pair_of;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_store::Remote;
use andiron_values::datetime::{Zone, parse_timestamp_ntz};
use andiron_values::settings::IGNORE_MISSING_FILES;
use andiron_values::{Options, SparkError, types};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::{Session as PlanSession, TableProvider};
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::common::{Column, Result as DataFusionResult, internal_datafusion_err};
use datafusion::datasource::physical_plan::FileScanConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::datasource::{TableType, ViewTable, provider_as_source};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::{Cast, Expr, LogicalPlan, LogicalPlanBuilder, TableProviderFilterPushDown};
use datafusion::physical_plan::ExecutionPlan;
use deltalake::kernel::{Add, LogicalFileView};
use object_store::memory::InMemory;

pub(super) use self::files::{FileRows, FileScan, Reader};
use super::active_files::{all_files, raw_paths};
use super::commit::TableState;
use super::data_file::DataFile;
use super::failed;
use super::log::Table;
use super::mapping::physical_name;
use super::partition_values::is_utc;
use super::reads::{self, Predicate};

/// The optional column with the URL of each row's file.
pub(super) const FILE_COLUMN: &str = "__andiron_file";

#[derive(Debug, Default)]
pub(super) struct Scan {
    /// Restricts the scan to these files.
    pub(super) only: Option<Vec<Add>>,
    /// Appends [`FILE_COLUMN`].
    pub(super) with_file: bool,
}

impl Scan {
    pub(super) fn of(files: &[LogicalFileView]) -> Self {
        Self { only: Some(files.iter().map(selected).collect()), with_file: false }
    }
}

/// A file for deltalake's file selection, which uses only the path.
pub(super) fn selected(file: &LogicalFileView) -> Add {
    Add { path: file.path().into_owned(), ..Add::default() }
}

#[derive(Debug, Clone, Copy)]
struct Mode {
    /// A transaction of the same statement depends on what is scanned.
    is_tracked: bool,
    ignored: IgnoredFiles,
}

/// The rows of a version, for a transaction that records its reads itself.
pub(super) async fn table(
    session: &dyn ConnectorSession,
    table: &Table,
    scan: Scan,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    // The rows of a corrupt file would be lost for good when it is rewritten.
    let ignored = IgnoredFiles { missing: session.conf().value(IGNORE_MISSING_FILES), corrupt: false };
    rows(session, table, scan, Mode { is_tracked: false, ignored }).await
}

/// The rows of a version for a user's query: of the newest one, or of one that time travel has selected.
pub(super) async fn for_query(
    session: &dyn ConnectorSession,
    table: &Table,
    is_newest: bool,
    options: &Options,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    if is_newest {
        reads::record_resolved(table);
    }
    let mode = Mode { is_tracked: is_newest, ignored: IgnoredFiles::parse(session.conf(), options)? };
    rows(session, table, Scan::default(), mode).await
}

async fn rows(
    session: &dyn ConnectorSession,
    table: &Table,
    scan: Scan,
    mode: Mode,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    let zone = Zone::of_session(&session.conf().time_zone_name())?;
    let state = TableState::of(table)?;
    super::features::check_readable(table.table_url().as_str(), &state.protocol)?;
    super::mapping::check_readable(&state.configuration())?;

    let instants = if zone.is_utc() { Vec::new() } else { partition_instants(&state)? };
    if instants.is_empty() {
        return provider(table, scan.only, scan.with_file, mode).await;
    }

    let state = table.snapshot().map_err(failed)?;
    let is_wanted = |file: &LogicalFileView| match &scan.only {
        Some(only) => only.iter().any(|wanted| wanted.path == file.path()),
        None => true,
    };
    let (local, utc): (Vec<_>, Vec<_>) = state.log_data().iter().filter(is_wanted).partition(|file| {
        let values = file.partition_values_map();
        let is_local =
            |name: &String| values.get(name).and_then(Option::as_deref).and_then(parse_timestamp_ntz).is_some();
        !is_utc(&file.path()) && instants.iter().any(|(_, stored)| is_local(stored))
    });
    if local.is_empty() {
        return provider(table, scan.only, scan.with_file, mode).await;
    }

    let names: Vec<&str> = instants.iter().map(|(name, _)| name.as_str()).collect();
    let local = provider(table, Some(local.iter().map(selected).collect()), scan.with_file, mode).await?;
    let mut plan = in_zone(local, &names, zone)?;
    if !utc.is_empty() {
        let utc = provider(table, Some(utc.iter().map(selected).collect()), scan.with_file, mode).await?;
        plan = LogicalPlanBuilder::from(plan).union(in_zone(utc, &[], zone)?)?.build()?;
    }
    Ok(Arc::new(ViewTable::new(plan, None)))
}

async fn provider(
    table: &Table,
    only: Option<Vec<Add>>,
    with_file: bool,
    mode: Mode,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    let mut builder = table.table_provider();
    if let Some(only) = only.clone() {
        builder = builder.with_adds(only);
    }
    if with_file {
        builder = builder.with_file_column(FILE_COLUMN);
    }
    Ok(Arc::new(Filtered { rows: Arc::new(builder.build().await?), table: table.clone(), only, mode }))
}

/// Wraps deltalake's table so that filters are evaluated again over its rows. deltalake reports filters on partition
/// columns as exact, but ignores those that it cannot use.
#[derive(Debug)]
struct Filtered {
    rows: Arc<dyn TableProvider>,
    table: Table,
    only: Option<Vec<Add>>,
    mode: Mode,
}

/// Reuses a table that an earlier statement opened as the newest version. Returns false if it must be opened again.
pub(super) fn reuse(table: &dyn TableProvider) -> bool {
    let delta = (table as &dyn Any).downcast_ref::<Filtered>();
    delta.inspect(|delta| reads::record_resolved(&delta.table)).is_some()
}

/// The schema in the log, which has the lengths and collations of strings; none if it is not a Delta table.
pub(super) fn stored_schema(table: &dyn TableProvider) -> Option<andiron_plan::spec::StructType> {
    let snapshot = (table as &dyn Any).downcast_ref::<Filtered>()?.table.snapshot().ok()?;
    Some(andiron_plan::types::schema_from_json(snapshot.metadata().schema_string()).ok()?.without_udts())
}

/// The URLs of the files of the table's version; none if it is not a Delta table.
pub(super) fn input_files(table: &dyn TableProvider) -> Option<Vec<String>> {
    let table = &(table as &dyn Any).downcast_ref::<Filtered>()?.table;
    let url = |file: LogicalFileView| {
        let (path, mut url) = (file.path(), table.table_url().clone());
        if path.contains(":/") {
            return Some(path.into_owned());
        }
        url.path_segments_mut().ok()?.pop_if_empty().extend(path.split('/'));
        Some(url.into())
    };
    table.snapshot().ok()?.log_data().iter().map(url).collect()
}

/// The same rows with the URL of their file in the last column; none if the table is not a Delta table.
pub(super) async fn with_file_property(
    table: &dyn TableProvider,
    property: FileProperty,
) -> Result<Option<Arc<dyn TableProvider>>, SparkError> {
    let table = table as &dyn Any;
    match (table.downcast_ref::<Filtered>(), table.downcast_ref::<FileScan>()) {
        (Some(delta), _) if property == FileProperty::Name => {
            provider(&delta.table, delta.only.clone(), true, delta.mode).await.map(Some)
        }
        (_, Some(feed)) if property == FileProperty::Name => {
            let file = Arc::new(Field::new(FILE_COLUMN, DataType::Utf8View, true));
            let schema = Arc::new(Schema::new(Vec::from_iter(feed.schema.fields().iter().cloned().chain([file]))));
            Ok(Some(Arc::new(FileScan { schema, file_column: Some(FILE_COLUMN.to_owned()), ..feed.clone() })))
        }
        // A table whose files are split by time zone is a view.
        (None, None) if !table.is::<ViewTable>() => Ok(None),
        _ => Err(unsupported_property(property)),
    }
}

pub(super) fn unsupported_property(property: FileProperty) -> SparkError {
    SparkError::unsupported(format!("the function {} over this Delta table", property.function()))
}

impl TableProvider for Filtered {
    fn schema(&self) -> SchemaRef {
        self.rows.schema()
    }

    fn table_type(&self) -> TableType {
        self.rows.table_type()
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DataFusionResult<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    table_scan!(planned);
}

impl Filtered {
    fn planned<'a>(
        &'a self,
        state: &'a dyn PlanSession,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        if self.mode.is_tracked {
            // Where files are split by time zone, the filters do not hold for the whole table.
            let filters = if self.only.is_some() { Vec::new() } else { filters.to_vec() };
            reads::record_scan(&self.table, Predicate::Filters { schema: self.schema(), filters });
        }

        let limit = limit.filter(|_| filters.is_empty());
        Box::pin(async move {
            let own = self.table.log.remote().map(|root| with_own_registry(state, root)).transpose()?;
            let own = own.as_ref().map_or(state, |own| own);
            // deltalake's operator cannot be sent to workers, and skips no file.
            if (self.ignores_files() || is_for_workers(state.config()))
                && let Some(files) = self.file_scan(own, filters).await.map_err(SparkError::into_datafusion)?
            {
                return files.planned(state, projection, filters, limit).await;
            }
            let plan = self.rows.scan(own, projection, filters, limit).await?;
            if self.has_struct_in_map() { with_fields_by_name(plan) } else { Ok(plan) }
        })
    }

    /// The same rows by our own scan; none if deltalake must read them.
    async fn file_scan(&self, state: &dyn PlanSession, filters: &[Expr]) -> Result<Option<FileScan>, SparkError> {
        let (mut files, raw) = (all_files(&self.table)?, raw_paths(&self.table)?);
        if let Some(only) = &self.only {
            let only: HashSet<&str> = only.iter().map(|file| &*file.path).collect();
            files.retain(|file| only.contains(&*file.path()));
        }
        let files = files.iter().map(|file| DataFile::of_view(file, &raw)).collect::<Result<Vec<_>, _>>()?;
        let selected = skipping::select(&*self.rows, self.table.table_url(), &files, state, filters).await;
        // The selection fails for a missing file's deletion vector that is gone too.
        let files = if self.ignores_files() { selected.ok().flatten().or(Some(files)) } else { selected? };

        // A view above the scan applies the session's zone.
        let reader = Reader::new(&self.table, Zone::UTC, self.mode.ignored)?;
        let (schema, file_column) = (self.schema(), Some(FILE_COLUMN.to_owned()));
        Ok(files.map(|files| FileScan {
            reader,
            files: files.into_iter().map(Into::into).collect(),
            schema,
            file_column,
        }))
    }

    fn ignores_files(&self) -> bool {
        self.mode.ignored != IgnoredFiles::default()
    }

    fn has_struct_in_map(&self) -> bool {
        self.schema().fields().iter().any(|field| has_struct_in_map(field.data_type(), false))
    }
}

/// The state for planning the scan of a table on an object store. It has an empty registry of stores, to which
/// deltalake adds the table's client, and the scan keeps that client. The session's registry has one store for a host,
/// whatever the credentials, the endpoint or Azure's container, and its cache of Parquet footers ignores even the host.
fn with_own_registry(state: &dyn PlanSession, root: &Remote) -> DataFusionResult<SessionState> {
    // DataFusion looks up a store when it runs the scan, but does not use it.
    state.runtime_env().register_object_store(&root.url(), Arc::new(InMemory::new()));

    let state = state.as_any().downcast_ref::<SessionState>();
    let state = state.ok_or_else(|| internal_datafusion_err!("a Delta scan is planned without a session state"))?;
    let runtime =
        RuntimeEnvBuilder::new().with_memory_pool(Arc::clone(&state.runtime_env().memory_pool)).build_arc()?;
    Ok(SessionStateBuilder::new_from_existing(state.clone()).with_runtime_env(runtime).build())
}

fn has_struct_in_map(data_type: &DataType, is_in_map: bool) -> bool {
    match data_type {
        DataType::Struct(fields) => is_in_map || fields.iter().any(|field| has_struct_in_map(field.data_type(), false)),
        DataType::List(element) => has_struct_in_map(element.data_type(), is_in_map),
        DataType::Map(..) => {
            let (key, value) = pair_of(data_type);
            has_struct_in_map(&key, true) || has_struct_in_map(&value, true)
        }
        _ => false,
    }
}

/// Makes a scan match the fields of structs within maps by name. deltalake matches them by position, which fails for
/// files that were written before a field was added.
fn with_fields_by_name(plan: Arc<dyn ExecutionPlan>) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
    let replaced = plan.transform_up(|step| {
        let source = step.downcast_ref::<DataSourceExec>().map(DataSourceExec::data_source);
        let Some(mut files) = source.and_then(|source| source.downcast_ref::<FileScanConfig>()).cloned() else {
            return Ok(Transformed::no(step));
        };
        files.expr_adapter_factory = Some(Arc::new(ByName::ignoring_case()));
        Ok(Transformed::yes(DataSourceExec::from_data_source(files) as Arc<dyn ExecutionPlan>))
    });
    Ok(replaced?.data)
}

/// The logical and physical names of the partition columns of type TIMESTAMP.
fn partition_instants(state: &TableState) -> Result<Vec<(String, String)>, SparkError> {
    let partition_by = state.partition_by();
    if partition_by.is_empty() {
        return Ok(Vec::new());
    }
    let schema: StructType = state.schema()?;
    let is_instant = |name: &String| {
        let field = super::schema::field(&schema, name).filter(|field| field.data_type == SparkType::Timestamp)?;
        Some((field.name.clone(), physical_name(field).to_owned()))
    };
    Ok(partition_by.iter().filter_map(is_instant).collect())
}

/// Reinterprets the named columns, which were read as UTC, as wall-clock times in `zone`.
fn in_zone(provider: Arc<dyn TableProvider>, names: &[&str], zone: Zone) -> Result<LogicalPlan, SparkError> {
    let schema = provider.schema();
    let scan = LogicalPlanBuilder::scan("t", provider_as_source(provider), None)?;
    let instant = types::to_arrow(&SparkType::Timestamp)?;
    let columns = schema.fields().iter().map(|field| {
        let column = Expr::Column(Column::new(Some("t"), field.name()));
        if !names.contains(&field.name().as_str()) {
            return column.alias(field.name());
        }
        let utc = Expr::Cast(Cast::new(Box::new(column), instant.clone()));
        let wall_clock = DataType::Timestamp(arrow::datatypes::TimeUnit::Microsecond, None);
        let local = Expr::Cast(Cast::new(Box::new(utc), wall_clock));
        let kernel = ScalarKernel::Cast(instant.clone(), CastRules { ansi: false, zone });
        SparkFunction::call("cast", kernel, instant.clone(), vec![local]).alias(field.name())
    });
    Ok(scan.project(columns.collect::<Vec<_>>())?.build()?)
}
