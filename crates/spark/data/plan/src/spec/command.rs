//! Commands, which are executed once for their side effects.

use bytes::Bytes;

use super::{Expr, Extension, NameParts, Options, PythonUdf, Relation, Statement};

#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// `df.write`.
    Write(Write),
    /// `df.writeTo`.
    WriteV2(WriteV2),
    /// `df.writeStream..start()`.
    WriteStreamStart(Box<WriteStreamStart>),
    StreamingQuery(StreamingQueryCommand),
    StreamingQueryManager(StreamingQueryManagerCommand),
    /// Subscribes the client to streaming query events, or unsubscribes it.
    StreamingListenerBus {
        add: bool,
    },
    /// `createOrReplaceTempView` and its variants.
    CreateView {
        input: Relation,
        name: String,
        /// Whether all sessions see the view, in the database `global_temp`.
        is_global: bool,
        replace: bool,
    },
    /// `spark.sql`. A query is not run by this command.
    Sql(Box<Statement>),
    /// The client has released a [`super::RelationNode::CachedRemoteRelation`].
    RemoveCachedRemoteRelation {
        relation_id: String,
    },
    /// `df.checkpoint()`, `df.localCheckpoint()`.
    Checkpoint {
        input: Relation,
        /// Whether the checkpoint needs no reliable storage.
        local: bool,
        eager: bool,
    },
    /// `spark.udf.register`.
    RegisterFunction(PythonUdf),
    /// `spark.dataSource.register`. The pickled function is the class of the source.
    RegisterDataSource(PythonUdf),
    /// MERGE INTO through the DataFrame API.
    MergeIntoTable(Box<MergeIntoTable>),
    /// `spark.sparkContext.resources`.
    GetResources,
    /// A command of `pyspark.ml`.
    Ml(Box<crate::proto::MlCommand>),
    /// A command of an extension, such as Delta.
    Extension(Extension),
    /// An unsupported command of Spark Connect.
    Other {
        /// Its name in the protocol, such as `ExecuteExternalCommand`.
        name: &'static str,
    },
}

/// What a write does if the target already exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaveMode {
    Append,
    Overwrite,
    ErrorIfExists,
    Ignore,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteTarget {
    /// `save()`. The options identify the target.
    None,
    /// `save(path)`.
    Path(String),
    /// `saveAsTable(name)`.
    SaveAsTable(NameParts),
    /// `insertInto(name)`.
    InsertInto(NameParts),
}

/// `df.write`.
#[derive(Debug, Clone, PartialEq)]
pub struct Write {
    pub input: Relation,
    /// The format. The default is `spark.sql.sources.default`.
    pub source: Option<String>,
    pub target: WriteTarget,
    pub mode: SaveMode,
    /// `sortBy`.
    pub sort_columns: Vec<String>,
    /// `partitionBy`.
    pub partitioning_columns: Vec<String>,
    /// `bucketBy`: the columns and the number of buckets.
    pub bucket_by: Option<(Vec<String>, i32)>,
    pub options: Options,
    /// `clusterBy`.
    pub clustering_columns: Vec<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum WriteV2Mode {
    Create,
    /// Replaces the rows that match the condition.
    Overwrite(Expr),
    /// Replaces the partitions that the input has rows for.
    OverwritePartitions,
    Append,
    Replace,
    CreateOrReplace,
}

/// `df.writeTo`.
#[derive(Debug, Clone, PartialEq)]
pub struct WriteV2 {
    pub input: Relation,
    pub table: NameParts,
    /// `using`.
    pub provider: Option<String>,
    /// `partitionedBy`.
    pub partitioning: Vec<Expr>,
    pub options: Options,
    /// `tableProperty`.
    pub properties: Options,
    pub mode: WriteV2Mode,
    /// `clusterBy`.
    pub clustering_columns: Vec<String>,
}

/// When a micro-batch starts. Intervals are in Spark's syntax, such as `10 seconds`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trigger {
    /// No trigger was set, which is equivalent to `ProcessingTime("0 seconds")`.
    Default,
    ProcessingTime(String),
    /// Processes all available data in rate-limited batches, then stops.
    AvailableNow,
    /// Processes all available data in one batch, then stops.
    Once,
    Continuous(String),
    RealTime(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamTarget {
    /// The options identify the target.
    None,
    /// `start(path)`.
    Path(String),
    /// `toTable(name)`.
    Table(NameParts),
}

/// `df.writeStream..start()`.
#[derive(Debug, Clone, PartialEq)]
pub struct WriteStreamStart {
    pub input: Relation,
    /// The sink's format. Empty for `foreach`, `foreachBatch` and the session's default format.
    pub format: String,
    pub options: Options,
    /// `partitionBy`.
    pub partitioning_columns: Vec<String>,
    pub trigger: Trigger,
    /// `append`, `complete` or `update`. Empty means `append`.
    pub output_mode: String,
    /// Empty for an unnamed query.
    pub query_name: String,
    pub target: StreamTarget,
    /// `foreach`.
    pub foreach_writer: Option<PythonUdf>,
    /// `foreachBatch`.
    pub foreach_batch: Option<PythonUdf>,
    /// `clusterBy`.
    pub clustering_columns: Vec<String>,
}

impl WriteStreamStart {
    /// Returns the last value of an option. Names are compared case-insensitively.
    #[must_use]
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().rev().find(|(k, _)| k.eq_ignore_ascii_case(name)).map(|(_, v)| v.as_str())
    }
}

/// Identifies one run of a streaming query.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct QueryInstanceId {
    /// The query's id, which is stored in its checkpoint.
    pub id: String,
    pub run_id: String,
}

/// A method call on a `StreamingQuery`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamingQueryCommand {
    pub query: QueryInstanceId,
    pub act: StreamingQueryAct,
}

/// The methods of `StreamingQuery`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamingQueryAct {
    Status,
    LastProgress,
    RecentProgress,
    Stop,
    ProcessAllAvailable,
    Explain { extended: bool },
    Exception,
    AwaitTermination { timeout_ms: Option<i64> },
}

/// The methods of `StreamingQueryManager`, which is `spark.streams`.
#[derive(Debug, Clone, PartialEq)]
pub enum StreamingQueryManagerCommand {
    Active,
    Get {
        id: String,
    },
    AwaitAnyTermination {
        timeout_ms: Option<i64>,
    },
    ResetTerminated,
    /// Adds a listener that the server runs. Only clients before 4.0 use this.
    AddListener {
        id: String,
        /// The pickled listener.
        payload: Bytes,
        /// A version such as `3.11`.
        python_version: String,
    },
    RemoveListener {
        id: String,
    },
    ListListeners,
}

/// MERGE INTO, from SQL or the DataFrame API.
#[derive(Debug, Clone, PartialEq)]
pub struct MergeIntoTable {
    pub target: super::ChangedTable,
    pub source: Relation,
    pub condition: Expr,
    pub matched: Vec<MergeAction>,
    pub not_matched: Vec<MergeAction>,
    pub not_matched_by_source: Vec<MergeAction>,
    /// Whether new source columns are added to the table.
    pub with_schema_evolution: bool,
}

/// One WHEN clause of a MERGE.
#[derive(Debug, Clone, PartialEq)]
pub struct MergeAction {
    pub condition: Option<Expr>,
    pub kind: MergeActionKind,
}

#[derive(Debug, Clone, PartialEq)]
pub enum MergeActionKind {
    Delete,
    /// INSERT column = value.
    Insert(Vec<(Expr, Expr)>),
    /// INSERT *.
    InsertStar,
    /// UPDATE SET column = value.
    Update(Vec<(Expr, Expr)>),
    /// UPDATE SET *.
    UpdateStar,
}
