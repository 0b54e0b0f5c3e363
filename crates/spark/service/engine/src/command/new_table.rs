//! The steps that CREATE TABLE and `saveAsTable` share: a table claims its folder, is written, and then takes its name.

use andiron_analyzer::ResolverSession;
use andiron_catalog::folders;
use andiron_catalog::tables::{self, TableEntry};
use andiron_connector_api::connector::{Capability, Pending, SinkWrite};
use andiron_files::write::StagedOverwrite;
use andiron_plan::spec::SaveMode;
use andiron_planner::Resolved;
use andiron_store::catalog;
use andiron_store::replacement::Replacement;
use andiron_values::SparkError;

use super::{cache_command, write_to};

/// Runs `create`, which writes the files and the entry of `table`, under a claim of the table's folder.
pub(super) async fn in_own_folder(
    session: &ResolverSession,
    name: &[String],
    table: &TableEntry,
    create: Pending<'_, ()>,
) -> Result<(), SparkError> {
    let Some(claim) = folders::claim(session, name, table).await? else { return create.await };
    let Err(error) = create.await else { return claim.complete().await };
    if let Err(error) = claim.abandon().await {
        tracing::warn!(%error, folder = table.location, "cannot remove the claim of a table that was not created");
    }
    Err(error)
}

/// Writes the first rows of a table. The plain files of a managed table are staged until [`register`], so that neither an
/// interrupted attempt nor a session that loses the name leaves rows in its folder.
pub(super) async fn write(
    session: &ResolverSession,
    table: &mut TableEntry,
    rows: &Resolved,
    mut request: SinkWrite,
) -> Result<(), SparkError> {
    let sink = session.connector(&table.provider, Capability::Write)?;
    if !table.is_of_files(session) {
        return write_to(session, sink, rows, &request).await;
    }
    if !table.external
        && let Some(staged) = StagedOverwrite::begin(session.conf(), &mut request).await?
    {
        let written = write_to(session, sink, rows, &request).await;
        // What the folder has may belong to another attempt.
        table.replacement = Some(Replacement { old: Vec::new(), ..staged.prepare(written).await? });
        return Ok(());
    }

    // Unlike a write to a path, this takes an empty folder as one that does not exist.
    if matches!(request.mode, SaveMode::ErrorIfExists | SaveMode::Ignore) {
        let folder = table.folder(session)?;
        if catalog::is_directory(&folder).await? && catalog::is_empty(&folder).await? {
            request.mode = SaveMode::Append;
        }
    }
    write_to(session, sink, rows, &request).await
}

/// Gives a table its name. Unless it `replaces` the table of that name, another session may have been first, which only the
/// mode `Ignore` tolerates.
pub(super) async fn register(
    session: &ResolverSession,
    name: &[String],
    table: TableEntry,
    mode: SaveMode,
    replaces: bool,
) -> Result<(), SparkError> {
    let registered = if replaces {
        tables::remember(session, name, table.clone()).await
    } else {
        tables::add(session, name, table.clone()).await
    };
    match (registered, &table.replacement) {
        // The lookup puts the staged files in place.
        (Ok(()), Some(_)) => cache_command::refresh_path(session, &tables::get(session, name).await?.location),
        (Err(error), staged) if error.class() == Some("TABLE_OR_VIEW_ALREADY_EXISTS") => {
            if let Some(staged) = staged {
                catalog::remove_directory(&table.folder(session)?.join(&staged.staging)).await?;
            }
            if mode == SaveMode::Ignore { Ok(()) } else { Err(error) }
        }
        (outcome, _) => outcome,
    }
}
