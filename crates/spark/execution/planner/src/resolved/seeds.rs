//! The seed of a random function is its last argument, and null draws a new one for each run. Each micro-batch replaces
//! a literal seed with null. Samples must keep theirs, so they have it within another expression.

use andiron_functions::scalar::udf::is_random;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, cast, lit};

/// The seed of a sample of a static table, which has the same rows in each micro-batch.
pub fn of_static_sample(seed: Option<i64>) -> Expr {
    cast(lit(ScalarValue::Int64(seed)), DataType::Int64)
}

/// The seed of a sample of a stream. It is null until [`super::Resolved::with_batch_id`] gives the second operand.
pub fn of_stream_sample(seed: i64) -> Expr {
    lit(seed) ^ lit(ScalarValue::Int64(None))
}

/// Completes the seed, if the expression is the random number of a stream's sample.
pub(super) fn in_batch(mut expr: Expr, batch_id: i64) -> Transformed<Expr> {
    let Some(Expr::BinaryExpr(seed)) = seed_of(&mut expr) else { return Transformed::no(expr) };
    // The number of the partition is added to the low bits.
    *seed.right = lit(batch_id << 32);
    Transformed::yes(expr)
}

/// The place for a seed, if the expression is a random function without one.
pub(super) fn missing(expr: &mut Expr, only_static_samples: bool) -> Option<&mut Option<i64>> {
    let literal = match seed_of(expr)? {
        Expr::Cast(of_sample) => &mut *of_sample.expr,
        _ if only_static_samples => return None,
        other => other,
    };
    match literal {
        Expr::Literal(ScalarValue::Int64(seed @ None), _) => Some(seed),
        _ => None,
    }
}

/// Whether the expression is a random function without a seed.
pub(crate) fn is_missing(expr: &Expr) -> bool {
    let is_random_call = matches!(expr, Expr::ScalarFunction(call) if is_random(call.name()));
    is_random_call && missing(&mut expr.clone(), false).is_some()
}

fn seed_of(expr: &mut Expr) -> Option<&mut Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    if is_random(call.name()) { call.args.last_mut() } else { None }
}
