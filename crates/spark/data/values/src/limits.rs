//! The engine's limits and sizes.

/// The rows of a batch between operators. In the flights benchmark, 8,192 keeps parsed columns in the L2 cache.
pub const BATCH_ROWS: usize = 8192;

/// A batch is closed at this size, however few rows it has.
pub const BATCH_BYTES: usize = 8 << 20;

/// If a function's result exceeds this size, a projection or filter evaluates its batch again in [`RESULT_SLICES`]
/// slices.
pub const RESULT_BYTES_SLICED: usize = 2 * BATCH_BYTES;

/// See [`RESULT_BYTES_SLICED`].
pub const RESULT_SLICES: usize = 8;

/// The size of a function's result for one row, or for a batch that cannot be sliced.
pub const RESULT_BYTES_MAX: usize = 1 << 30;

/// The size of a line, or of a file that is read as one value. Spark's limit is that of a Java array.
pub const TEXT_BYTES_MAX: usize = i32::MAX as usize;

/// Files of a parquet scan whose footers are read to estimate the size of a row.
pub const PARQUET_FOOTERS_SAMPLED: usize = 4;

/// The nesting of relations in one plan. Each `withColumn` call adds a level.
pub const PLAN_DEPTH_MAX: usize = 2_000;

/// Operators of a plan after its views, CTEs and subqueries are expanded.
pub const PLAN_NODES_MAX: usize = 20_000;

/// Subqueries of expressions within each other. DataFusion's check of a plan takes twice the time for each level.
pub const SUBQUERY_DEPTH_MAX: usize = 24;

/// The stack of each thread that plans or runs queries. An operator polls its input, and DataFusion plans, prints and drops
/// plans by recursion, so it must hold the deepest plan. Only the part that is used takes memory.
pub const QUERY_STACK_BYTES: usize = 512 << 20;

/// Columns of a select list.
pub const COLUMNS_MAX: usize = 30_000;

/// The length of a computed column's name.
pub const COLUMN_NAME_BYTES_MAX: usize = 16 << 20;

/// If a column's name repeats an operand, as for BETWEEN, an operand longer than this is omitted.
pub const REPEATED_NAME_BYTES_MAX: usize = 16 << 10;

/// Fields of a computed column's type, at all depths together.
pub const TYPE_NODES_MAX: usize = 100_000;

/// Nodes of an operand that is copied where a function needs it several times. A larger one is bound to a variable.
pub const COPIED_OPERAND_NODES_MAX: usize = 16;

/// Nodes of an expression after the lateral aliases in it are replaced.
pub const EXPANDED_ALIAS_NODES_MAX: usize = 10_000;

/// Nodes up to which a condition may grow when it moves below a projection.
pub const INLINED_CONDITION_NODES_MAX: usize = 128;

/// Depth of an expression beyond which its projection is not merged into the next one.
pub const MERGED_EXPRESSION_DEPTH_MAX: usize = 32;

/// The nesting depth of JSON that the reader accepts, as in Jackson.
pub const JSON_DEPTH_MAX: usize = 1_000;

/// The size of a variant's value, and of its keys, as in Spark.
pub const VARIANT_BYTES_MAX: usize = 128 << 20;

/// The nesting depth of the elements of an XML document.
pub const XML_DEPTH_MAX: usize = 256;

/// The operands of an XPath expression, which bound its depth. Java allows 100 operators.
pub const XPATH_OPERANDS_MAX: usize = 256;

/// The nodes that an XPath expression may visit in one document.
pub const XPATH_VISITS_MAX: usize = 100_000_000;

/// The counters of one count-min sketch, of eight bytes each.
pub const COUNT_MIN_COUNTERS_MAX: usize = 16 << 20;

/// The rows that `show` may request.
pub const SHOW_ROWS_MAX: usize = 1_000_000;

/// The partitions that `repartition` makes; each may have an open spill file.
pub const SHUFFLE_PARTITIONS_MAX: usize = 2048;

/// Milliseconds between two attempts of a Delta commit.
pub const DELTA_COMMIT_BACKOFF_MS_MAX: u64 = 64;

/// Commits between two checkpoints of a Delta table without `delta.checkpointInterval`.
pub const DELTA_CHECKPOINT_INTERVAL_DEFAULT: u64 = 100;

/// Bytes of a Delta log on an object store that a statement or a streaming sink keeps in memory.
pub const DELTA_LOG_CACHE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The concurrent requests of one task to an object store, for the files of a Delta or Iceberg table.
pub const TABLE_REQUESTS_CONCURRENT_MAX: usize = 8;

/// The damaged checkpoints that are skipped when a Delta table is loaded; Delta's `snapshotLoading.maxRetries`.
pub const DELTA_DAMAGED_CHECKPOINTS_MAX: usize = 2;

/// Files and directories that one commit syncs at a time, each on a thread.
pub const CONCURRENT_SYNCS_MAX: usize = 32;

/// Rows of a range or local relation that one batch carries.
pub const LOCAL_BATCH_ROWS: usize = 8192;

/// A line of the `socket` source.
pub const SOCKET_LINE_BYTES_MAX: usize = 16 << 20;

/// The lines of a `socket` source that wait for a batch. Beyond them, the sender waits.
pub const SOCKET_LINES_BUFFERED_MAX: usize = 100_000;

/// Temporary views, cached batches or kept relations of one session.
pub const SESSION_RELATIONS_MAX: usize = 10_000;

/// The cached relations of a session. Beyond it the oldest is no longer cached.
pub const CACHED_RELATIONS_MAX: usize = 1_000;

/// The cached DataFrames that are made in the same way, for example one for each micro-batch. Spark keeps one for all.
pub const CACHED_EQUAL_RELATIONS_MAX: usize = 16;

/// The profiles of Python functions, two for each batch, that a session keeps until its next action ends.
pub const WORKER_PROFILES_MAX: usize = 10_000;

/// Kafka clients kept for other queries and batches; one for each set of `kafka.*` options.
pub const KAFKA_CLIENTS_MAX: usize = 64;

/// Compressed record batches are decompressed into one buffer until it reaches this size.
pub const UNPACKED_BLOCK_BYTES: usize = 1 << 20;

/// Streaming queries that run in one session at a time.
pub const SESSION_QUERIES_MAX: usize = 1_000;

/// The terminated streaming queries whose progress and exception a session retains, as Spark Connect does.
pub const ENDED_QUERIES_MAX: usize = 100;

/// The events queued for a streaming listener before events are dropped.
pub const LISTENER_EVENTS_MAX: usize = 1_000;

/// The listeners of one session that run on the server, each in a Python process.
pub const SESSION_LISTENERS_MAX: usize = 32;

/// How long the worker of a removed listener may take for the events that it has not handled yet.
pub const LISTENER_CLOSE_SECONDS_MAX: u64 = 60;

/// The size of one query's memory sink.
pub const MEMORY_SINK_BYTES_MAX: usize = 1 << 30;

/// The size of the rows that the console sink buffers to print a batch.
pub const CONSOLE_BYTES_MAX: usize = 64 << 20;

/// The tail of a Python worker's stderr that is kept for error messages.
pub const WORKER_STDERR_BYTES_MAX: usize = 64 << 10;

/// The length of a string from a Python worker, such as a traceback.
pub const WORKER_TEXT_BYTES_MAX: usize = 16 << 20;

/// How long a Python worker may take to start: it imports PySpark and pandas, on a machine that may be busy.
pub const WORKER_START_SECONDS_MAX: u64 = 120;

/// The size of a Python worker's results for one batch.
pub const WORKER_RESPONSE_BYTES_MAX: u64 = 2 << 30;

/// How long the Python function of a cancelled task may go on before its worker is killed.
pub const WORKER_KILL_SECONDS: u64 = 2;

/// The size of the pool of Python workers on a machine with few cores.
pub const WORKERS_POOLED_MIN: usize = 8;

/// How long an idle Python worker is kept.
pub const WORKERS_IDLE_SECONDS: u64 = 60;

/// The size up to which a foreachBatch DataFrame is cached for its second action. A larger one is recomputed.
pub const FOREACH_BATCH_KEPT_BYTES_MAX: usize = 96 << 20;

/// How often a stream from a Delta table loads that table, to find out whether it was replaced.
pub const DELTA_STREAM_RELOAD_MS: i64 = 10_000;

/// The bytes of small batches that a task collects before it encodes them for a table's files.
pub const TABLE_ENCODED_TOGETHER_BYTES: usize = 4 << 20;

/// The encoded size at which a Delta file is closed and the next one started. Files are built in memory.
pub const DELTA_FILE_BYTES_TARGET: usize = 128 * 1024 * 1024;

/// The size up to which a MERGE's source is kept in memory. A larger one is spilled.
pub const MERGE_SOURCE_KEPT_BYTES_MAX: usize = 128 << 20;

/// Files of different partition values that one writing task keeps open.
pub const TABLE_PARTITIONS_OPEN_MAX: usize = 64;

/// The target size of an Arrow message to a client. This is Spark's limit, well below gRPC's 4 MiB.
pub const CLIENT_CHUNK_BYTES: usize = 2 * 1024 * 1024;

/// The rows of an Arrow message to a client.
pub const CLIENT_CHUNK_ROWS_MAX: usize = 100_000;

/// The bytes that partitions may buffer ahead while they are consumed one after another.
pub const CONCATENATE_AHEAD_BYTES: usize = 64 << 20;

/// The bytes that a writing task may buffer for its open files without asking the memory pool.
pub const WRITE_BUFFER_BYTES_MIN: usize = 32 << 20;

/// The bytes that may be buffered ahead of a single writer.
pub const WRITE_AHEAD_BYTES: usize = 16 << 20;

/// The batches that one partition may buffer ahead, however small they are.
pub const CONCATENATE_AHEAD_BATCHES: usize = 1_000;

/// The size up to which a join input is broadcast: Spark's `autoBroadcastJoinThreshold`.
pub const BROADCAST_BYTES_MAX: usize = 10 << 20;

/// The same limit for an input of which only the row count is known.
pub const BROADCAST_ROWS_MAX: usize = 256 * 1024;

/// The spill partitions into which both sides of a join are split if the build side does not fit in memory.
pub const JOIN_PARTS: usize = 16;

/// How often a spill partition is split again before its rows are assumed to have a single key.
pub const JOIN_LEVELS_MAX: u32 = 3;

/// The rows of a batch that is written to a spill partition. Each partition buffers one such batch.
pub const JOIN_PART_BATCH_ROWS: usize = 2048;

/// The groups that one partition of an aggregation holds in its table, whatever memory there is.
pub const GROUPS_MAX: usize = 1 << 30;

/// How often an aggregation splits its groups into spill files, as many as a join, before it fails for lack of memory.
pub const GROUP_LEVELS_MAX: u32 = 3;

/// The batches of states from which the groups of each grouping set are derived at a time.
pub const GROUPING_SETS_CHUNK_BATCHES: usize = 128;

/// An aggregation finds its groups in an array if the ranges of the keys have at most this many values for each group.
pub const GROUP_CELLS_PER_KEY: usize = 16;

/// The lower bound of the memory that a sort reserves for merging, which is a fraction of the queries' pool.
pub const SORT_MERGE_BYTES_MIN: usize = 1 << 20;

/// The upper bound of that reservation.
pub const SORT_MERGE_BYTES_MAX: usize = 10 << 20;

/// The minimum and maximum number of sorted files that are merged at a time.
pub const SORT_MERGE_FILES: (usize, usize) = (8, 64);

/// Spilled rows are written and read in chunks of this size.
pub const SPILL_CHUNK_BYTES: usize = 256 << 10;

/// The bytes written to a spill file between two checks of the free disk space.
pub const SPILL_DISK_CHECK_BYTES: u64 = 64 << 20;

/// A spilling query fails if less than this is free on the disk, or less than a twentieth of a small disk, because a
/// broker may need the space.
pub const SPILL_DISK_FREE_BYTES_MIN: u64 = 1 << 30;

/// The size at which a Parquet row group is flushed.
pub const PARQUET_GROUP_BYTES_MAX: usize = 128 << 20;

/// The bytes that are sorted at a time. Such runs are then merged.
pub const SORT_RUN_BYTES_MAX: usize = 256 << 20;

/// The rows that are held before a window, to find those whose rank is too high for a filter.
pub const GROUP_LIMIT_ROWS_MAX: usize = 4 << 20;

/// The partitions of these rows. With more, hashing them costs as much as sorting.
pub const GROUP_LIMIT_GROUPS_MAX: usize = 512 << 10;

/// From this limit on, the rows of a sort are first filtered in the same way.
pub const SORT_LIMIT_ROWS_MIN: usize = 1000;

/// The size of a sort's batches of wide rows.
pub const SORT_BATCH_BYTES: usize = 4 << 20;

/// The settings that a client may set in one session.
pub const SETTINGS_MAX: usize = 10_000;

/// The levels of settings that refer to other settings as `${key}`.
pub const SUBSTITUTION_DEPTH_MAX: usize = 100;

/// The statements in the file of a pipeline.
pub const PIPELINE_STATEMENTS_MAX: usize = 1_000;

/// The pause before a pipeline looks again at a topic without records. It grows with the time that it has waited.
pub const EMPTY_TOPIC_POLL_MS_MIN: u64 = 100;
pub const EMPTY_TOPIC_POLL_MS_MAX: u64 = 5_000;
