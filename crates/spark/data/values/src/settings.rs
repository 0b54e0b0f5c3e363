//! The settings of Spark, Delta and Iceberg: one table of their types, defaults and support, and a constant for each that the
//! engine reads with [`Conf::value`](crate::conf::Conf::value). Sizes are read in bytes and times in milliseconds.

mod references;
mod table;
#[cfg(test)]
mod tests;
mod types;

use std::marker::PhantomData;

pub(crate) use references::check_references;
use serde::{Deserialize, Serialize};
pub use table::{Definition, Scope, Support};

pub use crate::options::CATALOG_PREFIX;
pub use types::Value;

/// The Spark release that a session emulates, which is that of its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SparkVersion {
    /// 3 or 4.
    pub major: u16,
    pub minor: u16,
}

impl SparkVersion {
    /// Spark 3.5, the oldest release whose clients support all of Spark Connect.
    pub const V3_5: Self = Self { major: 3, minor: 5 };
    /// The first release with pipelines.
    pub const V4_1: Self = Self { major: 4, minor: 1 };
}

/// The key of a setting that is read as `T`, which is an `Option` if it has no default.
#[derive(Debug, Clone, Copy)]
pub struct Setting<T> {
    pub key: &'static str,
    value: PhantomData<T>,
}

/// The prefix of the settings that give new Delta tables their properties.
pub const DELTA_PROPERTY_DEFAULTS: &str = "spark.databricks.delta.properties.defaults.";

/// The prefix of the settings that give an option to all tables of topics.
pub const TOPIC_TABLE_PREFIX: &str = "spark.andiron.kafka.table.";

/// The operation that refuses the settings of Iceberg's staged writes.
pub const ICEBERG_TABLES: &str = "Iceberg tables";

/// Its default is none from Spark 4.0 on, so no [`Setting`] has its type.
pub const NULL_IN_EMPTY_LIST: &str = "spark.sql.legacy.nullInEmptyListBehavior";

macro_rules! constants {
    ($($name:ident: $value:ty = $key:literal;)*) => {
        $(pub const $name: Setting<$value> = Setting { key: $key, value: PhantomData };)*

        /// The key and the Rust type of each constant.
        #[cfg(test)]
        const CONSTANTS: &[(&str, &str)] = &[$(($key, stringify!($value))),*];
    };
}

constants! {
    ANSI: bool = "spark.sql.ansi.enabled";
    CASE_SENSITIVE: bool = "spark.sql.caseSensitive";
    TIME_ZONE: Option<String> = "spark.sql.session.timeZone";
    TIME_PARSER_POLICY: String = "spark.sql.legacy.timeParserPolicy";
    TIMESTAMP_TYPE: String = "spark.sql.timestampType";
    DOUBLE_QUOTED_NAMES: bool = "spark.sql.ansi.doubleQuotedIdentifiers";
    RELATION_PRECEDENCE: bool = "spark.sql.ansi.relationPrecedence";
    SUBSTITUTE_VARIABLES: bool = "spark.sql.variable.substitute";
    ESCAPED_STRING_LITERALS: bool = "spark.sql.parser.escapedStringLiterals";
    REGEX_COLUMNS: bool = "spark.sql.parser.quotedRegexColumnNames";
    LEGACY_SET_PRECEDENCE: bool = "spark.sql.legacy.setopsPrecedence.enabled";
    LEGACY_INTERVAL: bool = "spark.sql.legacy.interval.enabled";
    DECIMAL_PRECISION_LOSS: bool = "spark.sql.decimalOperations.allowPrecisionLoss";
    LEGACY_SIZE_OF_NULL: bool = "spark.sql.legacy.sizeOfNull";
    LEGACY_ARRAY_INSERT: bool = "spark.sql.legacy.negativeIndexInArrayInsert";
    LEGACY_PERCENTILE_DISC: bool = "spark.sql.legacy.percentileDiscCalculation";
    JAVA_CHARSETS: bool = "spark.sql.legacy.javaCharsets";
    REPLACE_CODING_ERRORS: bool = "spark.sql.legacy.codingErrorAction";
    CONCAT_BINARY_AS_STRING: bool = "spark.sql.function.concatBinaryAsString";
    ELT_OUTPUT_AS_STRING: bool = "spark.sql.function.eltOutputAsString";
    ENFORCE_RESERVED_KEYWORDS: bool = "spark.sql.ansi.enforceReservedKeywords";
    WAREHOUSE_DIR: String = "spark.sql.warehouse.dir";
    DEFAULT_CATALOG: String = "spark.sql.defaultCatalog";
    // What USE has selected in a catalog of a plug-in. As a setting, it is kept by views and functions.
    CURRENT_NAMESPACE: Option<String> = "spark.andiron.currentNamespace";
    OPTIMIZER: bool = "spark.andiron.optimizer.enabled";
    SHUFFLE_PARTITIONS: i64 = "spark.sql.shuffle.partitions";
    RETAIN_GROUP_COLUMNS: bool = "spark.sql.retainGroupColumns";
    CROSS_JOINS: bool = "spark.sql.crossJoin.enabled";
    STRICT_COLUMN_RESOLUTION: bool = "spark.sql.analyzer.strictDataFrameColumnResolution";
    CURRENT_SETTINGS_FOR_VIEWS: bool = "spark.sql.legacy.useCurrentConfigsForView";
    LATERAL_ALIASES: bool = "spark.sql.lateralColumnAlias.enableImplicitResolution";
    GROUP_BY_ALIASES: bool = "spark.sql.groupByAliases";
    GROUP_BY_ORDINAL: bool = "spark.sql.groupByOrdinal";
    ORDER_BY_ORDINAL: bool = "spark.sql.orderByOrdinal";
    HAVING_AS_WHERE: bool = "spark.sql.legacy.parser.havingWithoutGroupByAsWhere";
    COUNT_WITHOUT_ARGUMENTS: bool = "spark.sql.legacy.allowParameterlessCount";
    COUNT_OF_TABLE_STAR: bool = "spark.sql.legacy.allowStarWithSingleTableIdentifierInCount";
    EXISTS_SKIPS_EMPTY_GROUPS: bool =
        "spark.sql.optimizer.decorrelateExistsSubqueryLegacyIncorrectCountHandling.enabled";
    IN_SUBQUERIES_OF_JOINS_AS_JOINS: bool = "spark.sql.optimizer.optimizeUncorrelatedInSubqueriesInJoinCondition.enabled";
    CTE_PRECEDENCE_POLICY: String = "spark.sql.legacy.ctePrecedencePolicy";
    VIEW_SCHEMA_MODES: bool = "spark.sql.legacy.viewSchemaBindingMode";
    VIEW_SCHEMA_COMPENSATION: bool = "spark.sql.legacy.viewSchemaCompensation";
    RECURSION_LEVELS_MAX: i64 = "spark.sql.cteRecursionLevelLimit";
    RECURSION_ROWS_MAX: i64 = "spark.sql.cteRecursionRowLimit";
    PIVOT_VALUES_MAX: i64 = "spark.sql.pivotMaxValues";
    TRANSPOSE_VALUES_MAX: i64 = "spark.sql.transposeMaxValues";
    MAP_KEY_DEDUP_POLICY: String = "spark.sql.mapKeyDedupPolicy";
    HASH_OF_MAPS: bool = "spark.sql.legacy.allowHashOnMapType";
    CHUNK_BASE64: bool = "spark.sql.chunkBase64String.enabled";
    READ_SIDE_CHAR_PADDING: bool = "spark.sql.readSideCharPadding";
    NO_CHAR_PADDING_IN_PREDICATE: bool = "spark.sql.legacy.noCharPaddingInPredicate";
    DUPLICATE_VARIANT_KEYS: bool = "spark.sql.variant.allowDuplicateKeys";

    DEFAULT_FORMAT: String = "spark.sql.sources.default";
    LEGACY_PATH_OPTION: bool = "spark.sql.legacy.pathOptionBehavior.enabled";
    HIVE_TABLE_BY_DEFAULT: bool = "spark.sql.legacy.createHiveTableByDefault";
    STORE_ASSIGNMENT_POLICY: String = "spark.sql.storeAssignmentPolicy";
    PARTITION_OVERWRITE_MODE: String = "spark.sql.sources.partitionOverwriteMode";
    INFER_PARTITION_TYPES: bool = "spark.sql.sources.partitionColumnTypeInference.enabled";
    IGNORE_MISSING_FILES: bool = "spark.sql.files.ignoreMissingFiles";
    IGNORE_CORRUPT_FILES: bool = "spark.sql.files.ignoreCorruptFiles";
    CORRUPT_RECORD_COLUMN: String = "spark.sql.columnNameOfCorruptRecord";
    JSON_EXACT_STRINGS: bool = "spark.sql.json.enableExactStringParsing";
    JSON_IGNORE_NULL_FIELDS: bool = "spark.sql.jsonGenerator.ignoreNullFields";
    CSV_COLUMN_PRUNING: bool = "spark.sql.csv.parser.columnPruning.enabled";
    AVRO_CODEC: String = "spark.sql.avro.compression.codec";
    AVRO_REBASE_MODE: String = "spark.sql.avro.datetimeRebaseModeInRead";
    PARQUET_REBASE_MODE: String = "spark.sql.parquet.datetimeRebaseModeInRead";
    PARQUET_INT96_REBASE_MODE: String = "spark.sql.parquet.int96RebaseModeInRead";
    PARQUET_BINARY_AS_STRING: bool = "spark.sql.parquet.binaryAsString";
    PARQUET_NANOS_AS_LONG: bool = "spark.sql.legacy.parquet.nanosAsLong";
    PARQUET_CODEC: String = "spark.sql.parquet.compression.codec";
    PARQUET_MERGE_SCHEMA: bool = "spark.sql.parquet.mergeSchema";
    PARQUET_TIMESTAMP_TYPE: String = "spark.sql.parquet.outputTimestampType";

    MULTIPLE_TABLE_ARGUMENTS: bool = "spark.sql.tvf.allowMultipleTableArguments.enabled";
    PYTHON_FILTER_PUSHDOWN: bool = "spark.sql.python.filterPushdown.enabled";
    PYTHON_FAULT_HANDLER: bool = "spark.sql.execution.pyspark.udf.faulthandler.enabled";
    PYTHON_IDLE_TIMEOUT_MS: i64 = "spark.sql.execution.pyspark.udf.idleTimeoutSeconds";
    PYTHON_KILL_ON_IDLE_TIMEOUT: bool = "spark.sql.execution.pyspark.udf.killOnIdleTimeout";
    PYTHON_PROFILER: Option<String> = "spark.sql.pyspark.udf.profiler";

    CHECKPOINT_LOCATION: Option<String> = "spark.sql.streaming.checkpointLocation";
    MIN_BATCHES_TO_RETAIN: i64 = "spark.sql.streaming.minBatchesToRetain";
    NO_DATA_BATCHES: bool = "spark.sql.streaming.noDataMicroBatches.enabled";
    POLLING_DELAY_MS: i64 = "spark.sql.streaming.pollingDelay";
    RECENT_PROGRESS_UPDATES: i64 = "spark.sql.streaming.numRecentProgressUpdates";
    REAL_TIME_BATCH_MS_MIN: i64 = "spark.sql.streaming.realTimeMode.minBatchDuration";
    WATERMARK_POLICY: String = "spark.sql.streaming.multipleWatermarkPolicy";
    MULTIPLE_STATEFUL_OPERATORS: bool = "spark.sql.streaming.statefulOperator.allowMultiple";
    CHECK_STATEFUL_CORRECTNESS: bool = "spark.sql.streaming.statefulOperator.checkCorrectness.enabled";
    STREAM_SCHEMA_INFERENCE: bool = "spark.sql.streaming.schemaInference";
    SINK_LOG_COMPACT_INTERVAL: i64 = "spark.sql.streaming.fileSink.log.compactInterval";
    SINK_LOG_CLEANUP_DELAY_MS: i64 = "spark.sql.streaming.fileSink.log.cleanupDelay";
    SINK_LOG_DELETION: bool = "spark.sql.streaming.fileSink.log.deletion";
    IGNORE_SINK_LOG: bool = "spark.sql.streaming.fileStreamSink.ignoreMetadata";
    COMMIT_OFFSETS: bool = "spark.andiron.kafka.commitOffsets";
    JOB_BATCH_TIMEOUT: String = "spark.andiron.job.batchTimeout";
    JOB_BATCH_WARNING: String = "spark.andiron.job.batchWarning";
    REWIND_HOURS: i64 = "spark.andiron.rewind.hours";

    // Addresses stand for others in `bootstrap.servers`: `ALIAS=ADDRESS`, separated by commas.
    KAFKA_ALIASES: Option<String> = "spark.andiron.kafka.aliases";
    // The zone of Spark's JVM, in which JDBC drivers convert times. Without it, the machine's zone applies.
    JDBC_TIME_ZONE: Option<String> = "spark.andiron.jdbc.timeZone";
    // A server gives its sessions this warehouse for the catalog `iceberg`.
    ICEBERG_WAREHOUSE: Option<String> = "spark.andiron.iceberg.warehouse";
    // `andiron run` passes on the static `spark.sql.warehouse.dir` of a program's builder. Unlike one that the SET of a
    // pipeline names, this warehouse does not hide the server's.
    BUILDER_WAREHOUSE_DIR: Option<String> = "spark.andiron.builder.warehouse.dir";
    // `andiron run` passes on the program's `defaultParallelism`. Without it, no rows are divided into slices.
    DEFAULT_PARALLELISM: Option<i64> = "spark.andiron.defaultParallelism";
    // `andiron run --fresh` started the server at this time since the epoch.
    FRESH_SINCE_MS: Option<i64> = "spark.andiron.freshSinceMs";
    // A stored view, function or rule of a Delta table is being resolved. It may have a few forms that Spark rejects.
    STORED_TEXT: bool = "spark.andiron.storedText";
    // That view or function was stored when some columns without an alias had other names than in Spark.
    EARLIER_NAMES: bool = "spark.andiron.earlierNames";
    // The query of a view gets its DEFAULT COLLATION by this setting.
    VIEW_COLLATION: Option<String> = "spark.andiron.view.collation";
    // Any value confines a session to queries over the tables of topics, so that it reaches no file and no other system.
    CONFINED: Option<String> = "spark.andiron.restriction.confined";
    // Only these topics, separated by commas, are tables. Without the setting all are.
    READABLE_TOPICS: Option<String> = "spark.andiron.restriction.topics";
    // With exactly `true`, the start of a query completes a rewind whose job was removed.
    REWIND_COMPLETE: String = "spark.andiron.rewind.complete";
    // Tests shorten the hours of `REWIND_HOURS`.
    REWIND_HOUR_MS: i64 = "spark.andiron.rewind.hourMs";
    // Tests end the first attempt of a rewind before its first step, the second before its second, and so on.
    REWIND_INTERRUPTS: bool = "spark.andiron.rewind.interrupts";

    DELTA_AUTO_MERGE: bool = "spark.databricks.delta.schema.autoMerge.enabled";
    DELTA_AUTOMATIC_WIDENING: String = "spark.databricks.delta.typeWidening.allowAutomaticWidening";
    DELTA_SYNC_LOWERS_IDENTITY: bool =
        "spark.databricks.delta.identityColumn.allowSyncIdentityToLowerHighWaterMark.enabled";
    DELTA_ARBITRARY_PROPERTIES: bool = "spark.databricks.delta.allowArbitraryProperties.enabled";
    DELTA_USER_METADATA: Option<String> = "spark.databricks.delta.commitInfo.userMetadata";
    DELTA_COMMIT_ATTEMPTS_MAX: i64 = "spark.databricks.delta.maxCommitAttempts";
    DELTA_SKIP_EMPTY_COMMITS: bool = "spark.databricks.delta.skipRecordingEmptyCommits";
    DELTA_TXN_APP_ID: Option<String> = "spark.databricks.delta.write.txnAppId";
    DELTA_TXN_VERSION: Option<i64> = "spark.databricks.delta.write.txnVersion";
    DELTA_TXN_VERSION_RESET: bool = "spark.databricks.delta.write.txnVersion.autoReset.enabled";
    DELTA_OPTIMIZE_WRITE: Option<bool> = "spark.databricks.delta.optimizeWrite.enabled";
    DELTA_AUTO_COMPACT: Option<bool> = "spark.databricks.delta.autoCompact.enabled";
    DELTA_AUTO_COMPACT_FILES_MIN: i64 = "spark.databricks.delta.autoCompact.minNumFiles";
    DELTA_AUTO_COMPACT_BYTES_MIN: Option<i64> = "spark.databricks.delta.autoCompact.minFileSize";
    DELTA_AUTO_COMPACT_BYTES_MAX: i64 = "spark.databricks.delta.autoCompact.maxFileSize";
    DELTA_OPTIMIZE_BYTES_MIN: i64 = "spark.databricks.delta.optimize.minFileSize";
    DELTA_OPTIMIZE_BYTES_MAX: i64 = "spark.databricks.delta.optimize.maxFileSize";
    DELTA_DELETED_ROWS_RATIO_MAX: f64 = "spark.databricks.delta.optimize.maxDeletedRowsRatio";
    DELTA_DELETE_VECTORS: bool = "spark.databricks.delta.delete.deletionVectors.persistent";
    DELTA_UPDATE_VECTORS: bool = "spark.databricks.delta.update.deletionVectors.persistent";
    DELTA_MERGE_VECTORS: bool = "spark.databricks.delta.merge.deletionVectors.persistent";
    DELTA_RETENTION_CHECK: bool = "spark.databricks.delta.retentionDurationCheck.enabled";
    DELTA_VACUUM_LOGGING: Option<bool> = "spark.databricks.delta.vacuum.logging.enabled";
    DELTA_TIME_TRAVEL_IN_NAMES: bool = "spark.databricks.delta.timeTravel.resolveOnIdentifier.enabled";
    DELTA_FEED_TIMESTAMP_OUT_OF_RANGE: bool = "spark.databricks.delta.changeDataFeed.timestampOutOfRange.enabled";
    DELTA_FEED_SCHEMA_MODE: String = "spark.databricks.delta.changeDataFeed.defaultSchemaModeForColumnMappingTable";
    DELTA_FEED_UNSAFE_SCHEMA_CHANGES: bool =
        "spark.databricks.delta.changeDataFeed.unsafeBatchReadOnIncompatibleSchemaChanges.enabled";
    DELTA_STREAM_UNSAFE_MAPPING_CHANGES: bool =
        "spark.databricks.delta.streaming.unsafeReadOnIncompatibleColumnMappingSchemaChanges.enabled";
}
