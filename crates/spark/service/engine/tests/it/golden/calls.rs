//! Checks that every call in the plans of the corpus can be rebuilt from its encoded form.

use std::cell::RefCell;
use std::collections::HashSet;

use andiron_functions::scalar::compiled::{Compiled, has_conditional};
use andiron_operators::codec::CallCodec;
use andiron_planner::optimizer::lowered;
use andiron_python::UserCode;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{AggregateUDF, Expr, LogicalPlan, ScalarUDF, WindowFunctionDefinition};
use datafusion_proto::logical_plan::LogicalExtensionCodec as _;

use andiron_engine::Session;

thread_local! {
    /// Most cases share their functions with others.
    static CHECKED: RefCell<HashSet<ScalarUDF>> = RefCell::default();
}

pub(super) fn check_round_trips(session: &Session, plan: &LogicalPlan) {
    let codec = CallCodec::new(session.runner().context().task_ctx(), UserCode::default());
    let mut is_lazy = false;
    for_each_expr(plan, |expr| {
        is_lazy |= has_conditional(expr);
        check_calls(&codec, expr);
    });

    // Conditionals are compiled after the optimizer, which takes too long to run twice for every case.
    if is_lazy && let Ok(plan) = session.runner().context().state().optimize(plan).and_then(lowered) {
        for_each_expr(&plan, |expr| check_calls(&codec, expr));
    }
}

fn for_each_expr(plan: &LogicalPlan, mut visit: impl FnMut(&Expr)) {
    plan.apply_into_subqueries(|node| {
        node.apply_exprs(|expr| {
            visit(expr);
            Ok(TreeNodeRecursion::Continue)
        })
    })
    .unwrap();
}

fn check_calls(codec: &CallCodec, expr: &Expr) {
    expr.apply(|part| {
        match part {
            Expr::ScalarFunction(call) => check_scalar(codec, &call.func),
            Expr::AggregateFunction(call) => check_aggregate(codec, &call.func),
            Expr::WindowFunction(call) => {
                if let WindowFunctionDefinition::AggregateUDF(function) = &call.fun {
                    check_aggregate(codec, function);
                }
            }
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    })
    .unwrap();
}

fn check_scalar(codec: &CallCodec, function: &ScalarUDF) {
    if !CHECKED.with_borrow_mut(|checked| checked.insert(function.clone())) {
        return;
    }
    let encoded = |function: &ScalarUDF| {
        let mut bytes = Vec::new();
        codec.try_encode_udf(function, &mut bytes).unwrap();
        bytes
    };

    let bytes = encoded(function);
    let rebuilt = codec.try_decode_udf(function.name(), &bytes).unwrap();
    assert_eq!(rebuilt.signature(), function.signature());
    if Compiled::of(function).is_some_and(|compiled| !compiled.effects().is_deterministic()) {
        // Such a call equals only itself.
        assert_eq!(encoded(&rebuilt), bytes);
    } else {
        assert_eq!(*rebuilt, *function);
    }
}

fn check_aggregate(codec: &CallCodec, function: &AggregateUDF) {
    let mut bytes = Vec::new();
    codec.try_encode_udaf(function, &mut bytes).unwrap();
    assert_eq!(*codec.try_decode_udaf(function.name(), &bytes).unwrap(), *function);
}
