//! The file formats as sinks: files, and beside them Spark's log `_spark_metadata` that lists the files of each
//! batch. A reader that follows the log sees every batch once, and no file that a crashed run left behind.

mod log;

use std::path::{Path, PathBuf};

use andiron_store::{Location, Remote, Store, local};
use andiron_values::conf::Conf;
use andiron_values::{Exception, Options, SparkError};
use serde::{Deserialize, Serialize};

use self::log::SinkLog;
use super::FileFormat;
use super::compact_log::{self, decode, entries_to_read};
use super::paths::FoundFile;
use super::write::{FolderWriter, WrittenFile};
use andiron_connector_api::connector::{
    Batch, ConnectorSession, Endpoint, MicroBatchSink, Pending, StreamWrite, path_missing,
};
use andiron_connector_api::folders::unescaped;

/// The folder of the log, in the output folder.
pub const METADATA_FOLDER: &str = "_spark_metadata";

/// A file of a batch, as the log records it.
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
    log: SinkLog,
}

impl FileSink {
    pub(super) fn new(
        format: &dyn FileFormat,
        session: &dyn ConnectorSession,
        request: &StreamWrite,
    ) -> Result<Self, SparkError> {
        let path = request.path.as_deref().ok_or_else(path_missing)?;
        Location::check_options(path, &request.options, "files")?;
        let location = Location::parse_streaming(path, session.conf())?;
        let writer = FolderWriter::new(
            format,
            session,
            location.clone(),
            request.rows,
            &request.options,
            &request.partition_by,
        )?;

        let store = Store::new(location.clone());
        let log = SinkLog::new(store.clone(), session.conf(), &request.options)?;
        if let Some(folder) = location.local() {
            local::create_directory(folder)?;
        }
        Ok(Self { store, writer, log })
    }

    async fn commit(&self, batch: i64, written: Vec<WrittenFile>) -> Result<(), SparkError> {
        let listed: Vec<_> =
            written.iter().map(|file| sink_file(&self.store.root().join(&file.name), file.size)).collect();
        let files: Vec<String> = written.into_iter().map(|file| file.name).collect();
        if self.log.add(batch, &listed, &files).await? {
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
    let parse = |text: &str| {
        let location = Location::parse_streaming(text, &Conf::default())?;
        location.require_local("a local file sink with files").map(Path::to_owned)
    };
    let (plain, decoded) = (parse(&file.path)?, parse(&unescaped(&file.path))?);
    Ok(if decoded != plain && !local::exists(&decoded) && local::exists(&plain) { plain } else { decoded })
}

fn sink_file(file: &Location, size: u64) -> SinkFile {
    SinkFile {
        path: file.uri(),
        size,
        is_dir: false,
        modification_time: chrono::Utc::now().timestamp_millis(),
        block_replication: 1,
        block_size: 33_554_432,
        action: "add".to_owned(),
    }
}

/// The files of the log below a folder; `None` if there is no log.
fn logged_files(folder: &Path) -> Result<Option<Vec<SinkFile>>, SparkError> {
    let Ok(names) = local::names(&folder.join(METADATA_FOLDER)) else { return Ok(None) };
    let names = names.filter_map(|name| name.ok()?.into_string().ok());

    let mut files = Vec::new();
    for key in entries_to_read(METADATA_FOLDER, &compact_log::batches(names)) {
        files.extend(decode(&std::io::read_to_string(local::open(&folder.join(key))?)?)?);
    }
    Ok(Some(files))
}

/// Like [`committed_files`], for a folder in an object store that has a log. Sizes and times are those of the log.
pub(super) async fn committed_objects(folder: &Remote, conf: &Conf) -> Result<Vec<FoundFile>, SparkError> {
    let prefix = format!("{folder}/");
    let found = |file: &SinkFile| {
        let path = unescaped(&file.path);
        let location = match path.strip_prefix(&prefix) {
            Some(name) => folder.join(name).into(),
            None if Location::is_local(&path) => {
                return Err(SparkError::unsupported(format!(
                    "reading {folder}, whose log names the local file {path}"
                )));
            }
            None => Location::parse_streaming(&path, conf)?,
        };
        Ok(FoundFile::logged(location, file.size, file.modification_time))
    };

    let files: Vec<SinkFile> = decode(&compact_log::read(&Store::new(folder.clone().into()), METADATA_FOLDER).await?)?;
    files.iter().filter(|file| file.action == "add").map(found).collect()
}

/// The files that a reader of a streaming sink's folder sees; `None` if no stream has written there.
pub fn committed_files(folder: &Path) -> Result<Option<Vec<PathBuf>>, SparkError> {
    let Some(files) = logged_files(folder)? else { return Ok(None) };
    files.iter().filter(|f| f.action == "add").map(path_of).collect::<Result<_, _>>().map(Some)
}

/// Gives the log in a sink's folder a batch without files, unless it has that batch. Spark's readers allow no gaps.
pub fn add_empty_batch<'a>(folder: Location, conf: &'a Conf, batch: i64) -> Pending<'a, ()> {
    Box::pin(async move {
        let mut log = SinkLog::new(Store::new(folder), conf, &Options::default())?;
        if !log.has(batch).await? {
            log.add(batch, &[], &[]).await?;
        }
        Ok(())
    })
}

impl MicroBatchSink for FileSink {
    fn description(&self) -> String {
        format!("FileSink[{}]", self.store.root().plain())
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Folder { location: self.store.root().plain() }
    }

    fn has_batch<'a>(&'a self, _query_id: &'a str, batch: i64) -> Pending<'a, bool> {
        Box::pin(async move {
            let written = compact_log::batches(self.store.list(METADATA_FOLDER).await?);
            Ok(written.last().is_some_and(|(last, _)| *last >= batch))
        })
    }

    fn has_output<'a>(&'a self, _query_id: &'a str) -> Pending<'a, bool> {
        Box::pin(async move { Ok(!self.store.list(METADATA_FOLDER).await?.is_empty()) })
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            if self.log.has(batch.id).await? {
                let (id, query, path) = (batch.id, batch.query_id, self.store.root().plain());
                if batch.again {
                    tracing::info!("batch {id} of query {query} is in {path} already");
                } else {
                    tracing::warn!(
                        "the rows of batch {id} are not written: {path} has a batch of that number from another checkpoint. To \
                         start over, delete that folder together with the checkpoint"
                    );
                }
                return Ok(None);
            }

            let files = self.writer.write(batch.input().await?).await?;
            self.commit(batch.id, files).await?;
            // Spark's file sink does not count its rows.
            Ok(None)
        })
    }
}

#[cfg(test)]
mod tests;
