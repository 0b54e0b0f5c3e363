//! Formats by name: what `read.format(..)` and `write.format(..)` find. Files and Delta tables live here; Kafka and whatever
//! else needs the outside world is registered by those who have it.

pub mod csv;
pub mod delta;
pub mod files;
mod noop;
pub(crate) mod origin;

use std::sync::Arc;

use andiron_plan::spec::{Expr, SaveMode, StructType};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;
use futures::future::BoxFuture;

use crate::sink::kafka::KafkaBatchSink;
use crate::source::{KafkaFormat, MicroBatchSource, RateFormat};
use crate::{Engine, Options, Resolved, Session, SparkError};

/// What `read` or `readStream` asks of a format.
#[derive(Debug, Clone)]
pub struct SourceRead {
    /// The format's name as the user wrote it.
    pub format: String,
    /// Its options.
    pub options: Options,
    /// The schema the user gave.
    pub schema: Option<StructType>,
    /// `load(paths)`; the option `path` is not in here.
    pub paths: Vec<String>,
    /// A name for the source's place in the checkpoint.
    pub source_name: Option<String>,
}

impl SourceRead {
    /// The paths to read: `load`'s, else the option `path`.
    pub fn all_paths(&self) -> Vec<String> {
        if self.paths.is_empty() {
            self.options.get("path").map(str::to_owned).into_iter().collect()
        } else {
            self.paths.clone()
        }
    }
}

/// A format that can be read.
pub trait SourceFormat: Send + Sync {
    /// The name users give.
    fn name(&self) -> &str;

    /// The columns of a streaming read, with its options checked as Spark checks them at `load()`.
    fn stream_schema<'a>(
        &'a self,
        _session: &'a Session,
        read: &'a SourceRead,
    ) -> BoxFuture<'a, Result<SchemaRef, SparkError>> {
        Box::pin(
            async move { Err(SparkError::unsupported(format!("streaming reads of the data source {}", read.format))) },
        )
    }

    /// The reader of a streaming read, for one query.
    fn micro_batch_source(&self, _engine: &Engine, read: &SourceRead) -> Result<Box<dyn MicroBatchSource>, SparkError> {
        Err(SparkError::unsupported(format!("streaming reads of the data source {}", read.format)))
    }

    /// The rows of a batch read, as a table that reads them when it is scanned.
    fn table<'a>(
        &'a self,
        session: &'a Session,
        read: &'a SourceRead,
    ) -> BoxFuture<'a, Result<Arc<dyn TableProvider>, SparkError>>;
}

/// What `write` asks of a format.
#[derive(Debug, Clone)]
pub struct SinkWrite {
    /// Its options; `path` is among them when there is one.
    pub options: Options,
    /// What is done with data that is there already.
    pub mode: SaveMode,
    /// `partitionBy`.
    pub partition_by: Vec<String>,
    /// What a write to a table by its name says besides.
    pub table: TableWrite,
}

/// What a write to a table by its name says besides rows and options; nothing of it for `save(path)`.
#[derive(Debug, Clone, Default)]
pub struct TableWrite {
    /// INSERT, `insertInto`, `saveAsTable` and `writeTo`: values are cast as Spark's store assignment does.
    pub by_name: bool,
    /// The table as a whole is replaced, whatever the session says of partitions.
    pub replaces: bool,
    /// With overwrite: the rows that are replaced, where they are not all.
    pub replaced: Option<Replaced>,
    /// Columns as CREATE TABLE declares them; there are no rows then.
    pub declared: Option<StructType>,
    /// COMMENT.
    pub comment: Option<String>,
    /// TBLPROPERTIES.
    pub properties: Vec<(String, String)>,
    /// What the table's history calls the operation.
    pub operation: Option<&'static str>,
}

/// Rows of a table that give way to others.
#[derive(Debug, Clone, PartialEq)]
pub struct Replaced {
    /// The condition as the user wrote it.
    pub sql: String,
    /// It is true for them, and must be true for the new rows.
    pub condition: Expr,
}

/// A format that can be written.
pub trait SinkFormat: Send + Sync {
    /// The name users give.
    fn name(&self) -> &str;

    /// Runs the relation and writes its rows.
    fn write<'a>(
        &'a self,
        session: &'a Session,
        rows: &'a Resolved,
        request: &'a SinkWrite,
    ) -> BoxFuture<'a, Result<(), SparkError>>;
}

/// Registers the formats that need nothing from outside.
pub(crate) fn register_builtin(engine: &Engine) {
    engine.register_sink(Arc::new(noop::Noop));
    engine.register_source(Arc::new(KafkaFormat));
    engine.register_source(Arc::new(RateFormat));
    engine.register_sink(Arc::new(KafkaBatchSink));
    engine.register_source(Arc::new(delta::Delta));
    engine.register_sink(Arc::new(delta::Delta));
    for kind in files::Kind::ALL {
        engine.register_source(Arc::new(files::Files(kind)));
        engine.register_sink(Arc::new(files::Files(kind)));
    }
}
