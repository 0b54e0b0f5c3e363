//! The aggregation of a stream by `session_window`.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, UserDefinedLogicalNodeCore};

use super::only_input;

/// An aggregation with a window among its keys. Groups whose windows overlap or touch, and whose other keys are equal,
/// are merged into one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
pub struct SessionAggregate {
    /// Groups by the window of the single row, from its time to the end of its gap.
    pub aggregate: Aggregate,
    /// The position of the window among the keys, and so among the output columns.
    pub window: usize,
}

impl UserDefinedLogicalNodeCore for SessionAggregate {
    fn name(&self) -> &str {
        "SessionAggregate"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.aggregate.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.aggregate.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        [self.aggregate.group_expr.as_slice(), &self.aggregate.aggr_expr].concat()
    }

    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        let keys = self.aggregate.group_expr.len();
        let fields = self.aggregate.schema.fields().iter().enumerate();
        let computed = fields.filter(|(index, _)| *index == self.window || *index >= keys);
        computed.map(|(_, field)| field.name().clone()).collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed = |exprs: &[Expr]| exprs.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let (keys, calls) = (listed(&self.aggregate.group_expr), listed(&self.aggregate.aggr_expr));
        write!(f, "SessionAggregate: groupBy=[{keys}], aggr=[{calls}]")
    }

    fn with_exprs_and_inputs(&self, mut keys: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        let calls = keys.split_off(self.aggregate.group_expr.len().min(keys.len()));
        Ok(Self { aggregate: Aggregate::try_new(Arc::new(only_input(inputs)?), keys, calls)?, window: self.window })
    }
}
