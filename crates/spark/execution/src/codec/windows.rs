//! Windows on workers. DataFusion's protobuf form drops FILTER, IGNORE NULLS and the reversal of a function, and only
//! `Debug` shows these fields. A function whose text is not as expected stays in the driver.

use std::sync::Arc;

use arrow::datatypes::Schema;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, ReversedUDWF, Window};
use datafusion::physical_expr::expressions::col;
use datafusion::physical_expr::window::{
    PlainAggregateWindowExpr, SlidingAggregateWindowExpr, StandardWindowExpr, WindowExpr,
};
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec, WindowUDFExpr, create_udwf_window_expr};
use serde::{Deserialize, Serialize};

use super::{Blob, Decoder, Encoder, NodeCodec, Plan, stays};
use crate::plans::column;

type Call = Arc<dyn WindowExpr>;

fn filter_column(call: &str) -> String {
    format!("filter of {call}")
}

/// Makes the FILTER of each window function a column of its input, which a worker finds by its name.
pub fn with_window_filters_as_columns(plan: LogicalPlan) -> Result<LogicalPlan> {
    let columns = |plan: &LogicalPlan| Vec::from_iter(plan.schema().columns().into_iter().map(Expr::Column));
    plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
        let (mut calls, mut filters) = (window.window_expr.clone(), Vec::new());
        for (call, field) in calls.iter_mut().zip(&window.schema.fields()[window.input.schema().fields().len()..]) {
            if let Expr::WindowFunction(mut function) = call.clone().unalias()
                && let Some(filter) = function.params.filter.as_deref_mut()
            {
                let name = filter_column(field.name());
                filters.push(std::mem::replace(filter, column(&name)).alias(name));
                *call = Expr::WindowFunction(function).alias(field.name());
            }
        }
        if filters.is_empty() {
            return Ok(Transformed::no(node));
        }
        let input = Projection::try_new([columns(&window.input), filters].concat(), Arc::clone(&window.input))?;
        let window = LogicalPlan::Window(Window::try_new(calls, Arc::new(LogicalPlan::Projection(input)))?);
        Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns(&node), Arc::new(window))?)))
    })
    .data()
}

#[derive(Default, Serialize, Deserialize)]
pub struct Flags {
    is_reversed: bool,
    ignore_nulls: bool,
}

fn window_function(call: &Call) -> Option<&WindowUDFExpr> {
    call.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr().as_any().downcast_ref()
}

/// None if a worker could not restore the call.
fn flags(call: &Call, input: &Schema) -> Option<Flags> {
    if let Some(function) = window_function(call) {
        let text = format!("{function:?}");
        let (is_reversed, ignore_nulls) =
            text.strip_suffix(" }")?.rsplit_once("is_reversed: ")?.1.split_once(", ignore_nulls: ")?;
        return Some(Flags { is_reversed: is_reversed.parse().ok()?, ignore_nulls: ignore_nulls.parse().ok()? });
    }
    let plain = call.as_any().downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr);
    let aggregate =
        plain.or_else(|| call.as_any().downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr))?;
    let has_direction = aggregate.is_reversed() && !["first_value", "last_value"].contains(&aggregate.fun().name());
    let filter = col(&filter_column(call.name()), input).ok();
    (!has_direction && format!("{call:?}").ends_with(&format!("filter: {filter:?} }}"))).then(Flags::default)
}

fn restored(call: &Call, flags: &Flags, input: &Schema) -> Option<Call> {
    let (keys, order, frame) = (call.partition_by(), call.order_by(), Arc::clone(call.get_window_frame()));
    if let Some(decoded) = window_function(call) {
        let create =
            |it| create_udwf_window_expr(&it, decoded.args(), input, call.name().to_owned(), flags.ignore_nulls).ok();
        let function = match decoded.fun().reverse_expr() {
            ReversedUDWF::Reversed(original) if flags.is_reversed => create(original)?.reverse_expr()?,
            _ => create(Arc::clone(decoded.fun()))?,
        };
        return Some(Arc::new(StandardWindowExpr::new(function, keys, order, frame)));
    }
    let filter = col(&filter_column(call.name()), input).ok();
    if let Some(aggregate) = call.as_any().downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr) {
        return Some(Arc::new(PlainAggregateWindowExpr::new(aggregate.clone().into(), keys, order, frame, filter)));
    }
    let aggregate = call.as_any().downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr)?;
    Some(Arc::new(SlidingAggregateWindowExpr::new(aggregate.clone().into(), keys, order, frame, filter)))
}

fn calls(window: &Plan) -> &[Call] {
    let bounded = window.downcast_ref().map(BoundedWindowAggExec::window_expr);
    bounded.or_else(|| window.downcast_ref().map(WindowAggExec::window_expr)).unwrap_or_default()
}

/// The codec of either of DataFusion's window operators.
pub(crate) struct WindowCodec<T>(std::marker::PhantomData<T>);

impl<T: datafusion::physical_plan::ExecutionPlan + Clone> NodeCodec for WindowCodec<T> {
    type Node = T;
    type Spec = (Blob, Vec<Flags>);

    fn encode(node: &T, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        let (window, input): (Plan, _) = (Arc::new(node.clone()), node.children()[0].schema());
        let all = calls(&window).iter().map(|call| flags(call, &input)).collect::<Option<_>>();
        Ok((
            encoder.built_in(&window)?,
            all.ok_or_else(|| stays("the filter or the direction of a function cannot be sent"))?,
        ))
    }

    fn decode((window, all): Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let (window, input) = (decoder.built_in(window, &inputs)?, inputs.swap_remove(0));
        let calls = calls(&window).iter().zip(&all).map(|(call, flags)| restored(call, flags, &input.schema()));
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
