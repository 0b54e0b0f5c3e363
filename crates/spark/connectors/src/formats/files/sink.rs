//! The file formats as sinks: files, and beside them Spark's log `_spark_metadata` of which files belong to which
//! batch. A reader that follows the log sees every batch once, and no file that a crashed run left behind.

use std::path::{Path, PathBuf};

use andiron_store::{Location, Store, blocking, durable};
use andiron_values::{Exception, SparkError};
use serde::{Deserialize, Serialize};

use super::FileFormat;
use super::partitions::unescaped;
use super::write::FolderWriter;
use crate::connector::{Batch, ConnectorSession, MicroBatchSink, Pending, StreamWrite, path_missing};

/// Spark's `spark.sql.streaming.fileSink.log.compactInterval`: every tenth entry holds all the files before it too.
const COMPACT_INTERVAL: i64 = 10;

/// The folder of the log.
pub const METADATA_FOLDER: &str = "_spark_metadata";

/// A file of a batch, as the log has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SinkFile {
    path: String,
    size: u64,
    is_dir: bool,
    modification_time: i64,
    block_replication: i32,
    block_size: i64,
    action: String,
}

pub(super) struct FileSink {
    store: Store,
    writer: FolderWriter,
    /// Whether this run has synced the log, which a killed run may have left unsynced.
    is_log_synced: bool,
}

fn is_compacted(batch: i64) -> bool {
    (batch + 1) % COMPACT_INTERVAL == 0
}

/// The key of a batch's entry in the log.
fn entry(batch: i64, is_compact: bool) -> String {
    format!("{METADATA_FOLDER}/{batch}{}", if is_compact { ".compact" } else { "" })
}

impl FileSink {
    pub(super) fn new(
        format: &dyn FileFormat,
        session: &dyn ConnectorSession,
        request: &StreamWrite,
    ) -> Result<Self, SparkError> {
        let location = Location::parse_streaming(request.path.as_deref().ok_or_else(path_missing)?, session.conf())?;
        let folder = location.require_local("output")?.to_owned();
        let writer = FolderWriter::new(format, session, folder, request.rows, &request.options, &request.partition_by)?;
        std::fs::create_dir_all(location.require_local("output")?)?;
        Ok(Self { store: Store::new(location), writer, is_log_synced: false })
    }

    fn folder(&self) -> &Path {
        self.store.root().local().unwrap_or(Path::new(""))
    }

    /// Adds a batch's files to the log. They are synced first: the log must never name a file that a power loss could
    /// take.
    async fn commit(&self, batch: i64, files: Vec<String>) -> Result<(), SparkError> {
        let (folder, written) = (self.folder().to_owned(), files.clone());
        let content = blocking(move || {
            let earlier = if is_compacted(batch) { logged(&folder, Some(batch - 1))? } else { None };
            let mut listed = earlier.unwrap_or_default();
            for file in written.iter().map(|key| folder.join(key)) {
                listed.push(described(&file, file.metadata()?.len()));
            }
            Ok(encode(&listed).into_bytes())
        });

        if self.store.put_if_absent(&entry(batch, is_compacted(batch)), content.await?, &files).await? {
            return Ok(());
        }
        for file in &files {
            // No entry names the file, so readers skip it if it stays.
            self.store.discard(file).await;
        }
        let message = format!("java.lang.IllegalStateException: Race while writing batch {batch}");
        Err(SparkError::plain(Exception::Spark, message))
    }
}

/// The path that an entry of the log names. Entries were not always escaped.
fn path_of(file: &SinkFile) -> Result<PathBuf, SparkError> {
    let plain = Location::parse_streaming(&file.path, &Default::default())?.require_local("output")?.to_owned();
    let meant =
        Location::parse_streaming(&unescaped(&file.path), &Default::default())?.require_local("output")?.to_owned();
    Ok(if meant != plain && !meant.exists() && plain.exists() { plain } else { meant })
}

fn described(path: &Path, size: u64) -> SinkFile {
    SinkFile {
        path: Location::from(path.to_owned()).uri(),
        size,
        is_dir: false,
        modification_time: chrono::Utc::now().timestamp_millis(),
        block_replication: 1,
        block_size: 33_554_432,
        action: "add".to_owned(),
    }
}

fn encode(files: &[SinkFile]) -> String {
    let mut out = String::from("v1");
    for file in files {
        out.push('\n');
        // A struct of texts and numbers always has a JSON form.
        out.push_str(&serde_json::to_string(file).unwrap_or_default());
    }
    out
}

fn decode(text: &str) -> Result<Vec<SinkFile>, SparkError> {
    let bad = |why: String| SparkError::plain(Exception::Spark, format!("java.lang.IllegalStateException: {why}"));
    let mut lines = text.lines();
    if lines.next() != Some("v1") {
        return Err(bad(format!("Log file was malformed: failed to read correct log version from {text}.")));
    }
    lines.map(|line| serde_json::from_str(line).map_err(|e| bad(format!("Log file was malformed: {e}")))).collect()
}

/// The files of the log below a folder, up to and with `last`; `None` if there is no log.
fn logged(folder: &Path, last: Option<i64>) -> Result<Option<Vec<SinkFile>>, SparkError> {
    let Ok(entries) = std::fs::read_dir(folder.join(METADATA_FOLDER)) else { return Ok(None) };
    let mut found: Vec<(i64, bool)> = entries
        .filter_map(Result::ok)
        .filter_map(|e| {
            let name = e.file_name().into_string().ok()?;
            match name.strip_suffix(".compact") {
                Some(batch) => Some((batch.parse().ok()?, true)),
                None => Some((name.parse().ok()?, false)),
            }
        })
        .filter(|(batch, _)| last.is_none_or(|last| *batch <= last))
        .collect();
    found.sort_unstable();
    let from = found.iter().rposition(|(_, compact)| *compact).unwrap_or(0);
    let mut files = Vec::new();
    for (batch, compact) in found.into_iter().skip(from) {
        files.extend(decode(&std::fs::read_to_string(folder.join(entry(batch, compact)))?)?);
    }
    Ok(Some(files))
}

/// The files that a reader of a streaming sink's folder sees; `None` if no stream has written there.
pub fn committed_files(folder: &Path) -> Result<Option<Vec<PathBuf>>, SparkError> {
    let Some(files) = logged(folder, None)? else { return Ok(None) };
    files.iter().filter(|f| f.action == "add").map(path_of).collect::<Result<_, _>>().map(Some)
}

impl MicroBatchSink for FileSink {
    fn description(&self) -> String {
        format!("FileSink[{}]", self.folder().display())
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let is_written = self.store.exists(&entry(batch.id, is_compacted(batch.id))).await;
            if is_written || !self.is_log_synced {
                durable::open_directory(&self.folder().join(METADATA_FOLDER)).await?;
                self.is_log_synced = true;
            }
            if is_written {
                tracing::info!(
                    "batch {} of query {} is in {} already",
                    batch.id,
                    batch.query_id,
                    self.folder().display()
                );
                return Ok(None);
            }
            let files = self.writer.write(batch.session, batch.rows).await?;
            self.commit(batch.id, files).await?;
            // Spark's file sink does not count its rows.
            Ok(None)
        })
    }
}

#[cfg(test)]
mod tests;
