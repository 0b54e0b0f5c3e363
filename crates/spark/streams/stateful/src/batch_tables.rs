//! The rows of one micro-batch, which replace the leaves of its plans.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;

use andiron_operators::MemoryTable;
use andiron_planner::cluster::Cluster;
use andiron_planner::resolved::streaming_scan;
use andiron_traversal::TraversePlan as _;
use andiron_values::{SparkError, types};
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::common::tree_node::Transformed;
use datafusion::datasource::empty::EmptyTable;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{LogicalPlan, TableScanBuilder};
use parking_lot::Mutex;

use crate::leaf::Leaf;
use crate::static_tables::Parameters;

/// A batch is small if none of its tables has more rows.
const SMALL_ROWS_MAX: i64 = 1_000;

/// The rows of the streaming sources and of the operators.
#[derive(Default)]
pub struct BatchTables {
    is_large: bool,
    /// By their ids. A source without rows may be missing.
    sources: HashMap<u64, Arc<dyn TableProvider>>,
    /// What the operators that have run have emitted.
    outputs: HashMap<TableReference, Arc<dyn TableProvider>>,
    /// None if the plans have none.
    pub(crate) parameters: Option<Arc<Parameters>>,
    /// None if the batch must run in the driver.
    cluster: Option<Arc<dyn Cluster>>,
    /// With a cluster, where the parts of the batch have run.
    explanation: Mutex<String>,
}

impl BatchTables {
    /// `rows_max` is the most rows that the table can have, if that is known.
    pub fn add_source(&mut self, id: u64, table: Arc<dyn TableProvider>, rows_max: Option<i64>) {
        self.is_large |= rows_max.is_none_or(|rows| rows > SMALL_ROWS_MAX);
        self.sources.insert(id, table);
    }

    pub(crate) fn is_large(&self) -> bool {
        self.is_large
    }

    pub(crate) fn set_cluster(&mut self, cluster: Arc<dyn Cluster>) {
        self.is_large |= cluster.bytes_min() == 0;
        self.cluster = Some(cluster);
    }

    pub(crate) fn cluster(&self) -> Option<&dyn Cluster> {
        self.cluster.as_deref()
    }

    /// Adds lines to the output of `explain`, if there are workers.
    pub(crate) fn explain(&self, text: impl Display) {
        if self.cluster.is_some() {
            self.explanation.lock().extend([text.to_string().trim_end(), "\n"]);
        }
    }

    pub(crate) fn into_explanation(self) -> Option<String> {
        self.cluster.map(|_| self.explanation.into_inner())
    }

    pub(crate) fn add_large_output(&mut self, id: usize, rows: Arc<dyn TableProvider>) {
        self.is_large = true;
        self.outputs.insert(output_name(id), rows);
    }

    pub(crate) fn add_output(
        &mut self,
        id: usize,
        schema: &SchemaRef,
        batches: &[RecordBatch],
    ) -> Result<(), SparkError> {
        self.is_large |= batches.iter().map(|batch| batch.num_rows() as i64).sum::<i64>() > SMALL_ROWS_MAX;

        let batches = batches.iter().filter(|batch| batch.num_rows() > 0);
        let batches = batches.map(|batch| batch_of(schema, batch.columns(), batch.num_rows()));
        let rows = MemoryTable::new(Arc::clone(schema), vec![batches.collect::<Result<_, _>>()?]);
        self.outputs.insert(output_name(id), Arc::new(rows));
        Ok(())
    }

    pub(crate) fn rows(&self, leaf: &Leaf) -> Arc<dyn TableProvider> {
        let table = leaf.source.map_or_else(|| self.outputs.get(&leaf.name), |id| self.sources.get(&id));
        table.cloned().unwrap_or_else(|| Arc::new(EmptyTable::new(Arc::clone(&leaf.schema))))
    }

    /// Makes a plan read the table that `replace` returns for each leaf.
    pub(crate) fn replace_leaves(
        &self,
        plan: LogicalPlan,
        mut replace: impl FnMut(Leaf) -> Arc<dyn TableProvider>,
    ) -> Result<LogicalPlan, SparkError> {
        let bound = plan.transform_up_into_subqueries(|node| {
            let LogicalPlan::TableScan(scan) = &node else { return Ok(Transformed::no(node)) };
            let source = streaming_scan(&node).map(|source| source.id);
            if source.is_none() && !self.outputs.contains_key(&scan.table_name) {
                return Ok(Transformed::no(node));
            }

            let table = replace(Leaf { source, name: scan.table_name.clone(), schema: scan.source.schema() });
            let bound = TableScanBuilder::new(scan.table_name.clone(), provider_as_source(table));
            Ok(Transformed::yes(LogicalPlan::TableScan(bound.with_projection(scan.projection.clone()).build()?)))
        });
        Ok(bound?.data)
    }
}

/// The name of the table that stands for an operator's output until a batch binds it.
pub(crate) fn output_name(id: usize) -> TableReference {
    TableReference::bare(format!("state{id}"))
}

/// Makes a batch with exactly the types of a schema.
pub(crate) fn batch_of(schema: &SchemaRef, columns: &[ArrayRef], rows: usize) -> Result<RecordBatch, SparkError> {
    let columns = columns.iter().zip(schema.fields()).map(|(column, field)| types::conform(column, field));
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns.collect::<Result<_, _>>()?, &options)?)
}
