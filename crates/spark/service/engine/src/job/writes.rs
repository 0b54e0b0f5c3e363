//! Names what a command changes outside its session, for the rejection of a job's version.

use andiron_plan::spec::{Command, Statement, TableOperation, ViewScope, Write, WriteTarget};

/// None if the command changes nothing that lasts.
pub(crate) fn write_of(command: &Command) -> Option<String> {
    match command {
        Command::Write(write) => Some(format!("a write to {}", target(write))),
        Command::WriteV2(write) => named("a write to", &write.table),
        Command::MergeIntoTable(merge) => named("MERGE INTO", &merge.target.name),
        Command::Sql(statement) => of_statement(statement),
        _ => None,
    }
}

fn of_statement(statement: &Statement) -> Option<String> {
    match statement {
        Statement::CreateTable(create) => named("CREATE TABLE", &create.name),
        Statement::CreateView(create) if create.scope == ViewScope::Permanent => named("CREATE VIEW", &create.name),
        Statement::CreateDatabase { name, if_not_exists: false, .. } => named("CREATE DATABASE", name),
        Statement::AlterView { name, .. } => named("ALTER VIEW", name),
        Statement::AlterDatabase { name, .. } => named("ALTER DATABASE", name),
        Statement::AlterTable { table, .. } => named("ALTER TABLE", table),
        Statement::Drop { name, .. } => named("DROP", name),
        Statement::Insert { table, .. } => named("INSERT INTO", table),
        Statement::Delete { target, .. } => named("DELETE FROM", &target.name),
        Statement::Update { target, .. } => named("UPDATE", &target.name),
        Statement::Merge(merge) => named("MERGE INTO", &merge.target.name),
        Statement::Truncate { table, .. } => named("TRUNCATE TABLE", table),
        Statement::Call { procedure, .. } => named("CALL", procedure),
        Statement::OnTable { table, operation } => match operation {
            TableOperation::Alter(_) => named("ALTER TABLE", table),
            TableOperation::Restore(_) => named("RESTORE", table),
            TableOperation::Convert { .. } => named("CONVERT TO DELTA", table),
            TableOperation::Vacuum { is_dry_run: false, .. } => named("VACUUM", table),
            _ => None,
        },
        _ => None,
    }
}

fn named(action: &str, name: &[String]) -> Option<String> {
    Some(format!("{action} {}", name.join(".")))
}

/// Other options than these may have secrets.
fn target(write: &Write) -> String {
    const NAMING_OPTIONS: [&str; 5] = ["path", "topic", "dbtable", "table", "collection"];
    match &write.target {
        WriteTarget::Path(path) => path.clone(),
        WriteTarget::SaveAsTable(name) | WriteTarget::InsertInto(name) => name.join("."),
        WriteTarget::None => {
            let names = write.options.iter().filter(|(key, _)| NAMING_OPTIONS.contains(&&*key.to_lowercase()));
            Vec::from_iter(write.source.iter().chain(names.map(|(_, name)| name)).map(String::as_str)).join(" ")
        }
    }
}
