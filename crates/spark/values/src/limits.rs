//! Every bound of the engine by name.

/// Rows of a batch between operators. Measured on flights: 8,192 keeps parsed columns in the second-level cache.
pub const BATCH_ROWS: usize = 8192;

/// A batch is closed at this size, however few rows it has.
pub const BATCH_BYTES: usize = 8 << 20;

/// Above this size of a function's result, a projection or filter evaluates its batch again in [`RESULT_SLICES`] slices.
pub const RESULT_BYTES_SLICED: usize = 2 * BATCH_BYTES;

/// See [`RESULT_BYTES_SLICED`].
pub const RESULT_SLICES: usize = 8;

/// A function's result for one row, or for a batch that cannot be sliced.
pub const RESULT_BYTES_MAX: usize = 1 << 30;

/// A line of a file, or a file that is read as a whole. Spark's limit is that of a Java array.
pub const TEXT_BYTES_MAX: usize = i32::MAX as usize;

/// Files of a parquet scan whose footers are read to estimate the size of a row.
pub const PARQUET_FOOTERS_SAMPLED: usize = 4;

/// Relations nested in one plan; a chain of `withColumn` calls makes one level each.
pub const PLAN_DEPTH_MAX: usize = 2_000;

/// Operators of a plan after its views, CTEs and subqueries are expanded.
pub const PLAN_NODES_MAX: usize = 20_000;

/// Columns of a select list.
pub const COLUMNS_MAX: usize = 30_000;

/// The name of a computed column.
pub const COLUMN_NAME_BYTES_MAX: usize = 16 << 20;

/// Where the name of a column repeats an operand, as for BETWEEN, a longer operand is left out.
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

/// Levels of JSON nesting that the reader follows, as Jackson does.
pub const JSON_DEPTH_MAX: usize = 1_000;

/// Rows that `show` may ask for.
pub const SHOW_ROWS_MAX: usize = 1_000_000;

/// Times a Delta commit is tried again after another writer came first; the default of `maxCommitAttempts`.
pub const DELTA_COMMIT_RETRIES_DEFAULT: u32 = 10_000_000;

/// Milliseconds between two attempts of a Delta commit.
pub const DELTA_COMMIT_BACKOFF_MS_MAX: u64 = 64;

/// Commits between two checkpoints of a Delta table without `delta.checkpointInterval`.
pub const DELTA_CHECKPOINT_INTERVAL_DEFAULT: u64 = 100;

/// Bytes of a Delta log on an object store that a statement or a streaming sink keeps in memory.
pub const DELTA_LOG_CACHE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Files of a Delta table on an object store that one task writes, or whose commit times it reads, at a time.
pub const DELTA_REQUESTS_CONCURRENT_MAX: usize = 8;

/// Damaged checkpoints that are passed over when a Delta table is loaded; Delta's `snapshotLoading.maxRetries`.
pub const DELTA_DAMAGED_CHECKPOINTS_MAX: usize = 2;

/// Files and directories that one commit syncs at a time, each on a thread.
pub const CONCURRENT_SYNCS_MAX: usize = 32;

/// Rows of a range or local relation that one batch carries.
pub const LOCAL_BATCH_ROWS: usize = 8192;

/// Temporary views and cached batches of one session.
pub const SESSION_RELATIONS_MAX: usize = 10_000;

/// Kafka clients kept for other queries and batches; one for each set of `kafka.*` options.
pub const KAFKA_CLIENTS_MAX: usize = 64;

/// Compressed record batches are unpacked into one buffer until it has this size.
pub const UNPACKED_BLOCK_BYTES: usize = 1 << 20;

/// Streaming queries that run in one session at a time.
pub const SESSION_QUERIES_MAX: usize = 1_000;

/// Ended streaming queries whose progress and exception a session still knows, as Spark Connect keeps them.
pub const ENDED_QUERIES_MAX: usize = 100;

/// Events that wait for a streaming listener before they are dropped.
pub const LISTENER_EVENTS_MAX: usize = 1_000;

/// What the memory sink of one query holds.
pub const MEMORY_SINK_BYTES_MAX: usize = 1 << 30;

/// What the console sink keeps of a batch to show it.
pub const CONSOLE_BYTES_MAX: usize = 64 << 20;

/// The end of a Python worker's error output that is kept for messages.
pub const WORKER_STDERR_BYTES_MAX: usize = 64 << 10;

/// A text from a Python worker, such as a traceback.
pub const WORKER_TEXT_BYTES_MAX: usize = 16 << 20;

/// How long a Python worker may take to start: it imports PySpark and pandas, on a machine that may be busy.
pub const WORKER_START_SECONDS_MAX: u64 = 120;

/// A Python worker's results for one batch.
pub const WORKER_ANSWER_BYTES_MAX: u64 = 2 << 30;

/// Functions that one worker keeps before it forgets them all.
pub const WORKER_FUNCTIONS_MAX: usize = 1_000;

/// Workers for Python functions that are kept for the next call.
pub const WORKERS_IDLE_MAX: usize = 8;

/// How long they are kept.
pub const WORKERS_IDLE_SECONDS: u64 = 60;

/// Rows of a foreachBatch frame that are kept for its second action; a larger frame is recomputed each time.
pub const FOREACH_BATCH_KEPT_BYTES_MAX: usize = 96 << 20;

/// Bytes of encoded rows after which a Delta file is closed and the next one begun; a file is built in memory.
pub const DELTA_FILE_BYTES_TARGET: usize = 128 * 1024 * 1024;

/// Rows of a MERGE's source that are kept in memory; a larger source is written to a spill file.
pub const MERGE_SOURCE_KEPT_BYTES_MAX: usize = 128 << 20;

/// Files of different partition values that one writing task keeps open.
pub const DELTA_PARTITIONS_OPEN_MAX: usize = 64;

/// About how large, in bytes, one Arrow message to a client becomes: Spark's own bound, well under gRPC's 4 MiB.
pub const CLIENT_CHUNK_BYTES: usize = 2 * 1024 * 1024;

/// The most rows of one Arrow message to a client.
pub const CLIENT_CHUNK_ROWS_MAX: usize = 100_000;

/// Rows that several partitions may have ready, in bytes, while they are taken one after another.
pub const CONCATENATE_AHEAD_BYTES: usize = 64 << 20;

/// Rows that may be ready for a writer that is the only one at work, in bytes.
pub const WRITE_AHEAD_BYTES: usize = 16 << 20;

/// Batches of one partition that may wait there, however small.
pub const CONCATENATE_AHEAD_BATCHES: usize = 1_000;

/// Up to this size one side of a join is given to every partition of the other: Spark's `autoBroadcastJoinThreshold`.
pub const BROADCAST_BYTES_MAX: usize = 10 << 20;

/// The same for a side of which only the number of rows is known.
pub const BROADCAST_ROWS_MAX: usize = 256 * 1024;

/// Parts into which both sides of a join are split when one does not fit into memory.
pub const JOIN_PARTS: usize = 16;

/// How often a part is split again before its rows are taken for those of one key.
pub const JOIN_LEVELS_MAX: u32 = 3;

/// Rows of a batch that is written to a part; there are as many unfinished ones as parts.
pub const JOIN_PART_BATCH_ROWS: usize = 2048;

/// What a sort keeps free so that it can merge when memory ends, in bytes: a part of what queries share, between these.
pub const SORT_MERGE_BYTES_MIN: usize = 1 << 20;

/// See [`SORT_MERGE_BYTES_MIN`].
pub const SORT_MERGE_BYTES_MAX: usize = 10 << 20;

/// The fewest and the most sorted files that are merged at a time.
pub const SORT_MERGE_FILES: (usize, usize) = (8, 64);

/// Spilled rows are written and read in pieces of this size.
pub const SPILL_CHUNK_BYTES: usize = 256 << 10;

/// How much of a spilled file is written between two looks at the room on its disk.
pub const SPILL_DISK_CHECK_BYTES: u64 = 64 << 20;

/// A query that spills stops when less is free on the disk, or less than a twentieth of a small one: a broker may need it.
pub const SPILL_DISK_FREE_BYTES_MIN: u64 = 1 << 30;

/// What the unfinished row group of a parquet file may hold before it is written.
pub const PARQUET_GROUP_BYTES_MAX: usize = 128 << 20;

/// Rows of a batch that is sorted; the sorted batches are merged.
pub const SORT_BATCH_ROWS: usize = 65_536;

/// The same in bytes, for long rows.
pub const SORT_BATCH_BYTES: usize = 4 << 20;
