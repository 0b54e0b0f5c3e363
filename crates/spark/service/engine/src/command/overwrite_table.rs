//! Overwrites the rows and the entry of a table, so that no interruption leaves files under the entry of other ones.

use andiron_analyzer::ResolverSession;
use andiron_catalog::tables::{self, TableEntry};
use andiron_connector_api::connector::{Capability, SinkWrite};
use andiron_files::write::StagedOverwrite;
use andiron_planner::Resolved;
use andiron_values::SparkError;

use super::{cache_command, write_to};

pub(super) async fn write(
    session: &ResolverSession,
    name: &[String],
    old: TableEntry,
    mut new: TableEntry,
    rows: &Resolved,
    mut request: SinkWrite,
) -> Result<(), SparkError> {
    let sink = session.connector(&new.provider, Capability::Write)?;
    if new.is_of_files(session)
        && let Some(overwrite) = StagedOverwrite::begin(session.conf(), &mut request).await?
    {
        let written = write_to(session, sink, rows, &request).await;
        new.replacement = Some(overwrite.prepare(written).await?);
        tables::remember(session, name, new).await?;
        // The lookup puts the files in place.
        return cache_command::refresh_path(session, &tables::get(session, name).await?.location);
    }

    // The old table would read the files of the new format, so it is dropped first, as in Spark.
    let drops_old = old.is_of_files(session) && old.is_at(session, &new.location);
    if drops_old {
        tables::forget(session, name).await?;
    }
    let written = write_to(session, sink, rows, &request).await;
    if written.is_ok() {
        tables::remember(session, name, new).await?;
    } else if drops_old && tables::provider_at(session, &old.folder(session)?).await?.is_none() {
        tables::remember(session, name, old).await?;
    }
    written
}
