//! The rows of one micro-batch, which replace the leaves of its plans.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_execution::physical::MemoryTable;
use andiron_execution::resolved::streaming_scan;
use andiron_values::SparkError;
use arrow::array::RecordBatch;
use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::datasource::empty::EmptyTable;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{LogicalPlan, TableScanBuilder};

use crate::operator::batch_of;
use crate::stages::{Stage, output_name};

/// The rows of the streaming sources by their ids. A source without rows may be missing.
pub type SourceTables = HashMap<u64, Arc<dyn TableProvider>>;

pub(crate) struct BatchTables {
    sources: SourceTables,
    /// What the operators that have run have emitted.
    outputs: HashMap<TableReference, Arc<dyn TableProvider>>,
}

impl BatchTables {
    pub fn new(sources: SourceTables) -> Self {
        Self { sources, outputs: HashMap::new() }
    }

    pub fn add_output(&mut self, stage: &Stage, batches: &[RecordBatch]) -> Result<(), SparkError> {
        let batches = batches.iter().filter(|batch| batch.num_rows() > 0);
        let batches = batches.map(|batch| batch_of(&stage.schema, batch.columns(), batch.num_rows()));
        let rows = MemoryTable::new(Arc::clone(&stage.schema), vec![batches.collect::<Result<_, _>>()?]);
        self.outputs.insert(output_name(stage.id), Arc::new(rows));
        Ok(())
    }

    /// Makes a plan read these rows.
    pub fn bind(&self, plan: LogicalPlan) -> Result<LogicalPlan, SparkError> {
        let bound = plan.transform_up(|node| {
            let LogicalPlan::TableScan(scan) = &node else { return Ok(Transformed::no(node)) };
            let empty = || Arc::new(EmptyTable::new(scan.source.schema())) as Arc<dyn TableProvider>;
            let table = match (streaming_scan(&node), self.outputs.get(&scan.table_name)) {
                (Some(source), _) => self.sources.get(&source.id).map_or_else(empty, Arc::clone),
                (None, Some(output)) => Arc::clone(output),
                (None, None) => return Ok(Transformed::no(node)),
            };

            let bound = TableScanBuilder::new(scan.table_name.clone(), provider_as_source(table));
            Ok(Transformed::yes(LogicalPlan::TableScan(bound.with_projection(scan.projection.clone()).build()?)))
        });
        Ok(bound?.data)
    }
}
