//! The statements that the catalog of a table format runs itself: those of namespaces, DROP and RENAME, and CALL.

mod listing;
pub(crate) mod write;

use andiron_analyzer::ResolverSession;
use andiron_catalog::plugins::{self, Plugged};
use andiron_catalog::{folders, tables, views};
use andiron_connector_api::connector::catalog_plugin::default_namespace;
use andiron_plan::spec::{
    DatabaseChange, DropKind, Expr, Literal, NameParts, Options, PartitionChange, Statement, StorageChange,
    TableChange, TableOperation,
};
use andiron_plan::sql::name_parts;
use andiron_values::SparkError;
use andiron_values::error::quote_name;

pub(super) use self::listing::operation;
use super::{CommandOutcome, cache_command, done, rows, table_command};

type Outcome = Result<CommandOutcome, SparkError>;

/// Runs a statement if it is one of such a catalog. All others find its tables like those of the warehouse.
pub(super) async fn run(
    session: &ResolverSession,
    statement: &Statement,
) -> Result<Option<CommandOutcome>, SparkError> {
    let (conf, namespace) = (session.conf(), |name: &NameParts| plugins::namespace(session, Some(name)));
    let outcome = match statement {
        Statement::Show(show) => return Ok(listing::show(session, show).await?.map(rows)),
        Statement::Describe(describe) => return Ok(listing::describe(session, describe).await?.map(rows)),
        Statement::CreateDatabase { name, clauses, if_not_exists } if let Some(namespace) = namespace(name)? => {
            create_namespace(session, &namespace, clauses, *if_not_exists).await
        }
        Statement::AlterDatabase { name, change } if let Some(namespace) = namespace(name)? => {
            let unset = if let DatabaseChange::UnsetProperties(keys) = change { keys.clone() } else { Vec::new() };
            namespace.plugin.alter_namespace(conf, &namespace.name, properties(change), unset).await
        }
        // As in Iceberg, CASCADE drops no table.
        Statement::Drop { kind: DropKind::Database, name, if_exists, .. } if let Some(namespace) = namespace(name)? => {
            if *if_exists && !namespace.is_namespace(session).await? {
                return Ok(Some(CommandOutcome::Done));
            }
            namespace.properties(session).await?;
            namespace.plugin.drop_namespace(conf, &namespace.name).await
        }
        Statement::AnalyzeTables { database, .. } if plugins::namespace(session, database.as_deref())?.is_some() => {
            Err(not_for_v2("ANALYZE TABLES"))
        }
        Statement::Drop { kind: DropKind::Table, name, purge, .. }
            if let Some(table) = table(session, name).await? =>
        {
            cache_command::uncache(session, name)?;
            table.plugin.drop_table(conf, &table.name, *purge).await?;
            cache_command::refresh_path(session, &table.entry().location)
        }
        Statement::AlterTable { table: name, change } if let Some(table) = table(session, name).await? => {
            match change {
                StorageChange::Rename(new) => rename(session, &table, new).await,
                StorageChange::SetLocation(location) => {
                    let change = TableChange::SetProperties(vec![("location".to_owned(), location.clone())]);
                    table_command::on_table(session, name, &TableOperation::Alter(change)).await.map(drop)
                }
                StorageChange::SetOptions(_) | StorageChange::Partitions(PartitionChange::Repair { .. }) => {
                    Err(not_for_v2(change.name()))
                }
                StorageChange::Partitions(_) => Err(no_partition_management(&table)),
            }
        }
        _ => return Ok(None),
    };
    outcome.map(done).map(Some)
}

/// The table of a name, if a plug-in has it and no temporary view hides it.
async fn table(session: &ResolverSession, name: &[String]) -> Result<Option<Plugged>, SparkError> {
    if views::temporary(session, name).is_some() { Ok(None) } else { plugins::existing(session, name).await }
}

fn not_for_v2(command: &str) -> SparkError {
    let message = format!("{command} is not supported for v2 tables.");
    SparkError::analysis("NOT_SUPPORTED_COMMAND_FOR_V2_TABLE", "0A000", message).with("cmd", command)
}

fn no_partition_management(table: &Plugged) -> SparkError {
    let name = quote_name(&table.name.join("."));
    let message = format!("The partition command is invalid. Table {name} does not support partition management.");
    SparkError::analysis("INVALID_PARTITION_OPERATION.PARTITION_MANAGEMENT_IS_UNSUPPORTED", "42601", message)
        .with("name", name)
}

fn properties(change: &DatabaseChange) -> Options {
    match change {
        DatabaseChange::SetProperties(properties) => properties.clone(),
        DatabaseChange::SetLocation(location) => vec![("location".to_owned(), location.clone())],
        DatabaseChange::UnsetProperties(_) => Vec::new(),
    }
}

async fn create_namespace(
    session: &ResolverSession,
    namespace: &Plugged,
    clauses: &[DatabaseChange],
    if_not_exists: bool,
) -> Result<(), SparkError> {
    folders::check_outside_tables(session, namespace).await?;
    let properties = clauses.iter().flat_map(properties).chain(write::owner(session)).collect();
    match namespace.plugin.create_namespace(session.conf(), &namespace.name, properties).await {
        Err(error) if if_not_exists && error.class() == Some("SCHEMA_ALREADY_EXISTS") => Ok(()),
        // The user may lack the right to create one.
        Err(_) if if_not_exists && namespace.is_namespace(session).await.unwrap_or(false) => Ok(()),
        created => created,
    }
}

/// A name of one part stays in the table's namespace, and any other in its catalog.
async fn rename(session: &ResolverSession, table: &Plugged, new: &[String]) -> Result<(), SparkError> {
    let kept = match new {
        [_] => table.name.len() - 1,
        [first, _, _, ..] if first == table.catalog() => 0,
        _ => 1,
    };
    let new = Plugged { name: [&table.name[..kept], new].concat(), ..table.clone() };
    if tables::find(session, &new.name).await?.is_some() {
        return Err(tables::exists(new.levels()));
    }
    table.plugin.rename_table(session.conf(), &table.name, &new.name).await?;
    cache_command::recache(session, &table.name, &new.name).await
}

/// CALL.
pub(super) async fn call(session: &ResolverSession, name: &[String], arguments: &[(Option<String>, Expr)]) -> Outcome {
    let Some(procedure) = plugins::any_table(session, name)? else {
        return Err(SparkError::unsupported("the statement CALL outside an Iceberg catalog"));
    };
    let namespace = match plugins::current(session) {
        current if current[0] == procedure.catalog() => current,
        _ => default_namespace(session.conf(), procedure.catalog()),
    };
    let within = session.with_settings(&session.conf().settings());
    plugins::set_namespace(&within, &namespace);
    let result = procedure.plugin.call(&within, &procedure.name, arguments).await;

    // Any text may be the name of a table that has changed.
    for (_, argument) in arguments {
        if let Expr::Literal(Literal::String(text)) = argument
            && let Ok(Ok(Some(table))) = name_parts(text).map(|name| plugins::any_table(&within, &name))
        {
            cache_command::refresh_path(session, &table.entry().location)?;
        }
    }
    result.map(rows)
}
