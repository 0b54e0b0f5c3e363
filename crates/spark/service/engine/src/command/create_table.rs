//! CREATE TABLE and `saveAsTable`.

use std::borrow::Cow;

use andiron_analyzer::ResolverSession;
use andiron_catalog::folders::{self, OtherLocation};
use andiron_catalog::tables::{self, TableEntry};
use andiron_catalog::{external, views};
use andiron_connector_api::connector::{Capability, Connector, SinkWrite, TableWrite};
use andiron_connector_api::options::table_write;
use andiron_files::check_names;
use andiron_plan::spec::{CreateTable, DataType, NameParts, SaveMode, StructField, StructType, Write, clustering};
use andiron_plan::sql::clustering_property;
use andiron_plan::types::to_json;
use andiron_planner::resolved::{Resolved, refuse_streaming};
use andiron_store::{Location, catalog};
use andiron_values::datetime::now_ms;
use andiron_values::options::location::{PARTITION_OVERWRITE_MODE, PATH};
use andiron_values::{Options, SparkError, settings};
use futures::future::OptionFuture;

use super::alter_table::{not_supported, set_pairs, shown};
use super::default_format::{PartitionedTable, partitions_last};
use super::insert::{ColumnMatching, insert};
use super::table_command::{as_path, columns, details, find, get, inferred_columns, read};
use super::{buckets, cache_command, catalog_command, default_format, new_table, overwrite_table, plugged, write_to};
use crate::CommandOutcome;
use crate::memory_queue::in_turn;

pub(crate) async fn create_table(
    session: &ResolverSession,
    create: &CreateTable,
) -> Result<CommandOutcome, SparkError> {
    if views::is_stored(session, &create.name).await? {
        return if create.mode == SaveMode::Ignore {
            Ok(CommandOutcome::Done)
        } else {
            Err(tables::exists(&create.name))
        };
    }

    if let Some(source) = &create.like {
        return Box::pin(create_table(session, &like(session, create, source).await?)).await;
    }

    if let Some(table) = plugged::write::destination(session, &create.name, create.provider.as_deref()).await? {
        return Box::pin(plugged::write::create(session, &table, create.clone(), Options::default())).await;
    }

    let path = as_path(session, &create.name);
    let existing = if path.is_some() { None } else { tables::find(session, &create.name).await? };
    if path.is_none() && existing.is_none() {
        tables::check_database(session, &create.name).await?;
    }
    if create.must_exist {
        columns(session, &get(session, &create.name).await?).await?;
    }
    match (&existing, create.mode) {
        (Some(_), SaveMode::Ignore) => return Ok(CommandOutcome::Done),
        (Some(_), SaveMode::ErrorIfExists) => return Err(tables::exists(&create.name)),
        _ => {}
    }

    if path.is_none() {
        external::check_provider(session, create.provider.as_deref())?;
    }
    let rows = OptionFuture::from(create.query.as_ref().map(|query| session.resolve(query))).await.transpose()?;
    let provider = create.provider.clone().or_else(|| path.as_ref().map(|(format, _)| format.clone()));
    let in_spark = provider.is_none().then(|| default_format::in_spark(session.conf(), create)).flatten();
    let provider =
        provider.map_or_else(|| default_format::of_statement(session, create, rows.as_ref()), Ok)?.to_lowercase();
    check_clauses(session, create, &provider)?;

    let entry = new_entry(session, create, provider, existing.as_ref()).await?;
    Location::check_options(&entry.location, &Options::new(create.options.iter().cloned()), "a table")?;
    let write = Box::pin(async {
        let mut entry = create_contents(session, create, rows, entry.clone(), in_spark).await?;
        cache_command::refresh_path(session, &entry.location)?;
        if path.is_some() {
            return Ok(());
        }
        entry.is_like_hive = in_spark == Some(PartitionedTable::Hive);
        new_table::register(session, &create.name, entry, create.mode, existing.is_some()).await
    });
    if existing.is_none() {
        check_no_hidden_files(session, create, &entry).await?;
    }
    if path.is_some() || existing.is_some() {
        return write.await.map(|()| CommandOutcome::Done);
    }
    new_table::in_own_folder(session, &create.name, &entry, write).await?;
    Ok(CommandOutcome::Done)
}

/// Fails if the format lacks a clause of the statement.
fn check_clauses(session: &ResolverSession, create: &CreateTable, provider: &str) -> Result<(), SparkError> {
    let sink = session.connectors().get(provider, Capability::Write)?;
    if create.mode == SaveMode::Overwrite && sink.table_format().is_none() {
        return Err(SparkError::unsupported(format!("CREATE OR REPLACE TABLE USING {provider}")));
    }
    match create.transforms.iter().find(|transform| transform.as_column().is_none()) {
        Some(transform) => Err(SparkError::unsupported(format!("PARTITIONED BY {transform} of a {provider} table"))),
        None => Ok(()),
    }
}

/// Fails if an external table with a new log would be empty although its folder has data, which VACUUM would then delete.
async fn check_no_hidden_files(
    session: &ResolverSession,
    create: &CreateTable,
    entry: &TableEntry,
) -> Result<(), SparkError> {
    if create.query.is_some() || !entry.external || entry.format(session).is_none() {
        return Ok(());
    }
    let folder = entry.folder(session)?;
    if tables::provider_at(session, &folder).await?.is_some() || !folders::has_data(&folder).await? {
        return Ok(());
    }
    // The data may be a log that another session has created meanwhile. The commit then decides.
    if tables::provider_at(session, &folder).await?.is_some() {
        return Ok(());
    }
    Err(folders::not_empty(session, &create.name, entry))
}

/// Writes the log or the files of CREATE TABLE, and returns the complete entry.
async fn create_contents(
    session: &ResolverSession,
    create: &CreateTable,
    rows: Option<Resolved>,
    mut entry: TableEntry,
    in_spark: Option<PartitionedTable>,
) -> Result<TableEntry, SparkError> {
    let sink = session.connectors().get(&entry.provider, Capability::Write)?;
    let mut options = Options::new(create.options.iter().cloned());
    options.set(PATH.key, &entry.location);
    let request = SinkWrite {
        format: entry.provider.clone(),
        options,
        mode: create.mode,
        partition_by: create.partitioning.clone(),
        table: TableWrite {
            replaces: create.mode == SaveMode::Overwrite,
            comment: create.comment.clone(),
            properties: create.properties.clone(),
            ..TableWrite::default()
        },
    };

    if let Some(format) = sink.table_format() {
        // A table that is already at the location keeps its order.
        let (create, rows) = match in_spark {
            Some(_) if tables::provider_at(session, &entry.folder(session)?).await?.is_none() => {
                default_format::statement_in_order_of_files(session, create, rows).await?
            }
            _ => (Cow::Borrowed(create), rows),
        };
        if let Some(rows) = &rows {
            crate::connectors::check_new_collations(sink, rows, None, session.conf()).await?;
        }
        let rows = rows.map(|rows| crate::connectors::writable(sink, rows)).transpose()?;
        let is_named = as_path(session, &create.name).is_none();
        in_turn(session, |_| format.create(session, &create, rows.clone(), request.clone(), is_named)).await?;
        return Ok(TableEntry::new(entry.provider, entry.location, entry.external));
    }
    let schema = create_files(session, create, rows, &mut entry, request, sink).await?;
    Ok(TableEntry { schema: Some(schema), ..entry })
}

/// `catalog.createTable`.
pub(super) async fn of_catalog(
    session: &ResolverSession,
    mut create: CreateTable,
) -> Result<CommandOutcome, SparkError> {
    match (&create.provider, given_location(&create)) {
        (Some(_), _) => {}
        (None, Some(path)) => {
            let folder = folders::resolve_folder(session, &create.name, &path, None).await?;
            create.provider = Some(default_format::of_path(session, &folder).await?);
        }
        // The schema is often that of a DataFrame, and Spark's default format does not enforce NOT NULL.
        (None, None) => {
            create.provider = Some(session.conf().default_format());
            create.schema = create.schema.as_ref().map(andiron_values::types::nullable_schema);
        }
    }
    create_table(session, &create).await
}

fn given_location(create: &CreateTable) -> Option<String> {
    create.location.clone().or_else(|| Options::new(create.options.clone()).value(PATH).map(str::to_owned))
}

/// The entry of CREATE TABLE, without its schema.
async fn new_entry(
    session: &ResolverSession,
    create: &CreateTable,
    provider: String,
    existing: Option<&TableEntry>,
) -> Result<TableEntry, SparkError> {
    let given = match as_path(session, &create.name) {
        Some((_, path)) => Some(given_location(create).unwrap_or(path)),
        None => {
            let replaced = existing.map(|table| (table, OtherLocation::Fails));
            let given = given_location(create);
            folders::given_location(session, &create.name, &provider, given.as_deref(), replaced).await?
        }
    };
    let (location, external) = match (given, existing) {
        (Some(location), _) => (location, true),
        (None, Some(existing)) => (existing.location.clone(), existing.external),
        (None, None) => (tables::managed_location(session, &create.name).await?.plain(), false),
    };
    let entry = TableEntry {
        options: create.options.clone(),
        partition_by: create.partitioning.clone(),
        comment: create.comment.clone(),
        properties: create.properties.clone(),
        buckets: create
            .bucket_by
            .as_ref()
            .map(|bucket_by| buckets::new(bucket_by, &create.sort_columns))
            .transpose()?,
        created_ms: Some(now_ms()),
        collation: create.collation.clone(),
        ..TableEntry::new(provider, location, external)
    };
    if entry.collation.is_some() && !entry.is_of_files(session) {
        return Err(SparkError::unsupported(format!("DEFAULT COLLATION of a {} table", entry.provider)));
    }
    if entry.buckets.is_some() && !entry.is_of_files(session) {
        return Err(SparkError::unsupported(format!("CLUSTERED BY of a {} table", entry.provider)));
    }
    Ok(entry)
}

/// The statement that CREATE TABLE LIKE stands for. As in Spark, only Delta copies the comment and the properties.
async fn like(session: &ResolverSession, create: &CreateTable, source: &NameParts) -> Result<CreateTable, SparkError> {
    let mut copy = CreateTable { like: None, ..create.clone() };
    let Some(table) = catalog_command::entry(session, source).await? else {
        copy.provider.get_or_insert_with(|| session.conf().default_format());
        return Ok(CreateTable { schema: Some(session.analyze_schema(&read(source)).await?), ..copy });
    };

    if table.is_plugged(session) {
        return Err(SparkError::unsupported(format!("CREATE TABLE LIKE a table of the format {}", table.provider)));
    }
    let (mut schema, details) = (columns(session, &table).await?, details(session, &table).await?);
    let is_same = copy.provider.get_or_insert_with(|| table.provider.clone()).eq_ignore_ascii_case(&table.provider);
    if !is_same {
        schema.fields.iter_mut().for_each(|field| field.metadata.retain(|key, _| !key.starts_with("delta.")));
    } else if table.format(session).is_some() {
        (copy.comment, copy.properties) = (details.comment, details.properties);
        // The copy gets the features that its columns and properties need, and ids of its own.
        let derived = ["delta.feature.", "delta.columnMapping.maxColumnId", "delta.rowTracking.materialized"];
        copy.properties.retain(|(key, _)| !derived.iter().any(|prefix| key.starts_with(prefix)));
        set_pairs(&mut copy.properties, &create.properties);
    }
    if let Some(buckets) = table.buckets {
        (copy.bucket_by, copy.sort_columns) = (Some((buckets.columns, buckets.count)), buckets.order);
    }
    copy.options =
        table.options.into_iter().filter(|(key, _)| is_same && !key.eq_ignore_ascii_case(PATH.key)).collect();
    Ok(CreateTable { schema: Some(schema), partitioning: details.partition_by, ..copy })
}

/// Fails if two columns have the same name.
pub(super) fn check_distinct(session: &ResolverSession, schema: &StructType) -> Result<(), SparkError> {
    check_names(schema.fields.iter().map(|field| field.name.as_str()), session.conf().case_sensitive())
}

/// Checks the columns that the clauses of a table of files name.
fn check_columns(session: &ResolverSession, create: &CreateTable, schema: &StructType) -> Result<(), SparkError> {
    let (table, known) = (shown(session, &create.name), Vec::from_iter(schema.fields.iter().map(|it| it.name.clone())));
    let is_among = |name: &String, names: &[String]| names.iter().any(|known| known.eq_ignore_ascii_case(name));
    let bucket_columns = create.bucket_by.as_ref().map_or(&[][..], |(columns, _)| columns);
    for (kind, names) in
        [("partition", &create.partitioning[..]), ("bucket", bucket_columns), ("sort", &create.sort_columns)]
    {
        if let Some(name) = names.iter().find(|name| !is_among(name, &known)) {
            let known = known.join("`, `");
            let message = format!(
                "{kind} column `{name}` is not defined in table {table}, defined table columns are: `{known}`."
            );
            return Err(SparkError::analysis("COLUMN_NOT_DEFINED_IN_TABLE", "42703", message));
        }
        if let Some(name) = names.iter().find(|name| kind != "partition" && is_among(name, &create.partitioning)) {
            let message = format!("The {kind} column '{name}' should not be part of partition columns.");
            return Err(SparkError::plain(andiron_values::Exception::Analysis, message));
        }
    }
    if let Some(name) =
        clustering::columns(&create.properties).iter().find(|it| !it.contains('.') && !is_among(it, &known))
    {
        return Err(SparkError::unresolved_column(name, &known));
    }
    if create.schema.iter().flat_map(|it| &it.fields).any(|field| field.metadata.contains_key(StructField::GENERATED)) {
        return Err(not_supported(&table, "generated columns"));
    }
    if create.schema.iter().flat_map(|it| &it.fields).any(StructField::is_identity) {
        return Err(not_supported(&table, "identity columns"));
    }
    check_distinct(session, schema)
}

/// Creates a file-based table and returns its schema as JSON.
async fn create_files(
    session: &ResolverSession,
    create: &CreateTable,
    rows: Option<Resolved>,
    entry: &mut TableEntry,
    request: SinkWrite,
    sink: &dyn Connector,
) -> Result<String, SparkError> {
    let text = |schema: &StructType| to_json(&DataType::Struct(partitions_last(schema, &create.partitioning)));
    if let Some(rows) = rows {
        check_columns(session, create, &rows.schema()?)?;
        let rows = buckets::divided(session, rows, entry.buckets.as_ref(), &entry.provider).await?;
        new_table::write(session, entry, &rows, request).await?;
        return Ok(text(&rows.schema()?));
    }

    let schema = match &create.schema {
        Some(schema) => schema.clone(),
        None => inferred_columns(session, entry).await?,
    };

    check_columns(session, create, &schema)?;
    if !entry.is_of_files(session) && schema.fields.iter().any(|field| !field.nullable) {
        return Err(SparkError::unsupported(format!("NOT NULL in a table of the format {}", entry.provider)));
    }

    if !sink.has(Capability::Database) {
        let location = entry.folder(session)?;
        // An external table may be a single file.
        if !(entry.external && location.local().is_some_and(andiron_store::local::is_file)) {
            catalog::create_directory(&location).await?;
        }
    }
    // As in Spark, files do not enforce NOT NULL.
    Ok(text(&andiron_values::types::nullable_schema(&schema)))
}

fn requested_format(write: &Write) -> Option<String> {
    write.source.as_ref().filter(|format| !format.is_empty()).map(|format| format.to_lowercase())
}

/// `saveAsTable`.
pub(crate) async fn save_as_table(
    session: &ResolverSession,
    write: &Write,
    name: &NameParts,
    properties: &[(String, String)],
    replaces: bool,
) -> Result<CommandOutcome, SparkError> {
    if views::is_stored(session, name).await? {
        return Err(tables::exists(name));
    }
    if let Some(table) = plugged::write::destination(session, name, requested_format(write).as_deref()).await? {
        return Box::pin(plugged::write::save_as_table(session, &table, write, name)).await;
    }
    let existing = find(session, name).await?;
    if existing.is_none() {
        tables::check_database(session, name).await?;
    }

    let requested = requested_format(write);
    if let Some(existing) = existing.as_ref().filter(|_| as_path(session, name).is_none()) {
        match write.mode {
            SaveMode::Ignore => return Ok(CommandOutcome::Done),
            SaveMode::ErrorIfExists => return Err(tables::exists(name)),
            SaveMode::Append
                if requested.as_ref().is_some_and(|requested| !requested.eq_ignore_ascii_case(&existing.provider)) =>
            {
                return Err(SparkError::plain(
                    andiron_values::Exception::Analysis,
                    format!(
                        "The format of the existing table {} is `{}`. It doesn't match the specified format `{}`.",
                        name.join("."),
                        existing.provider,
                        requested.unwrap_or_default()
                    ),
                ));
            }
            SaveMode::Append => {
                // Delta's own writer ignores the path of an append.
                if requested.is_none() || existing.format(session).is_none() || external::is_named(session) {
                    let options = Options::new(write.options.clone());
                    let table = Some((existing, OtherLocation::Fails));
                    folders::given_location(session, name, &existing.provider, options.value(PATH), table).await?;
                }
                return insert(session, write, existing, ColumnMatching::ByName).await;
            }
            SaveMode::Overwrite => {}
        }
    }

    let table = TableWrite { by_name: true, replaces, properties: properties.to_vec(), ..TableWrite::default() };
    write_table(session, write, name, existing, table).await
}

/// Creates or overwrites the table of `saveAsTable`.
async fn write_table(
    session: &ResolverSession,
    write: &Write,
    name: &NameParts,
    existing: Option<TableEntry>,
    mut table: TableWrite,
) -> Result<CommandOutcome, SparkError> {
    let mut rows = session.resolve(&write.input).await?;
    refuse_streaming(&rows)?;
    let requested = requested_format(write).or_else(|| Some(as_path(session, name)?.0));
    if requested.is_none() && !table.replaces && session.conf().given(settings::DEFAULT_FORMAT).is_none() {
        rows = default_format::in_order_of_files(session, rows, &write.partitioning_columns).await?;
    }
    let schema = rows.schema()?;
    let provider =
        requested.clone().unwrap_or_else(|| default_format::of_write(session, write, &schema, existing.as_ref()));
    let has_entry = existing.is_some();
    // As in Spark, the files of an external table stay if the new table is not like it.
    let existing =
        existing.filter(|old| !old.external || requested.is_some() || old.provider.eq_ignore_ascii_case(&provider));
    let mut options = Options::new(write.options.iter().cloned());
    let is_requested = requested.is_some() || table.replaces;
    let external = external_location(session, name, &provider, is_requested, &options, existing.as_ref()).await?;
    let location = match (&external, &existing) {
        (Some(path), _) => path.clone(),
        (None, Some(existing)) => existing.location.clone(),
        (None, None) => tables::managed_location(session, name).await?.plain(),
    };
    options.set(PATH.key, &location);
    match existing.as_ref().filter(|old| requested.is_none() && old.is_at(session, &location)) {
        // No file of the old format may stay.
        Some(old) if !old.provider.eq_ignore_ascii_case(&provider) => {
            options.set(PARTITION_OVERWRITE_MODE.key, "static")
        }
        Some(old) if default_format::replaces_schema(session, write, &schema, old).await? => {
            options.set(table_write::OVERWRITE_SCHEMA.key, "true");
        }
        _ => {}
    }

    table.properties.extend(clustering_property(&write.clustering_columns)?);
    let buckets = buckets::of(write)?;
    let rows = buckets::divided(session, rows, buckets.as_ref(), &provider).await?;
    let request = SinkWrite {
        format: provider.clone(),
        options,
        mode: write.mode,
        partition_by: write.partitioning_columns.clone(),
        table,
    };
    if as_path(session, name).is_some() {
        write_to(session, session.connector(&provider, Capability::Write)?, &rows, &request).await?;
        return Ok(CommandOutcome::Done);
    }

    let is_chosen = requested.is_some() || existing.is_some();
    external::check_provider(session, is_chosen.then_some(provider.as_str()))?;
    let is_external = external.is_some() || existing.as_ref().is_some_and(|existing| existing.external);
    let mut entry = TableEntry::new(provider, location, is_external);
    if entry.format(session).is_none() {
        entry.schema = Some(to_json(&DataType::Struct(partitions_last(&schema, &write.partitioning_columns))));
        (entry.buckets, entry.created_ms) = (buckets, Some(now_ms()));
        entry.properties = request.table.properties.clone();
        entry.partition_by = write.partitioning_columns.clone();
        entry.options = write.options.iter().filter(|(key, _)| !key.eq_ignore_ascii_case(PATH.key)).cloned().collect();
    }
    store_table(session, name, existing, has_entry, entry, &rows, request).await?;
    Ok(CommandOutcome::Done)
}

/// The `path` of `saveAsTable`, unless the existing table stays where it is. `is_requested` is false if Spark would write
/// parquet instead of `provider`.
async fn external_location(
    session: &ResolverSession,
    name: &[String],
    provider: &str,
    is_requested: bool,
    options: &Options,
    existing: Option<&TableEntry>,
) -> Result<Option<String>, SparkError> {
    if as_path(session, name).is_some() {
        return Ok(options.value(PATH).map(str::to_owned));
    }
    // Spark drops a table of files and creates it again, whereas Delta replaces the contents of its table.
    let is_requested = is_requested || session.conf().given(settings::DEFAULT_FORMAT).is_some();
    let other_location = |old: &TableEntry| {
        let keeps_log = is_requested && old.format(session).is_some() && old.provider.eq_ignore_ascii_case(provider);
        if keeps_log { OtherLocation::Fails } else { OtherLocation::Moves }
    };
    let existing = existing.map(|old| (old, other_location(old)));
    folders::given_location(session, name, provider, options.value(PATH), existing).await
}

/// Writes the rows and the entry of `saveAsTable`. `has_entry` is also true for an earlier table whose files stay.
async fn store_table(
    session: &ResolverSession,
    name: &[String],
    overwritten: Option<TableEntry>,
    has_entry: bool,
    entry: TableEntry,
    rows: &Resolved,
    request: SinkWrite,
) -> Result<(), SparkError> {
    let Some(old) = overwritten else {
        let write = Box::pin(async {
            let (mut entry, mode) = (entry.clone(), request.mode);
            new_table::write(session, &mut entry, rows, request).await?;
            new_table::register(session, name, entry, mode, has_entry).await
        });
        return new_table::in_own_folder(session, name, &entry, write).await;
    };

    let write = Box::pin(overwrite_table::write(session, name, old.clone(), entry.clone(), rows, request));
    if !entry.external {
        return write.await;
    }
    new_table::in_own_folder(session, name, &entry, write).await?;
    folders::leave(session, &old, &entry).await
}
