//! DataFusion's side of a session: its options, its rules and the memory it runs in.

use std::sync::Arc;

use andiron_values::limits::{
    BATCH_ROWS, BROADCAST_BYTES_MAX, BROADCAST_ROWS_MAX, SORT_MERGE_BYTES_MAX, SORT_MERGE_BYTES_MIN,
};
use andiron_values::types;
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::context::SessionContext;
use datafusion::prelude::SessionConfig;

use crate::memory::QueryMemory;
use crate::{optimizer, physical, workarounds};

/// DataFusion's context with our rules and planner.
pub fn context(partitions: usize, memory: &QueryMemory) -> SessionContext {
    let mut config = SessionConfig::new()
        .with_target_partitions(partitions)
        .with_batch_size(BATCH_ROWS)
        .with_information_schema(false)
        .with_create_default_catalog_and_schema(true);
    // Names are the resolver's and never need normalising; a plan that failed a rule must not be run half optimised.
    let options = config.options_mut();
    options.sql_parser.enable_ident_normalization = false;
    options.optimizer.skip_failed_rules = false;
    workarounds::configure(options);
    options.execution.parquet.pushdown_filters = true;
    // Spark's timestamps of the old kind are instants, some of them beyond what nanoseconds can say.
    options.execution.parquet.coerce_int96 = Some("us".to_owned());
    options.execution.parquet.coerce_int96_tz = Some(types::UTC.to_owned());
    // The rows of a file and of both sides of a union stay in their order; `physical::order` sees to the rest.
    options.execution.enable_file_stream_work_stealing = false;
    options.optimizer.prefer_existing_union = true;
    options.optimizer.hash_join_single_partition_threshold = BROADCAST_BYTES_MAX.min(memory.bytes() / 16);
    options.optimizer.hash_join_single_partition_threshold_rows = BROADCAST_ROWS_MAX;
    options.execution.sort_spill_reservation_bytes =
        (memory.bytes() / 64).clamp(SORT_MERGE_BYTES_MIN, SORT_MERGE_BYTES_MAX);
    let runtime = memory.runtime().unwrap_or_else(|error| {
        tracing::error!(%error, "queries run without a bound for their memory");
        Arc::default()
    });
    let state = SessionStateBuilder::new()
        .with_config(config)
        .with_runtime_env(runtime)
        .with_default_features()
        .with_optimizer_rules(optimizer::rules());
    SessionContext::new_with_state(physical::planned(state).build())
}
