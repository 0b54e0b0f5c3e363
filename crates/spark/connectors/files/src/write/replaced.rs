//! The files that an overwrite replaces.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use andiron_connector_api::connector::SinkWrite;
use andiron_connector_api::folders::with_spark_escapes;
use andiron_plan::spec::SaveMode;
use andiron_store::{Location, Store, local};
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use andiron_values::options::location;

use crate::objects;

/// Whether a write replaces only the partitions that get rows. An unknown mode must not delete the others.
pub fn overwrites_dynamically(conf: &Conf, request: &SinkWrite) -> Result<bool, SparkError> {
    if request.mode != SaveMode::Overwrite || request.partition_by.is_empty() {
        return Ok(false);
    }
    let option = location::PARTITION_OVERWRITE_MODE;
    match request.options.value(option) {
        None => Ok(conf.overwrites_dynamically()),
        Some(mode) if mode.eq_ignore_ascii_case("dynamic") => Ok(true),
        Some(mode) if mode.eq_ignore_ascii_case("static") => Ok(false),
        Some(mode) => Err(SparkError::illegal_argument(format!(
            "No value found for '{}'. The option {} must be STATIC or DYNAMIC.",
            mode.to_uppercase(),
            option.key
        ))),
    }
}

/// The default has no files.
#[derive(Default)]
pub(super) struct OldFiles {
    /// Those that may be replaced, relative to the folder. Hidden files are included.
    pub(super) files: Vec<PathBuf>,
    /// The number of partition columns if only the partitions that get rows are replaced, and otherwise 0.
    dynamic_levels: usize,
    /// A table knows a partition by its values, and a write to a path only by the name of its folder.
    is_of_table: bool,
}

impl OldFiles {
    pub(super) async fn list(folder: &Store, conf: &Conf, request: &SinkWrite) -> Result<Self, SparkError> {
        let dynamic_levels = if overwrites_dynamically(conf, request)? { request.partition_by.len() } else { 0 };
        let files = match folder.root() {
            Location::Local(path) if !local::exists(path) => Vec::new(),
            Location::Local(path) => through_links(path, dynamic_levels).await?,
            Location::Remote(root) if root.key().is_root() && dynamic_levels == 0 => {
                return Err(SparkError::unsupported(format!("overwriting the whole bucket {root}")));
            }
            Location::Remote(root) => {
                let files = folder.contents().await?;
                let is_object = files.is_empty() && objects::head(root).await?.is_some();
                if is_object { vec![PathBuf::new()] } else { files }
            }
        };
        Ok(Self { files, dynamic_levels, is_of_table: request.table.by_name })
    }

    /// Takes out the files and symbolic links that are in the place of the subfolders with new files.
    pub(super) fn take_obstacles(&mut self, written: &BTreeSet<&Path>) -> Vec<PathBuf> {
        let needed: BTreeSet<&Path> = written.iter().flat_map(|folder| folder.ancestors()).collect();
        let levels = self.dynamic_levels;
        self.files.extract_if(.., |file| needed.contains(file.as_path()) && file.iter().count() >= levels).collect()
    }

    /// The files to delete, given the subfolders with new files.
    pub(super) fn replaced_by(mut self, written: &BTreeSet<&Path>) -> Vec<PathBuf> {
        if self.dynamic_levels > 0 {
            let is_replaced = |file: &Path| file.ancestors().any(|above| written.contains(above));
            self.files.retain(|file| is_replaced(file) || self.is_of_table && is_replaced(&with_spark_escapes(file)));
        }
        self.files
    }
}

/// The contents of a folder. A link above the last level of partitions is followed, because it also leads to partitions
/// that stay. Any other counts as a file.
async fn through_links(root: &Path, levels: usize) -> Result<Vec<PathBuf>, SparkError> {
    let mut files = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for name in Store::new(root.join(&folder).into()).contents().await? {
            let path = folder.join(name);
            let is_followed = path.iter().count() < levels
                && path.iter().all(|name| name.as_encoded_bytes().contains(&b'='))
                && local::is_directory(&root.join(&path));
            if is_followed { folders.push(path) } else { files.push(path) }
        }
    }
    Ok(files)
}
