//! Filters the probe side of a broadcast join by the keys of its build side, as early as possible.

mod key_set;
mod placement;
mod remote;

use std::fmt;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::{and, filter_record_batch};
use datafusion_common::Result;
use datafusion_common::config::ConfigOptions;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_datasource::source::{DataSource as _, DataSourceExec};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;

use crate::parquet_scan::{ROW_FILTER_SHARE_MAX, parquet_scan, with_flat_reader};
use key_set::{KeySet, key_values};

pub(super) use key_set::is_supported;
pub use placement::with_key_filters;
pub(crate) use remote::{FillKeyFilters, KeySets};
pub(super) use remote::{FilterSpec, SENT_KEYS_MAX};
pub use remote::{KeySource, with_key_sources};

type Plan = Arc<dyn ExecutionPlan>;

/// A filter that is expected to pass a larger share of the rows is not used.
const SHARE_MAX: f64 = 0.7;

/// The values of one key of a join.
#[derive(Debug)]
pub(super) struct KeyFilter {
    /// The index among the keys of the join.
    pub(super) key: usize,
    /// The distinct values in the table of the probe side, if they are known.
    domain: Option<u64>,
    /// The values and the share of rows that is expected to have one. None passes all rows.
    values: Mutex<Option<(Arc<KeySet>, f64)>>,
}

impl KeyFilter {
    pub(super) fn new(key: usize, domain: Option<u64>) -> Self {
        Self { key, domain, values: Mutex::default() }
    }

    /// Takes the values from the rows of the build side, if these are complete.
    pub(super) fn fill(&self, key: &Arc<dyn PhysicalExpr>, rows: Option<&[RecordBatch]>) -> Result<()> {
        let values = rows.map(|rows| rows.iter().map(|batch| key_values(key, batch)).collect::<Result<Vec<_>>>());
        self.set(values.transpose()?.as_deref().map(KeySet::of));
        Ok(())
    }

    fn set(&self, set: Option<KeySet>) {
        *self.values.lock() = set.and_then(|set| self.share(&set).map(|share| (Arc::new(set), share)));
    }

    /// The share of rows that a set is expected to pass. None if it is not worth using.
    fn share(&self, set: &KeySet) -> Option<f64> {
        Some(self.domain.map_or(SHARE_MAX, |domain| set.len() as f64 / domain as f64)).filter(|it| *it <= SHARE_MAX)
    }
}

/// Filters, each with the index of the column that it tests.
type Filters = Vec<(usize, Arc<KeyFilter>)>;

/// Removes the rows that cannot match in joins above it.
#[derive(Debug)]
pub(crate) struct KeyFilterExec {
    input: Plan,
    filters: Filters,
}

/// The index of a column, its allowed values, and the share of rows that is expected to have one.
type Test = (usize, Arc<KeySet>, f64);

impl KeyFilterExec {
    /// The input. If it is a parquet scan, it skips files, row groups and pages by the tests.
    fn pruned_input(&self, tests: &[Test]) -> Result<Plan> {
        let Some((scan, _)) = parquet_scan(&self.input).filter(|(scan, _)| scan.limit.is_none()) else {
            return Ok(Arc::clone(&self.input));
        };
        let schema = self.schema();
        let predicates = tests.iter().map(|(column, set, _)| set.predicate(&schema, *column));

        let mut options = ConfigOptions::default();
        let share: f64 = tests.iter().map(|(.., share)| share).product();
        options.execution.parquet.pushdown_filters = share <= ROW_FILTER_SHARE_MAX;
        Ok(match scan.try_pushdown_filters(predicates.collect::<Result<_>>()?, &options)?.updated_node {
            Some(pruned) => with_flat_reader(Arc::new(DataSourceExec::new(pruned))),
            None => Arc::clone(&self.input),
        })
    }
}

fn filtered(batch: &RecordBatch, first: &Test, others: &[Test]) -> Result<RecordBatch> {
    let passed = |(column, set, _): &Test| set.contains(batch.column(*column));
    let mut mask = passed(first)?;
    for test in others {
        mask = and(&mask, &passed(test)?)?;
    }
    Ok(filter_record_batch(batch, &mask)?)
}

impl DisplayAs for KeyFilterExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let schema = self.schema();
        let names: Vec<&str> = self.filters.iter().map(|(column, _)| schema.field(*column).name().as_str()).collect();
        write!(f, "KeyFilterExec: [{}]", names.join(", "))
    }
}

impl ExecutionPlan for KeyFilterExec {
    fn name(&self) -> &str {
        "KeyFilterExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self { input: children.swap_remove(0), filters: self.filters.clone() }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let test = |(column, filter): &(usize, Arc<KeyFilter>)| {
            filter.values.lock().clone().map(|(set, share)| (*column, set, share))
        };
        let mut tests: Vec<Test> = self.filters.iter().filter_map(test).collect();
        if tests.is_empty() {
            return self.input.execute(partition, context);
        }
        tests.sort_by(|a, b| a.2.total_cmp(&b.2));

        let rows = self.pruned_input(&tests)?.execute(partition, context)?;
        let rows = rows.map(move |batch| filtered(&batch?, &tests[0], &tests[1..]));
        let rows = rows.try_filter(|batch| std::future::ready(batch.num_rows() > 0));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
