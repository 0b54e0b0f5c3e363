//! The overwrite of a local path that is a file. The folder that takes its place is written beside it, so the file
//! stays if the query fails, and the query may read it.

use std::path::Path;

use andiron_connector_api::connector::WriteInput;
use andiron_store::local::{self, StagingDirectory};
use andiron_store::{Location, Store, blocking, durable};
use andiron_values::{Exception, SparkError};

use super::{FolderWriter, complete, staging_name};

/// The location's path, if that is a local file or a link to one.
pub(super) fn at(location: &Location) -> Option<&Path> {
    location.local().filter(|path| local::is_file(path))
}

pub(super) async fn overwrite(
    file: &Path,
    writer: FolderWriter,
    rows: WriteInput,
    is_marked: bool,
) -> Result<(), SparkError> {
    let parent = file.parent().unwrap_or(Path::new(""));
    let staging = StagingDirectory::create(parent, &staging_name(uuid::Uuid::new_v4())).await?;
    let new = staging.path().join("new");
    let writer = FolderWriter { folder: new.clone().into(), ..writer };
    writer.write(rows).await?;
    complete(&Store::new(writer.folder), Vec::new(), is_marked).await?;

    let file = file.to_owned();
    // The closure owns the staging directory, so that a cancellation cannot remove it between the two renames.
    blocking(move || {
        let old = staging.path().join("old");
        let replaced = rename(&file, &old).and_then(|()| rename(&new, &file));
        if replaced.is_err() && !local::exists(&file) {
            rename(&old, &file)?;
        }
        replaced
    })
    .await
}

fn rename(from: &Path, to: &Path) -> Result<(), SparkError> {
    if durable::rename(from, to)? {
        return Ok(());
    }
    Err(SparkError::plain(Exception::Spark, format!("Another writer has created {}.", to.display())))
}
