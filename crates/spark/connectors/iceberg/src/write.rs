//! Appends and overwrites.

pub(crate) mod assignment;
mod compatibility;

use andiron_connector_api::connector::{ConnectorSession, SinkWrite, WriteInput};
use andiron_iceberg_metadata::Properties;
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::{self, Change, ReadSet, Removal};
use andiron_iceberg_metadata::draft::Draft;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::snapshot::Operation;
use andiron_iceberg_metadata::transform::Transform;
use andiron_plan::spec::{SaveMode, StructType};
use andiron_planner::Resolved;
use andiron_values::conf::Conf;
use andiron_values::error::quote_name;
use andiron_values::options::{OptionalText, location};
use andiron_values::types::is_same_name;
use andiron_values::{Exception, Options, SparkError};

use self::assignment::{Assignment, Matching};
use crate::files::settings::Settings;
use crate::options::writing;
use crate::{alter, files, scan};

/// A write to a table that exists.
pub(crate) async fn write(
    session: &dyn ConnectorSession,
    table: &Table,
    rows: &Resolved,
    request: &SinkWrite,
) -> Result<(), SparkError> {
    let options = &request.options;
    match request.mode {
        SaveMode::Ignore => return Ok(()),
        SaveMode::ErrorIfExists => return Err(already_exists(table)),
        SaveMode::Append | SaveMode::Overwrite => {}
    }
    Settings { options, conf: session.conf(), metadata: &table.metadata }.check()?;
    check_partitioning(session, &table.metadata, &request.partition_by)?;

    let (table, converted) = if table.metadata.flag("write.spark.accept-any-schema", false) {
        fitted(session, table.clone(), rows, options).await?
    } else {
        (table.clone(), Assignment::by_name(session, &table.name()).rows(rows, table.metadata.schema())?)
    };
    let rows = converted.as_ref().unwrap_or(rows);
    let removed = removal(session, &table, request).await?;
    let read = read_set(options, &removed)?;

    let added = files::write(session, &table, &table.metadata, WriteInput::new(session, rows).await?, options).await?;
    if added.is_empty() && matches!(removed, Removal::Partitions) {
        return Ok(());
    }
    let operation = operation(&removed, !added.is_empty());
    let change = Change { operation, added, removed, read, summary: summary(options), ..Change::default() };
    files::commit(&table, &change).await.map(drop)
}

/// Matches the columns with the table's by name, and casts them.
pub(crate) async fn assigned(
    session: &dyn ConnectorSession,
    metadata: &TableMetadata,
    rows: Resolved,
) -> Result<Resolved, SparkError> {
    let assignment = Assignment::new(session, None, Matching::ByName);
    Ok(assignment.rows(&rows, metadata.schema())?.unwrap_or(rows))
}

/// Gives the columns of an INSERT, and their fields, the names of the table's by position.
pub(crate) fn inserted_rows(
    session: &dyn ConnectorSession,
    rows: Resolved,
    table: &StructType,
    names: &[String],
) -> Result<Resolved, SparkError> {
    let is_exact = session.conf().case_sensitive();
    andiron_files::check_names(names.iter().map(String::as_str), is_exact)?;
    let fields = names.iter().map(|name| {
        let field = table.fields.iter().find(|field| is_same_name(name, &field.name, is_exact)).cloned();
        let known = || Vec::from_iter(table.fields.iter().map(|field| field.name.clone()));
        field.ok_or_else(|| SparkError::unresolved_column(name, &known()))
    });
    let fields = andiron_values::types::arrow_fields(&StructType::new(fields.collect::<Result<Vec<_>, _>>()?))?;
    let rows = session.without_collations(rows)?;
    Assignment::new(session, None, Matching::ByPosition).projected(&rows, &fields)
}

/// Checks the columns by Iceberg's own rules, after `mergeSchema` has added them to the table. Returns the table, and
/// the rows with its columns unless they have these already.
pub(crate) async fn fitted(
    session: &dyn ConnectorSession,
    mut table: Table,
    rows: &Resolved,
    options: &Options,
) -> Result<(Table, Option<Resolved>), SparkError> {
    let conf = session.conf();
    let name = table.name();
    let given = rows.arrow_schema();
    let check =
        |metadata: &TableMetadata| compatibility::check(Settings { options, conf, metadata }, &name, given.fields());
    if merges_schema(conf, options) {
        let incoming = rows.schema()?.without_udts();
        let merge = |draft: &mut Draft| {
            alter::union_by_name(draft, &incoming, conf.case_sensitive())?;
            check(draft.metadata())
        };
        let mut draft = table.draft();
        merge(&mut draft)?;
        if draft.has_changes() {
            table = commit::update(&table, &merge).await?;
        }
    } else {
        check(&table.metadata)?;
    }
    let assignment = Assignment::new(session, Some(&name), Matching::Partly);
    let converted = assignment.rows(rows, table.metadata.schema())?;
    Ok((table, converted))
}

pub(crate) fn merges_schema(conf: &Conf, options: &Options) -> bool {
    let merges = options.value(writing::MERGE_SCHEMA).or(options.value(writing::SPARK_MERGE_SCHEMA)).map(str::to_owned);
    merges.or_else(|| conf.get("spark.sql.iceberg.merge-schema")).is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

/// [`assigned`] for rows that may lack columns and fields. None if they have the table's already.
pub(crate) fn completed(
    session: &dyn ConnectorSession,
    metadata: &TableMetadata,
    rows: &Resolved,
) -> Result<Option<Resolved>, SparkError> {
    Assignment::new(session, None, Matching::Partly).rows(rows, metadata.schema())
}

/// The options `snapshot-property.*`. Spark passes their keys on in lower case.
pub(crate) fn summary(options: &Options) -> Properties {
    let entry = |(key, value): (&str, &str)| {
        Some((key.to_lowercase().strip_prefix("snapshot-property.")?.to_owned(), value.to_owned()))
    };
    options.iter().filter_map(entry).collect()
}

/// The operation by which Iceberg records a write.
pub(crate) fn operation(removed: &Removal, adds_files: bool) -> Operation {
    match (removed, adds_files) {
        (Removal::Nothing, _) | (Removal::Rows(Predicate::False), true) => Operation::Append,
        (Removal::Rows(Predicate::False), false) | (_, true) => Operation::Overwrite,
        (_, false) => Operation::Delete,
    }
}

pub(crate) fn already_exists(table: &Table) -> SparkError {
    let name = quote_name(&table.identifier.to_string());
    let message = format!("Cannot create table or view {name} because it already exists.");
    SparkError::analysis("TABLE_OR_VIEW_ALREADY_EXISTS", "42P07", message).with("relationName", name)
}

/// `partitionBy` may only repeat the table's spec.
fn check_partitioning(
    session: &dyn ConnectorSession,
    metadata: &TableMetadata,
    given: &[String],
) -> Result<(), SparkError> {
    let fields = metadata.spec().fields.iter().filter(|field| field.transform != Transform::Void);
    let source = |id| metadata.schema().name_of(id).unwrap_or_default();
    let own =
        Vec::from_iter(fields.map(|field| format!("{}({})", field.transform, source(field.source_id)))).join(", ");
    let given = Vec::from_iter(given.iter().map(|name| format!("identity({name})"))).join(", ");
    if given.is_empty() || is_same_name(&given, &own, session.conf().case_sensitive()) {
        return Ok(());
    }
    Err(SparkError::illegal_argument(format!(
        "requirement failed: The provided partitioning does not match of the table.\n - provided: {given}\n - table: {own}"
    )))
}

async fn removal(session: &dyn ConnectorSession, table: &Table, request: &SinkWrite) -> Result<Removal, SparkError> {
    if request.mode != SaveMode::Overwrite {
        return Ok(Removal::Nothing);
    }
    let is_dynamic =
        |option: OptionalText| request.options.value(option).map(|mode| mode.eq_ignore_ascii_case("dynamic"));
    let filter = match &request.table.replaced {
        Some(replaced) => {
            let current = scan::without_rows(session, table)?;
            let (filter, is_exact) = scan::predicate(session, table, &current, &replaced.condition).await?;
            let text = session.expression_text(&replaced.condition);
            let message = format!("Exec update failed: cannot translate expression to source filter: {text}.");
            is_exact.then_some(filter).ok_or_else(|| SparkError::plain(Exception::Analysis, message))?
        }
        // As in Spark, `save` replaces all rows whatever `partitionOverwriteMode` says.
        None if request.table.by_name
            && is_dynamic(location::PARTITION_OVERWRITE_MODE)
                .unwrap_or_else(|| session.conf().overwrites_dynamically()) =>
        {
            return Ok(Removal::Partitions);
        }
        None => Predicate::True,
    };
    let is_dynamic = filter == Predicate::True && is_dynamic(writing::OVERWRITE_MODE) == Some(true);
    Ok(if is_dynamic { Removal::Partitions } else { Removal::Rows(filter) })
}

/// An overwrite conflicts with other commits only if it has an isolation level.
fn read_set(options: &Options, removed: &Removal) -> Result<Option<ReadSet>, SparkError> {
    let (filter, level) = match (removed, options.value(writing::ISOLATION_LEVEL)) {
        (Removal::Rows(filter), Some(level)) => (filter.clone(), level),
        (Removal::Partitions, Some(level)) => (Predicate::True, level),
        _ => return Ok(None),
    };
    let is_serializable = is_serializable(level)?;
    Ok(Some(ReadSet { snapshot_id: options.value(writing::VALIDATE_FROM_SNAPSHOT_ID)?, filter, is_serializable }))
}

/// Parses an isolation level. The other one is `snapshot`.
pub(crate) fn is_serializable(level: &str) -> Result<bool, SparkError> {
    match level.to_ascii_lowercase().as_str() {
        "serializable" => Ok(true),
        "snapshot" => Ok(false),
        _ => Err(SparkError::illegal_argument(format!("Invalid isolation level: {level}"))),
    }
}
