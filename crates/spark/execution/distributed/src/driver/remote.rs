//! A part of a plan that runs on workers. The driver stores all its rows before it returns one, so that it can repeat
//! the part whenever a worker is lost.

use std::fmt;
use std::sync::{Arc, OnceLock};

use andiron_operators::codec::Plan;
use andiron_operators::operator::{Exec, Operator, partition_count};
use andiron_operators::stages::runnable;
use andiron_operators::stored::{PendingRows, Rows, StoredRows, filled};
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use futures::FutureExt;

use super::Session;
use super::attempt::Attempt;
use super::sent_rows::with_rows;
use crate::failure::{self, FILES_MISSING, PLAN_REFUSED};
use crate::stages;

/// As Spark's `spark.task.maxFailures`.
const ATTEMPTS_MAX: usize = 4;

pub(super) struct OnWorkers {
    pub(super) plan: Plan,
    pub(super) bytes: u64,
    batch_rows: usize,
    session: Session,
    rows: OnceLock<PendingRows>,
}

impl OnWorkers {
    pub(super) fn of(plan: Plan, bytes: u64, batch_rows: usize, session: &Session) -> Plan {
        let properties = Arc::clone(plan.properties());
        Self { plan, bytes, batch_rows, session: session.clone(), rows: OnceLock::new() }
            .into_plan(Vec::new(), properties)
    }
}

impl Operator for OnWorkers {
    const NAME: &'static str = "OnWorkers";

    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, ": input_bytes={}", self.bytes)?;
        let (driver, workers) = (&self.session.driver, self.session.driver.members.known_usable());
        let cut = (!workers.is_empty()).then(|| stages::cut(&self.plan, &driver.codecs, &workers));
        stages::describe(cut.and_then(Result::ok).as_ref().unwrap_or(&self.plan), 0, f)
    }

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows =
            || PendingRows::new(run(Arc::clone(&node.plan), node.batch_rows, node.session.clone(), context).boxed());
        Ok(node.rows.get_or_init(rows).read(node.plan.schema(), partition, partition_count(&node.plan)))
    }
}

async fn run(plan: Plan, batch_rows: usize, session: Session, context: Arc<TaskContext>) -> Result<Arc<StoredRows>> {
    let (driver, mut lost, mut resends_files) = (&session.driver, Vec::new(), false);
    let sent = with_rows(&plan, &context).await?;
    let reason = loop {
        let mut workers = driver.members.usable().await;
        workers.retain(|worker| !lost.iter().any(|address| address == worker.member.url.authority()));
        if workers.is_empty() {
            break "no worker is usable".to_owned();
        }
        let error = match Attempt::run(&sent, batch_rows, &session, &workers, resends_files, &context).await {
            Ok(rows) => {
                driver.counts.lock().completed += 1;
                return Ok(rows);
            }
            Err(error) => error,
        };
        match (error.class(), failure::loss(&error)) {
            (Some(PLAN_REFUSED), _) => break error.message().to_owned(),
            (Some(FILES_MISSING), _) if !resends_files => resends_files = true,
            (_, Some(loss)) => {
                lost.push(driver.members.lose(&loss).await);
                if lost.len() == ATTEMPTS_MAX {
                    return Err(error
                        .with_note(&format!("The query has failed {ATTEMPTS_MAX} times."))
                        .into_datafusion());
                }
                driver.counts.lock().retries += 1;
                // Workers often fail together, and each would cost an attempt.
                driver.members.check(|status| status.cores.is_some()).await;
            }
            _ => return Err(error.into_datafusion()),
        }
    };
    tracing::warn!(reason, "a query that was planned for workers runs in the driver");
    driver.counts.lock().fallbacks += 1;
    filled(&Rows::default(), runnable(Arc::clone(&plan), batch_rows, 1)?, plan.schema(), true, context).await
}
