//! Aggregates by time windows without repeating each row for its windows. Time is divided into panes, the longest
//! intervals that no window starts or ends in. The rows are aggregated by pane, and the states are repeated instead.

use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::instant;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction, TableKernel};
use andiron_operators::codec::Plan;
use andiron_traversal::Traverse as _;
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DFSchema, Result, ScalarValue, UnnestOptions, internal_err};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, ident, lit};
use datafusion::physical_expr::execution_props::ExecutionProps;
use datafusion::physical_expr::expressions::{Column, is_not_null};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::unnest::{ListUnnest, UnnestExec};

pub(crate) struct Panes {
    /// The inputs of the aggregation over the rows without windows, with the start of the pane in place of the window.
    inputs: Vec<Expr>,
    /// The position of that key.
    key: usize,
    /// The list of a pane's windows, over the column with the key's name.
    windows: Expr,
    /// Whether a window has several panes, so that its rows are not aggregated in their order.
    pub(crate) are_merged: bool,
}

/// The nodes by which the resolver repeats rows for the elements of a list.
struct Repetition<'p> {
    /// From the top.
    above: Vec<&'p Projection>,
    /// The conjuncts of the filters among them, each with the number of projections above it.
    conditions: Vec<(&'p Expr, usize)>,
    /// Computes the list, and passes the other columns on.
    below: &'p Projection,
    element: Expr,
}

impl<'p> Repetition<'p> {
    fn of(mut plan: &'p LogicalPlan) -> Option<Self> {
        let (mut above, mut conditions) = (Vec::new(), Vec::new());
        let unnest = loop {
            match plan {
                LogicalPlan::Projection(projection) => above.push(projection),
                LogicalPlan::Filter(filter) => {
                    conditions.extend(split_conjunction(&filter.predicate).into_iter().map(|it| (it, above.len())));
                }
                LogicalPlan::Unnest(unnest) => break unnest,
                _ => return None,
            }
            plan = plan.inputs().pop()?;
        };
        let ([element], LogicalPlan::Projection(below)) = (&unnest.exec_columns[..], &*unnest.input) else {
            return None;
        };
        (!unnest.options.preserve_nulls()).then(|| Self {
            above,
            conditions,
            below,
            element: Expr::Column(element.clone()),
        })
    }
}

impl Panes {
    /// `inputs` are aliases over `plan`, and the first `key_count` are keys. `None` unless one of these is a time window that
    /// no other input reads.
    pub(crate) fn of(inputs: &[Expr], key_count: usize, plan: &LogicalPlan) -> Option<Self> {
        let Repetition { above, conditions, below, element } = Repetition::of(plan)?;
        let lowered = |expr: &Expr, from: usize| {
            above[from..].iter().try_fold(expr.clone().unalias(), |expr, it| through(expr, it))
        };
        // A join on the window adds this condition, which every window meets.
        let is_met = |condition| matches!(condition, Some(Expr::IsNotNull(it)) if *without_nullability(&it) == element);
        if !conditions.into_iter().all(|(condition, from)| is_met(lowered(condition, from))) {
            return None;
        }
        let mut exprs = inputs.iter().map(|input| lowered(input, 0)).collect::<Option<Vec<_>>>()?;
        let key = exprs.iter().take(key_count).position(|expr| *without_nullability(expr) == element)?;

        // Rows without a time are removed only after the inputs are computed.
        exprs.remove(key);
        let mut exprs: Vec<Expr> = exprs.into_iter().map(|expr| through(expr, below)).collect::<Option<_>>()?;
        if !Effects::of_all(&exprs).is_pure() {
            return None;
        }

        let name = |input: &Expr| input.qualified_name().1;
        let (mut pane, mut are_merged) = (None, false);
        let list = below.expr[below.schema.index_of_column(element.try_as_col()?).ok()?].clone().unalias();
        let windows = take_time(list, &mut |time, kernel, [size, slide, start]| {
            let kernel = ScalarKernel::Table(TableKernel { id: KernelId::TimePane, ..kernel });
            let args = vec![time, lit(greatest_common_divisor(size, slide)), lit(start)];
            (pane, are_merged) = (Some(SparkFunction::call("pane", kernel, instant(), args)), slide < size);
            ident(name(&inputs[key]))
        })?;
        exprs.insert(key, pane?);
        let inputs = exprs.into_iter().zip(inputs).map(|(expr, input)| expr.alias(name(input))).collect();
        Some(Self { inputs, key, windows, are_merged })
    }

    /// Computes the keys and the arguments from the input of the aggregation.
    pub(crate) fn input(&self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        let Some(repetition) = Repetition::of(plan) else {
            return internal_err!("an aggregation has lost its windows");
        };
        Projection::try_new(self.inputs.clone(), Arc::clone(&repetition.below.input)).map(LogicalPlan::Projection)
    }

    /// The rows of [`Self::input`] that have a time.
    pub(crate) fn timed(&self, rows: Plan) -> Result<Plan> {
        let pane = Arc::new(Column::new(rows.schema().field(self.key).name(), self.key));
        // It must not join batches, which are bounded by bytes.
        Ok(Arc::new(FilterExec::try_new(is_not_null(pane)?, rows)?.with_batch_size(1)?))
    }

    /// Repeats each row of keys and states for the windows of its pane.
    pub(crate) fn repeated(&self, states: Plan) -> Result<Plan> {
        let schema = states.schema();
        let keys = DFSchema::try_from(Schema::new(schema.fields()[..=self.key].to_vec()))?;
        let windows =
            create_physical_expr(&self.windows, &keys, &ExecutionProps::new(), &PhysicalPlanningContext::default())?;
        let DataType::List(window) = windows.data_type(&schema)? else { return internal_err!("windows are lists") };

        let (mut fields, mut columns) = (schema.fields().to_vec(), Vec::<(Arc<dyn PhysicalExpr>, String)>::new());
        for (index, field) in fields.iter().enumerate() {
            columns.push((Arc::new(Column::new(field.name(), index)), field.name().clone()));
        }
        columns[self.key].0 = windows;
        fields[self.key] = Arc::new(Field::new(fields[self.key].name(), window.data_type().clone(), true));

        let lists = Arc::new(ProjectionExec::try_new(columns, states)?);
        let list = vec![ListUnnest { index_in_input_schema: self.key, depth: 1 }];
        let (schema, options) = (Arc::new(Schema::new(fields)), UnnestOptions::new().with_preserve_nulls(false));
        Ok(Arc::new(UnnestExec::new(lists, list, Vec::new(), schema, options)?))
    }
}

/// An expression over the input of a projection. `None` if it reads a column that the projection computes.
fn through(expr: Expr, projection: &Projection) -> Option<Expr> {
    let mut is_passed = true;
    let replaced = expr.transform_up(|part| {
        let Expr::Column(column) = &part else { return Ok(Transformed::no(part)) };
        let source = projection.expr[projection.schema.index_of_column(column)?].clone().unalias();
        is_passed &= matches!(without_nullability(&source), Expr::Column(_));
        Ok(Transformed::yes(source))
    });
    replaced.data().ok().filter(|_| is_passed)
}

fn without_nullability(expr: &Expr) -> &Expr {
    match expr {
        Expr::ScalarFunction(call) if let ("nullable" | "not_null", [value]) = (call.name(), &call.args[..]) => {
            without_nullability(value)
        }
        other => other,
    }
}

/// Replaces the time of a list of windows. `replace` also gets the kernel, and the size, the slide and the start.
fn take_time(list: Expr, replace: &mut dyn FnMut(Expr, TableKernel, [i64; 3]) -> Expr) -> Option<Expr> {
    let Expr::ScalarFunction(mut call) = list else { return None };
    let ScalarKernel::Table(kernel) = *SparkFunction::kernel_of(&call)? else { return None };
    let number = |expr: &Expr| if let Expr::Literal(ScalarValue::Int64(us), _) = expr { *us } else { None };
    match (kernel.id, &mut call.args[..]) {
        (KernelId::Reinterpret, [list]) => *list = take_time(std::mem::take(list), replace)?,
        (KernelId::TimeWindows, [time, size, slide, start]) => {
            *time = replace(std::mem::take(time), kernel, [number(size)?, number(slide)?, number(start)?]);
        }
        _ => return None,
    }
    Some(Expr::ScalarFunction(call))
}

fn greatest_common_divisor(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}
