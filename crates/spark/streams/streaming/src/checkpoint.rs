//! Checkpoint file formats, byte-compatible with Spark's: `metadata`, `offsets/N`, `commits/N` and the Kafka source's
//! `sources/I/0`. A stateless query can move between Spark and Andiron in either direction.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use crate::limits::LOG_VERSION;

/// A source's offset as serialized in the checkpoint; `None` if it has no offset yet.
///
/// A second line is its identity: what the offset refers to, such as the ids of topics. Spark's offsets have no place for
/// that, so the offset log keeps it in a field of its metadata, which Spark ignores.
pub type OffsetText = Option<String>;

/// An offset as Spark has it, and its identity, which may be empty.
#[must_use]
pub fn split_identity(offset: &str) -> (&str, &str) {
    offset.split_once('\n').unwrap_or((offset, ""))
}

/// The reverse of [`split_identity`].
#[must_use]
pub fn join_identity(offset: &str, identity: &str) -> String {
    if identity.is_empty() { offset.to_owned() } else { format!("{offset}\n{identity}") }
}

/// The offset log's placeholder for a source without an offset.
const VOID_OFFSET: &str = "-";

/// An error in reading a checkpoint file. The messages match Spark's, because users and tools search for them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointError {
    /// The file is truncated.
    #[error("Incomplete log file")]
    Incomplete,
    /// A commit log file is truncated.
    #[error("Incomplete log file in the offset commit log")]
    IncompleteCommit,
    /// The first line does not match `v<number>`.
    #[error("Log file was malformed: failed to read correct log version from {0}.")]
    Malformed(String),
    /// The file has an unsupported log version, written by a newer Spark.
    #[error(
        "UnsupportedLogVersion: maximum supported log version is v{LOG_VERSION}, but encountered v{0}. The log file was produced by a newer version of Spark and cannot be read by this version. Please upgrade."
    )]
    Unsupported(u32),
    /// A line is not valid JSON.
    #[error("Log file was malformed: {0}")]
    Json(String),
    /// The `metadata` file is invalid.
    #[error("Error reading stream metadata: {0}")]
    Metadata(String),
}

fn version(line: &str) -> Result<u32, CheckpointError> {
    let malformed = || CheckpointError::Malformed(line.to_owned());
    let version: u32 = line.strip_prefix('v').and_then(|n| n.parse().ok()).ok_or_else(malformed)?;
    match version {
        0 => Err(malformed()),
        v if v > LOG_VERSION => Err(CheckpointError::Unsupported(v)),
        v => Ok(v),
    }
}

fn json<T: serde::de::DeserializeOwned>(line: &str) -> Result<T, CheckpointError> {
    serde_json::from_str(line).map_err(|e| CheckpointError::Json(format!("{e} in {line}")))
}

fn text(value: &impl Serialize) -> String {
    // Serializing strings, numbers and string-keyed maps cannot fail.
    serde_json::to_string(value).unwrap_or_default()
}

/// `metadata`: the query id, which is stable across restarts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    /// The query's id, a UUID.
    pub id: String,
}

impl Metadata {
    /// The file's content: one line, no version, no newline.
    #[must_use]
    pub fn encode(&self) -> String {
        text(self)
    }

    /// Reads the file's content.
    ///
    /// # Errors
    /// When it is not one JSON object with an `id`.
    pub fn decode(content: &str) -> Result<Self, CheckpointError> {
        serde_json::from_str(content).map_err(|e| CheckpointError::Metadata(e.to_string()))
    }
}

/// The second line of an offset file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OffsetSeqMetadata {
    /// The batch's event-time watermark.
    pub batch_watermark_ms: i64,
    /// The value of `current_timestamp()` in the batch, including reruns.
    pub batch_timestamp_ms: i64,
    /// The session's settings that must not change while the query has state.
    pub conf: IndexMap<String, String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct MetadataLine {
    #[serde(flatten)]
    metadata: OffsetSeqMetadata,
    /// One for each source, unless none has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    source_identities: Vec<String>,
}

/// The settings that Spark pins in the offset log, with their defaults, in its order.
pub const PINNED_CONFS: [(&str, &str); 10] = [
    (
        "spark.sql.streaming.stateStore.providerClass",
        "org.apache.spark.sql.execution.streaming.state.HDFSBackedStateStoreProvider",
    ),
    ("spark.sql.streaming.join.stateFormatVersion", "2"),
    ("spark.sql.streaming.stateStore.compression.codec", "lz4"),
    ("spark.sql.optimizer.pruneFiltersCanPruneStreamingSubplan", "false"),
    ("spark.sql.streaming.stateStore.rocksdb.formatVersion", "5"),
    ("spark.sql.streaming.statefulOperator.useStrictDistribution", "true"),
    ("spark.sql.streaming.flatMapGroupsWithState.stateFormatVersion", "2"),
    ("spark.sql.streaming.multipleWatermarkPolicy", "min"),
    ("spark.sql.streaming.aggregation.stateFormatVersion", "2"),
    ("spark.sql.shuffle.partitions", "200"),
];

/// The pinned settings, with session values overriding the defaults.
pub fn pinned_confs(session: impl Fn(&str) -> Option<String>) -> IndexMap<String, String> {
    PINNED_CONFS
        .iter()
        .map(|(name, default)| ((*name).to_owned(), session(name).unwrap_or_else(|| (*default).to_owned())))
        .collect()
}

/// `offsets/N`: the end offsets of batch N.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetSeq {
    /// The batch's watermark, time and settings; Spark before 2.1 left it out.
    pub metadata: Option<OffsetSeqMetadata>,
    /// One offset per source.
    pub sources: Vec<OffsetText>,
}

impl OffsetSeq {
    /// Encodes the file, without a trailing newline.
    #[must_use]
    pub fn encode(&self) -> String {
        let sources = self.sources.iter().map(|source| split_identity(source.as_deref().unwrap_or(VOID_OFFSET)));
        let (offsets, mut source_identities): (Vec<_>, Vec<_>) =
            sources.map(|(offset, identity)| (offset, identity.to_owned())).unzip();
        if source_identities.iter().all(String::is_empty) {
            source_identities.clear();
        }
        let metadata = self.metadata.clone().map(|metadata| text(&MetadataLine { metadata, source_identities }));
        let mut out = format!("v{LOG_VERSION}\n{}", metadata.unwrap_or_default());
        out.extend(offsets.into_iter().flat_map(|offset| ["\n", offset]));
        out
    }

    /// Reads the file's content.
    ///
    /// # Errors
    /// On an unknown version, a missing line, or metadata that is not JSON.
    pub fn decode(content: &str) -> Result<Self, CheckpointError> {
        let mut lines = content.lines();
        version(lines.next().ok_or(CheckpointError::Incomplete)?)?;
        let metadata = lines.next().unwrap_or_default().trim();
        let line: Option<MetadataLine> = if metadata.is_empty() { None } else { Some(json(metadata)?) };
        let (metadata, identities) = line.map(|line| (line.metadata, line.source_identities)).unzip();
        let identities = identities.into_iter().flatten().chain(std::iter::repeat(String::new()));
        let sources = lines
            .zip(identities)
            .map(|(line, identity)| (line != VOID_OFFSET).then(|| join_identity(line, &identity)))
            .collect();
        Ok(Self { metadata, sources })
    }
}

/// `commits/N`: marks batch N as committed to the sink.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct CommitMetadata {
    /// The watermark for the next batch.
    pub next_batch_watermark_ms: i64,
}

impl CommitMetadata {
    /// The file's content.
    #[must_use]
    pub fn encode(&self) -> String {
        format!("v{LOG_VERSION}\n{}", text(self))
    }

    /// Reads the file's content.
    ///
    /// # Errors
    /// On an unknown version or when the second line is not JSON.
    pub fn decode(content: &str) -> Result<Self, CheckpointError> {
        let mut lines = content.lines();
        version(lines.next().ok_or(CheckpointError::IncompleteCommit)?)?;
        match lines.next() {
            Some(line) => json(line),
            None => Ok(Self::default()),
        }
    }
}

/// Encodes the Kafka source's initial offsets file, `sources/I/0`: a zero byte (for compatibility with Spark 2.1), the
/// version line and the offsets as JSON.
#[must_use]
pub fn encode_initial_offset(json: &str) -> Vec<u8> {
    let mut out = vec![0];
    out.extend_from_slice(format!("v{LOG_VERSION}\n{json}").as_bytes());
    out
}

/// Reads `sources/I/0`: the offsets' JSON.
///
/// # Errors
/// On an unknown or missing version, or invalid UTF-8.
pub fn decode_initial_offset(content: &[u8]) -> Result<String, CheckpointError> {
    let content = content.strip_prefix(&[0]).unwrap_or(content);
    let content = std::str::from_utf8(content).map_err(|e| CheckpointError::Json(e.to_string()))?;

    // Spark 2.1.0 wrote no version line.
    if content.starts_with('{') {
        return Ok(content.to_owned());
    }

    let (first, rest) = content
        .split_once('\n')
        .ok_or_else(|| CheckpointError::Malformed("failed to detect the log file version line".to_owned()))?;
    version(first)?;
    Ok(rest.to_owned())
}

#[cfg(test)]
mod tests;
