//! A file of rows as the log describes it.

mod vector;

use std::collections::HashMap;
use std::sync::Arc;

use andiron_connector_api::folders::unescaped;
use andiron_store::{Location, remote_error};
use andiron_values::{Exception, SparkError};
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path as Key;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use url::Url;

pub use self::vector::{DeletionVector, VectorReader, VectorWriter};

/// The ASCII characters that are escaped in a path of the log.
#[rustfmt::skip]
const ESCAPED: &AsciiSet = &CONTROLS
    .add(b' ').add(b'"').add(b'#').add(b'%').add(b'*').add(b'<').add(b'>').add(b'?')
    .add(b'[').add(b'\\').add(b']').add(b'^').add(b'`').add(b'{').add(b'|').add(b'}');

/// The fields of the action `add`, but for `dataChange`. The actions `remove` and `cdc` have some of them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DataFile {
    /// A URL, which may be relative to the table. A `remove` must spell it as its `add` did.
    pub path: String,
    /// By physical name. Old writers leave them out of `remove`.
    #[serde(default, deserialize_with = "or_default")]
    pub partition_values: HashMap<String, Option<String>>,
    /// 0 in the `remove` of an old writer.
    #[serde(default, deserialize_with = "or_default")]
    pub size: u64,
    #[serde(default, deserialize_with = "or_default")]
    pub modification_time: i64,
    /// JSON.
    pub stats: Option<String>,
    pub tags: Option<HashMap<String, Option<String>>>,
    pub deletion_vector: Option<DeletionVector>,
    pub base_row_id: Option<i64>,
    pub default_row_commit_version: Option<i64>,
    pub clustering_provider: Option<String>,
}

fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(field: D) -> Result<T, D::Error> {
    Option::deserialize(field).map(Option::unwrap_or_default)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RecordCount {
    num_records: u64,
}

impl DataFile {
    /// A file with this key below the table's directory.
    pub fn new(key: &str, partition_values: HashMap<String, Option<String>>, size: u64, time_ms: i64) -> Self {
        let path = utf8_percent_encode(key, ESCAPED).to_string();
        Self { path, partition_values, size, modification_time: time_ms, ..Self::default() }
    }

    pub fn of_action(action: &Value) -> Result<Self, SparkError> {
        Self::deserialize(action).map_err(malformed)
    }

    pub fn unescaped_path(&self) -> String {
        unescaped(&self.path)
    }

    /// The number of rows by the statistics, including deleted ones.
    pub fn num_records(&self) -> Option<u64> {
        let stats = self.stats.as_deref()?;
        // Most writers put it first, which saves parsing the rest.
        let first = || stats.strip_prefix(r#"{"numRecords":"#)?.split([',', '}']).next()?.parse().ok();
        first().or_else(|| Some(serde_json::from_str::<RecordCount>(stats).ok()?.num_records))
    }

    pub fn has_row_ids(&self) -> bool {
        self.base_row_id.is_some() && self.default_row_commit_version.is_some()
    }

    /// What identifies its rows. A file with another deletion vector is another file.
    pub fn key(&self) -> (String, Option<(&str, Option<usize>)>) {
        (self.unescaped_path(), self.deletion_vector.as_ref().map(DeletionVector::id))
    }

    /// The number of rows that the deletion vector deletes.
    pub fn deleted_records(&self) -> u64 {
        self.deletion_vector.as_ref().map_or(0, |vector| vector.cardinality)
    }

    /// Its unescaped path, and the URL of its deletion vector's file if there is one.
    pub fn needed_paths(&self, table: &Url) -> Result<Vec<String>, SparkError> {
        let vector = self.deletion_vector.as_ref().map_or(Ok(None), |vector| vector.url(table))?;
        Ok([self.unescaped_path()].into_iter().chain(vector).collect())
    }

    pub fn url(&self, table: &Url) -> String {
        table.join(&self.path).map_or_else(|_| self.path.clone(), String::from)
    }

    /// A path that leaves the table's directory is resolved as a URL.
    pub fn resolved_location(&self, root: &Location, table: &Url) -> Result<Location, SparkError> {
        if self.path.starts_with('/') || self.path.split('/').any(|part| matches!(part, "." | "..")) {
            return locate(root, &self.url(table));
        }
        self.location(root)
    }

    pub fn location(&self, root: &Location) -> Result<Location, SparkError> {
        locate(root, &self.path)
    }
}

/// What the absolute paths `/a`, `file:/a` and `file:///a` have in common. None for any other kind of path.
pub fn local_path(path: &str) -> Option<&str> {
    let path = path.strip_prefix("file:").unwrap_or(path);
    path.starts_with('/').then(|| path.trim_start_matches('/'))
}

/// The store of a file, and its key there.
pub fn object(file: &Location) -> Result<(Arc<dyn ObjectStore>, Key), SparkError> {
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

/// Resolves a URL of the log. It must be local, or in the table's bucket, whose credentials are used.
fn locate(root: &Location, url: &str) -> Result<Location, SparkError> {
    let path = unescaped(url);
    let Some((scheme, rest)) = path.split_once(":/").filter(|(scheme, _)| !scheme.contains(['/', '='])) else {
        return Ok(root.join(path));
    };

    let found = match root {
        _ if scheme == "file" => Some(Location::Local(format!("/{}", rest.trim_start_matches('/')).into())),
        Location::Local(_) => None,
        Location::Remote(root) => {
            let bucket = root.with_key(Key::default());
            let key = rest.strip_prefix(&format!("/{}/", bucket.url().authority()));
            key.map(|key| bucket.join(key).into())
        }
    };
    found.ok_or_else(|| SparkError::unsupported(format!("the file {path} of a Delta table that is stored elsewhere")))
}

/// The files that a commit adds and removes.
#[derive(Debug, Default)]
pub(super) struct FileChanges {
    pub(super) removed: Vec<Arc<DataFile>>,
    pub(super) added: Vec<DataFile>,
    /// Files of the change data feed.
    pub(super) change_data: Vec<DataFile>,
    /// The added files hold the same rows as the removed ones, so streams and the change feed skip them.
    pub(super) keeps_rows: bool,
}

impl FileChanges {
    pub(super) fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.added.is_empty() && self.change_data.is_empty()
    }
}

/// The number of these files that have a deletion vector.
pub(super) fn vector_count(files: &[Arc<DataFile>]) -> u64 {
    files.iter().filter(|file| file.deletion_vector.is_some()).count() as u64
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use andiron_store::{Location, Remote};
    use object_store::memory::InMemory;

    use super::{DataFile, locate};

    #[test]
    fn a_key_is_escaped_in_the_log() {
        let key = "p=a%3Ab c/\u{e9}~+#?\n.parquet";
        let file = DataFile::new(key, Default::default(), 1, 0);
        assert_eq!(file.path, "p=a%253Ab%20c/%C3%A9~+%23%3F%0A.parquet");
        assert_eq!(file.unescaped_path(), key);
    }

    #[test]
    fn the_number_of_records_is_found_anywhere_in_the_statistics() {
        for (stats, expected) in [
            (r#"{"numRecords":12,"minValues":{}}"#, Some(12)),
            (r#"{"minValues":{"numRecords":1}, "numRecords": 12}"#, Some(12)),
            (r#"{"numRecords":null}"#, None),
            (r#"{"minValues":{"numRecords":1}}"#, None),
        ] {
            assert_eq!(DataFile { stats: Some(stats.to_owned()), ..DataFile::default() }.num_records(), expected);
        }
    }

    #[test]
    fn a_path_of_the_log_is_local_or_in_the_bucket_of_its_table() {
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
            (&remote, "file:///a", Some("/a")),
        ] {
            assert_eq!(locate(root, url).ok().map(|found| found.plain()).as_deref(), expected, "{url}");
        }
    }
}
