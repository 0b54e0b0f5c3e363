//! A small input that only the driver can compute, such as a local file that is joined with a topic. Its rows are sent
//! with the plan.

use std::fmt;
use std::sync::{Arc, OnceLock};

use andiron_operators::MemoryTable;
use andiron_operators::codec::Plan;
use andiron_operators::operator::{Exec, Operator, partition_count};
use andiron_operators::stored::{PendingRows, Rows, StoredRows, filled};
use andiron_traversal::Traverse as _;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use futures::future::{BoxFuture, try_join_all};

pub(super) struct FromDriver {
    plan: Plan,
    rows: Rows,
    pending: OnceLock<PendingRows>,
}

impl FromDriver {
    pub(super) fn of(plan: Plan) -> Plan {
        let properties = Arc::clone(plan.properties());
        Self { plan, rows: Rows::default(), pending: OnceLock::new() }.into_plan(Vec::new(), properties)
    }

    fn fill(&self, context: Arc<TaskContext>) -> BoxFuture<'static, Result<Arc<StoredRows>>> {
        filled(&self.rows, Arc::clone(&self.plan), self.plan.schema(), true, context)
    }
}

impl Operator for FromDriver {
    const NAME: &'static str = "FromDriver";

    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let chain = std::iter::successors(Some(&self.plan), |node| node.children().pop());
        write!(f, ": {}", chain.map(|node| node.name()).collect::<Vec<_>>().join(" < "))
    }

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = node.pending.get_or_init(|| PendingRows::new(node.fill(context)));
        Ok(rows.read(node.plan.schema(), partition, partition_count(&node.plan)))
    }
}

/// Computes these inputs of a plan, and replaces them by their rows. If there are too many, it cannot be encoded.
pub(super) async fn with_rows(plan: &Plan, context: &Arc<TaskContext>) -> Result<Plan> {
    let mut inputs = Vec::new();
    plan.apply(|node| {
        inputs.extend(node.downcast_ref::<Exec<FromDriver>>().map(|input| input.fill(Arc::clone(context))));
        Ok(TreeNodeRecursion::Continue)
    })?;
    try_join_all(inputs).await?;
    let replace = |node: Plan| match node.downcast_ref::<Exec<FromDriver>>().and_then(|it| it.rows.get()?.in_memory()) {
        Some(rows) => MemoryTable::new(node.schema(), rows.to_vec()).plan(None).map(Transformed::yes),
        None => Ok(Transformed::no(node)),
    };
    Arc::clone(plan).transform_up(replace).data()
}
