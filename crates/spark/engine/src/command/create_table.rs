//! CREATE TABLE and `saveAsTable`.

use andiron_catalog::tables::{self, TableEntry};
use andiron_catalog::views;
use andiron_connectors::connector::{Capability, Connector, SinkWrite, TableWrite};
use andiron_execution::resolved::refuse_streaming;
use andiron_plan::spec::{CreateTable, DataType, NameParts, SaveMode, StructField, StructType, Write, clustering};
use andiron_plan::sql::clustering_property;
use andiron_plan::types::to_json;
use andiron_resolver::ResolverSession;
use andiron_store::{Location, catalog};
use andiron_values::{Options, SparkError, settings};

use super::insert::{ColumnMatching, insert};
use super::table_command::{as_path, columns, find, get, inferred_columns};
use super::{buckets, cache_command, write_to};
use crate::CommandOutcome;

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
