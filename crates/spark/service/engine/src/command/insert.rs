//! INSERT, and the writes of DataFrames to a table that exists.

use andiron_analyzer::ResolverSession;
use andiron_catalog::partitions::{self, PartitionValues};
use andiron_catalog::tables::TableEntry;
use andiron_connector_api::connector::{Capability, Replaced, SinkWrite, TableWrite};
use andiron_plan::spec::{
    CastMode, DataType, Expr, Literal, NameParts, Relation, RelationNode, SaveMode, StructField, StructType, Write,
    WriteTarget,
};
use andiron_planner::resolved::{Resolved, refuse_streaming};
use andiron_values::options::location::{PARTITION_OVERWRITE_MODE, PATH};
use andiron_values::{Options, SparkError};

use super::table_command::{columns, target, text_rows};
use super::{buckets, cache_command, partition_write, plugged, write_to};
use crate::CommandOutcome;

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
    if matching == ColumnMatching::ByPosition && !plugged::write::accepts_any_schema(session, entry).await? {
        let mut schema = columns(session, entry).await?;
        let names: Vec<String> = schema.fields.iter().map(|field| field.name.clone()).collect();
        rows = match entry.format(session) {
            Some(format) => {
                format
                    .widen_for_insert(session, &options_of(entry, &write.options), &rows, &mut schema, &names)
                    .await?;
                format.inserted_rows(session, rows, &schema, &names)?
            }
            None => renamed(rows, &names, &entry.location)?,
        };
    }
    write_rows(session, write, entry, rows, replaced, &[]).await
}

/// The options of a write to a table.
fn options_of(entry: &TableEntry, given: &[(String, String)]) -> Options {
    let mut options = Options::new(entry.options.iter().chain(given).cloned());
    // The temporary view of a database's table has no location.
    if !entry.location.is_empty() {
        options.set(PATH.key, &entry.location);
    }
    options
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

/// Writes rows whose columns have the table's names. `partition` has the static values of a table of files.
async fn write_rows(
    session: &ResolverSession,
    write: &Write,
    entry: &TableEntry,
    mut rows: Resolved,
    replaced: Option<Replaced>,
    partition: &[(String, Option<String>)],
) -> Result<CommandOutcome, SparkError> {
    let mut options = options_of(entry, &write.options);
    // Of the writes to a V2 table, only INSERT and `insertInto` follow the session's mode.
    let is_insert = matches!(write.target, WriteTarget::InsertInto(_));
    if entry.is_plugged(session) && (is_insert || !options.has(PARTITION_OVERWRITE_MODE)) {
        let is_dynamic = is_insert && session.conf().overwrites_dynamically();
        options.set(PARTITION_OVERWRITE_MODE.key, if is_dynamic { "dynamic" } else { "static" });
    }
    if entry.is_like_hive && is_insert && replaced.is_none() {
        options.set(PARTITION_OVERWRITE_MODE.key, "dynamic");
    }
    refuse_streaming(&rows)?;

    let has_log = entry.format(session).is_some();
    if !has_log {
        if replaced.is_some() {
            return Err(SparkError::unsupported(format!("overwriting a part of a {} table", entry.provider)));
        }
        rows = as_stored(session, rows, &entry.as_written(columns(session, entry).await?)).await?;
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
    match &write.target {
        WriteTarget::InsertInto(name) | WriteTarget::SaveAsTable(name) if entry.is_of_files(session) => {
            partition_write::write(session, name, entry, rows, request, partition).await?;
        }
        _ => write_to(session, sink, &rows, &request).await?,
    }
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

/// Reorders and casts the columns to the schema of a file-based table. Missing columns get their defaults.
pub(super) async fn as_stored(
    session: &ResolverSession,
    rows: Resolved,
    schema: &StructType,
) -> Result<Resolved, SparkError> {
    let provided: Vec<String> = rows.columns.iter().map(|column| column.name.to_lowercase()).collect();
    if let Some(extra) = provided.iter().find(|name| !schema.fields.iter().any(|f| f.name.eq_ignore_ascii_case(name))) {
        let names: Vec<_> = schema.fields.iter().map(|field| field.name.clone()).collect();
        return Err(SparkError::unresolved_column(extra, &names));
    }

    let expressions = schema.fields.iter().map(|field| {
        let value = match provided.contains(&field.name.to_lowercase()) {
            true => Expr::attribute([field.name.clone()]),
            false => default_value(field)?,
        };
        let cast = assigned(session, value, field);
        Ok(cast.alias(&field.name))
    });
    let expressions = expressions.collect::<Result<_, SparkError>>()?;
    let make = |input| Relation::new(RelationNode::Project { input: Box::new(input), expressions });
    andiron_analyzer::strings::tables::within_lengths(session.resolved_over(rows, make).await?, schema)
}

/// Casts a value to the type of its column, by the session's store assignment policy.
fn assigned(session: &ResolverSession, value: Expr, column: &StructField) -> Expr {
    let mode = if session.conf().has_legacy_assignment() { CastMode::Legacy } else { CastMode::Ansi };
    Expr::Cast { expr: Box::new(value), data_type: column.data_type.clone(), mode }
}

/// The value of a column that a row omits.
pub(super) fn default_value(field: &StructField) -> Result<Expr, SparkError> {
    let Some(text) = andiron_catalog::ddl::default_of(field) else {
        return Ok(Expr::Literal(Literal::Null(DataType::Null)));
    };
    let expr = Box::new(andiron_plan::sql::expression(text)?);
    Ok(Expr::Cast { expr, data_type: field.data_type.clone(), mode: CastMode::Ansi })
}

/// Replaces the keyword DEFAULT in VALUES and in a SELECT without FROM. `names` are the columns of a row.
fn with_defaults(mut query: Relation, schema: &StructType, names: &[String]) -> Result<Relation, SparkError> {
    let rows = match &mut query.node {
        RelationNode::Values { rows } => rows.as_mut_slice(),
        RelationNode::Project { input, expressions } if input.node == RelationNode::OneRow => {
            std::slice::from_mut(expressions)
        }
        _ => &mut [],
    };
    for (value, column) in rows.iter_mut().flat_map(|row| row.iter_mut().zip(names)) {
        if matches!(value, Expr::Attribute { name, .. } if matches!(&name[..], [word] if word.eq_ignore_ascii_case("default")))
            && let Some(field) = schema.fields.iter().find(|field| field.name.eq_ignore_ascii_case(column))
        {
            if field.is_identity() {
                return Err(SparkError::unsupported(format!("DEFAULT as the value of the identity column {column}")));
            }
            *value = default_value(field)?;
        }
    }
    Ok(query)
}

/// The values of a PARTITION clause as the directories of a table of files have them.
pub(super) async fn partition_values(
    session: &ResolverSession,
    schema: &StructType,
    values: &[(&str, Expr)],
) -> Result<PartitionValues, SparkError> {
    let is_given = |field: &&StructField| values.iter().any(|(name, _)| name.eq_ignore_ascii_case(&field.name));
    let schema = StructType::new(schema.fields.iter().filter(is_given).cloned());
    let expressions = values.iter().map(|(name, value)| value.clone().alias(*name)).collect();
    let row = RelationNode::Project { input: Box::new(RelationNode::OneRow.into()), expressions }.into();
    let row = as_stored(session, session.resolve(&row).await?, &schema).await?;
    let texts = text_rows(session, &row).await?.concat();
    Ok(schema.fields.into_iter().map(|field| field.name).zip(texts).collect())
}

/// The rows that INSERT OVERWRITE with static values replaces in a table with a transaction log.
fn replaced_partition(values: &[(&str, Expr)]) -> Option<Replaced> {
    let equal = |(name, value): &(&str, Expr)| Expr::function("<=>", vec![Expr::attribute([*name]), value.clone()]);
    let condition = values.iter().map(equal).reduce(|a, b| Expr::function("and", vec![a, b]))?;
    let columns = Vec::from_iter(values.iter().map(|(name, _)| *name));
    Some(Replaced { sql: format!("PARTITION ({})", columns.join(", ")), condition })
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
    let mut schema = columns(session, &entry).await?;
    if entry.is_plugged(session) && !partition.is_empty() {
        plugged::write::check_partition_columns(session, &entry, &Vec::from_iter(partition.iter().map(|it| &it.0)))
            .await?;
    }
    let typed = |name: &str, value: Expr| match schema.fields.iter().find(|field| field.name.eq_ignore_ascii_case(name))
    {
        Some(field) => assigned(session, value, field),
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

    let query = with_defaults(andiron_plan::with_stack(|| query.clone()), &schema, &names)?;
    let mut rows = session.resolve(&query).await?;
    let format = entry.format(session);
    if is_listed || format.is_none() {
        rows = renamed(rows, &names, &table.join("."))?;
    }
    if let Some(format) = format
        && (is_listed || !plugged::write::accepts_any_schema(session, &entry).await?)
    {
        format.widen_for_insert(session, &options_of(&entry, &[]), &rows, &mut schema, &names).await?;
        rows = format.inserted_rows(session, rows, &schema, &names)?;
    }
    if !static_partitions.is_empty() {
        let mut expressions = vec![Expr::Star { target: Vec::new(), plan_id: None, except: Vec::new() }];
        expressions.extend(static_partitions.iter().map(|(name, value)| value.clone().alias(*name)));
        let make = |input| Relation::new(RelationNode::Project { input: Box::new(input), expressions });
        rows = session.resolved_over(rows, make).await?;
    }

    // In dynamic mode only the partitions that get rows are replaced, whatever PARTITION says.
    let is_dynamic = match entry.is_like_hive {
        true => static_partitions.len() < partition.len(),
        false => format.is_some() && session.conf().overwrites_dynamically(),
    };
    let (mut replaced, mut values) = (None, Vec::new());
    if entry.is_of_files(session) && !static_partitions.is_empty() {
        values = partition_values(session, &entry.as_written(schema.clone()), &static_partitions).await?;
        // The value of another column is a constant, but cannot select what is overwritten.
        values.retain(|(name, _)| overwrite || entry.partition_by.iter().any(|it| it.eq_ignore_ascii_case(name)));
        values = partitions::normalized(session, table, &entry, &values)?;
    } else if overwrite && !is_dynamic {
        replaced = replaced_partition(&static_partitions);
    }

    let write = Write {
        input: query,
        source: None,
        target: WriteTarget::InsertInto(table.clone()),
        mode: if overwrite { SaveMode::Overwrite } else { SaveMode::Append },
        sort_columns: Vec::new(),
        partitioning_columns: Vec::new(),
        bucket_by: None,
        options: Vec::new(),
        clustering_columns: Vec::new(),
    };
    write_rows(session, &write, &entry, rows, replaced, &values).await
}
