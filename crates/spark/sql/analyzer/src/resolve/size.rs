//! Limits for what can double with each step of a short query: the plan, the columns, their names and their types.

use std::sync::atomic::{AtomicUsize, Ordering};

use andiron_values::SparkError;
use andiron_values::limits::{COLUMN_NAME_BYTES_MAX, COLUMNS_MAX, PLAN_DEPTH_MAX, PLAN_NODES_MAX, TYPE_NODES_MAX};
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::items::Item;

/// Counts the operators of the plan that is being resolved. A view or CTE counts once for each reference to it.
#[derive(Debug, Default)]
pub(super) struct PlanSize(AtomicUsize);

impl PlanSize {
    pub(super) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn set(&self, nodes: usize) -> Result<(), SparkError> {
        self.0.store(nodes, Ordering::Relaxed);
        if nodes <= PLAN_NODES_MAX {
            return Ok(());
        }
        let unit = "operators once its views and subqueries are expanded. Use checkpoint() or a table for a result that \
            is used several times";
        Err(SparkError::too_large("The plan", PLAN_NODES_MAX, unit))
    }
}

pub(super) fn too_deep() -> SparkError {
    SparkError::unsupported(format!("a plan of more than {PLAN_DEPTH_MAX} levels"))
}

pub(super) fn check_columns(items: &[Item]) -> Result<(), SparkError> {
    if items.len() > COLUMNS_MAX {
        return Err(SparkError::too_large("The select list", COLUMNS_MAX, "columns"));
    }
    for item in items.iter().filter(|item| !matches!(item.value.expr, Expr::Column(_))) {
        if item.name.len() > COLUMN_NAME_BYTES_MAX {
            return Err(SparkError::too_large(
                "The name of a column",
                COLUMN_NAME_BYTES_MAX,
                "bytes. Give the column an alias",
            ));
        }
        if type_nodes(&item.value.data_type) > TYPE_NODES_MAX {
            return Err(SparkError::too_large("The type of a column", TYPE_NODES_MAX, "nested fields"));
        }
    }
    Ok(())
}

fn type_nodes(data_type: &DataType) -> usize {
    1 + match data_type {
        DataType::Struct(fields) => fields.iter().map(|field| type_nodes(field.data_type())).sum(),
        DataType::List(field) | DataType::Map(field, _) => type_nodes(field.data_type()),
        _ => 0,
    }
}
