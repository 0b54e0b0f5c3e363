//! The DataFusion context of a session: its options, rules and memory pool.

use std::sync::Arc;

use andiron_values::limits::{
    BATCH_ROWS, BROADCAST_BYTES_MAX, BROADCAST_ROWS_MAX, SORT_MERGE_BYTES_MAX, SORT_MERGE_BYTES_MIN,
};
use andiron_values::types;
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::context::SessionContext;
use datafusion::prelude::SessionConfig;

use crate::memory::QueryMemory;
use crate::{cached, optimizer, physical, workarounds};

/// Creates a DataFusion context with our rules and planner.
pub fn context(partitions: usize, memory: &QueryMemory) -> SessionContext {
    let mut config = SessionConfig::new()
        .with_target_partitions(partitions)
        .with_batch_size(BATCH_ROWS)
        .with_extension(memory.spill_folders())
        .with_information_schema(false)
        .with_create_default_catalog_and_schema(true);

    // The resolver generates all names, so they need no normalization. A plan must not run if a rule has failed on it.
    let options = config.options_mut();
    options.sql_parser.enable_ident_normalization = false;
    options.optimizer.skip_failed_rules = false;
    workarounds::configure(options);
    options.execution.parquet.pushdown_filters = true;

    // Spark's legacy INT96 timestamps are instants, and some are out of range for nanoseconds.
    options.execution.parquet.coerce_int96 = Some("us".to_owned());
    options.execution.parquet.coerce_int96_tz = Some(types::UTC.to_owned());

    // Keep the row order of a file and of both sides of a union; `physical::order` handles the other cases.
    options.execution.enable_file_stream_work_stealing = false;
    options.optimizer.prefer_existing_union = true;

    options.optimizer.hash_join_single_partition_threshold = BROADCAST_BYTES_MAX.min(memory.bytes() / 16);
    options.optimizer.hash_join_single_partition_threshold_rows = BROADCAST_ROWS_MAX;
    options.execution.sort_spill_reservation_bytes =
        (memory.bytes() / 64).clamp(SORT_MERGE_BYTES_MIN, SORT_MERGE_BYTES_MAX);

    let runtime = memory.runtime().unwrap_or_else(|error| {
        tracing::error!(%error, "cannot create the memory pool; queries run without a memory limit");
        Arc::default()
    });
    let state = SessionStateBuilder::new()
        .with_config(config)
        .with_runtime_env(runtime)
        .with_default_features()
        .with_analyzer_rule(Arc::new(cached::UseCachedRows))
        .with_optimizer_rules(optimizer::rules());
    SessionContext::new_with_state(physical::planned(state).build())
}
