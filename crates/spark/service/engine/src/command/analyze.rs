//! ANALYZE TABLE. The statistics are shown by DESCRIBE; plans do not use them.

use std::collections::BTreeMap;

use andiron_analyzer::ResolverSession;
use andiron_catalog::partitions;
use andiron_catalog::tables::{self, ColumnStatistics, Statistics, TableEntry};
use andiron_catalog::{databases, views};
use andiron_connector_api::folders::OPTIONAL_PATH;
use andiron_files::paths;
use andiron_plan::spec::{
    Aggregate, Analysis, DataType, Expr, GroupKind, NameParts, PartitionValues, RelationNode, StructField,
};
use andiron_plan::sql;
use andiron_plan::types::{catalog_string, quoted};
use andiron_store::Location;
use andiron_values::datetime::Zone;
use andiron_values::error::quote_name;
use andiron_values::{Exception, Options, SparkError};

use super::alter_table::{named_table, shown};
use super::cache_command;
use super::table_command::{columns, read, text_rows};

/// ANALYZE TABLES, which leaves out those that are not of files.
pub(super) async fn database(
    session: &ResolverSession,
    name: Option<&NameParts>,
    analysis: &Analysis,
) -> Result<(), SparkError> {
    let database =
        databases::get(session, &name.cloned().unwrap_or_else(|| vec![session.catalog().database()])).await?;
    for name in tables::names(session, &database).await? {
        let name = vec![tables::CATALOG.to_owned(), database.clone(), name];
        if let Err(error) = table(session, &name, None, analysis).await {
            tracing::debug!(table = name.join("."), %error, "table not analyzed");
        }
    }
    Ok(())
}

pub(super) async fn table(
    session: &ResolverSession,
    name: &NameParts,
    partition: Option<&PartitionValues>,
    analysis: &Analysis,
) -> Result<(), SparkError> {
    if views::temporary(session, name).is_some() || views::is_stored(session, name).await? {
        return view(session, name, analysis).await;
    }
    let table = named_table(session, name, "ANALYZE TABLE").await?;
    if !table.is_of_files(session) {
        let message = "ANALYZE TABLE is not supported for v2 tables.";
        return Err(
            SparkError::analysis("NOT_SUPPORTED_COMMAND_FOR_V2_TABLE", "0A000", message).with("cmd", "ANALYZE TABLE")
        );
    }
    if let (Some(values), Analysis::Size | Analysis::Rows) = (partition, analysis) {
        return of_partitions(session, name, &table, values, analysis).await;
    }

    let mut locations = Vec::from_iter(partitions::list(session, &table, &[]).await?.into_iter().map(|it| it.location));
    locations.extend(table.partition_by.is_empty().then_some(table.folder(session)?));
    let mut found = Statistics { size_bytes: size_bytes(session, &locations).await?, ..Statistics::default() };
    if *analysis != Analysis::Size {
        let fields = match analysis {
            Analysis::Columns(names) => analyzed_columns(session, name, &table, names).await?,
            _ => Vec::new(),
        };
        let aggregates = fields.iter().filter_map(column_aggregates).flatten().chain(["count(*)".to_owned()]);
        let mut values = aggregated(session, name, &[], aggregates).await?.concat().into_iter();
        for field in fields {
            let [min, max, null_count, distinct_count, average_length, max_length] =
                std::array::from_fn(|_| values.next().flatten());
            let column = ColumnStatistics { min, max, null_count, distinct_count, average_length, max_length };
            found.columns.insert(field.name, column);
        }
        found.rows = values.next().flatten().and_then(|count| count.parse().ok());
    }

    let store = |entry: &mut TableEntry| {
        entry.statistics = Some(merged(entry.statistics.take(), found));
        Ok(())
    };
    tables::update(session, name, store).await
}

/// As in Spark, a view can be analyzed only if it is cached, and nothing is stored.
async fn view(session: &ResolverSession, name: &NameParts, analysis: &Analysis) -> Result<(), SparkError> {
    let (is_temporary, quoted) = (views::temporary(session, name).is_some(), quote_name(&name.join(".")));
    if is_temporary && !matches!(analysis, Analysis::Columns(_)) {
        let message = format!("'ANALYZE TABLE' expects a permanent view but {quoted} is a temp view.");
        let error = SparkError::analysis("EXPECT_PERMANENT_VIEW_NOT_TEMP", "42809", message);
        return Err(error.with("viewName", quoted).with("operation", "ANALYZE TABLE"));
    }
    if !cache_command::entries(session, &read(name)).await.is_empty() {
        return Ok(());
    }
    let subclass = if is_temporary { "ANALYZE_UNCACHED_TEMP_VIEW" } else { "ANALYZE_VIEW" };
    let message = format!("The feature is not supported: ANALYZE TABLE of the view {quoted}, which is not cached.");
    Err(SparkError::analysis(&format!("UNSUPPORTED_FEATURE.{subclass}"), "0A000", message))
}

/// What was not computed again stays if the table seems unchanged.
fn merged(old: Option<Statistics>, new: Statistics) -> Statistics {
    match old.filter(|old| old.size_bytes == new.size_bytes && (new.rows.is_none() || old.rows == new.rows)) {
        Some(old) => Statistics { columns: old.columns.into_iter().chain(new.columns).collect(), ..old },
        None => new,
    }
}

async fn of_partitions(
    session: &ResolverSession,
    name: &NameParts,
    table: &TableEntry,
    values: &PartitionValues,
    analysis: &Analysis,
) -> Result<(), SparkError> {
    let values = partitions::normalized(session, name, table, values)?;
    if !values.iter().zip(&table.partition_by).all(|((given, _), column)| given.eq_ignore_ascii_case(column)) {
        let message = format!(
            "The list of partition columns with values in partition specification for table {} is not a prefix of the \
             list of partition columns defined in the table schema.",
            shown(session, name)
        );
        return Err(SparkError::plain(Exception::Analysis, message));
    }
    let matching = partitions::list(session, table, &values).await?;
    if matching.is_empty() {
        return if values.is_empty() { Ok(()) } else { Err(partitions::not_found(session, name, &values)) };
    }

    let mut counts = BTreeMap::new();
    if *analysis == Analysis::Rows {
        for mut row in aggregated(session, name, &table.partition_by, ["count(*)".to_owned()]).await? {
            let count = row.pop().flatten().and_then(|count| count.parse::<u64>().ok());
            counts.insert(row, count.unwrap_or_default());
        }
    }
    let mut found = Vec::new();
    for partition in matching {
        let key = Vec::from_iter(partition.values.into_iter().map(|(_, value)| value));
        let rows = (*analysis == Analysis::Rows).then(|| counts.get(&key).copied().unwrap_or_default());
        let size_bytes = size_bytes(session, &[partition.location]).await?;
        found.push((
            partition.name,
            merged(partition.statistics, Statistics { size_bytes, rows, ..Statistics::default() }),
        ));
    }
    let store = |entry: &mut TableEntry| {
        for (name, statistics) in found {
            entry.partitions.entry(name).or_default().statistics = Some(statistics);
        }
        Ok(())
    };
    tables::update(session, name, store).await
}

async fn size_bytes(session: &ResolverSession, directories: &[Location]) -> Result<u64, SparkError> {
    let (paths, options) =
        (Vec::from_iter(directories.iter().map(Location::plain)), Options::new([(OPTIONAL_PATH, "true")]));
    Ok(paths::files_of(&paths, &options, session.conf(), Zone::UTC).await?.iter().map(|file| file.size).sum())
}

/// The groups of a table, each with its keys and then the aggregates, which are in SQL.
async fn aggregated(
    session: &ResolverSession,
    name: &NameParts,
    keys: &[String],
    aggregates: impl IntoIterator<Item = String>,
) -> Result<Vec<Vec<Option<String>>>, SparkError> {
    let aggregate = Aggregate {
        input: Box::new(read(name)),
        kind: GroupKind::GroupBy,
        grouping: keys.iter().map(|key| Expr::attribute([key])).collect(),
        aggregates: aggregates.into_iter().map(|text| sql::expression(&text)).collect::<Result<_, _>>()?,
        is_select_list: false,
        having: None,
    };
    text_rows(session, &session.resolve(&RelationNode::Aggregate(Box::new(aggregate)).into()).await?).await
}

/// The columns of FOR COLUMNS; all without names.
async fn analyzed_columns(
    session: &ResolverSession,
    name: &NameParts,
    table: &TableEntry,
    names: &[String],
) -> Result<Vec<StructField>, SparkError> {
    let mut fields = columns(session, table).await?.fields;
    if let Some(name) = names.iter().find(|name| !fields.iter().any(|field| field.name.eq_ignore_ascii_case(name))) {
        let column = quote_name(name);
        let message =
            format!("The column {column} cannot be found. Verify the spelling and correctness of the column name.");
        return Err(SparkError::analysis("COLUMN_NOT_FOUND", "42703", message).with("colName", column));
    }
    fields.retain(|field| names.is_empty() || names.iter().any(|name| field.name.eq_ignore_ascii_case(name)));
    if let Some(field) = fields.iter().find(|field| column_aggregates(field).is_none()) {
        let message = format!(
            "The feature is not supported: The ANALYZE TABLE FOR COLUMNS command does not support the type \"{}\" of the \
             column `{}` in the table {}.",
            catalog_string(&field.data_type).to_uppercase(),
            field.name,
            shown(session, name)
        );
        return Err(SparkError::analysis("UNSUPPORTED_FEATURE.ANALYZE_UNSUPPORTED_COLUMN_TYPE", "0A000", message));
    }
    Ok(fields)
}

/// The aggregates of [`ColumnStatistics`], in its order; none for a type without statistics.
fn column_aggregates(field: &StructField) -> Option<[String; 6]> {
    use DataType as T;
    let column = quoted(&field.name);
    let (width, has_order) = match field.data_type {
        T::Boolean | T::Byte => (1, true),
        T::Short => (2, true),
        T::Integer | T::Float | T::Date => (4, true),
        T::Decimal { precision: 19.., .. } => (16, true),
        T::Long | T::Double | T::Decimal { .. } | T::Timestamp | T::TimestampNtz => (8, true),
        T::String | T::Char(_) | T::VarChar(_) => (20, false),
        T::Binary => (100, false),
        _ => return None,
    };
    let bound = |function: &str| match field.data_type {
        T::Timestamp => format!("date_format({function}({column}), 'yyyy-MM-dd HH:mm:ss.SSSSSS Z')"),
        T::TimestampNtz => format!("date_format({function}({column}), 'yyyy-MM-dd HH:mm:ss.SSSSSS')"),
        _ if has_order => format!("{function}({column})"),
        _ => "NULL".to_owned(),
    };
    let length = |function: &str| match has_order {
        true => width.to_string(),
        false => format!("coalesce(ceil({function}(length({column}))), {width})"),
    };
    let distinct = format!("least(approx_count_distinct({column}), count({column}))");
    Some([bound("min"), bound("max"), format!("count(*) - count({column})"), distinct, length("avg"), length("max")])
}
