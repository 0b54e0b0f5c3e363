//! The directories of a warehouse: one with versions of metadata is a table, and any other a namespace.

use andiron_store::{Location, Store, catalog, local, remote_error};
use andiron_values::SparkError;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::versions::Versions;
use crate::catalogs::limits::{CONCURRENT_LOOKUPS_MAX, NAME_BYTES_MAX};
use crate::io::FileIo;

/// A directory, and its path as metadata names it.
#[derive(Debug, Clone)]
pub(crate) struct Folder {
    pub(crate) path: String,
    pub(crate) location: Location,
}

/// Whether a name is that of one directory, and so cannot lead out of a warehouse.
pub(crate) fn is_valid_name(name: &str) -> bool {
    let is_special = |c: char| c == '/' || c == '\\' || c.is_control();
    !["", ".", ".."].contains(&name) && name.len() <= NAME_BYTES_MAX && !name.contains(is_special)
}

impl Folder {
    /// A relative path is made absolute, because readers in other directories must find the files.
    pub(crate) fn parse(path: &str, io: &FileIo) -> Result<Self, SparkError> {
        let location = io.location(path)?;
        let (path, location) = match location.local() {
            Some(local) if local.is_relative() => (location.absolute().plain(), location.absolute()),
            _ => (path.to_owned(), location),
        };
        Ok(Self { path: path.trim_end_matches('/').to_owned(), location })
    }

    pub(crate) fn below<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Result<Self, SparkError> {
        names.into_iter().try_fold(self.clone(), |Self { path, location }, name| match is_valid_name(name) {
            true => Ok(Self { path: format!("{path}/{name}"), location: location.join(name) }),
            false => Err(SparkError::illegal_argument(format!("{name:?} cannot be a name in a hadoop catalog."))),
        })
    }

    /// As Hadoop prints it.
    pub(crate) fn hadoop_path(&self) -> String {
        self.path.strip_prefix("file:///").map_or_else(|| self.path.clone(), |rest| format!("file:/{rest}"))
    }

    pub(crate) fn metadata_file(&self, name: &str) -> String {
        format!("{}/{}/{name}", self.hadoop_path(), super::versions::DIRECTORY)
    }

    pub(crate) fn versions(&self) -> Versions {
        Versions::of(&self.location)
    }

    pub(crate) async fn is_table(&self) -> Result<bool, SparkError> {
        Ok(self.versions().latest(None).await?.is_some())
    }

    pub(crate) async fn is_namespace(&self) -> Result<bool, SparkError> {
        Ok(catalog::is_directory(&self.location).await? && !self.is_table().await?)
    }

    /// The sorted names of the tables in it, or of the namespaces.
    pub(crate) async fn children(&self, are_tables: bool) -> Result<Vec<String>, SparkError> {
        let mut names = self.directories().await?;
        names.retain(|name| is_valid_name(name));
        names.sort_unstable();

        let examined = stream::iter(names).map(|name| async move {
            let is_table = self.below([&name])?.is_table().await?;
            Ok::<_, SparkError>((is_table == are_tables).then_some(name))
        });
        let found: Vec<_> = examined.buffered(CONCURRENT_LOOKUPS_MAX).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    async fn directories(&self) -> Result<Vec<String>, SparkError> {
        match &self.location {
            Location::Local(path) => {
                let names = Store::new(self.location.clone()).list("").await?;
                Ok(names.into_iter().filter(|name| local::is_directory(&path.join(name))).collect())
            }
            Location::Remote(remote) => {
                let listed = remote.client().list_with_delimiter(Some(remote.key())).await.map_err(remote_error)?;
                Ok(listed.common_prefixes.iter().filter_map(|prefix| prefix.filename().map(str::to_owned)).collect())
            }
        }
    }
}
