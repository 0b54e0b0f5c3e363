//! Undoes the batches that the queries of a job have written after some batch. The table gets an empty snapshot whose parent
//! is the last one that stays, so the undone snapshots are no longer its ancestors, as after a rollback. A stream that has not
//! read them never will, and one that has fails, in any engine.

mod undo;

use std::collections::HashSet;

use andiron_connector_api::connector::rewind::{
    FoundTable, RewindableFormat, TableChange, TableRewind, Versions, obstacle,
};
use andiron_connector_api::connector::{ConnectorSession, Endpoint, Pending};
use andiron_iceberg_metadata::Properties;
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::Change;
use andiron_iceberg_metadata::draft::Draft;
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::scan::plan;
use andiron_values::SparkError;
use andiron_values::conf::Conf;

use self::undo::{FULL_REFRESH, REWIND_ID, Undo, check_keys};
pub(crate) use self::undo::{has_whole_history, is_refreshed_since};
use crate::sink::deleted_keys;
use crate::{Iceberg, files, reference};

impl RewindableFormat for Iceberg {
    fn path_of<'a>(&'a self, session: &'a dyn ConnectorSession, endpoint: &'a Endpoint) -> Pending<'a, Option<String>> {
        Box::pin(async move { Ok(Some(locate(session.conf(), endpoint).await?.0)) })
    }

    fn find<'a>(&'a self, session: &'a dyn ConnectorSession, path: &'a str) -> Pending<'a, Option<FoundTable>> {
        Box::pin(async move {
            let found = |table: Table| FoundTable {
                url: format!("{}/", table.metadata.location.trim_end_matches('/')),
                id: table.metadata.table_uuid.clone(),
                version: table.metadata.current_snapshot_id.unwrap_or(0).cast_unsigned(),
            };
            // An earlier sink of the query may have been in a catalog that only its program defined.
            if reference::locate(session.conf(), path).is_err() {
                return Ok(None);
            }
            Ok(reference::find(session.conf(), path).await?.map(found))
        })
    }

    fn plan<'a>(&'a self, session: &'a dyn ConnectorSession, rewind: &'a TableRewind) -> Pending<'a, TableChange> {
        Box::pin(async move {
            let table = reference::open(session.conf(), &rewind.path).await?;
            table.metadata.check_writable()?;
            let undo = Undo::of(&table.metadata, rewind)?;
            if let Some(keys) = deleted_keys(&table).await? {
                Undo::of(&keys.metadata, rewind)?;
                check_keys(&keys.metadata, &table.metadata, rewind)?;
            }

            let current = data_files(&table, table.metadata.current_snapshot_id).await?;
            let remaining = data_files(&table, undo.parent).await?;
            Ok(TableChange {
                undone: undo.dropped.iter().map(|id| id.cast_unsigned()).collect(),
                removed_files: current.difference(&remaining).count(),
                restored_files: remaining.difference(&current).count(),
                is_emptied: rewind.empties,
                ..TableChange::default()
            })
        })
    }

    /// No stream has to be told of versions to pass over.
    fn execute<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rewind: &'a TableRewind,
        id: &'a str,
    ) -> Pending<'a, Versions> {
        Box::pin(async move {
            let table = reference::open(session.conf(), &rewind.path).await?;
            // The table's own commit comes last, so it shows that both are made.
            if has_rewind(&table, id) {
                return Ok(Versions::new());
            }
            if let Some(keys) = deleted_keys(&table).await?.filter(|keys| !has_rewind(keys, id)) {
                commit(&keys, rewind, id).await?;
            }
            commit(&table, rewind, id).await?;
            Ok(Versions::new())
        })
    }
}

/// The table of a stopped query, with the name or path that opens it. The query's program may have defined the catalog itself.
pub(crate) async fn locate(conf: &Conf, endpoint: &Endpoint) -> Result<(String, Table), SparkError> {
    let Endpoint::Table { name, locations, .. } = endpoint else {
        return Err(SparkError::internal("the endpoint of an Iceberg table is no table"));
    };
    let mut cause = String::new();
    for reference in name.iter().chain(locations.first()) {
        match reference::find(conf, reference).await {
            Ok(Some(table)) if is_at(&table, locations) => return Ok((reference.clone(), table)),
            Ok(_) => {}
            Err(error) => cause = format!(" ({})", error.message()),
        }
    }
    let table = name.as_ref().or(locations.first()).map_or("", String::as_str);
    Err(obstacle(format!(
        "the table {table} is gone, or cannot be found with the settings of the job; give those of its catalog with --conf{cause}"
    )))
}

/// A query that began before its REST catalog had the table knows no location.
fn is_at(table: &Table, locations: &[String]) -> bool {
    locations.first().is_none_or(|location| reference::endpoint_of(table).locations().contains(location))
}

fn has_rewind(table: &Table, id: &str) -> bool {
    table.metadata.snapshots.iter().any(|snapshot| snapshot.summary.get(REWIND_ID).is_some_and(|own| own == id))
}

/// Each attempt decides again, because a run that has lost its lease may have made one more commit.
async fn commit(table: &Table, rewind: &TableRewind, id: &str) -> Result<(), SparkError> {
    let edit = |draft: &mut Draft| {
        draft.set_parent(Undo::of(draft.metadata(), rewind)?.parent);
        Ok(())
    };
    let mut summary = Properties::from([(REWIND_ID.to_owned(), id.to_owned())]);
    if rewind.empties {
        summary.insert(FULL_REFRESH.to_owned(), true.to_string());
    }
    files::commit(table, &Change { summary, edit: Some(&edit), ..Change::default() }).await.map(drop)
}

async fn data_files(table: &Table, snapshot_id: Option<i64>) -> Result<HashSet<String>, SparkError> {
    let files = plan(table, snapshot_id.and_then(|id| table.metadata.snapshot(id)), &Predicate::True).await?;
    Ok(files.iter().map(|file| file.data.file.path.clone()).collect())
}
