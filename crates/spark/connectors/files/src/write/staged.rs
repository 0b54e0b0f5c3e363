//! An overwrite whose new files wait in a hidden subfolder, so that a catalog can commit them with its entry.

use andiron_connector_api::connector::SinkWrite;
use andiron_store::replacement::Replacement;
use andiron_store::{SUCCESS_MARKER, Store, catalog, durable, is_directory_marker};
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use andiron_values::options::location;

use super::replaced::OldFiles;
use super::{folder_of, marks_success, single_file, staging_name};

pub struct StagedOverwrite {
    folder: Store,
    staging: String,
    old: OldFiles,
    is_unmarked: bool,
}

impl StagedOverwrite {
    /// Lists the old files, and directs the request to the subfolder. None if the path is a file, which can have none.
    pub async fn begin(conf: &Conf, request: &mut SinkWrite) -> Result<Option<Self>, SparkError> {
        let folder = Store::new(folder_of(conf, request)?);
        if single_file::at(folder.root()).is_some() {
            return Ok(None);
        }
        let old = OldFiles::list(&folder, conf, request).await?;
        let staging = staging_name(uuid::Uuid::new_v4());
        request.options.set(location::PATH.key, folder.root().join(&staging).plain());
        request.table.is_staged = true;
        Ok(Some(Self { folder, staging, old, is_unmarked: !marks_success(conf, &request.options) }))
    }

    /// Takes the result of the request. Makes its files durable, or removes them if it has failed.
    pub async fn prepare(self, written: Result<(), SparkError>) -> Result<Replacement, SparkError> {
        let staging = Store::new(self.folder.root().join(&self.staging));
        if let Err(error) = written {
            staging.discard_all().await;
            return Err(error);
        }

        let mut new = staging.contents().await?;
        new.retain(|file| !is_directory_marker(file));
        if let Some(root) = self.folder.root().local() {
            let paths = Vec::from_iter(new.iter().map(|file| root.join(&self.staging).join(file)));
            durable::sync_all(durable::with_directories(&paths, root)).await?;
        }
        // With credentials that may not delete, this fails while the old table is still whole.
        catalog::remove_file(&self.folder.root().join(SUCCESS_MARKER)).await?;
        let subfolders = new.iter().filter(|file| !file.ends_with(SUCCESS_MARKER)).filter_map(|file| file.parent());
        let old = self.old.replaced_by(&subfolders.collect());
        Ok(Replacement { old, staging: self.staging, is_unmarked: self.is_unmarked })
    }
}
