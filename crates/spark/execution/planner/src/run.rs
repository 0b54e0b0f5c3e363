//! Plans a resolved relation and starts it.

use std::sync::Arc;

use andiron_functions::result_limit::with_result_limit;
use andiron_operators::execute_in_order;
use andiron_operators::memory::{QueryMemory, value_bytes_max};
use andiron_values::{SparkError, types};
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::ExecutionPlan;
use futures::StreamExt as _;
use futures::future::BoxFuture;

use crate::read_set::ReadSet;
use crate::resolved::{BatchStream, Resolved, streaming_must_be_started};
use crate::{cluster, small_input};

/// Fails for a stream. `memory` is that of the context.
pub fn physical_plan<'a>(
    context: &'a SessionContext,
    memory: &'a QueryMemory,
    rows: &'a Resolved,
    reads: &'a ReadSet,
) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>, SparkError>> {
    Box::pin(async move {
        if let Some(source) = rows.streaming_sources().first() {
            return Err(streaming_must_be_started(&source.read.format));
        }
        crate::products::check(&rows.plan)?;
        let mut state = context.state();
        reads.attach_to(&mut state);
        small_input::configure(&mut state, &rows.plan);
        let mut planning = std::pin::pin!(async { cluster::physical_plan(&state.optimize(&rows.plan)?, &state).await });
        // The optimizer evaluates constant expressions.
        let limit = value_bytes_max(memory.bytes());
        Ok(std::future::poll_fn(|cx| with_result_limit(limit, || planning.as_mut().poll(cx)).0).await?)
    })
}

/// Runs a relation, partition after partition. The batches have the user's column names and the engine's types.
pub fn batches<'a>(
    context: &'a SessionContext,
    memory: &'a QueryMemory,
    rows: &'a Resolved,
    reads: &'a ReadSet,
) -> BoxFuture<'a, Result<BatchStream, SparkError>> {
    Box::pin(async move {
        let stream = execute_in_order(physical_plan(context, memory, rows, reads).await?, context.task_ctx())?;
        let schema = rows.arrow_schema();
        Ok(stream.map(move |batch| types::under_names(&batch?, &schema)).boxed())
    })
}
