//! The leaves of a physical plan that micro-batches share. Each batch gives them its own scans.

use std::fmt;
use std::sync::Arc;

use andiron_operators::codec::Plan;
use andiron_operators::operator::properties;
use andiron_operators::table_scan::{Planned, table_scan};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as DataFusionResult, Statistics, TableReference, internal_err, project_schema};
use datafusion::datasource::TableType;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs};

/// A scan of a streaming source or of an operator's output.
#[derive(Debug, Clone)]
pub(crate) struct Leaf {
    pub source: Option<u64>,
    pub name: TableReference,
    pub schema: SchemaRef,
}

/// Stands for the rows of any batch. It has no statistics, from which the optimizer could draw conclusions.
#[derive(Debug)]
pub(crate) struct LeafTable(pub Leaf);

impl TableProvider for LeafTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.0.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    table_scan!(planned);
}

impl LeafTable {
    fn planned<'a>(
        &'a self,
        _state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(std::future::ready(LeafExec::plan(Input::Rows(self.0.clone()), &self.0.schema, projection)))
    }
}

/// What a leaf of a kept plan reads.
#[derive(Debug, Clone)]
pub(crate) enum Input {
    Rows(Leaf),
    /// A static table, with the arguments of its scan.
    Table {
        index: usize,
        filters: Vec<Expr>,
        limit: Option<usize>,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct LeafExec {
    pub input: Input,
    pub projection: Option<Vec<usize>>,
    properties: Arc<PlanProperties>,
    /// None in the kept plan itself.
    scan: Option<Plan>,
}

impl LeafExec {
    pub fn plan(input: Input, schema: &SchemaRef, projection: Option<&Vec<usize>>) -> DataFusionResult<Plan> {
        let properties = properties(project_schema(schema, projection)?, 1);
        Ok(Arc::new(Self { input, projection: projection.cloned(), properties, scan: None }))
    }

    pub fn with_scan(&self, scan: Plan) -> Self {
        let properties = match scan.properties().output_partitioning().partition_count() {
            // The operators above then keep their properties too.
            1 => Arc::clone(&self.properties),
            partitions => properties(self.schema(), partitions),
        };
        Self { properties, scan: Some(scan), ..self.clone() }
    }
}

impl DisplayAs for LeafExec {
    fn fmt_as(&self, _format: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl ExecutionPlan for LeafExec {
    fn name(&self) -> &str {
        "LeafExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _children: Vec<Plan>) -> DataFusionResult<Plan> {
        Ok(self)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let Some(scan) = &self.scan else { return internal_err!("a kept plan runs without the rows of a batch") };
        scan.execute(partition, context)
    }

    /// A static table is small, so that it becomes the build side of its join with a stream.
    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> DataFusionResult<Arc<Statistics>> {
        let small = if matches!(self.input, Input::Table { .. }) { Precision::Inexact(100) } else { Precision::Absent };
        Ok(Arc::new(Statistics { num_rows: small, ..Statistics::new_unknown(&self.schema()) }))
    }
}
