//! The DataFusion context of a session: its options, rules and memory pool.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use andiron_operators::memory::QueryMemory;
use andiron_values::limits::{
    BATCH_ROWS, BROADCAST_BYTES_MAX, BROADCAST_ROWS_MAX, SORT_MERGE_BYTES_MAX, SORT_MERGE_BYTES_MIN,
};
use andiron_values::types;
use datafusion::common::config::ConfigOptions;
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::context::SessionContext;
use datafusion::functions_aggregate::{bit_and_or_xor, bool_and_or, count, first_last, grouping, min_max, sum};
use datafusion::optimizer::analyzer::resolve_grouping_function::ResolveGroupingFunction;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use datafusion::prelude::SessionConfig;
use datafusion::{functions, functions_table, functions_window};

use crate::optimizer::Rules;
use crate::{cached, optimizer, physical, workarounds};

/// Creates a DataFusion context with our rules and planner.
pub fn context(partitions: usize, memory: &QueryMemory, rules: Rules) -> SessionContext {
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
    let state = with_functions(SessionStateBuilder::new(), config.options())
        .with_config(config)
        .with_runtime_env(runtime)
        .with_analyzer_rules(vec![
            Arc::new(workarounds::BalanceConditions),
            Arc::new(ResolveGroupingFunction::new()),
            Arc::new(TypeCoercion::new()),
            Arc::new(cached::UseCachedRows),
            Arc::new(workarounds::LimitSubqueryDepth),
        ])
        .with_optimizer_rules(optimizer::rules(rules));
    SessionContext::new_with_state(physical::planned(state, rules).build())
}

/// Registers the functions of DataFusion that a plan can have, from us or from its optimizer. Workers find them by name.
fn with_functions(state: SessionStateBuilder, options: &ConfigOptions) -> SessionStateBuilder {
    // The dynamic filter of a join with several keys has `struct`.
    let scalar = vec![functions::core::get_field(), functions::core::r#struct(), functions::datetime::now(options)];
    let aggregates = vec![
        bit_and_or_xor::bit_and_udaf(),
        bit_and_or_xor::bit_or_udaf(),
        bit_and_or_xor::bit_xor_udaf(),
        bool_and_or::bool_and_udaf(),
        bool_and_or::bool_or_udaf(),
        count::count_udaf(),
        first_last::first_value_udaf(),
        first_last::last_value_udaf(),
        grouping::grouping_udaf(),
        min_max::max_udaf(),
        min_max::min_udaf(),
        sum::sum_udaf(),
    ];
    state
        .with_scalar_functions(scalar)
        .with_aggregate_functions(aggregates)
        .with_window_functions(functions_window::all_default_window_functions())
        .with_table_function_list(vec![functions_table::range()])
}
