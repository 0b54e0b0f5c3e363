//! The statistical aggregates of doubles: the state of each, and the formula of its result.

use std::sync::Arc;

use datafusion_expr::AggregateUDF;

use super::Aggregator as _;
use super::numeric::{CoMoments, DecayedSum, Fold, Moments, Reduction, Statistic};

/// A quotient, or null for a division by zero.
fn ratio(a: f64, b: f64) -> Option<f64> {
    (b != 0.0).then(|| a / b)
}

/// Takes a value for a rounding error of zero where pandas does.
fn denoised(value: f64) -> f64 {
    if value.abs() < 1e-14 { 0.0 } else { value }
}

/// The adjusted Fisher-Pearson coefficient G1.
fn sample_skewness([n, _, m2, m3, _]: [f64; 5]) -> Option<f64> {
    let (m2, m3) = (denoised(m2), denoised(m3));
    (n >= 3.0).then(|| ratio((n - 1.0).sqrt() * (n / (n - 2.0)) * m3, (m2 * m2 * m2).sqrt()).unwrap_or(0.0))
}

/// The adjusted excess kurtosis G2.
fn sample_kurtosis([n, _, m2, _, m4]: [f64; 5]) -> Option<f64> {
    let scaled = ratio(denoised(n * (n + 1.0) * (n - 1.0) * m4), denoised((n - 2.0) * (n - 3.0) * m2 * m2));
    let of_normal = (n - 1.0) / (n - 2.0) * ((n - 1.0) / (n - 3.0)) * 3.0;
    (n >= 4.0).then(|| scaled.map_or(0.0, |scaled| scaled - of_normal))
}

fn of<const N: usize>(name: &str, fold: impl Fold<N>, finish: fn([f64; N]) -> Option<f64>) -> Arc<AggregateUDF> {
    Statistic { name: name.into(), fold, finish }.function()
}

/// Looks up a statistic by name. Plans use the name as its id.
pub fn statistic(name: &str) -> Option<Arc<AggregateUDF>> {
    Some(match name {
        "sum" | "try_sum" => of(name, Reduction::Sum, |[_, sum]| Some(sum)),
        "avg" | "try_avg" | "regr_avgx" | "regr_avgy" => of(name, Reduction::Sum, |[n, sum]| ratio(sum, n)),
        "product" => of(name, Reduction::Product, |[_, product]| Some(product)),
        "min_double" => of(name, Reduction::Min, |[_, min]| Some(min)),
        "max_double" => of(name, Reduction::Max, |[_, max]| Some(max)),

        "var_pop" => of(name, Moments, |[n, _, m2, ..]| ratio(m2, n)),
        "var_samp" => of(name, Moments, |[n, _, m2, ..]| ratio(m2, n - 1.0)),
        "stddev_pop" => of(name, Moments, |[n, _, m2, ..]| Some((m2 / n).sqrt())),
        "stddev" => of(name, Moments, |[n, _, m2, ..]| ratio(m2, n - 1.0).map(f64::sqrt)),
        "skewness" => of(name, Moments, |[n, _, m2, m3, _]| ratio(n.sqrt() * m3, (m2 * m2 * m2).sqrt())),
        "kurtosis" => of(name, Moments, |[n, _, m2, _, m4]| Some(ratio(n * m4, m2 * m2)? - 3.0)),
        "regr_sxx" | "regr_syy" => of(name, Moments, |[_, _, m2, ..]| Some(m2)),
        "regr_divisor" => of(name, Moments, |[_, _, m2, ..]| (m2 != 0.0).then_some(m2)),

        "covar_pop" => of(name, CoMoments, |[n, _, _, xy, ..]| ratio(xy, n)),
        "covar_samp" => of(name, CoMoments, |[n, _, _, xy, ..]| ratio(xy, n - 1.0)),
        "corr" => of(name, CoMoments, |[n, .., xy, xx, yy]| {
            (n > 1.0 && xx != 0.0 && yy != 0.0).then(|| xy / (xx * yy).sqrt())
        }),
        "regr_sxy" => of(name, CoMoments, |[_, _, _, xy, ..]| Some(xy)),
        "regr_mean_x" => of(name, CoMoments, |[_, x, ..]| Some(x)),
        "regr_mean_y" => of(name, CoMoments, |[_, _, y, ..]| Some(y)),
        // The first argument is y.
        "regr_r2" => of(name, CoMoments, |[.., xy, yy, xx]| {
            (xx != 0.0).then(|| ratio(xy, (xx * yy).sqrt()).map_or(1.0, |r| r * r))
        }),

        "pandas skewness" => of(name, Moments, sample_skewness),
        "pandas kurtosis" => of(name, Moments, sample_kurtosis),
        "pandas decayed_sum" => of(name, DecayedSum, |[_, sum, _]| Some(sum)),
        _ => return None,
    })
}
