//! The format of Spark's logs of files, which the file sink and the file source write: an entry for each batch, with a version
//! and a line of JSON for each file.

use andiron_store::Store;
use andiron_values::{Exception, SparkError};
use futures::{StreamExt, TryStreamExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::objects::REQUESTS_AT_ONCE;

/// The default of Spark's `compactInterval`: every tenth entry holds all the files before it too.
pub(super) const COMPACT_INTERVAL: i64 = 10;

pub(super) fn is_compacted(batch: i64) -> bool {
    (batch + 1) % COMPACT_INTERVAL == 0
}

/// The key of a batch's entry in the log in `folder`.
pub(super) fn entry(folder: &str, batch: i64) -> String {
    key(folder, batch, is_compacted(batch))
}

fn key(folder: &str, batch: i64, is_compact: bool) -> String {
    format!("{folder}/{batch}{}", if is_compact { ".compact" } else { "" })
}

pub(super) fn encode<T: Serialize>(files: &[T]) -> String {
    let mut out = String::from("v1");
    for file in files {
        out.push('\n');
        // Serializing strings and numbers cannot fail.
        out.push_str(&serde_json::to_string(file).unwrap_or_default());
    }
    out
}

pub(super) fn decode<T: DeserializeOwned>(text: &str) -> Result<Vec<T>, SparkError> {
    let malformed =
        |reason: String| SparkError::plain(Exception::Spark, format!("java.lang.IllegalStateException: {reason}"));
    let mut lines = text.lines();
    if lines.next() != Some("v1") {
        return Err(malformed(format!("Log file was malformed: failed to read correct log version from {text}.")));
    }
    lines
        .map(|line| serde_json::from_str(line).map_err(|e| malformed(format!("Log file was malformed: {e}"))))
        .collect()
}

/// Selects from the names in the log the keys of the entries that list all files up to and including the batch `last`.
pub(super) fn entries_to_read(folder: &str, names: impl Iterator<Item = String>, last: Option<i64>) -> Vec<String> {
    let parse = |name: String| match name.strip_suffix(".compact") {
        Some(batch) => Some((batch.parse().ok()?, true)),
        None => Some((name.parse().ok()?, false)),
    };
    let mut found: Vec<(i64, bool)> =
        names.filter_map(parse).filter(|(batch, _)| last.is_none_or(|last| *batch <= last)).collect();
    found.sort_unstable();

    let from = found.iter().rposition(|(_, compact)| *compact).unwrap_or(0);
    found.into_iter().skip(from).map(|(batch, compact)| key(folder, batch, compact)).collect()
}

/// All files of the log up to and including the batch `last`.
pub(super) async fn read<T: DeserializeOwned>(
    store: &Store,
    folder: &str,
    last: Option<i64>,
) -> Result<Vec<T>, SparkError> {
    let read = |key: String| async move {
        let missing = || format!("java.io.FileNotFoundException: {} does not exist", store.root().join(&key));
        let content = store.get(&key).await?.ok_or_else(|| SparkError::plain(Exception::Spark, missing()))?;
        decode(&String::from_utf8_lossy(&content))
    };
    let keys = entries_to_read(folder, store.list(folder).await?.into_iter(), last);
    futures::stream::iter(keys).map(read).buffered(REQUESTS_AT_ONCE).try_concat().await
}
