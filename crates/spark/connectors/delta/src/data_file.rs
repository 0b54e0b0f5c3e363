//! A file of rows as the log describes it.

mod vector;

use std::collections::HashMap;
use std::sync::Arc;

use andiron_connectors::formats::files::partitions::unescaped;
use andiron_store::{Location, remote_error};
use andiron_values::{Exception, SparkError};
use deltalake::kernel::LogicalFileView;
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path as Key;
use serde::Deserialize;
use serde_json::Value;

pub(super) use self::vector::DeletionVector;

/// The fields that the actions `add`, `remove` and `cdc` have in common.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct DataFile {
    /// A URL, which may be relative to the table.
    pub(super) path: String,
    /// Old writers leave it and the partition values out of `remove`.
    pub(super) size: Option<u64>,
    pub(super) partition_values: Option<HashMap<String, Option<String>>>,
    pub(super) deletion_vector: Option<DeletionVector>,
    /// The number of rows by the statistics, including deleted ones.
    #[serde(skip)]
    pub(super) rows: Option<usize>,
}

impl DataFile {
    pub(super) fn of_action(action: &Value) -> Result<Self, SparkError> {
        Self::deserialize(action).map_err(malformed)
    }

    /// A file of a loaded version. `raw` has the spellings of paths in the log.
    pub(super) fn of_view(file: &LogicalFileView, raw: &HashMap<String, String>) -> Result<Self, SparkError> {
        let vector = file.deletion_vector_descriptor().map(|it| serde_json::from_value(serde_json::to_value(it)?));
        let path = file.path();
        Ok(Self {
            path: raw.get(&*path).cloned().unwrap_or_else(|| path.into_owned()),
            size: Some(file.size().unsigned_abs()),
            partition_values: Some(file.partition_values_map()),
            deletion_vector: vector.transpose().map_err(malformed)?,
            rows: file.num_records(),
        })
    }

    pub(super) fn location(&self, root: &Location) -> Result<Location, SparkError> {
        locate(root, &self.path)
    }
}

/// The store of a file, and its key there.
pub(super) fn object(file: &Location) -> Result<(Arc<dyn ObjectStore>, Key), SparkError> {
    Ok(match file {
        Location::Local(path) => {
            let key =
                Key::from_absolute_path(std::path::absolute(path)?).map_err(|error| remote_error(error.into()))?;
            (Arc::new(LocalFileSystem::new()), key)
        }
        Location::Remote(remote) => (remote.client(), remote.key().clone()),
    })
}

fn malformed(error: serde_json::Error) -> SparkError {
    SparkError::plain(Exception::Spark, format!("An action in the log of a Delta table is malformed: {error}"))
}

/// Resolves a URL of the log. It must be on the table's file system or in its bucket, whose credentials are used.
fn locate(root: &Location, url: &str) -> Result<Location, SparkError> {
    let path = unescaped(url);
    let Some((scheme, rest)) = path.split_once(":/").filter(|(scheme, _)| !scheme.contains(['/', '='])) else {
        return Ok(root.join(path));
    };

    let found = match root {
        Location::Local(_) => (scheme == "file").then(|| root.join(format!("/{}", rest.trim_start_matches('/')))),
        Location::Remote(root) => {
            let bucket = root.with_key(Key::default());
            let key = rest.strip_prefix(&format!("/{}/", bucket.url().authority()));
            key.map(|key| bucket.join(key).into())
        }
    };
    found.ok_or_else(|| SparkError::unsupported(format!("the file {path} of a Delta table that is stored elsewhere")))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use andiron_store::{Location, Remote};
    use object_store::memory::InMemory;

    use super::locate;

    #[test]
    fn a_path_of_the_log_stays_in_the_store_of_its_table() {
        let local = Location::Local("/t".into());
        let remote = Remote::new("s3a://bucket".parse().unwrap(), Arc::new(InMemory::new())).join("t").into();
        for (root, url, expected) in [
            (&local, "p=a%253Ab/c%20d", Some("/t/p=a%3Ab/c d")),
            (&local, "file:/other/a", Some("/other/a")),
            (&local, "file:///other/a", Some("/other/a")),
            (&local, "s3a://bucket/a", None),
            (&remote, "a", Some("s3a://bucket/t/a")),
            (&remote, "s3://bucket/other/a", Some("s3a://bucket/other/a")),
            (&remote, "s3a://bucket2/a", None),
            (&remote, "file:///a", None),
        ] {
            assert_eq!(locate(root, url).ok().map(|found| found.plain()).as_deref(), expected, "{url}");
        }
    }
}
