//! A session without connectors, which runs its plans on two cores.

use std::sync::Arc;

use andiron_analyzer::{PlanRunner, ResolverSession, resolve};
use andiron_catalog::SharedState;
use andiron_connector_api::connector::{Connectors, Pending};
use andiron_connector_api::kafka_access::Sockets;
use andiron_operators::memory::QueryMemory;
use andiron_plan::spec::{CatalogOperation, Relation, Statement};
use andiron_plan::sql::{Parameters, statement};
use andiron_planner::optimizer::Rules;
use andiron_planner::read_set::ReadSet;
use andiron_planner::resolved::{BatchStream, Resolved};
use andiron_python::UserCode;
use andiron_values::datetime::Zone;
use andiron_values::print::Printer;
use andiron_values::{Options, SparkError};
use arrow::array::RecordBatch;
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::ExecutionPlan;
use futures::TryStreamExt as _;

const PARTITIONS: usize = 2;

struct Runner {
    context: SessionContext,
    memory: QueryMemory,
}

impl PlanRunner for Runner {
    fn context(&self) -> &SessionContext {
        &self.context
    }

    fn without_optimizer(&self) -> &dyn PlanRunner {
        self
    }

    fn partitions(&self) -> usize {
        PARTITIONS
    }

    fn physical_plan<'a>(&'a self, rows: &'a Resolved, reads: &'a ReadSet) -> Pending<'a, Arc<dyn ExecutionPlan>> {
        andiron_planner::run::physical_plan(&self.context, &self.memory, rows, reads)
    }

    fn run<'a>(&'a self, rows: &'a Resolved, reads: &'a ReadSet) -> Pending<'a, BatchStream> {
        andiron_planner::run::batches(&self.context, &self.memory, rows, reads)
    }

    fn run_catalog_operation<'a>(&'a self, _: &'a ResolverSession, _: &'a CatalogOperation) -> Pending<'a, Relation> {
        panic!("`spark.catalog` needs the engine")
    }
}

pub fn session(memory_bytes_max: Option<usize>) -> ResolverSession {
    let shared = SharedState {
        warehouse_dir: concat!(env!("CARGO_TARGET_TMPDIR"), "/empty-warehouse").into(),
        connectors: Connectors::new(&[]),
        default_provider: "none",
        kafka: parking_lot::RwLock::new(Arc::new(Sockets::default())),
        table_options: Options::default(),
        global_views: Default::default(),
        caches: Default::default(),
    };
    let memory = QueryMemory::new(memory_bytes_max, &[]);
    let runner = Runner { context: andiron_planner::context::context(PARTITIONS, &memory, Rules::All), memory };
    let session = ResolverSession::new("u", "s", Arc::new(shared), UserCode::default(), Arc::new(runner));
    session.conf().insert("spark.sql.session.timeZone", "UTC");
    session
}

/// Parses a SQL query.
pub fn query(text: &str) -> Relation {
    match statement(text, &Parameters::default()).unwrap() {
        Statement::Query(relation) => *relation,
        other => panic!("{other:?}"),
    }
}

pub async fn batches(session: &ResolverSession, relation: &Relation) -> Result<Vec<RecordBatch>, SparkError> {
    session.run(&resolve::relation(session, relation).await?).await?.try_collect().await
}

/// The rows as `show` prints them, one string for each.
pub async fn rows(session: &ResolverSession, relation: &Relation) -> Result<Vec<String>, SparkError> {
    let mut lines = Vec::new();
    for batch in batches(session, relation).await? {
        let printers = batch.columns().iter().map(|column| Printer::new(column, Zone::UTC, true));
        let printers = printers.collect::<Result<Vec<_>, _>>()?;
        let cell = |printer: &Printer, row: usize| {
            let mut text = String::new();
            printer.write_or_null(row, &mut text);
            text
        };
        let line = |row| Vec::from_iter(printers.iter().map(|printer| cell(printer, row))).join("|");
        lines.extend((0..batch.num_rows()).map(line));
    }
    Ok(lines)
}
