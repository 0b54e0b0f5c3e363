//! Runs the plans of one session in this process and on its workers.

use std::sync::{Arc, OnceLock};

use andiron_connectors::connector::Pending;
use andiron_execution::cluster;
use andiron_execution::physical::execute_in_order;
use andiron_execution::resolved::{BatchStream, Resolved, streaming_must_be_started};
use andiron_functions::result_limit::with_result_limit;
use andiron_plan::spec::{CatalogOperation, Relation};
use andiron_python::UserCode;
use andiron_resolver::{PlanRunner, ResolverSession};
use andiron_values::types;
use arrow::datatypes::SchemaRef;
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::ExecutionPlan;
use futures::StreamExt;

use super::Engine;
use crate::command::catalog_command;

pub(super) struct Runner {
    engine: Arc<Engine>,
    user_code: UserCode,
    /// Created at its first use.
    context: OnceLock<SessionContext>,
}

impl Runner {
    pub(super) fn new(engine: &Arc<Engine>, user_code: UserCode) -> Arc<Self> {
        Arc::new(Self { engine: Arc::clone(engine), user_code, context: OnceLock::new() })
    }
}

impl PlanRunner for Runner {
    fn context(&self) -> &SessionContext {
        self.context.get_or_init(|| {
            let context = self.engine.context();
            if let Some(node) = self.engine.node() {
                context.state_ref().write().config_mut().set_extension(Arc::new(node.cluster(self.user_code.clone())));
            }
            context
        })
    }

    fn partitions(&self) -> usize {
        self.engine.options().partitions
    }

    fn physical_plan<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, Arc<dyn ExecutionPlan>> {
        Box::pin(async move {
            if let Some(source) = rows.streaming_sources().first() {
                return Err(streaming_must_be_started(&source.read.format));
            }
            let mut state = self.context().state();
            andiron_execution::small_input::configure(&mut state, &rows.plan);
            let mut planning =
                std::pin::pin!(async { cluster::physical_plan(&state.optimize(&rows.plan)?, &state).await });
            // The optimizer evaluates constant expressions.
            let limit = self.engine.memory().bytes();
            Ok(std::future::poll_fn(|cx| with_result_limit(limit, || planning.as_mut().poll(cx)).0).await?)
        })
    }

    fn run<'a>(&'a self, rows: &'a Resolved) -> Pending<'a, BatchStream> {
        Box::pin(async move {
            let stream = execute_in_order(self.physical_plan(rows).await?, self.context().task_ctx())?;
            Ok(renamed(stream, rows.arrow_schema()))
        })
    }

    fn run_catalog_operation<'a>(
        &'a self,
        session: &'a ResolverSession,
        operation: &'a CatalogOperation,
    ) -> Pending<'a, Relation> {
        Box::pin(catalog_command::run(session, operation))
    }
}

/// Renames the columns to the names that the user sees, without changing their types.
fn renamed(stream: datafusion::execution::SendableRecordBatchStream, schema: SchemaRef) -> BatchStream {
    stream
        .map(move |batch| {
            let batch = batch?;
            types::under_names(&batch, &schema)
        })
        .boxed()
}
