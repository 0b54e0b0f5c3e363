//! Tables in plans that outlive a statement: those of temporary views and streaming queries. Such a plan keeps the
//! columns that it was resolved with and, like Spark's, reads the rows that its tables have when it runs.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use andiron_connector_api::connector::{
    Capability, Connector, ConnectorSession, Connectors, CountedTable, FileProperty, Pending, SourceRead, TableFormat,
};
use andiron_connector_api::folders::PARTITION_LOCATIONS;
use andiron_operators::table_scan::{Planned, table_scan};
use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_plan::types::simple_string;
use andiron_planner::Resolved;
use andiron_planner::cached::unmarked;
use andiron_planner::resolved::StreamingTable;
use andiron_store::Location;
use andiron_store::StoreSettings;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::conf::Settings;
use andiron_values::{SparkError, types};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session as PlanSession, TableProvider};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result as DataFusionResult};
use datafusion::datasource::{TableType, provider_as_source, source_as_provider};
use datafusion::logical_expr::{
    Expr, LogicalPlan, Projection, TableProviderFilterPushDown, TableScan, TableScanBuilder, cast,
};
use parking_lot::Mutex;

use crate::metastore::tables::TableEntry;

/// The key of a field's metadata under which Delta's column mapping has its name in the files.
const PHYSICAL_NAME: &str = "delta.columnMapping.physicalName";

/// A session in which reads are opened again.
pub trait BindingSession: ConnectorSession {
    /// The same session with the settings of an earlier read.
    fn for_read(&self, settings: &Settings) -> Box<dyn ConnectorSession>;
}

/// A batch read that can be opened again.
#[derive(Debug, Clone)]
struct Binding {
    connector: &'static dyn Connector,
    read: SourceRead,
    /// The table, if it was read by its name.
    entry: Option<TableEntry>,
    /// The settings at the time of the read.
    settings: Settings,
    stores: StoreSettings,
    /// Columns that were appended for `input_file_name` and similar functions.
    properties: Vec<(FileProperty, String)>,
}

/// The table provider from the last time that a read was opened.
#[derive(Debug, Clone)]
struct Opened {
    table: Arc<dyn TableProvider>,
    /// The value of [`Binding::state`] just before the read was opened.
    state: Option<u64>,
}

/// The leaf of a stored plan. [`current`] replaces it before the plan runs.
#[derive(Debug)]
pub struct BoundTable {
    binding: Binding,
    schema: SchemaRef,
    opened: Mutex<Opened>,
}

impl Binding {
    /// The table format, if the connector has one and the read is of the latest version.
    fn latest_format(&self) -> Option<&dyn TableFormat> {
        self.connector.table_format().filter(|format| format.reads_latest(&self.read))
    }

    /// A fingerprint that changes when the read must be opened again. `None` if it must be opened every time.
    fn state(&self, session: &dyn BindingSession) -> Option<u64> {
        if self.connector.has(Capability::ListsFiles) && self.entry.is_none() {
            // Spark lists the files of a path once.
            return Some(0);
        }
        if self.connector.has(Capability::Database) {
            // Each scan asks the database for its rows.
            return Some(0);
        }
        let path = Location::for_node(&self.read.all_paths().pop()?, session.conf());
        let fingerprint = self.connector.table_format()?.fingerprint(&path)?;

        // An opened table belongs to the DataFusion context of its session.
        let mut hasher = DefaultHasher::new();
        (fingerprint, session.context().session_id()).hash(&mut hasher);
        Some(hasher.finish())
    }

    async fn open(&self, session: &dyn BindingSession) -> Result<Opened, SparkError> {
        let state = self.state(session);
        let read_session = session.for_read(&self.settings);
        self.stores.restore_if_moved(read_session.conf());
        let mut table = self.connector.table(&*read_session, &self.read).await?;
        for (property, name) in &self.properties {
            table = self.connector.with_file_property(&*table, *property, name).await?.unwrap_or(table);
        }
        Ok(Opened { table, state })
    }
}

impl BoundTable {
    /// Opens a read for a plan that is stored.
    pub async fn open(
        session: &dyn BindingSession,
        connector: &'static dyn Connector,
        read: SourceRead,
        entry: Option<TableEntry>,
    ) -> Result<Arc<dyn TableProvider>, SparkError> {
        let mut binding = Binding {
            connector,
            read,
            entry,
            settings: session.conf().settings(),
            stores: StoreSettings::of(session.conf()),
            properties: Vec::new(),
        };
        let opened = binding.open(session).await?;
        if connector.has(Capability::ListsFiles) {
            // The columns of files are inferred once.
            binding.read.schema = Some(types::struct_from_arrow(opened.table.schema().fields())?);
        }
        Ok(Self::leaf(binding, opened))
    }

    fn leaf(binding: Binding, opened: Opened) -> Arc<dyn TableProvider> {
        Arc::new(Self { binding, schema: opened.table.schema(), opened: Mutex::new(opened) })
    }

    fn of(plan: &LogicalPlan) -> Option<Arc<Self>> {
        let LogicalPlan::TableScan(scan) = plan else { return None };
        let table: Arc<dyn Any + Send + Sync> = source_as_provider(&scan.source).ok()?;
        table.downcast().ok()
    }

    /// Appends a file property as the last column. `None` if the table has no files.
    fn with_property<'a>(
        &'a self,
        property: FileProperty,
        name: &'a str,
    ) -> Pending<'a, Option<Arc<dyn TableProvider>>> {
        let Opened { table, state } = self.opened.lock().clone();
        Box::pin(async move {
            let Some(table) = self.binding.connector.with_file_property(&*table, property, name).await? else {
                return Ok(None);
            };
            let mut binding = self.binding.clone();
            binding.properties.push((property, name.to_owned()));
            Ok(Some(Self::leaf(binding, Opened { table, state })))
        })
    }

    /// Opens the table again if it has changed. Fails if its new schema cannot be read as the old one.
    async fn latest(&self, session: &dyn BindingSession) -> Result<Opened, SparkError> {
        let cached = self.opened.lock().clone();
        let is_unchanged = cached.state.is_some() && cached.state == self.binding.state(session);
        if is_unchanged && self.binding.latest_format().is_none_or(|format| format.reuse(session, &*cached.table)) {
            return Ok(cached);
        }

        let columns = |schema: &SchemaRef| types::struct_from_arrow(schema.fields());
        let format = self.binding.connector.table_format();
        let opened = match self.binding.open(session).await {
            Err(error) if format.is_some_and(|format| format.is_missing(&error)) => {
                return Err(schema_changed(&format!("The table is gone: {}", error.message())));
            }
            opened => opened?,
        };
        if opened.table.schema() != self.schema
            && let Some(change) = incompatibility(&columns(&self.schema)?, &columns(&opened.table.schema())?)
        {
            if format.is_some_and(|format| format.catalogs().is_some()) {
                let message = format!("The table's schema has changed since the view or query was made. {change}");
                return Err(SparkError::analysis("INCOMPATIBLE_VIEW_SCHEMA_CHANGE", "51024", message));
            }
            return Err(schema_changed(&change));
        }
        let declared = |opened: &Opened| self.binding.connector.stored_schema(&*opened.table);
        if format.is_some()
            && let (Some(mut before), Some(latest)) = (declared(&cached), declared(&opened))
        {
            before
                .fields
                .retain(|field| self.schema.fields().iter().any(|read| read.name().eq_ignore_ascii_case(&field.name)));
            if let Some(name) = replaced_field(&before, &latest) {
                return Err(schema_changed(&format!(
                    "Field {name} was dropped or renamed, and another field has its name."
                )));
            }
        }

        *self.opened.lock() = opened.clone();
        Ok(opened)
    }

    fn planned<'a>(
        &'a self,
        state: &'a dyn PlanSession,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        let table = Arc::clone(&self.opened.lock().table);
        Box::pin(async move { table.scan(state, projection, filters, limit).await })
    }
}

/// Some relations, such as a pivot, run their input while they are resolved.
impl TableProvider for BoundTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DataFusionResult<Vec<TableProviderFilterPushDown>> {
        self.opened.lock().table.supports_filters_pushdown(filters)
    }

    table_scan!(planned);
}

/// The connector's own table, which a stored plan has wrapped.
pub fn opened(table: &Arc<dyn TableProvider>) -> Arc<dyn TableProvider> {
    match (&**table as &dyn Any).downcast_ref::<BoundTable>() {
        Some(bound) => Arc::clone(&bound.opened.lock().table),
        None => Arc::clone(table),
    }
}

/// The sorted URIs of the files that a plan reads.
pub fn input_files(connectors: Connectors, plan: &LogicalPlan) -> Result<Vec<String>, SparkError> {
    let mut files = BTreeSet::new();
    plan.apply(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let table = opened(&source_as_provider(&scan.source)?);
            files.extend(connectors.iter().flat_map(|connector| connector.input_files(&*table)));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(Vec::from_iter(files))
}

/// Appends a file property as the last column, under a `name` that no column has yet. `None` if the table has no files.
pub async fn with_file_property(
    connectors: Connectors,
    table: &dyn TableProvider,
    property: FileProperty,
    name: &str,
) -> Result<Option<Arc<dyn TableProvider>>, SparkError> {
    let bound = (table as &dyn Any).downcast_ref::<BoundTable>();
    if let Some(bound) = bound {
        return bound.with_property(property, name).await;
    }
    if let Some(StreamingTable { source }) = (table as &dyn Any).downcast_ref() {
        let has_files = connectors.get(&source.read.format, Capability::Directory).is_ok()
            && !matches!(property, FileProperty::Column(_));
        return Ok(
            has_files.then(|| Arc::new(StreamingTable { source: source.with_property(property, name).into() }) as _)
        );
    }
    // The rows of a micro-batch, in `foreachBatch`.
    let counted = (table as &dyn Any).downcast_ref::<CountedTable>();
    let table = counted.map_or(table, |counted| &*counted.table);
    for connector in connectors.iter() {
        if let Some(table) = connector.with_file_property(table, property, name).await? {
            return Ok(Some(match counted {
                Some(counted) => counted.with_table(table),
                None => table,
            }));
        }
    }
    Ok(None)
}

fn schema_changed(change: &str) -> SparkError {
    SparkError::analysis(
        "DELTA_SCHEMA_CHANGE_SINCE_ANALYSIS",
        "KD007",
        format!(
            "The schema of your Delta table has changed in an incompatible way since your DataFrame\n\
             or DeltaTable object was created. Please redefine your DataFrame or DeltaTable object.\nChanges:\n{change}"
        ),
    )
}

/// Describes why rows of the latest schema cannot be read with the existing one. Fields may be added and reordered.
pub fn incompatibility(existing: &StructType, latest: &StructType) -> Option<String> {
    existing.fields.iter().find_map(|old| {
        let name = &old.name;
        match latest.fields.iter().find(|new| new.name.eq_ignore_ascii_case(name)) {
            None => Some(format!("Latest schema is missing field(s): {name}")),
            Some(new) if new.nullable && !old.nullable => {
                Some(format!("Field {name} is nullable in latest schema but non-nullable in existing schema."))
            }
            Some(new) if !is_readable_as(&new.data_type, &old.data_type) => Some(format!(
                "Latest type for {name} is different from existing schema:\nLatest: {}\nExisting: {}",
                simple_string(&new.data_type),
                simple_string(&old.data_type)
            )),
            Some(_) => None,
        }
    })
}

/// The name of a column or nested field that is stored under another physical name than before.
fn replaced_field(before: &StructType, latest: &StructType) -> Option<String> {
    before.fields.iter().find_map(|old| {
        let new = latest.fields.iter().find(|new| new.name.eq_ignore_ascii_case(&old.name))?;
        // A table that turns on column mapping keeps its names as the physical ones.
        let old_name = old.metadata.get(PHYSICAL_NAME).and_then(|name| name.as_str()).unwrap_or(&old.name);
        if new.metadata.get(PHYSICAL_NAME).is_some_and(|new_name| new_name != old_name) {
            return Some(old.name.clone());
        }
        replaced_within(&old.data_type, &new.data_type).map(|field| format!("{}.{field}", old.name))
    })
}

fn replaced_within(before: &SparkType, latest: &SparkType) -> Option<String> {
    match (before, latest) {
        (SparkType::Struct(before), SparkType::Struct(latest)) => replaced_field(before, latest),
        (SparkType::Array { element: before, .. }, SparkType::Array { element: latest, .. }) => {
            replaced_within(before, latest)
        }
        (SparkType::Map { key, value, .. }, SparkType::Map { key: new_key, value: new_value, .. }) => {
            replaced_within(key, new_key).or_else(|| replaced_within(value, new_value))
        }
        _ => None,
    }
}

fn is_readable_as(latest: &SparkType, existing: &SparkType) -> bool {
    match (latest, existing) {
        (SparkType::Struct(latest), SparkType::Struct(existing)) => {
            // DataFusion's cast finds nested fields by their exact names.
            let is_kept = |old: &StructField| latest.fields.iter().any(|new| new.name == old.name);
            existing.fields.iter().all(is_kept) && incompatibility(existing, latest).is_none()
        }
        (SparkType::Array { element: latest, .. }, SparkType::Array { element: existing, .. }) => {
            is_readable_as(latest, existing)
        }
        _ => simple_string(latest) == simple_string(existing),
    }
}

fn leaves(plan: &LogicalPlan) -> Result<Vec<Arc<BoundTable>>, SparkError> {
    let mut found = Vec::new();
    plan.apply_into_subqueries(|node| {
        found.extend(BoundTable::of(node));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// A table or files that each run of a stored plan reads.
pub struct StaticRead {
    /// The name of its connector.
    pub format: &'static str,
    /// Its own, and then those of partitions that are elsewhere.
    pub paths: Vec<String>,
    /// Whether it is of a fixed version, so that its rows stay the same.
    pub is_fixed: bool,
}

pub fn static_reads(rows: &Resolved) -> Result<Vec<StaticRead>, SparkError> {
    let read = |binding: &Binding| StaticRead {
        format: binding.connector.name(),
        paths: [binding.read.all_paths(), partition_locations(&binding.read)].concat(),
        is_fixed: binding.connector.table_format().is_some() && binding.latest_format().is_none(),
    };
    Ok(leaves(&rows.plan)?.iter().map(|leaf| read(&leaf.binding)).collect())
}

fn partition_locations(read: &SourceRead) -> Vec<String> {
    let locations = read.options.get(PARTITION_LOCATIONS).and_then(|text| serde_json::from_str(text).ok());
    let locations: BTreeMap<String, Option<String>> = locations.unwrap_or_default();
    locations.into_values().flatten().collect()
}

/// Binds a stored plan to the current rows of its tables. With `is_stored`, the result can itself be bound again.
pub async fn current(session: &dyn BindingSession, rows: &Resolved, is_stored: bool) -> Result<Resolved, SparkError> {
    // A table that the plan reads twice is read in one version.
    let key = |leaf: &BoundTable| format!("{:?}", leaf.binding);
    let mut latest: HashMap<String, (SchemaRef, Opened)> = HashMap::new();
    let mut tables: HashMap<usize, Arc<dyn TableProvider>> = HashMap::new();
    for leaf in leaves(&rows.plan)? {
        let opened = match latest.get(&key(&leaf)) {
            Some((schema, opened)) if leaf.binding.connector.table_format().is_some() && *schema == leaf.schema => {
                opened.clone()
            }
            _ => leaf.latest(session).await?,
        };
        latest.insert(key(&leaf), (leaf.schema(), opened.clone()));

        let address = Arc::as_ptr(&leaf).addr();
        let table = if !is_stored {
            opened.table
        } else if opened.table.schema() == leaf.schema {
            leaf
        } else {
            BoundTable::leaf(leaf.binding.clone(), opened)
        };
        tables.insert(address, table);
    }
    if tables.is_empty() {
        return Ok(rows.clone());
    }

    let plan = rows.plan.clone().transform_up_into_subqueries(|node| {
        let table = BoundTable::of(&node).and_then(|leaf| tables.get(&Arc::as_ptr(&leaf).addr()));
        match (&node, table) {
            (LogicalPlan::TableScan(scan), Some(table)) => scan_as(scan, Arc::clone(table)).map(Transformed::yes),
            _ => Ok(Transformed::no(node)),
        }
    })?;
    Ok(Resolved { plan: plan.data, columns: rows.columns.clone() })
}

/// Scans `table` and projects it to the columns of an older scan.
fn scan_as(old: &TableScan, table: Arc<dyn TableProvider>) -> DataFusionResult<LogicalPlan> {
    let existing = old.source.schema();
    let latest = table.schema();
    let name = &old.table_name;
    let scan = LogicalPlan::TableScan(TableScanBuilder::new(name.clone(), provider_as_source(table)).build()?);
    if existing.fields() == latest.fields() {
        return Ok(scan);
    }

    let columns = existing.fields().iter().filter_map(|field| {
        let new = latest.fields().iter().find(|new| new.name().eq_ignore_ascii_case(field.name()))?;
        let value = Expr::Column(Column::new(Some(name.clone()), new.name()));
        let value = if new.data_type() == field.data_type() { value } else { cast(value, field.data_type().clone()) };
        Some(value.alias_qualified(Some(name.clone()), field.name()))
    });
    Ok(LogicalPlan::Projection(Projection::try_new(columns.collect(), Arc::new(scan))?))
}

/// REFRESH TABLE: makes the next run of a stored plan list its files again.
pub fn refresh(rows: &Resolved) -> Result<(), SparkError> {
    for leaf in leaves(&rows.plan)? {
        leaf.opened.lock().state = None;
    }
    Ok(())
}

/// Returns the table if a stored plan only reads all of its latest version. Writes to such a view go to the table.
pub fn sole_table(rows: &Resolved) -> Option<TableEntry> {
    let mut plan = unmarked(&rows.plan);
    while let LogicalPlan::Projection(projection) = plan {
        let inputs = projection.input.schema().columns().into_iter().map(Expr::Column);
        let keeps_columns = projection.expr.iter().map(|expr| expr.clone().unalias_nested().data).eq(inputs);
        // The projection over a scan may convert to the engine's types.
        if !keeps_columns && !matches!(*projection.input, LogicalPlan::TableScan(_)) {
            return None;
        }
        plan = unmarked(&projection.input);
    }

    let leaf = BoundTable::of(plan)?;
    let Binding { connector, read, entry, .. } = &leaf.binding;
    let keeps_names =
        rows.columns.iter().map(|column| &column.name).eq(leaf.schema.fields().iter().map(|field| field.name()));
    let has_log = connector.table_format().is_some();
    let is_latest = !has_log || leaf.binding.latest_format().is_some();
    if !keeps_names || !is_latest {
        return None;
    }
    let path = if has_log { read.all_paths().pop() } else { None };
    let by_path = || path.map(|path| TableEntry::new(connector.name(), path, true));
    let by_options = || {
        let options = read.options.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        connector
            .has(Capability::Database)
            .then(|| TableEntry { options, ..TableEntry::new(connector.name(), "", true) })
    };
    entry.clone().or_else(by_path).or_else(by_options)
}
