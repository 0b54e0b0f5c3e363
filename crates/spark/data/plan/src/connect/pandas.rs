//! Spark's internal functions for the pandas API and for plots, as expressions of other functions.
//!
//! The functions that exist only for these expressions have a space in their name, so that they hide no user's function.

use crate::spec::{CastMode, DataType, Expr, Literal};

/// Applies a call's window, if it has one, to an aggregate function.
pub(super) type Over<'a> = &'a dyn Fn(Expr) -> Expr;

fn call<const N: usize>(name: &str, arguments: [&Expr; N]) -> Expr {
    Expr::function(name, arguments.into_iter().cloned().collect())
}

fn cast(value: &Expr, data_type: DataType) -> Expr {
    Expr::Cast { expr: Box::new(value.clone()), data_type, mode: CastMode::Session }
}

const ZERO: &Expr = &Expr::Literal(Literal::Integer(0));
const ONE: &Expr = &Expr::Literal(Literal::Integer(1));
const TRUE: &Expr = &Expr::Literal(Literal::Boolean(true));

/// The expression for a call, if it is one of an internal function.
pub(super) fn equivalent(name: &str, arguments: &[Expr], over: Over<'_>) -> Option<Expr> {
    use Expr::Literal as Constant;
    use Literal::Boolean;

    // `ddof` is subtracted from the number of rows.
    let per_degree = |sum: &str, x: &Expr, y: &Expr, ddof: &Expr| {
        call("try_divide", [&over(call(sum, [x, y])), &call("-", [&over(call("regr_count", [x, y])), ddof])])
    };
    Some(match (name, arguments) {
        ("distributed_id", []) => call("monotonically_increasing_id", []),
        ("timestamp_ntz_to_long", [time]) => call("unix_seconds", [time]),
        ("array_binary_search", [array, value]) => call("pandas binary_search", [array, value]),

        ("pandas_var", [x, ddof @ Constant(_)]) => per_degree("regr_sxx", x, x, ddof),
        ("pandas_stddev", [x, ddof @ Constant(_)]) => call("sqrt", [&per_degree("regr_sxx", x, x, ddof)]),
        ("pandas_covar", [x, y, ddof @ Constant(_)]) => per_degree("regr_sxy", x, y, ddof),
        ("pandas_skew", [x]) => over(call("pandas skewness", [x])),
        ("pandas_kurt", [x]) => over(call("pandas kurtosis", [x])),
        ("pandas_product", [x, Constant(Boolean(skips_nulls))]) => product(x, *skips_nulls, over),
        ("pandas_mode", [x, Constant(Boolean(skips_nulls))]) => {
            call("pandas modes", [&collected(x, *skips_nulls, over)])
        }
        ("collect_top_k", [x, count @ Constant(_), is_smallest @ Constant(Boolean(_))]) => {
            call("slice", [&call("sort_array", [&collected(x, true, over), is_smallest]), ONE, count])
        }

        ("last_non_null", [x]) => over(call("last", [x, TRUE])),
        ("null_index", [x]) => null_index(x, over),
        ("ewm", [x, alpha @ Constant(_), Constant(Boolean(skips_nulls))]) => {
            weighted_mean(x, alpha, *skips_nulls, over)
        }
        _ => return None,
    })
}

fn product(x: &Expr, skips_nulls: bool, over: Over<'_>) -> Expr {
    let product = over(call("pandas product", [x]));
    if skips_nulls {
        return product;
    }
    let nulls = over(call("count_if", [&call("isnull", [x])]));
    Expr::Case { operand: Some(Box::new(nulls)), branches: vec![(ZERO.clone(), product)], otherwise: None }
}

fn collected(x: &Expr, skips_nulls: bool, over: Over<'_>) -> Expr {
    if skips_nulls {
        return over(call("collect_list", [x]));
    }
    call("flatten", [&over(call("collect_list", [&call("array", [x])]))])
}

/// The number of consecutive nulls that end with the current row.
fn null_index(x: &Expr, over: Over<'_>) -> Expr {
    let is_null = call("if", [&call("isnull", [x]), ONE, ZERO]);
    call("coalesce", [&cast(&over(call("pandas decayed_sum", [&is_null, &is_null])), DataType::Integer), ZERO])
}

/// The mean in which each row has `1 - alpha` times the weight of the next. A null repeats the previous mean.
fn weighted_mean(x: &Expr, alpha: &Expr, skips_nulls: bool, over: Over<'_>) -> Expr {
    let x = cast(x, DataType::Double);
    let unless_null = |value: &Expr, otherwise: &Expr| call("if", [&call("isnull", [&x]), otherwise, value]);
    let decay = call("-", [ONE, alpha]);
    let decay = if skips_nulls { unless_null(&decay, ONE) } else { decay };
    let sum = |term: &Expr| over(call("pandas decayed_sum", [&unless_null(term, ZERO), &decay]));

    let mean = unless_null(&call("try_divide", [&sum(&x), &sum(ONE)]), &Expr::Literal(Literal::Null(DataType::Double)));
    over(call("last", [&mean, TRUE]))
}
