//! Windows on workers. DataFusion's protobuf form drops FILTER, IGNORE NULLS and the reversal of a function, and its
//! physical calls have no accessors for them. So the planner puts them where an encoder and our operator can read them.

use std::sync::Arc;

use arrow::datatypes::{FieldRef, Schema};
use datafusion_common::tree_node::Transformed;
use datafusion_common::{Column, DFSchema, Result, internal_datafusion_err};
use datafusion_expr::expr::NullTreatment;
use datafusion_expr::function::{ExpressionArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion_expr::{
    Expr, LimitEffect, LogicalPlan, PartitionEvaluator, Projection, ReversedUDWF, Signature, Window,
    WindowFunctionDefinition, WindowUDF, WindowUDFImpl,
};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::aggregate::AggregateFunctionExpr;
use datafusion_physical_expr::expressions::col;
use datafusion_physical_expr::window::{
    PlainAggregateWindowExpr, SlidingAggregateWindowExpr, StandardWindowExpr, WindowExpr,
};
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::windows::{BoundedWindowAggExec, WindowAggExec, WindowUDFExpr, create_udwf_window_expr};
use serde::{Deserialize, Serialize};

use crate::{Blob, Decoder, Encoder, NodeCodec, Plan, stays};

type Call = Arc<dyn WindowExpr>;

fn filter_column(call: &str) -> String {
    format!("filter of {call}")
}

/// Prepares a window for [`WindowCodec`]; every window must pass here once. The FILTER of each call becomes a column of
/// the input, which a worker finds by its name, and functions that have [`Flags`] are wrapped.
pub fn encodable_window(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Window(mut window) = node else { return Ok(Transformed::no(node)) };
    let (fields, mut filters) = (&window.schema.fields()[window.input.schema().fields().len()..], Vec::new());
    for (call, field) in window.window_expr.iter_mut().zip(fields) {
        let Expr::WindowFunction(mut function) = call.clone().unalias_nested().data else { continue };
        let ignore_nulls = function.params.null_treatment == Some(NullTreatment::IgnoreNulls);
        match (&mut function.fun, function.params.filter.as_deref_mut()) {
            (WindowFunctionDefinition::WindowUDF(inner), _) if has_flags(inner) => {
                *inner = Flagged::wrap(Arc::clone(inner), Flags { is_reversed: false, ignore_nulls });
            }
            (_, Some(filter)) => {
                let name = filter_column(field.name());
                filters.push(std::mem::replace(filter, Expr::Column(Column::new_unqualified(&name))).alias(name));
            }
            _ => continue,
        }
        *call = Expr::WindowFunction(function).alias(field.name());
    }
    if filters.is_empty() {
        return Ok(Transformed::yes(LogicalPlan::Window(window)));
    }

    let columns = |schema: &DFSchema| Vec::from_iter(schema.columns().into_iter().map(Expr::Column));
    let input = Projection::try_new([columns(window.input.schema()), filters].concat(), window.input)?;
    let rebuilt = LogicalPlan::Window(Window::try_new(window.window_expr, Arc::new(LogicalPlan::Projection(input)))?);
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns(&window.schema), Arc::new(rebuilt))?)))
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Flags {
    pub is_reversed: bool,
    pub ignore_nulls: bool,
}

/// Whether the flags change a function's result, as for `lag` and `nth_value` but not for the ranks.
fn has_flags(function: &WindowUDF) -> bool {
    matches!(function.reverse_expr(), ReversedUDWF::Reversed(_))
}

/// A function of DataFusion that repeats the flags of its call, also when the optimizer reverses the call.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Flagged(Arc<WindowUDF>, Flags);

impl Flagged {
    fn wrap(function: Arc<WindowUDF>, flags: Flags) -> Arc<WindowUDF> {
        Arc::new(Self(function, flags).into())
    }
}

impl WindowUDFImpl for Flagged {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn expressions(&self, arguments: ExpressionArgs<'_>) -> Vec<Arc<dyn PhysicalExpr>> {
        self.0.expressions(arguments)
    }

    fn partition_evaluator(&self, arguments: PartitionEvaluatorArgs<'_>) -> Result<Box<dyn PartitionEvaluator>> {
        self.0.partition_evaluator_factory(arguments)
    }

    fn field(&self, arguments: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        self.0.field(arguments)
    }

    fn reverse_expr(&self) -> ReversedUDWF {
        let flags = Flags { is_reversed: !self.1.is_reversed, ..self.1 };
        match self.0.reverse_expr() {
            ReversedUDWF::Reversed(reversed) => ReversedUDWF::Reversed(Self::wrap(reversed, flags)),
            other => other,
        }
    }

    fn limit_effect(&self, arguments: &[Arc<dyn PhysicalExpr>]) -> LimitEffect {
        self.0.inner().limit_effect(arguments)
    }
}

pub fn window_function(call: &Call) -> Option<&WindowUDFExpr> {
    call.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr().as_any().downcast_ref()
}

pub fn window_aggregate(call: &Call) -> Option<&AggregateFunctionExpr> {
    let plain = call.as_any().downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr);
    plain.or_else(|| call.as_any().downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr))
}

/// The FILTER of an aggregate.
pub fn window_filter(call: &Call, input: &Schema) -> Option<Arc<dyn PhysicalExpr>> {
    col(&filter_column(call.name()), input).ok()
}

/// None if the call does not show them.
pub fn call_flags(call: &Call) -> Option<Flags> {
    if let Some(function) = window_function(call).map(WindowUDFExpr::fun) {
        let flagged = function.inner().downcast_ref().map(|Flagged(_, flags)| *flags);
        return flagged.or_else(|| (!has_flags(function)).then(Flags::default));
    }
    let aggregate = window_aggregate(call)?;
    let has_direction = aggregate.is_reversed() && !["first_value", "last_value"].contains(&aggregate.fun().name());
    (!has_direction).then(Flags::default)
}

fn restored(call: &Call, flags: &Flags, input: &Schema) -> Option<Call> {
    let (keys, order, frame) = (call.partition_by(), call.order_by(), Arc::clone(call.get_window_frame()));
    if let Some(decoded) = window_function(call) {
        let create = |function: Arc<WindowUDF>| {
            let forwards = Flags { is_reversed: false, ..*flags };
            let function = if has_flags(&function) { Flagged::wrap(function, forwards) } else { function };
            create_udwf_window_expr(&function, decoded.args(), input, call.name().to_owned(), flags.ignore_nulls).ok()
        };
        let function = match decoded.fun().reverse_expr() {
            ReversedUDWF::Reversed(original) if flags.is_reversed => create(original)?.reverse_expr()?,
            _ => create(Arc::clone(decoded.fun()))?,
        };
        return Some(Arc::new(StandardWindowExpr::new(function, keys, order, frame)));
    }
    let filter = window_filter(call, input);
    if let Some(aggregate) = call.as_any().downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr) {
        return Some(Arc::new(PlainAggregateWindowExpr::new(aggregate.clone().into(), keys, order, frame, filter)));
    }
    let aggregate = call.as_any().downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr)?;
    Some(Arc::new(SlidingAggregateWindowExpr::new(aggregate.clone().into(), keys, order, frame, filter)))
}

/// The calls of a window; none for other operators.
pub fn window_calls(window: &Plan) -> &[Call] {
    let bounded = window.downcast_ref().map(BoundedWindowAggExec::window_expr);
    bounded.or_else(|| window.downcast_ref().map(WindowAggExec::window_expr)).unwrap_or_default()
}

/// The codec of either of DataFusion's window operators.
pub struct WindowCodec<T>(std::marker::PhantomData<T>);

impl<T: ExecutionPlan + Clone> NodeCodec for WindowCodec<T> {
    type Node = T;
    type Spec = (Blob, Vec<Flags>);

    fn encode(node: &T, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        let window: Plan = Arc::new(node.clone());
        let all = window_calls(&window).iter().map(call_flags).collect::<Option<_>>();
        Ok((encoder.built_in(&window)?, all.ok_or_else(|| stays("the direction of a function cannot be sent"))?))
    }

    fn decode((window, all): Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let (window, input) = (decoder.built_in(window, &inputs)?, inputs.swap_remove(0));
        let calls = window_calls(&window).iter().zip(&all).map(|(call, flags)| restored(call, flags, &input.schema()));
        let calls =
            calls.collect::<Option<_>>().ok_or_else(|| internal_datafusion_err!("a window cannot be restored"))?;
        Ok(match window.downcast_ref::<BoundedWindowAggExec>() {
            Some(bounded) => {
                Arc::new(BoundedWindowAggExec::try_new(calls, input, bounded.input_order_mode.clone(), true)?)
            }
            None => Arc::new(WindowAggExec::try_new(calls, input, true)?),
        })
    }
}
