//! Runs the plans of one session in this process and on its workers.

use std::sync::{Arc, OnceLock};

use andiron_analyzer::{PlanRunner, ResolverSession};
use andiron_connector_api::connector::Pending;
use andiron_plan::spec::{CatalogOperation, Relation};
use andiron_planner::optimizer::Rules;
use andiron_planner::read_set::ReadSet;
use andiron_planner::resolved::{BatchStream, Resolved};
use andiron_planner::run;
use andiron_python::UserCode;
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::ExecutionPlan;

use super::Engine;
use crate::command::catalog_command;
use crate::job::{JobRun, QueryMemory};

pub(super) struct Runner {
    engine: Arc<Engine>,
    user_code: UserCode,
    job: Option<Arc<dyn JobRun>>,
    /// Created at its first use.
    context: OnceLock<SessionContext>,
    rules: Rules,
    without_optimizer: OnceLock<Arc<Runner>>,
}

impl Runner {
    pub(super) fn new(engine: &Arc<Engine>, user_code: UserCode, job: Option<Arc<dyn JobRun>>) -> Arc<Self> {
        Self::with_rules(engine, user_code, job, Rules::All)
    }

    fn with_rules(engine: &Arc<Engine>, user_code: UserCode, job: Option<Arc<dyn JobRun>>, rules: Rules) -> Arc<Self> {
        let engine = Arc::clone(engine);
        Arc::new(Self { engine, user_code, job, context: OnceLock::new(), rules, without_optimizer: OnceLock::new() })
    }

    fn memory(&self) -> &QueryMemory {
        self.engine.memory_of(self.job.as_ref())
    }
}

impl PlanRunner for Runner {
    fn context(&self) -> &SessionContext {
        self.context.get_or_init(|| {
            let context = self.engine.context(self.memory(), self.rules);
            if let Some(node) = self.engine.node().filter(|_| self.job.as_ref().is_none_or(|job| job.uses_workers())) {
                let cluster =
                    node.cluster(self.user_code.clone(), self.job.as_ref().map(|job| job.own_secrets().to_vec()));
                context.state_ref().write().config_mut().set_extension(Arc::new(cluster));
            }
            context
        })
    }

    fn without_optimizer(&self) -> &dyn PlanRunner {
        &**self
            .without_optimizer
            .get_or_init(|| Self::with_rules(&self.engine, self.user_code.clone(), self.job.clone(), Rules::Necessary))
    }

    fn partitions(&self) -> usize {
        self.engine.options().partitions
    }

    fn physical_plan<'a>(&'a self, rows: &'a Resolved, reads: &'a ReadSet) -> Pending<'a, Arc<dyn ExecutionPlan>> {
        run::physical_plan(self.context(), self.memory(), rows, reads)
    }

    fn run<'a>(&'a self, rows: &'a Resolved, reads: &'a ReadSet) -> Pending<'a, BatchStream> {
        run::batches(self.context(), self.memory(), rows, reads)
    }

    fn run_catalog_operation<'a>(
        &'a self,
        session: &'a ResolverSession,
        operation: &'a CatalogOperation,
    ) -> Pending<'a, Relation> {
        Box::pin(catalog_command::run(session, operation))
    }
}
