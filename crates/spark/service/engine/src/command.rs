//! Runs commands: views, writes and SQL statements. The commands of streaming queries are handled by [`crate::query`].

mod alter_table;
mod analyze;
mod buckets;
pub(crate) mod cache_command;
pub(crate) mod catalog_command;
pub(crate) mod create_table;
mod database_command;
mod default_format;
mod describe;
mod described;
mod function_command;
mod indirect;
mod insert;
mod log_partitions;
mod new_table;
mod overwrite_table;
mod partition_command;
mod partition_write;
pub(crate) mod plugged;
mod session_command;
mod show;
pub(crate) mod show_functions;
pub(crate) mod table_command;
mod variable_command;
pub(crate) mod view_command;

use andiron_analyzer::ResolverSession;
use andiron_catalog::{databases, plugins, restriction, views};
use andiron_connector_api::connector::{
    Capability, Connector, Replaced, RowCounts, SinkWrite, TableFormat, TableWrite,
};
use andiron_connector_api::options::table_write;
use andiron_plan::spec::{
    Command, DropKind, Expr, Literal, MergeIntoTable, Relation, RelationNode, SaveMode, Show, Statement,
    TableOperation, ViewChange, Write, WriteTarget, WriteV2, WriteV2Mode, clustering, delta_path,
};
use andiron_plan::sql::clustering_property;
use andiron_plan::types::quoted_parts;
use andiron_planner::resolved::{Resolved, refuse_streaming};
use andiron_values::conf::machine_time_zone;
use andiron_values::options::location::{PARTITION_OVERWRITE_MODE, PATH};
use andiron_values::{Options, SparkError, settings};

use crate::explain::{ExplainMode, explain};
use crate::memory_queue::in_turn;

use self::insert::ColumnMatching;

#[derive(Debug)]
pub enum CommandOutcome {
    /// The command has no result.
    Done,
    /// A SQL query, which runs when the client requests its rows.
    Query(Box<Relation>),
    /// The rows of a statement that has already run.
    Rows(Box<Relation>),
    /// `checkpoint`: the rows are kept under this id.
    Remembered {
        /// For [`andiron_plan::spec::RelationNode::CachedRemoteRelation`].
        relation_id: String,
    },
}

/// Runs a command.
pub(crate) async fn run(session: &ResolverSession, command: &Command) -> Result<CommandOutcome, SparkError> {
    match command {
        Command::Write(write) => save(session, write).await,
        Command::WriteV2(write) => save_v2(session, write).await,
        Command::CreateView { input, name, is_global, replace } => {
            // The name may be in backticks. Any other text is the name as it is.
            let parts = andiron_plan::sql::name_parts(name).unwrap_or_default();
            let name = if let [part] = parts.as_slice() { part } else { name };
            view_command::from_dataframe(session, input, name, *is_global, *replace).await.map(done)
        }
        Command::Sql(statement) => {
            restriction::check_statement(session, statement).await?;
            run_statement(session, statement).await
        }
        Command::RemoveCachedRemoteRelation { relation_id } => {
            session.catalog().forget(relation_id);
            Ok(CommandOutcome::Done)
        }
        Command::GetResources => Ok(CommandOutcome::Done),
        Command::Checkpoint { input, .. } => cache_command::checkpoint(session, input).await,
        Command::WriteStreamStart(_)
        | Command::StreamingQuery(_)
        | Command::StreamingQueryManager(_)
        | Command::StreamingListenerBus { .. }
        | Command::Ml(_) => Err(SparkError::internal("a command with its own kind of result was run as a plain one")),
        Command::RegisterFunction(udf) => {
            session.catalog().functions.remove(&udf.name.to_lowercase());
            session.user_code().register(udf.clone());
            Ok(CommandOutcome::Done)
        }
        Command::RegisterDataSource(class) => {
            // In Spark the sink `memory` is no data source, and does not take the name.
            let mut names = session.connectors().iter().map(|connector| connector.name());
            if names.any(|name| name != "memory" && name.eq_ignore_ascii_case(&class.name)) {
                let message = format!(
                    "Data source '{}' already exists. Please choose a different name for the new data source.",
                    class.name
                );
                return Err(
                    SparkError::analysis("DATA_SOURCE_ALREADY_EXISTS", "42710", message).with("provider", &class.name)
                );
            }
            session.user_code().register_data_source(class.clone());
            Ok(CommandOutcome::Done)
        }
        Command::MergeIntoTable(merge) => merge_into(session, merge).await,
        Command::Extension(extension) => Err(SparkError::unsupported(format!("the extension {}", extension.type_url))),
        Command::Other { name } => Err(SparkError::unsupported(format!("the command {name}"))),
    }
}

async fn save(session: &ResolverSession, write: &Write) -> Result<CommandOutcome, SparkError> {
    buckets::of(write)?;

    let mut options = Options::new(write.options.iter().cloned());
    match &write.target {
        WriteTarget::None => {}
        WriteTarget::Path(path) => options.set(PATH.key, path),
        WriteTarget::SaveAsTable(name) => {
            return create_table::save_as_table(session, write, name, &[], false).await;
        }
        WriteTarget::InsertInto(name) => {
            let entry = table_command::target(session, name, "INSERT").await?;
            return insert::insert(session, write, &entry, ColumnMatching::ByPosition).await;
        }
    }

    let format = write.source.clone().filter(|f| !f.is_empty()).unwrap_or_else(|| session.conf().default_format());

    let sink = session.connector(&format, Capability::Write)?;
    if plugins::is_format(session, sink.name()) {
        return Box::pin(plugged::write::save(session, sink.name(), write, options)).await;
    }
    let rows = session.resolve(&write.input).await?;
    refuse_streaming(&rows)?;
    let (mode, partition_by) = (write.mode, write.partitioning_columns.clone());
    let properties = Vec::from_iter(clustering_property(&write.clustering_columns)?);
    let request =
        SinkWrite { format, options, mode, partition_by, table: TableWrite { properties, ..TableWrite::default() } };
    write_to(session, sink, &rows, &request).await.map(done)
}

/// Writes rows, and invalidates what was cached of the target.
async fn write_to(
    session: &ResolverSession,
    sink: &dyn Connector,
    rows: &Resolved,
    request: &SinkWrite,
) -> Result<(), SparkError> {
    // A table format checks the clustering columns itself.
    for column in clustering::columns(&request.table.properties).iter().filter(|_| sink.table_format().is_none()) {
        let known = Vec::from_iter(rows.columns.iter().map(|known| known.name.clone()));
        if !known.iter().any(|name| format!("{column}.").to_lowercase().starts_with(&format!("{name}.").to_lowercase()))
        {
            return Err(SparkError::unresolved_column(column, &known));
        }
    }
    crate::connectors::check_new_collations(sink, rows, request.options.value(PATH), session.conf()).await?;
    let rows = crate::connectors::writable(sink, rows.clone())?;
    if sink.table_format().is_some() {
        in_turn(session, |_| sink.write(session, &rows, request)).await?;
    } else if sink.has(Capability::Directory) {
        // The first attempt has checked that the folder is new, and leaves it behind without files.
        let mode = if request.mode == SaveMode::Overwrite { SaveMode::Overwrite } else { SaveMode::Append };
        let repeated = SinkWrite { mode, ..request.clone() };
        in_turn(session, |is_repeat| sink.write(session, &rows, if is_repeat { &repeated } else { request })).await?;
    } else {
        // Other sinks keep the rows of a failed write.
        sink.write(session, &rows, request).await?;
    }
    request.options.value(PATH).map_or(Ok(()), |path| cache_command::refresh_path(session, path))
}

async fn save_v2(session: &ResolverSession, write: &WriteV2) -> Result<CommandOutcome, SparkError> {
    let mode = &write.mode;
    let mut options = write.options.clone();
    if options.iter().any(|(key, _)| key.eq_ignore_ascii_case(PATH.key)) {
        session.conf().check("writeTo with a path")?;
    }
    if matches!(mode, WriteV2Mode::Create | WriteV2Mode::Replace | WriteV2Mode::CreateOrReplace)
        && let Some(table) = plugged::write::destination(session, &write.table, write.provider.as_deref()).await?
    {
        return Box::pin(plugged::write::write_to(session, &table, write)).await;
    }
    let existing = match mode {
        WriteV2Mode::Create | WriteV2Mode::CreateOrReplace => None,
        WriteV2Mode::Replace => Some(table_command::get(session, &write.table).await?),
        _ if views::temporary(session, &write.table).is_some() => {
            return Err(views::not_a_table(&write.table, "writeTo"));
        }
        _ => Some(table_command::target(session, &write.table, "writeTo").await?),
    };

    // As in Spark, only a new table of a plug-in takes notice of `partitionedBy`.
    let is_plugged = existing.as_ref().is_some_and(|table| table.is_plugged(session));
    let partition_by = write.partitioning.iter().filter(|_| !is_plugged).map(|column| match column {
        Expr::Attribute { name, .. } => Ok(name.join(".")),
        _ => Err(SparkError::unsupported("partitionedBy with anything but columns")),
    });
    let partitioning_columns = partition_by.collect::<Result<Vec<_>, _>>()?;
    let replaces = matches!(mode, WriteV2Mode::Replace | WriteV2Mode::CreateOrReplace);
    if replaces {
        options.push((table_write::OVERWRITE_SCHEMA.key.to_owned(), "true".to_owned()));
    }
    let (location, properties): (Vec<_>, Vec<_>) =
        write.properties.iter().cloned().partition(|(key, _)| key == "location");
    if replaces || *mode == WriteV2Mode::Create {
        options.extend(location.into_iter().map(|(_, path)| (PATH.key.to_owned(), path)));
    }
    if *mode == WriteV2Mode::OverwritePartitions {
        options.push((PARTITION_OVERWRITE_MODE.key.to_owned(), "dynamic".to_owned()));
    }

    let request = Write {
        input: write.input.clone(),
        source: write.provider.clone(),
        target: WriteTarget::SaveAsTable(write.table.clone()),
        mode: match mode {
            WriteV2Mode::Create => SaveMode::ErrorIfExists,
            WriteV2Mode::Append => SaveMode::Append,
            _ => SaveMode::Overwrite,
        },
        sort_columns: Vec::new(),
        partitioning_columns,
        bucket_by: None,
        options,
        clustering_columns: write.clustering_columns.clone(),
    };

    match (mode, existing) {
        (WriteV2Mode::Overwrite(condition), Some(entry)) => {
            let replaced = Replaced { sql: "overwrite(condition)".to_owned(), condition: condition.clone() };
            insert::insert_where(session, &request, &entry, ColumnMatching::ByName, Some(replaced)).await
        }
        (WriteV2Mode::OverwritePartitions, Some(entry)) => {
            insert::insert(session, &request, &entry, ColumnMatching::ByName).await
        }
        _ => create_table::save_as_table(session, &request, &write.table, &properties, replaces).await,
    }
}

async fn merge_into(session: &ResolverSession, merge: &MergeIntoTable) -> Result<CommandOutcome, SparkError> {
    session.conf().check("MERGE")?;
    let (format, target) = table_command::dml_target(session, &merge.target, "MERGE").await?;
    let counts = in_turn(session, |_| format.merge(session, &target, merge)).await?;
    cache_command::refresh_path(session, &target.path)?;
    let schema = "num_affected_rows long, num_updated_rows long, num_deleted_rows long, num_inserted_rows long";
    counted(
        format,
        schema,
        counts.map(|RowCounts { updated, deleted, inserted }| {
            vec![updated + deleted + inserted, updated, deleted, inserted]
        }),
    )
}

/// The row counts of a DML statement. The result is empty if the statement was skipped. A V2 table has none.
fn counted(format: &dyn TableFormat, schema: &str, counts: Option<Vec<u64>>) -> Result<CommandOutcome, SparkError> {
    if format.catalogs().is_some() {
        return Ok(CommandOutcome::Done);
    }
    let long = |count: u64| Expr::Literal(Literal::Long(i64::try_from(count).unwrap_or(i64::MAX)));
    catalog_command::rows(schema, counts.map(|counts| counts.into_iter().map(long).collect())).map(rows)
}

/// Boxes [`run_statement`], because statements and catalog operations call each other recursively.
pub(crate) fn boxed_statement<'a>(
    session: &'a ResolverSession,
    statement: &'a Statement,
) -> futures::future::BoxFuture<'a, Result<CommandOutcome, SparkError>> {
    Box::pin(run_statement(session, statement))
}

/// Runs a statement for its rows. After CONVERT TO DELTA, `DeltaTable` takes the table's name from them.
pub(crate) async fn rows_of(session: &ResolverSession, statement: &Statement) -> Result<Relation, SparkError> {
    let name = match (boxed_statement(session, statement).await?, statement) {
        (CommandOutcome::Rows(rows), _) => return Ok(*rows),
        (_, Statement::OnTable { table, operation: TableOperation::Convert { .. } }) => {
            table_command::as_path(session, table).map_or_else(|| table.clone(), |(_, path)| delta_path(&path))
        }
        _ => return Ok(RelationNode::OneRow.into()),
    };
    catalog_command::rows("value string", [vec![catalog_command::text(quoted_parts(&name))]])
}

fn done<T>(_: T) -> CommandOutcome {
    CommandOutcome::Done
}

fn rows(relation: Relation) -> CommandOutcome {
    if relation.node == RelationNode::OneRow { CommandOutcome::Done } else { CommandOutcome::Rows(Box::new(relation)) }
}

/// The name by which the table of settings knows a statement that refuses some of them.
fn operation(statement: &Statement) -> Option<&'static str> {
    Some(match statement {
        Statement::CreateView(_) | Statement::AlterView { change: ViewChange::Query(_), .. } => "CREATE VIEW",
        Statement::CreateTable(_) => "CREATE TABLE",
        Statement::Insert { partition, .. } if !partition.is_empty() => "INSERT with PARTITION",
        Statement::Show(Show::Databases { .. }) => "SHOW DATABASES",
        Statement::Show(Show::Tables { .. }) => "SHOW TABLES",
        Statement::Update { .. } => "UPDATE",
        Statement::OnTable { operation: TableOperation::Convert { .. }, .. } => "CONVERT TO DELTA",
        Statement::OnTable { operation: TableOperation::Vacuum { .. }, .. } => "VACUUM",
        _ => return None,
    })
}

async fn run_statement(session: &ResolverSession, statement: &Statement) -> Result<CommandOutcome, SparkError> {
    operation(statement).map_or(Ok(()), |operation| session.conf().check(operation))?;
    Box::pin(session_command::check_table_rules(session, statement)).await?;
    if let Some(outcome) = Box::pin(plugged::run(session, statement)).await? {
        return Ok(outcome);
    }
    match statement {
        Statement::Query(relation) => Ok(CommandOutcome::Query(relation.clone())),
        Statement::CreateView(create) => view_command::create(session, create).await.map(done),
        Statement::AlterView { name, change } => view_command::alter(session, name, change).await.map(done),
        Statement::CreateViewUsing { name, read, is_global, replace } => {
            view_command::from_dataframe(session, read, name, *is_global, *replace).await.map(done)
        }
        Statement::CreateTable(create) => create_table::create_table(session, create).await,
        Statement::Drop { kind: DropKind::View, name, if_exists, .. } => {
            cache_command::uncache(session, name)?;
            views::drop(session, name, *if_exists).await.map(done)
        }
        Statement::Drop { kind: DropKind::Table, name, if_exists, .. } => {
            table_command::drop_table(session, name, *if_exists).await
        }
        Statement::Insert { table, columns, partition, query, overwrite } => {
            insert::insert_statement(session, table, columns, partition, query, *overwrite).await
        }
        Statement::Show(show) => show::run(session, show).await.map(rows),
        Statement::Describe(describe) => describe::run(session, describe).await.map(rows),
        Statement::Cache { table, view, options, is_eager } => {
            cache_command::cache_table(session, table, view.as_deref(), options, *is_eager).await.map(done)
        }
        Statement::RefreshPath { path } => cache_command::refresh_resource(session, path).await.map(done),
        Statement::RefreshFunction { name } => show_functions::refresh(session, name).await.map(done),
        Statement::Set { key: Some(key), value: Some(value) } => {
            session_command::set(session, key, value)?;
            catalog_command::settings(session, Some(key)).map(rows)
        }
        Statement::Reset { key: Some(key) } => session.conf().reset(key).map(done),
        Statement::Use { name } => databases::set_current(session, name).await.map(done),
        Statement::Explain { query, extended, cost } => {
            let mode = match (extended, cost) {
                (true, _) => ExplainMode::Extended,
                (_, true) => ExplainMode::Cost,
                _ => ExplainMode::Simple,
            };
            let text = explain(session, query, mode).await?;
            catalog_command::rows("plan string", [vec![catalog_command::text(text)]]).map(rows)
        }
        Statement::Truncate { table, partition } => table_command::truncate(session, table, partition).await.map(done),
        Statement::AlterTable { table, change } => alter_table::change_storage(session, table, change).await.map(done),
        Statement::AnalyzeTable { table, partition, analysis } => {
            analyze::table(session, table, partition.as_ref(), analysis).await.map(done)
        }
        Statement::AnalyzeTables { database, analysis } => {
            analyze::database(session, database.as_ref(), analysis).await.map(done)
        }
        Statement::Delete { target, condition } => {
            let (format, target) = table_command::dml_target(session, target, "DELETE").await?;
            let counts = in_turn(session, |_| format.delete(session, &target, condition.as_ref())).await?;
            cache_command::refresh_path(session, &target.path)?;
            counted(format, "num_affected_rows long", counts.map(|counts| vec![counts.deleted]))
        }
        Statement::Update { target, assignments, condition } => {
            let (format, target) = table_command::dml_target(session, target, "UPDATE").await?;
            let counts = in_turn(session, |_| format.update(session, &target, assignments, condition.as_ref())).await?;
            cache_command::refresh_path(session, &target.path)?;
            counted(format, "num_affected_rows long", counts.map(|counts| vec![counts.updated]))
        }
        Statement::Merge(merge) => merge_into(session, merge).await,
        Statement::OnTable { table, operation } => table_command::on_table(session, table, operation).await,
        Statement::Drop { kind: DropKind::Database, name, if_exists, cascade, .. } => {
            database_command::drop(session, name, *if_exists, *cascade).await.map(done)
        }
        Statement::Drop { kind: DropKind::Function { is_temporary }, name, if_exists, .. } => {
            function_command::drop(session, name, *is_temporary, *if_exists).await.map(done)
        }
        Statement::CreateDatabase { name, clauses, if_not_exists } => {
            database_command::create(session, name, clauses, *if_not_exists).await.map(done)
        }
        Statement::AlterDatabase { name, change } => database_command::alter(session, name, change).await.map(done),
        Statement::Catalog(operation) => catalog_command::run(session, operation).await.map(rows),
        Statement::Set { key, .. } => catalog_command::settings(session, key.as_deref()).map(rows),
        Statement::SetLocalTimeZone => {
            session.conf().set(settings::TIME_ZONE.key, &machine_time_zone())?;
            catalog_command::settings(session, Some(settings::TIME_ZONE.key)).map(rows)
        }
        Statement::Reset { key: None } => Ok(session_command::reset_all(session)),
        Statement::Routine(routine) => Box::pin(session_command::run(session, routine)).await,
        Statement::Call { procedure, arguments } => Box::pin(plugged::call(session, procedure, arguments)).await,
        Statement::Other { name } => Err(SparkError::unsupported(format!("the statement {name}"))),
    }
}
