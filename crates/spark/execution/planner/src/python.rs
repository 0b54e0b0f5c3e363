//! The plan node that streams partitions, or the sorted groups in them, through a Python function.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use andiron_operators::python::{Call, PythonMapExec};
use andiron_python::PythonFunction;
use arrow::datatypes::Fields;
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::{Column, DFSchema, DFSchemaRef, Result, internal_datafusion_err};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};

/// Replaces the rows of its input with those of a function, or appends the function's value to them; see
/// [`andiron_python::Mode`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PythonMap {
    input: LogicalPlan,
    function: Arc<PythonFunction>,
    /// The columns of the function's grouping, and then those that it gets.
    arguments: Vec<Column>,
    results: Fields,
    schema: DFSchemaRef,
}

impl PythonMap {
    pub fn new(
        input: LogicalPlan,
        function: Arc<PythonFunction>,
        arguments: Vec<Column>,
        results: Fields,
    ) -> Result<Self> {
        let mut schema = DFSchema::from_unqualified_fields(results.clone(), Default::default())?;
        if function.mode().appends_column() {
            let kept = input.schema().iter().map(|(table, field)| (table.cloned(), Arc::clone(field)));
            schema = DFSchema::new_with_metadata(kept.collect(), Default::default())?.join(&schema)?;
        }
        Ok(Self { input, function, arguments, results, schema: Arc::new(schema) })
    }

    /// Whether it appends a value to each row, whatever the other rows are.
    pub fn is_by_row(&self) -> bool {
        self.function.mode().appends_column() && self.function.grouping().is_none()
    }

    /// The number of leading output columns that are those of the input.
    fn kept_count(&self) -> usize {
        self.schema.fields().len() - self.results.len()
    }
}

impl PartialOrd for PythonMap {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.input.partial_cmp(&other.input).filter(|order| order.is_ne() || self == other)
    }
}

impl UserDefinedLogicalNodeCore for PythonMap {
    fn name(&self) -> &str {
        "PythonMap"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        self.arguments.iter().cloned().map(Expr::Column).collect()
    }

    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        let fields = if self.is_by_row() { &self.results } else { self.schema.fields() };
        fields.iter().map(|field| field.name().clone()).collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arguments: Vec<&str> = self.arguments.iter().map(Column::name).collect();
        write!(f, "PythonMap: {:?}({})", self.function, arguments.join(", "))
    }

    fn with_exprs_and_inputs(&self, _exprs: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        let input = inputs.pop().ok_or_else(|| internal_datafusion_err!("a Python function has no input"))?;
        Self::new(input, Arc::clone(&self.function), self.arguments.clone(), self.results.clone())
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![output_columns.iter().copied().filter(|index| *index < self.kept_count()).collect()])
    }
}

pub(crate) struct PythonMapPlanner;

#[async_trait]
impl ExtensionPlanner for PythonMapPlanner {
    async fn plan_extension(
        &self,
        _planner: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _logical_inputs: &[&LogicalPlan],
        physical_inputs: &[Arc<dyn ExecutionPlan>],
        session: &dyn Session,
        _context: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let (Some(node), [input]) = (node.as_any().downcast_ref::<PythonMap>(), physical_inputs) else {
            return Ok(None);
        };
        let indexes = node.arguments.iter().map(|column| node.input.schema().index_of_column(column));
        let mut grouping_columns = indexes.collect::<Result<Vec<_>>>()?;
        let count = node.function.grouping().map_or(0, |grouping| grouping.keys + grouping.order.len());
        let sent_columns = (0..node.kept_count()).chain(grouping_columns.split_off(count)).collect();

        let call = Call {
            function: Arc::clone(&node.function),
            grouping_columns,
            sent_columns,
            schema: Arc::clone(node.schema.inner()),
            workers_max: session.config().target_partitions(),
            is_distributed: false,
        };
        Ok(Some(Arc::new(PythonMapExec::new(Arc::clone(input), Arc::new(call)))))
    }
}
