//! CREATE, INSERT, TRUNCATE, DROP and DESCRIBE of tables, and writes to a named table.

use andiron_catalog::bindings;
use andiron_catalog::tables::{self, TableEntry};
use andiron_catalog::views;
use andiron_connectors::connector::{
    Capability, Connector, Replaced, SinkWrite, TableDetails, TableFormat, TableWrite, TargetTable,
};
use andiron_execution::resolved::{Resolved, refuse_streaming};
use andiron_plan::spec::{
    CastMode, ChangedTable, CreateTable, DataType, Expr, Literal, NameParts, ReadSource, Relation, RelationNode,
    SaveMode, StructField, StructType, TableChange, TableOperation, Write, WriteTarget, clustering,
};
use andiron_plan::sql::clustering_property;
use andiron_plan::types::{schema_from_json, simple_string, to_json};
use andiron_resolver::ResolverSession;
use andiron_store::{Location, catalog};
use andiron_values::{Options, SparkError, settings};

use super::catalog_command::{self, text};
use super::{buckets, cache_command, write_to};
use crate::CommandOutcome;

/// The format and path of a name such as ``delta.`/path` ``.
pub(crate) fn as_path(session: &ResolverSession, name: &[String]) -> Option<(String, String)> {
    match name {
        [format, path] if path.contains('/') && session.connectors().get(format, Capability::Write).is_ok() => {
            Some((format.clone(), path.clone()))
        }
        _ => None,
    }
}

/// The table of a name or path.
pub(crate) async fn find(session: &ResolverSession, name: &[String]) -> Result<Option<TableEntry>, SparkError> {
    match as_path(session, name) {
        Some((provider, location)) => Ok(Some(TableEntry::new(provider, location, true))),
        None => tables::find(session, name).await,
    }
}

pub(crate) async fn get(session: &ResolverSession, name: &[String]) -> Result<TableEntry, SparkError> {
    match find(session, name).await? {
        Some(table) => Ok(table),
        None => Err(tables::not_found(session, name).await),
    }
}

/// The table that an operation writes to. A temporary view hides a table of the same name, and is writable only if it
/// is an unmodified read of one table.
pub(crate) async fn target(
    session: &ResolverSession,
    name: &NameParts,
    operation: &str,
) -> Result<TableEntry, SparkError> {
    let table = match views::temporary(session, name) {
        Some(view) if operation == "INSERT" && view.definition.is_some() => None,
        Some(_) => bindings::sole_table(&andiron_resolver::resolve::stored(session, &read(name)).await?),
        None if views::is_stored(session, name).await? => None,
        None => Some(get(session, name).await?),
    };
    table.ok_or_else(|| views::not_a_table(name, operation))
}

/// The table of a DELETE, UPDATE or MERGE, with its format. Tables of plain files are refused.
pub(crate) async fn dml_target(
    session: &ResolverSession,
    ChangedTable { name, alias, plan_ids }: &ChangedTable,
    operation: &str,
) -> Result<(&'static dyn TableFormat, TargetTable), SparkError> {
    let entry = target(session, name, operation).await?;
    let Some(format) = entry.format(session) else {
        return Err(SparkError::unsupported(format!("changing rows of a {} table", entry.provider)));
    };
    let alias = alias.as_ref().or(name.last()).cloned().unwrap_or_default();
    Ok((format, TargetTable { path: entry.location, alias, plan_ids: plan_ids.clone(), name: None }))
}

/// The table format of CONVERT TO DELTA and `isDeltaTable`.
pub(crate) fn delta() -> &'static dyn TableFormat {
    &andiron_delta::Delta
}

/// Runs a statement that only tables with a transaction log have.
pub(crate) async fn on_table(
    session: &ResolverSession,
    name: &NameParts,
    operation: &TableOperation,
) -> Result<CommandOutcome, SparkError> {
    if views::temporary(session, name).is_some() {
        return Err(views::not_a_table(name, operation.name()));
    }
    let entry = target(session, name, operation.name()).await?;
    let is_named = as_path(session, name).is_none();
    let full_name = is_named.then(|| tables::parts(session, name)).transpose()?;
    let full_name = full_name.map(|(database, table)| format!("{}.{database}.{table}", tables::CATALOG));
    let table = TargetTable { path: entry.location.clone(), name: full_name, ..TargetTable::default() };
    if let Some(format) = entry.format(session) {
        let result = format.run(session, &table, operation).await?;
        if matches!(operation, TableOperation::Restore { .. } | TableOperation::Alter(_)) {
            cache_command::refresh_path(session, &table.path)?;
        }
        return Ok(result.map_or(CommandOutcome::Done, super::rows));
    }

    let (provider, shown) = (&entry.provider, name.join("."));
    match operation {
        TableOperation::Convert { partition_columns } if provider.eq_ignore_ascii_case("parquet") => {
            let mut partition_columns = partition_columns.clone();
            if partition_columns.fields.is_empty() && is_named {
                partition_columns = columns(session, &entry).await?;
                partition_columns.fields.drain(..partition_columns.fields.len() - entry.partition_by.len());
            }
            delta().run(session, &table, &TableOperation::Convert { partition_columns }).await?;
            if is_named {
                let properties = Vec::from_iter(
                    entry
                        .properties
                        .into_iter()
                        .chain(entry.comment.map(|text| ("comment".to_owned(), text)))
                        .filter(|(key, _)| key != clustering::PROPERTY),
                );
                let converted = TableEntry::new(andiron_delta::NAME.to_owned(), entry.location, entry.external);
                tables::remember(session, name, converted).await?;
                if !properties.is_empty() {
                    delta()
                        .run(session, &table, &TableOperation::Alter(TableChange::SetProperties(properties)))
                        .await?;
                }
            }
            Ok(CommandOutcome::Done)
        }
        TableOperation::Convert { .. } => {
            let message = format!("CONVERT TO DELTA only supports parquet tables, but {shown} is a {provider} table.");
            Err(SparkError::analysis("DELTA_CONVERT_NON_PARQUET_TABLE", "0AKDC", message))
        }
        TableOperation::Alter(_) | TableOperation::Detail => {
            Err(SparkError::unsupported(format!("{} of a {provider} table", operation.name())))
        }
        _ => {
            let message = format!("{} is only supported for Delta tables, and {shown} is none.", operation.name());
            Err(SparkError::analysis("DELTA_ONLY_OPERATION", "0AKDD", message))
        }
    }
}

pub(crate) fn read(name: &NameParts) -> Relation {
    Relation::new(RelationNode::ReadTable { name: name.clone(), options: Vec::new(), is_streaming: false })
}

/// Moves the partition columns to the end, as in file-based tables.
fn partitions_last(schema: &StructType, partition_by: &[String]) -> StructType {
    let is_partition = |field: &&StructField| partition_by.iter().any(|name| name.eq_ignore_ascii_case(&field.name));
    let data_columns = schema.fields.iter().filter(|field| !is_partition(field));
    StructType::new(data_columns.chain(schema.fields.iter().filter(is_partition)).cloned())
}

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

    let path = as_path(session, &create.name);
    let provider = create.provider.clone().or_else(|| path.as_ref().map(|(format, _)| format.clone()));
    let provider = provider.unwrap_or_else(|| session.shared().default_provider.to_owned()).to_lowercase();
    let sink = session.connectors().get(&provider, Capability::Write)?;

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
        (_, SaveMode::Overwrite) if sink.table_format().is_none() => {
            return Err(SparkError::unsupported(format!("CREATE OR REPLACE TABLE USING {provider}")));
        }
        _ => {}
    }

    let mut options = Options::new(create.options.iter().cloned());
    let location = create.location.clone().or_else(|| options.get("path").map(str::to_owned));
    let location = location.or_else(|| path.as_ref().map(|(_, path)| path.clone()));
    let mut entry = TableEntry {
        provider: provider.clone(),
        external: location.is_some(),
        location: match (location, &existing) {
            (Some(location), _) => location,
            (None, Some(existing)) => existing.location.clone(),
            (None, None) => tables::managed_location(session, &create.name).await?.plain(),
        },
        options: create.options.clone(),
        partition_by: create.partitioning.clone(),
        comment: create.comment.clone(),
        properties: create.properties.clone(),
        created_ms: Some(andiron_values::datetime::now_ms()),
        ..TableEntry::new("", "", false)
    };

    Location::check_options(&entry.location, &options, "a table")?;
    options.set("path", &entry.location);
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
        format.create(session, create, request, path.is_none()).await?;
        entry = TableEntry::new(provider, entry.location, entry.external);
    } else {
        entry.schema = Some(create_files(session, create, &entry, &request, sink).await?);
    }
    cache_command::refresh_path(session, &entry.location)?;
    if path.is_none() {
        tables::remember(session, &create.name, entry).await?;
    }
    Ok(CommandOutcome::Done)
}

/// Creates a file-based table and returns its schema as JSON.
async fn create_files(
    session: &ResolverSession,
    create: &CreateTable,
    entry: &TableEntry,
    request: &SinkWrite,
    sink: &dyn Connector,
) -> Result<String, SparkError> {
    let text = |schema: &StructType| to_json(&DataType::Struct(partitions_last(schema, &create.partitioning)));
    if let Some(query) = &create.query {
        let rows = session.resolve(query).await?;
        write_to(session, sink, &rows, request).await?;
        return Ok(text(&rows.schema()?));
    }

    let schema = match &create.schema {
        Some(schema) => schema.clone(),
        None => inferred_columns(session, entry).await?,
    };

    let clusters = clustering::columns(&create.properties);
    for name in create.partitioning.iter().chain(clusters.iter().filter(|name| !name.contains('.'))) {
        if !schema.fields.iter().any(|field| field.name.eq_ignore_ascii_case(name)) {
            return Err(SparkError::unresolved_column(
                name,
                &schema.fields.iter().map(|field| field.name.clone()).collect::<Vec<_>>(),
            ));
        }
    }
    if schema.fields.iter().any(|field| !field.nullable) {
        return Err(SparkError::unsupported(format!("NOT NULL in a table of the format {}", entry.provider)));
    }

    if !sink.has(Capability::Database) {
        let location = entry.folder(session)?;
        // An external table may be a single file.
        if !(entry.external && location.local().is_some_and(andiron_store::local::is_file)) {
            catalog::create_directory(&location).await?;
        }
    }
    Ok(text(&schema))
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
    let existing = find(session, name).await?;
    if existing.is_none() {
        tables::check_database(session, name).await?;
    }

    let requested = write.source.clone().filter(|format| !format.is_empty()).map(|format| format.to_lowercase());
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
            SaveMode::Append => return insert(session, write, existing, ColumnMatching::ByName).await,
            SaveMode::Overwrite => {}
        }
    }

    let default = || {
        let provider = if write.bucket_by.is_some() { "parquet" } else { session.shared().default_provider };
        session.conf().given(settings::DEFAULT_FORMAT).unwrap_or_else(|| provider.to_owned())
    };
    let provider =
        requested.or_else(|| existing.as_ref().map(|existing| existing.provider.clone())).unwrap_or_else(default);
    let mut options = Options::new(write.options.iter().cloned());
    let external = options.get("path").map(str::to_owned);
    let location = match (&external, &existing) {
        (Some(path), _) => path.clone(),
        (None, Some(existing)) => existing.location.clone(),
        (None, None) => tables::managed_location(session, name).await?.plain(),
    };
    options.set("path", &location);

    let rows = session.resolve(&write.input).await?;
    refuse_streaming(&rows)?;
    let properties = properties.iter().cloned().chain(clustering_property(&write.clustering_columns)?).collect();
    let buckets = buckets::of(write)?;
    let rows = buckets::divided(session, rows, buckets.as_ref(), &provider).await?;
    let request = SinkWrite {
        format: provider.clone(),
        options,
        mode: write.mode,
        partition_by: write.partitioning_columns.clone(),
        table: TableWrite { by_name: true, replaces, properties, ..TableWrite::default() },
    };
    write_to(session, session.connector(&provider, Capability::Write)?, &rows, &request).await?;
    if as_path(session, name).is_some() {
        return Ok(CommandOutcome::Done);
    }

    let is_external = external.is_some() || existing.as_ref().is_some_and(|existing| existing.external);
    let mut entry = TableEntry::new(provider, location, is_external);
    if entry.format(session).is_none() {
        let schema = partitions_last(&rows.schema()?, &write.partitioning_columns);
        entry.schema = Some(to_json(&DataType::Struct(schema)));
        entry.buckets = buckets;
        entry.properties = request.table.properties;
        entry.partition_by = write.partitioning_columns.clone();
        entry.options = write.options.iter().filter(|(key, _)| !key.eq_ignore_ascii_case("path")).cloned().collect();
    }
    tables::remember(session, name, entry).await?;
    Ok(CommandOutcome::Done)
}

/// How the columns of inserted rows are matched with the table's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnMatching {
    ByName,
    ByPosition,
}

/// Appends rows to a table or overwrites it.
pub(crate) async fn insert(
    session: &ResolverSession,
    write: &Write,
    entry: &TableEntry,
    matching: ColumnMatching,
) -> Result<CommandOutcome, SparkError> {
    insert_where(session, write, entry, matching, None).await
}

pub(crate) async fn insert_where(
    session: &ResolverSession,
    write: &Write,
    entry: &TableEntry,
    matching: ColumnMatching,
    replaced: Option<Replaced>,
) -> Result<CommandOutcome, SparkError> {
    let mut rows = session.resolve(&write.input).await?;
    if matching == ColumnMatching::ByPosition {
        let schema = columns(session, entry).await?;
        let names: Vec<String> = schema.fields.iter().map(|field| field.name.clone()).collect();
        rows = match entry.format(session) {
            Some(format) => format.inserted_rows(session, rows, &schema, &names)?,
            None => renamed(rows, &names, &entry.location)?,
        };
    }
    write_rows(session, write, entry, rows, replaced).await
}

/// Renames all columns. Fails if the number of names differs.
fn renamed(mut rows: Resolved, names: &[String], table: &str) -> Result<Resolved, SparkError> {
    if names.len() != rows.columns.len() {
        return Err(arity_mismatch(table, names.len(), rows.columns.len()));
    }
    for (column, name) in rows.columns.iter_mut().zip(names) {
        column.name.clone_from(name);
        column.qualifiers.clear();
    }
    Ok(rows)
}

/// Writes rows whose columns have the table's names.
async fn write_rows(
    session: &ResolverSession,
    write: &Write,
    entry: &TableEntry,
    mut rows: Resolved,
    replaced: Option<Replaced>,
) -> Result<CommandOutcome, SparkError> {
    let mut options = Options::new(entry.options.iter().chain(&write.options).cloned());
    // The temporary view of a database's table has no location.
    if !entry.location.is_empty() {
        options.set("path", &entry.location);
    }
    refuse_streaming(&rows)?;

    let has_log = entry.format(session).is_some();
    if !has_log {
        if replaced.is_some() {
            return Err(SparkError::unsupported(format!("INSERT OVERWRITE PARTITION of a {} table", entry.provider)));
        }
        rows = as_stored(session, rows, &columns(session, entry).await?).await?;
    }
    if write.bucket_by.is_some() && buckets::of(write)? != entry.buckets {
        let message = "Specified bucketing does not match that of the existing table.";
        return Err(SparkError::plain(andiron_values::Exception::Analysis, message));
    }
    let rows = buckets::divided(session, rows, entry.buckets.as_ref(), &entry.provider).await?;

    let mode = if write.mode == SaveMode::Overwrite { SaveMode::Overwrite } else { SaveMode::Append };
    let partition_by = if has_log { write.partitioning_columns.clone() } else { entry.partition_by.clone() };
    let table = TableWrite { by_name: true, replaced, ..TableWrite::default() };
    let request = SinkWrite { format: entry.provider.clone(), options, mode, partition_by, table };
    let sink = session.connector(&entry.provider, Capability::Write)?;
    write_to(session, sink, &rows, &request).await?;
    if let (WriteTarget::InsertInto(name), true) = (&write.target, sink.has(Capability::Database)) {
        cache_command::refresh_table(session, name).await?;
    }
    Ok(CommandOutcome::Done)
}

fn arity_mismatch(table: &str, expected: usize, actual: usize) -> SparkError {
    let which = if actual > expected { "TOO_MANY_DATA_COLUMNS" } else { "NOT_ENOUGH_DATA_COLUMNS" };
    SparkError::analysis(
        &format!("INSERT_COLUMN_ARITY_MISMATCH.{which}"),
        "21S01",
        format!("Cannot write to {table}: the table has {expected} columns and the data {actual}."),
    )
}

/// Reorders and casts the columns to the schema of a file-based table. Missing columns are null.
async fn as_stored(session: &ResolverSession, rows: Resolved, schema: &StructType) -> Result<Resolved, SparkError> {
    let provided: Vec<String> = rows.columns.iter().map(|column| column.name.to_lowercase()).collect();
    if let Some(extra) = provided.iter().find(|name| !schema.fields.iter().any(|f| f.name.eq_ignore_ascii_case(name))) {
        let names: Vec<_> = schema.fields.iter().map(|field| field.name.clone()).collect();
        return Err(SparkError::unresolved_column(extra, &names));
    }

    let expressions = schema.fields.iter().map(|field| {
        let value = match provided.contains(&field.name.to_lowercase()) {
            true => Expr::attribute([field.name.clone()]),
            false => Expr::Literal(Literal::Null(DataType::Null)),
        };
        let cast = Expr::Cast { expr: Box::new(value), data_type: field.data_type.clone(), mode: CastMode::Ansi };
        cast.alias(&field.name)
    });
    let expressions = expressions.collect();
    let make = |input| Relation::new(RelationNode::Project { input: Box::new(input), expressions });
    session.resolved_over(rows, make).await
}

/// The columns of a table.
pub(crate) async fn columns(session: &ResolverSession, entry: &TableEntry) -> Result<StructType, SparkError> {
    if let Some(schema) = &entry.schema {
        return Ok(schema_from_json(schema)?);
    }
    if let Some(format) = entry.format(session) {
        let schema = format.schema(&entry.location, session.conf()).await?;
        return schema.ok_or_else(|| SparkError::table_not_found(&entry.location));
    }
    inferred_columns(session, entry).await
}

async fn inferred_columns(session: &ResolverSession, entry: &TableEntry) -> Result<StructType, SparkError> {
    let read = ReadSource {
        format: Some(entry.provider.clone()),
        options: entry.options.clone(),
        paths: vec![entry.location.clone()],
        ..ReadSource::default()
    };
    session.analyze_schema(&RelationNode::ReadSource(read).into()).await
}

/// The metadata of a table, from its transaction log or else from the catalog.
pub(crate) async fn details(session: &ResolverSession, entry: &TableEntry) -> Result<TableDetails, SparkError> {
    if let Some(format) = entry.format(session) {
        return format.details(&entry.location, session.conf()).await;
    }
    let TableEntry { partition_by, comment, properties, .. } = entry.clone();
    Ok(TableDetails { partition_by, comment, properties })
}

/// INSERT INTO and INSERT OVERWRITE.
pub(crate) async fn insert_statement(
    session: &ResolverSession,
    table: &NameParts,
    names: &[String],
    partition: &[(String, Option<Expr>)],
    query: &Relation,
    overwrite: bool,
) -> Result<CommandOutcome, SparkError> {
    let entry = target(session, table, "INSERT").await?;
    let schema = columns(session, &entry).await?;
    let typed = |name: &str, value: Expr| match schema.fields.iter().find(|field| field.name.eq_ignore_ascii_case(name))
    {
        Some(field) => Expr::Cast { expr: Box::new(value), data_type: field.data_type.clone(), mode: CastMode::Ansi },
        None => value,
    };
    let static_partitions: Vec<(&str, Expr)> =
        partition.iter().filter_map(|(name, value)| Some((name.as_str(), typed(name, value.clone()?)))).collect();
    let is_listed = !names.is_empty();
    let is_static = |name: &str| static_partitions.iter().any(|(column, _)| column.eq_ignore_ascii_case(name));
    let names: Vec<String> = match names {
        [] => schema.fields.iter().map(|field| field.name.clone()).filter(|name| !is_static(name)).collect(),
        names => names.to_vec(),
    };

    let mut rows = session.resolve(query).await?;
    let format = entry.format(session);
    if is_listed || format.is_none() {
        rows = renamed(rows, &names, &table.join("."))?;
    }
    if let Some(format) = format {
        rows = format.inserted_rows(session, rows, &schema, &names)?;
    }
    if !static_partitions.is_empty() {
        let mut expressions = vec![Expr::Star { target: Vec::new(), plan_id: None, except: Vec::new() }];
        expressions.extend(static_partitions.iter().map(|(name, value)| value.clone().alias(*name)));
        let make = |input| Relation::new(RelationNode::Project { input: Box::new(input), expressions });
        rows = session.resolved_over(rows, make).await?;
    }

    // In dynamic mode only the partitions that get rows are replaced, whatever PARTITION says.
    let is_dynamic = format.is_some() && session.conf().overwrites_dynamically();
    let replaced = (overwrite && !static_partitions.is_empty() && !is_dynamic).then(|| {
        let equal = |(name, value): &(&str, Expr)| Expr::function("<=>", vec![Expr::attribute([*name]), value.clone()]);
        let condition = static_partitions.iter().map(equal).reduce(|a, b| Expr::function("and", vec![a, b]));
        let sql: Vec<&str> = static_partitions.iter().map(|(name, _)| *name).collect();
        Replaced {
            sql: format!("PARTITION ({})", sql.join(", ")),
            condition: condition.unwrap_or_else(|| Expr::Literal(Literal::Boolean(true))),
        }
    });

    let write = Write {
        input: query.clone(),
        source: None,
        target: WriteTarget::InsertInto(table.clone()),
        mode: if overwrite { SaveMode::Overwrite } else { SaveMode::Append },
        sort_columns: Vec::new(),
        partitioning_columns: Vec::new(),
        bucket_by: None,
        options: Vec::new(),
        clustering_columns: Vec::new(),
    };
    write_rows(session, &write, &entry, rows, replaced).await
}

/// TRUNCATE TABLE.
pub(crate) async fn truncate(session: &ResolverSession, name: &NameParts) -> Result<(), SparkError> {
    let Some(entry) = catalog_command::entry(session, name).await? else {
        return Err(views::not_a_table(name, "TRUNCATE TABLE"));
    };
    let is_of_files = session.connectors().get(&entry.provider, Capability::ListsFiles).is_ok();
    if !is_of_files || entry.external {
        let (format, table) = dml_target(session, &name.clone().into(), "TRUNCATE TABLE").await?;
        return format.delete(session, &table, None).await.map(drop);
    }
    catalog::clear_directory(&entry.folder(session)?).await
}

/// DROP TABLE.
pub(crate) async fn drop_table(
    session: &ResolverSession,
    name: &NameParts,
    if_exists: bool,
) -> Result<CommandOutcome, SparkError> {
    cache_command::uncache(session, name)?;
    if views::drop_temporary(session, name) {
        return Ok(CommandOutcome::Done);
    }
    if views::is_stored(session, name).await? {
        return Err(views::wrong_command(name, ("DROP TABLE", "EXTERNAL or MANAGED"), ("DROP VIEW", "VIEW")));
    }

    match tables::find(session, name).await? {
        Some(entry) => tables::remove(session, name, &entry).await?,
        None if if_exists => {}
        None => return Err(tables::not_found(session, name).await),
    }
    Ok(CommandOutcome::Done)
}

/// DESCRIBE TABLE.
pub(crate) async fn describe(
    session: &ResolverSession,
    name: &NameParts,
    extended: bool,
) -> Result<CommandOutcome, SparkError> {
    let row = |name: &str, data_type: &str, comment: Option<&str>| {
        let comment = comment.map_or(Expr::Literal(Literal::Null(DataType::Null)), text);
        let comment = Expr::Cast { expr: Box::new(comment), data_type: DataType::String, mode: CastMode::Session };
        vec![text(name), text(data_type), comment]
    };
    let of_field = |field: &StructField| {
        let comment = field.metadata.get("comment").and_then(|comment| comment.as_str());
        row(&field.name, &simple_string(&field.data_type), comment)
    };
    let result = |rows: Vec<Vec<Expr>>| {
        catalog_command::rows("col_name string, data_type string, comment string", rows).map(super::rows)
    };

    let entry = catalog_command::entry(session, name).await?;
    let schema = match &entry {
        Some(entry) => columns(session, entry).await?,
        None => session.analyze_schema(&read(name)).await?,
    };
    let mut rows: Vec<_> = schema.fields.iter().map(of_field).collect();
    let Some(entry) = entry else { return result(rows) };

    let TableDetails { partition_by, comment, properties } = details(session, &entry).await?;
    for (title, names) in [("Partition", partition_by), ("Clustering", clustering::columns(&properties))] {
        if !names.is_empty() {
            rows.push(row(&format!("# {title} Information"), "", Some("")));
            rows.push(row("# col_name", "data_type", Some("comment")));
            let field = |name: &String| schema.fields.iter().find(|field| name.eq_ignore_ascii_case(&field.name));
            rows.extend(names.iter().filter_map(field).map(of_field));
        }
    }

    if extended {
        rows.push(row("", "", Some("")));
        rows.push(row("# Detailed Table Information", "", Some("")));
        let (database, table) = tables::parts(session, name)?;
        rows.push(row("Name", &format!("{database}.{table}"), Some("")));
        rows.push(row("Type", if entry.external { "EXTERNAL" } else { "MANAGED" }, Some("")));
        if let Some(comment) = comment {
            rows.push(row("Comment", &comment, Some("")));
        }
        rows.push(row("Location", &entry.folder(session)?.to_string(), Some("")));
        rows.push(row("Provider", &entry.provider, Some("")));
        if !properties.is_empty() {
            let shown: Vec<String> = properties.iter().map(|(key, value)| format!("{key}={value}")).collect();
            rows.push(row("Table Properties", &format!("[{}]", shown.join(",")), Some("")));
        }
    }
    result(rows)
}
