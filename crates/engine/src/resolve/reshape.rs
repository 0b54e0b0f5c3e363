//! Relations put one after another, and the last rows of one.

use std::collections::VecDeque;
use std::sync::Arc;

use andiron_plan::spec::SetOperationKind;
use arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, LogicalPlanBuilder, Window, WindowFunctionDefinition};
use datafusion::physical_plan::ExecutionPlan;
use futures::TryStreamExt;

use super::Resolver;
use super::coerce::{common, sql_name};
use super::scope::{Typed, column, fresh};
use crate::physical::{ConcatenateExec, MemoryTable};
use crate::{Resolved, SparkError};

impl Resolver<'_> {
    pub(super) fn set_operation(
        &self,
        left: Resolved,
        right: Resolved,
        kind: SetOperationKind,
        all: bool,
        by_name: bool,
        allow_missing: bool,
    ) -> Result<Resolved, SparkError> {
        let what = match kind {
            SetOperationKind::Union => "UNION",
            SetOperationKind::Intersect => "INTERSECT",
            SetOperationKind::Except => "EXCEPT",
        };
        // For each output column: its place on the left and on the right.
        let mut pairs: Vec<(Option<usize>, Option<usize>)> = Vec::new();
        if by_name {
            for (i, l) in left.columns.iter().enumerate() {
                let r = right.columns.iter().position(|r| self.same_name(&l.name, &r.name));
                if r.is_none() && !allow_missing {
                    let known: Vec<_> = right.columns.iter().map(|c| c.name.clone()).collect();
                    return Err(SparkError::unresolved_column(&l.name, &known));
                }
                pairs.push((Some(i), r));
            }
            for (i, r) in right.columns.iter().enumerate() {
                if !left.columns.iter().any(|l| self.same_name(&l.name, &r.name)) {
                    if !allow_missing {
                        return Err(column_count(what, left.columns.len(), right.columns.len()));
                    }
                    pairs.push((None, Some(i)));
                }
            }
        } else {
            if left.columns.len() != right.columns.len() {
                return Err(column_count(what, left.columns.len(), right.columns.len()));
            }
            pairs.extend((0..left.columns.len()).map(|i| (Some(i), Some(i))));
        }
        let (left_scope, right_scope) = (self.scope(&left), self.scope(&right));
        let mut columns = Vec::new();
        let (mut left_exprs, mut right_exprs) = (Vec::new(), Vec::new());
        for (place, (l, r)) in pairs.into_iter().enumerate() {
            let l = l.map(|i| &left.columns[i]);
            let r = r.map(|i| &right.columns[i]);
            let l_type = l.map(|c| left_scope.type_of(c)).transpose()?;
            let r_type = r.map(|c| right_scope.type_of(c)).transpose()?;
            let target = match (&l_type, &r_type) {
                (Some(a), Some(b)) => common(a, b).ok_or_else(|| {
                    SparkError::analysis(
                        "INCOMPATIBLE_COLUMN_TYPE",
                        "42825",
                        format!(
                            "{what} can only be performed on tables with compatible column types. The {} column of the second table is \"{}\" type which is not compatible with \"{}\" at the same column of the first table.",
                            ordinal(place), sql_name(b), sql_name(a)
                        ),
                    )
                })?,
                (Some(only), None) | (None, Some(only)) => only.clone(),
                (None, None) => continue,
            };
            let Some(named) = l.or(r) else { continue };
            let mut own = named.clone();
            own.internal = fresh();
            let side = |c: Option<&crate::resolved::OutputColumn>,
                        of: Option<arrow::datatypes::DataType>,
                        scope: &super::Scope<'_>| match (c, of) {
                (Some(c), Some(of)) => Ok::<Expr, SparkError>(
                    scope.cast(Typed { expr: column(&c.internal), data_type: of }, &target)?.expr,
                ),
                _ => Ok(Expr::Literal(ScalarValue::try_new_null(&target)?, None)),
            };
            left_exprs.push(side(l, l_type, &left_scope)?.alias(&own.internal));
            right_exprs.push(side(r, r_type, &right_scope)?.alias(&own.internal));
            columns.push(own);
        }
        let left_plan = LogicalPlanBuilder::from(left.plan.clone()).project(left_exprs)?.build()?;
        let right_plan = LogicalPlanBuilder::from(right.plan.clone()).project(right_exprs)?.build()?;
        let plan = match kind {
            SetOperationKind::Union => {
                let union = LogicalPlanBuilder::from(left_plan).union(right_plan)?.build()?;
                if all { union } else { LogicalPlan::Distinct(Distinct::All(Arc::new(union))) }
            }
            _ if all => {
                // Equal rows are numbered, so that each takes or takes away just one.
                let number = fresh();
                let (left, right) = (self.numbered(left_plan, &number)?, self.numbered(right_plan, &number)?);
                let both = match kind {
                    SetOperationKind::Intersect => LogicalPlanBuilder::intersect(left, right, true)?,
                    _ => LogicalPlanBuilder::except(left, right, true)?,
                };
                let kept = columns.iter().map(|c| column(&c.internal)).collect::<Vec<_>>();
                LogicalPlanBuilder::from(both).project(kept)?.build()?
            }
            SetOperationKind::Intersect => LogicalPlanBuilder::intersect(left_plan, right_plan, false)?,
            SetOperationKind::Except => LogicalPlanBuilder::except(left_plan, right_plan, false)?,
        };
        Ok(Resolved { plan, columns })
    }

    /// The rows with a number among those equal to them.
    fn numbered(&self, plan: LogicalPlan, name: &str) -> Result<LogicalPlan, SparkError> {
        let Some(udf) = self.state.window_functions().get("row_number").cloned() else {
            return Err(SparkError::internal("row_number is not there"));
        };
        let own: Vec<Expr> = plan.schema().columns().into_iter().map(Expr::Column).collect();
        let mut function = WindowFunction::new(WindowFunctionDefinition::WindowUDF(udf), Vec::new());
        function.params.partition_by.clone_from(&own);
        let number = Expr::WindowFunction(Box::new(function));
        let shown = column(&number.schema_name().to_string()).alias(name);
        let plan = LogicalPlan::Window(Window::try_new(vec![number], Arc::new(plan))?);
        Ok(LogicalPlanBuilder::from(plan).project(own.into_iter().chain([shown]))?.build()?)
    }

    /// The last rows: only running the relation tells which these are.
    pub(super) async fn tail(&self, input: Resolved, rows: usize) -> Result<Resolved, SparkError> {
        let plan = self.session.physical_plan(&input).await?;
        let schema = plan.schema();
        let task = self.session.context().task_ctx();
        let mut stream = Arc::new(ConcatenateExec::new(plan, 1)).execute(0, task)?;
        let (mut last, mut kept) = (VecDeque::new(), 0);
        while let Some(batch) = stream.try_next().await? {
            kept += batch.num_rows();
            last.push_back(batch);
            // What lies before the wanted rows is let go at once.
            while let Some(first) = last.front().map(RecordBatch::num_rows).filter(|first| kept - first >= rows) {
                kept -= first;
                last.pop_front();
            }
        }
        if let Some(first) = last.front_mut() {
            let before = kept.saturating_sub(rows).min(first.num_rows());
            *first = first.slice(before, first.num_rows() - before);
        }
        let kept = self.table_rows(Arc::new(MemoryTable::new(schema, vec![last.into()])))?;
        let columns = input
            .columns
            .iter()
            .zip(kept.columns)
            .map(|(own, new)| crate::resolved::OutputColumn { internal: new.internal, ..own.clone() });
        Ok(Resolved { plan: kept.plan, columns: columns.collect() })
    }
}

fn column_count(what: &str, left: usize, right: usize) -> SparkError {
    SparkError::analysis(
        "NUM_COLUMNS_MISMATCH",
        "42826",
        format!("{what} can only be performed on inputs with the same number of columns, but the first input has {left} columns and the second input has {right} columns."),
    )
    .with("operator", what)
    .with("firstNumColumns", left.to_string())
    .with("invalidNumColumns", right.to_string())
}

fn ordinal(place: usize) -> &'static str {
    const WORDS: [&str; 10] =
        ["first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth"];
    WORDS.get(place).copied().unwrap_or("last")
}
