//! Which queries of a job go back. Only a full refresh of some tables leaves any out.

use std::collections::BTreeSet;

use andiron_connector_api::connector::rewind::obstacle;
use andiron_engine::Session;
use andiron_jobs::job::{Query, RewindMode};
use andiron_values::{SparkError, units};

use super::history::CheckpointHistory;
use super::tables::{Table, Tables};

/// The table property that protects the rows of a table whose input is gone.
pub(crate) const RESET_ALLOWED: &str = "pipelines.reset.allowed";

pub(crate) fn forbids_refresh(properties: &[(String, String)]) -> bool {
    properties.iter().any(|(key, value)| key.eq_ignore_ascii_case(RESET_ALLOWED) && units::flag(value) != Some(true))
}

pub(super) async fn histories<'a>(
    session: &Session,
    queries: &'a [Query],
    mode: &RewindMode,
) -> Result<Vec<CheckpointHistory<'a>>, SparkError> {
    let mut histories = Vec::new();
    for query in queries {
        histories.push(CheckpointHistory::read(session, query).await?);
    }
    if let RewindMode::FullRefresh { tables } = mode
        && !tables.is_empty()
    {
        let selected = select(session, &histories, tables).await?;
        histories.retain(|history| selected.iter().any(|index| queries[*index].checkpoint == history.query.checkpoint));
    }
    histories.iter().try_for_each(|history| history.check_kinds(session))?;
    if mode.is_full_refresh() {
        check_allowed(session, &histories).await?;
    }
    Ok(histories)
}

async fn check_allowed(session: &Session, histories: &[CheckpointHistory<'_>]) -> Result<(), SparkError> {
    for Table { format, found, path, .. } in Tables::find(session, histories).await?.all {
        let Some(format) = found.and(session.connectors().table_format(&format)) else { continue };
        let properties = format.details(&path, session.conf()).await?.properties;
        if forbids_refresh(&properties) {
            return Err(obstacle(format!(
                "the table {path} has {RESET_ALLOWED} = false; name other tables with --table"
            )));
        }
    }
    Ok(())
}

/// The writers of the named tables. With each query come all that write or stream from one of its tables.
async fn select(
    session: &Session,
    histories: &[CheckpointHistory<'_>],
    names: &[String],
) -> Result<BTreeSet<usize>, SparkError> {
    let tables = Tables::find(session, histories).await?;
    let mut pending = Vec::new();
    for name in names {
        let index = position(session, &tables, name).await?;
        pending.extend(tables.all[index].writers.iter().map(|writer| writer.query));
    }
    let mut selected = BTreeSet::new();
    while let Some(query) = pending.pop() {
        if !selected.insert(query) {
            continue;
        }
        for table in tables.all.iter().filter(|table| table.is_written_by(query)) {
            pending.extend(table.writers.iter().map(|writer| writer.query));
            pending.extend(table.readers.iter().map(|(reader, _)| *reader));
        }
    }
    Ok(selected)
}

/// A full refresh empties the tables that it names, also those that no query has created.
pub(super) async fn mark_named(session: &Session, tables: &mut Tables, mode: &RewindMode) -> Result<(), SparkError> {
    let RewindMode::FullRefresh { tables: names } = mode else { return Ok(()) };
    for name in names {
        let index = position(session, tables, name).await?;
        tables.all[index].is_named = true;
    }
    Ok(())
}

/// A name that the catalog does not have is taken for a path.
async fn position(session: &Session, tables: &Tables, name: &str) -> Result<usize, SparkError> {
    let parts = Vec::from_iter(name.split('.').map(str::to_owned));
    let entry = if name.contains('/') { None } else { andiron_catalog::tables::find(session, &parts).await? };
    let path = entry.map_or_else(|| name.to_owned(), |entry| entry.location);
    for (index, table) in tables.all.iter().enumerate() {
        if table.has_path(session, &path).await {
            return Ok(index);
        }
    }
    let paths = Vec::from_iter(tables.all.iter().map(|table| table.path.as_str())).join(", ");
    Err(obstacle(format!("the job writes no table {name}; its tables are [{paths}]")))
}
