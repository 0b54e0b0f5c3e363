//! The user's names for the columns of a stateful operator, which the checkpoint keeps for its readers and restarts.

use std::collections::BTreeMap;
use std::fmt;

use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore};

use super::{is_stream, only_input, plan_of};
use crate::resolved::OutputColumn;

/// A node directly above a stateful operator. It has no effect, and is removed before the plan is optimized.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
pub struct ColumnNames {
    pub input: LogicalPlan,
    /// By internal name.
    pub names: BTreeMap<String, String>,
    /// The internal names of the keys that an aggregation computes.
    pub computed_keys: Vec<String>,
}

/// Notes the names of the columns that a node stores, if all its inputs are streams.
pub fn with_column_names(node: LogicalPlan, columns: &[OutputColumn]) -> LogicalPlan {
    with_key_names(node, columns, Vec::new())
}

/// Like [`with_column_names`], for an aggregation. Of two columns with one internal name the later counts.
pub fn with_key_names(node: LogicalPlan, columns: &[OutputColumn], computed_keys: Vec<String>) -> LogicalPlan {
    if !node.inputs().into_iter().all(is_stream) {
        return node;
    }
    let names = columns.iter().map(|column| (column.internal.clone(), column.name.clone())).collect();
    plan_of(ColumnNames { input: node, names, computed_keys })
}

impl UserDefinedLogicalNodeCore for ColumnNames {
    fn name(&self) -> &str {
        "ColumnNames"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ColumnNames: {:?}", self.names)
    }

    fn with_exprs_and_inputs(&self, _exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        Ok(Self { input: only_input(inputs)?, ..self.clone() })
    }
}
