//! The internal functions of the pandas API on Spark that are a function of SQL under another name.

use crate::{
    PlanError,
    spec::{Expr, Literal},
};

/// The call of SQL's function, if `name` is such a function.
pub(super) fn equivalent(name: &str, arguments: &[Expr]) -> Result<Option<Expr>, PlanError> {
    let statistic = match name {
        "distributed_id" => return Ok(Some(Expr::function("monotonically_increasing_id", arguments.to_vec()))),
        "pandas_stddev" => "stddev",
        "pandas_var" => "var",
        "pandas_covar" => "covar",
        _ => return Ok(None),
    };
    // The last argument is `ddof`, which is subtracted from the number of rows.
    let (kind, values) = match arguments.split_last() {
        Some((Expr::Literal(Literal::Integer(0)), values)) => ("pop", values),
        Some((Expr::Literal(Literal::Integer(1)), values)) => ("samp", values),
        _ => return Err(PlanError::unsupported(format!("{name} with a ddof other than 0 and 1"))),
    };
    Ok(Some(Expr::function(format!("{statistic}_{kind}"), values.to_vec())))
}
