//! The internal names of a plan's columns and tables. They are counted for each plan, so a query gets the same names
//! whenever and wherever it is resolved.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::SparkError;
use arrow::datatypes::Fields;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result as DataFusionResult, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::Resolved;

/// The counter of one plan. The resolvers of its subqueries and views have clones, which share the count.
#[derive(Debug, Clone, Default)]
pub struct ColumnIds {
    last: Arc<AtomicU64>,
}

impl ColumnIds {
    fn next(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// The internal name of a new column.
    pub fn column(&self) -> String {
        format!("#{}", self.next())
    }

    /// The internal name of a column that a select list has a second time. See [`original`].
    pub fn repeated(&self, internal: &str) -> String {
        format!("{}={}", self.column(), original(internal))
    }

    /// A column name that cannot collide with the user's names.
    pub fn alias(&self) -> String {
        format!("__andiron_{}", self.next())
    }

    /// The name of a new scan.
    pub fn table(&self) -> TableReference {
        TableReference::bare(format!("t{}", self.next()))
    }

    /// Advances the counter past the ids that these fields have as names.
    pub fn skip(&self, fields: &Fields) {
        let ids =
            fields.iter().filter_map(|field| field.name().strip_prefix('#')?.split('=').next()?.parse::<i64>().ok());
        self.last.fetch_max(ids.max().unwrap_or(0).max(0).cast_unsigned(), Ordering::Relaxed);
    }

    /// Advances the counter past the ids of another plan.
    pub fn follow(&self, other: &Self) {
        self.last.fetch_max(other.last.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Makes a relation that was resolved by itself, such as the view of a DataFrame, a part of this plan.
    ///
    /// Its columns keep their ids, and later columns get higher ones. Earlier columns may have the same ids, as in a
    /// self-join: joins, set operations and subqueries rename columns before they meet. Its scans get new names,
    /// because DataFusion compares scans by name and evaluates equal subqueries once.
    pub fn import(&self, rows: Resolved) -> Result<Resolved, SparkError> {
        let mut tables = HashMap::new();
        let plan = rows.plan.transform_up_into_subqueries(|node| {
            self.skip(node.schema().fields());
            let is_over_table = node.inputs().into_iter().any(is_qualified);

            match node {
                LogicalPlan::TableScan(mut scan) => {
                    scan.table_name = tables.entry(scan.table_name).or_insert_with(|| self.table()).clone();
                    let schema = Arc::unwrap_or_clone(scan.projected_schema);
                    scan.projected_schema = Arc::new(schema.replace_qualifier(scan.table_name.clone()));
                    Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
                }
                node if is_over_table => with_qualifiers(node, &tables).map(Transformed::yes),
                node => Ok(Transformed::no(node)),
            }
        })?;
        Ok(Resolved { plan: plan.data, columns: rows.columns })
    }
}

/// The name of the column that this one repeats, or else its own.
pub fn original(internal: &str) -> &str {
    internal.split_once('=').map_or(internal, |(_, repeated)| repeated)
}

/// Only the columns of scans have qualifiers.
fn is_qualified(plan: &LogicalPlan) -> bool {
    plan.schema().iter().any(|(qualifier, _)| qualifier.is_some())
}

/// Rewrites a node to refer to tables by their new names.
fn with_qualifiers(
    node: LogicalPlan,
    tables: &HashMap<TableReference, TableReference>,
) -> DataFusionResult<LogicalPlan> {
    let rename = |mut expr: Expr| {
        let qualifier = match &mut expr {
            Expr::Column(column) => column.relation.as_mut(),
            Expr::Alias(alias) => alias.relation.as_mut(),
            _ => None,
        };
        if let Some(qualifier) = qualifier
            && let Some(new) = tables.get(qualifier)
        {
            qualifier.clone_from(new);
        }
        Ok(Transformed::yes(expr))
    };

    let node = node.map_exprs(|expr| expr.transform_up(rename))?.data;
    if is_qualified(&node) { node.recompute_schema() } else { Ok(node) }
}
