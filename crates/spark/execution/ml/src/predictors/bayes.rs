//! `NaiveBayesModel`.

use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::linalg::{Matrix, Vector};
use arrow::array::ArrayRef;
use serde::{Deserialize, Serialize};

use super::linear::Weights;
use super::outputs::{Classifier, Link, Predictor, Rule};
use crate::function::{Function, check_size, failure, kernel, map_vectors};
use crate::model::Model;
use crate::saved::Saved;

/// Gives the logarithm of each class's likelihood.
#[derive(Serialize, Deserialize)]
pub(crate) enum Bayes {
    Multinomial(Weights),
    Complement(Weights),
    Bernoulli(Weights),
    /// The means, whose intercepts are the priors, and the variances, whose intercepts are the sums of their logarithms.
    Gaussian(Weights, Weights),
}

/// Adds a function of each weight to the intercept of its class.
fn add_to_intercepts(weights: &mut Weights, term: fn(f64) -> f64) {
    let classes = weights.intercepts.len();
    weights.values.iter().enumerate().for_each(|(at, weight)| weights.intercepts[at % classes] += term(*weight));
}

pub(crate) fn load(saved: &Saved) -> Result<Model, SparkError> {
    let (row, kind) = (saved.row()?, saved.params.text("modelType", "multinomial")?);
    let pi = row.vector("pi")?;
    let mut theta = Weights::read(&row, "theta", pi.to_dense())?;
    let (classes, features) = (pi.size, theta.features());
    let function = match kind.as_str() {
        "multinomial" => Bayes::Multinomial(theta),
        "complement" => {
            theta.intercepts.fill(0.0);
            Bayes::Complement(theta)
        }
        "bernoulli" => {
            let absent = |weight: f64| (-weight.exp()).ln_1p();
            add_to_intercepts(&mut theta, absent);
            theta.values.iter_mut().for_each(|weight| *weight -= absent(*weight));
            Bayes::Bernoulli(theta)
        }
        "gaussian" => {
            let mut sigma = Weights::read(&row, "sigma", vec![0.0; classes])?;
            row.check(sigma.features() == features, "`theta` and `sigma` differ in size")?;
            add_to_intercepts(&mut sigma, f64::ln);
            Bayes::Gaussian(theta, sigma)
        }
        _ => return Err(saved.metadata.damaged("`modelType` is invalid")),
    };

    let classifier = Some(Classifier { classes, link: Some(Link::Softmax), rule: Rule::Thresholds });
    let predictor = Predictor { scores: kernel(function, Some(Arc::clone(&saved.memory))), classifier };
    let details = format!("modelType={kind}, numClasses={classes}, numFeatures={features}");
    let model = predictor.describe(Model::new("NaiveBayesModel", &saved.params, predictor.clone(), &details), features);
    Ok(model.with("pi", pi).with("theta", row.get::<Matrix>("theta")?).with("sigma", row.get::<Matrix>("sigma")?))
}

fn require(vector: Vector<'_>, what: &str, test: fn(f64) -> bool) -> Result<(), SparkError> {
    let wrong = || failure(format!("Naive Bayes requires {what} feature values but found {vector}."));
    if vector.values.iter().all(|value| test(*value)) { Ok(()) } else { Err(wrong()) }
}

impl Function for Bayes {
    const NAME: &'static str = "NaiveBayesModel";

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let mut dense = Vec::new();
        map_vectors(&arguments[0], |vector, out| {
            match self {
                Self::Multinomial(weights) | Self::Complement(weights) => {
                    require(vector, "nonnegative", |value| value >= 0.0)?;
                    weights.write(vector, &mut out.values)?;
                }
                Self::Bernoulli(weights) => {
                    require(vector, "0 or 1", |value| value == 0.0 || value == 1.0)?;
                    weights.write(vector, &mut out.values)?;
                }
                Self::Gaussian(means, variances) => {
                    check_size(vector, means.features())?;
                    dense.clear();
                    vector.write_dense(&mut dense);
                    let classes = means.intercepts.len();
                    out.values.extend((0..classes).map(|class| {
                        let terms = dense.iter().zip((class..).step_by(classes));
                        let sum: f64 =
                            terms.map(|(value, at)| (value - means.values[at]).powi(2) / variances.values[at]).sum();
                        means.intercepts[class] - (sum + variances.intercepts[class]) / 2.0
                    }));
                }
            }
            if let Self::Complement(_) = self {
                let max = out.row().iter().copied().fold(f64::NEG_INFINITY, f64::max);
                let total = out.row().iter().map(|value| (value - max).exp()).sum::<f64>().ln() + max;
                out.row().iter_mut().for_each(|value| *value -= total);
            }
            out.end_dense();
            Ok(())
        })
    }
}
