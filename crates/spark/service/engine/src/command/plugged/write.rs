//! Creates and writes the tables of a format with catalogs of its own, by Spark's rules for V2 tables.

use andiron_analyzer::ResolverSession;
use andiron_catalog::tables::{self, TableEntry};
use andiron_catalog::{folders, plugins, views};
use andiron_connector_api::connector::{Capability, SinkWrite, TableWrite, path_missing};
use andiron_plan::spec::{
    CreateTable, NameParts, Relation, SaveMode, Transform, TransformKind, Write, WriteV2, WriteV2Mode,
};
use andiron_plan::sql::{clustering_property, name_parts};
use andiron_planner::resolved::refuse_streaming;
use andiron_values::options::location::{PARTITION_OVERWRITE_MODE, PATH};
use andiron_values::{Options, SparkError, settings};
use futures::future::OptionFuture;

use super::Outcome;
use crate::CommandOutcome;
use crate::command::cache_command;
use crate::command::insert::{ColumnMatching, insert};
use crate::command::table_command::{as_path, details};
use crate::memory_queue::in_turn;

/// Where a table of this name and provider is or would be; none if that is the warehouse.
pub(crate) async fn destination(
    session: &ResolverSession,
    name: &[String],
    provider: Option<&str>,
) -> Result<Option<TableEntry>, SparkError> {
    if let Some((format, path)) = as_path(session, name) {
        return Ok(plugins::is_format(session, &format).then(|| TableEntry::new(format, path, true)));
    }
    if let Some(table) = plugins::table(session, name)? {
        return Ok(Some(table.entry()));
    }

    let provider = provider.map(str::to_owned).or_else(|| session.conf().given(settings::DEFAULT_FORMAT));
    let has_format = provider.as_ref().is_some_and(|provider| !provider.is_empty());
    match (plugins::any_table(session, name)?, provider.filter(|provider| plugins::is_format(session, provider))) {
        (Some(table), provider) if provider.is_some() || table.is_table(session).await? => Ok(Some(table.entry())),
        (Some(table), _) if !has_format && tables::find(session, name).await?.is_none() => {
            Ok(table.plugin.is_default_format(session.conf()).then(|| table.entry()))
        }
        (None, Some(provider)) => Err(SparkError::unsupported(format!(
            "a table USING {provider} in the catalog spark_catalog. Put it into a catalog of that format, as in {}.db.table",
            provider.to_lowercase()
        ))),
        _ => Ok(None),
    }
}

/// The property that Spark gives every new table and namespace; none if the client has not named its user.
pub(super) fn owner(session: &ResolverSession) -> Option<(String, String)> {
    (!session.user().is_empty()).then(|| ("owner".to_owned(), session.user().to_owned()))
}

async fn exists(session: &ResolverSession, table: &TableEntry) -> Result<bool, SparkError> {
    let Some(format) = table.format(session) else { return Ok(false) };
    Ok(format.schema(&table.location, session.conf()).await?.is_some())
}

/// CREATE and REPLACE TABLE. `options` are those of a DataFrame's writer.
pub(crate) async fn create(
    session: &ResolverSession,
    table: &TableEntry,
    mut create: CreateTable,
    mut options: Options,
) -> Outcome {
    let sink = session.connectors().get(&table.provider, Capability::Write)?;
    let format = sink.table_format().ok_or_else(|| SparkError::internal("a plug-in's table has no format"))?;
    let name = if table.external { vec![table.location.clone()] } else { name_parts(&table.location)? };
    let is_taken = exists(session, table).await?;
    // In the session's catalog, the new table would hide one of the warehouse.
    let hides = !is_taken
        && name[0] == tables::CATALOG
        && (views::is_stored(session, &name).await? || tables::find(session, &name).await?.is_some());
    match create.mode {
        SaveMode::Ignore if is_taken || hides => return Ok(CommandOutcome::Done),
        mode if hides || is_taken && mode != SaveMode::Overwrite => {
            return Err(tables::exists(&name[usize::from(!table.external)..]));
        }
        _ if create.must_exist && !is_taken => return Err(SparkError::table_not_found(&name.join("."))),
        _ => {}
    }

    if !is_taken
        && !table.external
        && let Some(new) = plugins::any_table(session, &name)?
    {
        folders::check_outside_tables(session, &new).await?;
    }

    create.properties.extend(owner(session));
    let rows = OptionFuture::from(create.query.as_ref().map(|query| session.resolve(query))).await.transpose()?;
    rows.as_ref().map(refuse_streaming).transpose()?;
    let rows = rows.map(|rows| crate::connectors::writable(sink, rows)).transpose()?;
    options.set(PATH.key, &table.location);
    let request = SinkWrite {
        format: table.provider.clone(),
        options,
        mode: create.mode,
        partition_by: create.partitioning.clone(),
        table: TableWrite { by_name: true, replaces: create.mode == SaveMode::Overwrite, ..TableWrite::default() },
    };
    in_turn(session, |_| format.create(session, &create, rows.clone(), request.clone(), !table.external)).await?;
    if is_taken && !table.external {
        cache_command::uncache(session, &name)?;
    }
    cache_command::refresh_path(session, &table.location).map(|()| CommandOutcome::Done)
}

fn as_select(name: &[String], mode: SaveMode, input: &Relation, options: &Options) -> CreateTable {
    let query = Some(Box::new(andiron_plan::with_stack(|| input.clone())));
    CreateTable { query, location: options.value(PATH).map(str::to_owned), ..CreateTable::new(name.to_vec(), mode) }
}

fn of_writer(name: &[String], write: &Write, mode: SaveMode, options: &Options) -> Result<CreateTable, SparkError> {
    Ok(CreateTable {
        provider: write.source.clone(),
        partitioning: write.partitioning_columns.clone(),
        bucket_by: write.bucket_by.clone(),
        sort_columns: write.sort_columns.clone(),
        properties: Vec::from_iter(clustering_property(&write.clustering_columns)?),
        ..as_select(name, mode, &write.input, options)
    })
}

/// `create`, `replace` and `createOrReplace` of `writeTo`.
pub(crate) async fn write_to(session: &ResolverSession, table: &TableEntry, write: &WriteV2) -> Outcome {
    let mode = if write.mode == WriteV2Mode::Create { SaveMode::ErrorIfExists } else { SaveMode::Overwrite };
    let options = Options::new(write.options.iter().cloned());
    let mut statement = CreateTable {
        provider: write.provider.clone().filter(|provider| !provider.is_empty()),
        properties: write.properties.iter().cloned().chain(clustering_property(&write.clustering_columns)?).collect(),
        must_exist: write.mode == WriteV2Mode::Replace,
        ..as_select(&write.table, mode, &write.input, &options)
    };
    statement
        .set_partition_transforms(write.partitioning.iter().map(Transform::of_expression).collect::<Result<_, _>>()?);
    create(session, table, statement, options).await
}

/// `saveAsTable`, whose overwrite replaces the table.
pub(crate) async fn save_as_table(
    session: &ResolverSession,
    table: &TableEntry,
    write: &Write,
    name: &NameParts,
) -> Outcome {
    if write.mode == SaveMode::Append && exists(session, table).await? {
        return write_existing(session, table, write.clone()).await;
    }
    let mode = if write.mode == SaveMode::Append { SaveMode::ErrorIfExists } else { write.mode };
    let options = Options::new(write.options.iter().cloned());
    let mut statement = of_writer(name, write, mode, &options)?;
    statement.provider.get_or_insert_with(|| session.conf().default_format());
    create(session, table, statement, options).await
}

/// `save`, which creates a table only in the modes that leave an existing one alone.
pub(crate) async fn save(session: &ResolverSession, format: &str, write: &Write, mut options: Options) -> Outcome {
    plugins::complete_options(session, format, &mut options)?;
    let reference = options.value(PATH).ok_or_else(path_missing)?.to_owned();
    let table = TableEntry::new(format.to_lowercase(), &reference, reference.contains('/'));
    if matches!(write.mode, SaveMode::ErrorIfExists | SaveMode::Ignore) {
        let name = if table.external { vec![reference] } else { name_parts(&reference)? };
        return create(session, &table, of_writer(&name, write, write.mode, &Options::default())?, options).await;
    }
    options.set(PARTITION_OVERWRITE_MODE.key, "static");
    let options = options.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    write_existing(session, &table, Write { options, ..write.clone() }).await
}

/// The table's writer compares `partitionBy` with its partitioning, but knows nothing of `bucketBy`.
async fn write_existing(session: &ResolverSession, table: &TableEntry, mut write: Write) -> Outcome {
    if let Some((column, count)) = write.bucket_by.clone().filter(|_| write.sort_columns.is_empty()) {
        let columns = write.partitioning_columns.iter().map(|name| Transform::identity(vec![name.clone()]));
        let given = columns.chain([Transform { kind: TransformKind::Bucket(count), column }]);
        if Vec::from_iter(given) == details(session, table).await?.transforms {
            (write.bucket_by, write.partitioning_columns) = (None, Vec::new());
        }
    }
    insert(session, &write, table, ColumnMatching::ByName).await
}

/// Fails unless the PARTITION clause of an INSERT has only columns by which the table is partitioned.
pub(crate) async fn check_partition_columns(
    session: &ResolverSession,
    table: &TableEntry,
    names: &[&String],
) -> Result<(), SparkError> {
    let transforms = details(session, table).await?.transforms;
    let is_known =
        |name: &String| transforms.iter().filter_map(Transform::as_column).any(|it| it.eq_ignore_ascii_case(name));
    let Some(name) = names.iter().find(|name| !is_known(name)) else { return Ok(()) };
    let message = format!("PARTITION clause cannot contain the non-partition column: `{name}`.");
    Err(SparkError::analysis("NON_PARTITION_COLUMN", "42000", message).with("columnName", format!("`{name}`")))
}

/// Whether a table has Spark's capability `ACCEPT_ANY_SCHEMA`. Inserted columns then keep their names.
pub(crate) async fn accepts_any_schema(session: &ResolverSession, table: &TableEntry) -> Result<bool, SparkError> {
    let is_set =
        |(key, value): &(String, String)| key == "write.spark.accept-any-schema" && value.eq_ignore_ascii_case("true");
    Ok(table.is_plugged(session) && details(session, table).await?.properties.iter().any(is_set))
}
