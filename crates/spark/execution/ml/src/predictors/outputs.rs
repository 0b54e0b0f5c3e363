//! The columns of classifiers and regressors, from the function that gives a model's scores.

use std::sync::Arc;

use andiron_plan::spec::{DataType, Expr};
use andiron_values::SparkError;
use andiron_values::linalg::VectorBuilder;
use andiron_values::plugged::SharedKernel;
use arrow::array::{ArrayRef, Float64Array};
use serde::{Deserialize, Serialize};

use crate::attributes::{self, Attribute};
use crate::frame::{Frame, output, requirement};
use crate::function::{Function, each_vector, failure, kernel, map_vectors};
use crate::model::{Answer, Method, Model, Stage};
use crate::params::Params;
use crate::value::{OwnedVector, Value};

#[derive(Clone)]
pub(crate) struct Predictor {
    /// Gives the prediction of a regressor, and the raw prediction of a classifier.
    pub scores: SharedKernel,
    pub classifier: Option<Classifier>,
}

#[derive(Clone, Copy)]
pub(crate) struct Classifier {
    pub classes: usize,
    /// `None` if it has no probabilities.
    pub link: Option<Link>,
    pub rule: Rule,
}

/// Which parameters take part in the choice of a class.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rule {
    /// `threshold`, between two classes.
    Threshold,
    Thresholds,
    /// `thresholds`, unless only the class is asked for. Spark then takes that of the leaf.
    OneTree,
}

/// Turns raw predictions into probabilities.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Link {
    /// Of two classes, with a factor for the margin.
    Logistic(f64),
    Softmax,
    Shares,
}

/// Chooses a class by its raw predictions.
#[derive(Serialize, Deserialize)]
pub(crate) enum Decide {
    Largest,
    /// The second of two, if its margin is above this.
    Above(f64),
    /// That with the largest probability in proportion to its threshold.
    Weighted(Link, Vec<f64>),
}

impl Predictor {
    /// A model with the properties that all predictors have.
    pub fn describe(&self, model: Model, features: usize) -> Model {
        let model = model.with("numFeatures", features);
        self.classifier.into_iter().fold(model, |model, it| model.with("numClasses", it.classes))
    }
}

impl Classifier {
    fn decision(self, params: &Params, is_alone: bool) -> Result<Decide, SparkError> {
        let thresholds = params.optional::<Vec<f64>>("thresholds")?;
        let Some(link) = self.link else { return Ok(Decide::Above(params.or("threshold", 0.0)?)) };
        if let Some(all) = &thresholds {
            if !all.iter().all(|it| *it >= 0.0) || all.iter().filter(|it| **it == 0.0).count() > 1 {
                return Err(params.invalid("thresholds"));
            } else if all.len() != self.classes {
                return Err(requirement(format!(
                    "numClasses={}, but thresholds has length {}",
                    self.classes,
                    all.len()
                )));
            }
        }
        if self.rule != Rule::Threshold {
            let thresholds = thresholds.filter(|_| !(is_alone && self.rule == Rule::OneTree));
            return Ok(thresholds.map_or(Decide::Largest, |all| Decide::Weighted(link, all)));
        }

        let single = params.checked("threshold", 0.5, |it| (0.0..=1.0).contains(it))?;
        let threshold = if let Some(&[low, high]) = thresholds.as_deref() { 1.0 / (1.0 + low / high) } else { single };
        if params.is_set("threshold") && (single - threshold).abs() >= 1e-5 {
            return Err(requirement(
                "Logistic Regression found inconsistent values for threshold and thresholds.".to_owned(),
            ));
        }
        Ok(Decide::Above((threshold / (1.0 - threshold)).ln()))
    }
}

/// Applies functions, one after the other, to the vector that is the argument of a method.
pub(crate) fn apply(functions: &[SharedKernel], method: &Method) -> Result<Option<Answer>, SparkError> {
    let (vector, mut column) = (method.argument::<OwnedVector>()?, VectorBuilder::new(1));
    column.values.clone_from(&vector.values);
    column.end_like(vector.view());
    let result = functions.iter().try_fold(column.finish()?, |column, function| function.0.run(&[column]))?;
    Ok(Some(Answer::Value(Value::read(&result, 0)?)))
}

impl Stage for Predictor {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        let features = frame.vector(&params.text("featuresCol", "features")?)?;
        let (mut scores, prediction) =
            (self.scores.clone().call(vec![features.expr]), params.column("predictionCol", "prediction")?);
        let Some(classifier @ Classifier { classes, link, .. }) = self.classifier else {
            return frame
                .add(Vec::from_iter(prediction.map(|name| output(&name, scores, Attribute::default().metadata()))));
        };

        let (raw, probability) =
            (params.column("rawPredictionCol", "rawPrediction")?, params.column("probabilityCol", "probability")?);
        let (decision, mut columns) =
            (classifier.decision(params, raw.is_none() && probability.is_none())?, Vec::new());
        if let Some(name) = raw {
            frame.add(vec![output(&name, scores, attributes::sized(Some(classes)))])?;
            scores = Expr::attribute([name]);
        }

        if let Some((name, link)) = probability.zip(link) {
            columns.push(output(&name, frame.call(link, vec![scores.clone()]), attributes::sized(Some(classes))));
        }
        columns.extend(
            prediction
                .map(|name| output(&name, frame.call(decision, vec![scores]), Attribute::counted(classes).metadata())),
        );
        frame.add(columns)
    }

    fn call(&self, method: &Method, params: &Params) -> Result<Option<Answer>, SparkError> {
        let scores = self.scores.clone();
        match (method.name.as_str(), self.classifier) {
            ("predict", None) | ("predictRaw", Some(_)) => apply(&[scores], method),
            ("predict", Some(classifier)) => apply(&[scores, kernel(classifier.decision(params, true)?, None)], method),
            ("predictProbability", Some(Classifier { link: Some(link), .. })) => {
                apply(&[scores, kernel(link, None)], method)
            }
            _ => Ok(None),
        }
    }
}

impl Link {
    fn apply(self, values: &mut [f64]) -> Result<(), SparkError> {
        match self {
            Self::Logistic(factor) => {
                let first = 1.0 / (1.0 + (-factor * values[0]).exp());
                values.copy_from_slice(&[first, 1.0 - first]);
            }
            Self::Softmax if let Some(certain) = values.iter().position(|value| *value == f64::INFINITY) => {
                values
                    .iter_mut()
                    .enumerate()
                    .for_each(|(class, value)| *value = if class == certain { 1.0 } else { *value * 0.0 });
            }
            Self::Softmax => {
                let max = values.iter().copied().fold(f64::MIN, f64::max);
                values.iter_mut().for_each(|value| *value = (*value - max).exp());
                let factor = 1.0 / values.iter().sum::<f64>();
                values.iter_mut().for_each(|value| *value *= factor);
            }
            Self::Shares => match values.iter().sum::<f64>() {
                sum if sum > 0.0 => values.iter_mut().for_each(|value| *value /= sum),
                _ => return Err(failure("Can't normalize the 0-vector.")),
            },
        }
        Ok(())
    }
}

impl Function for Link {
    const NAME: &'static str = "Probability";

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        map_vectors(&arguments[0], |raw, out| {
            raw.write_dense(&mut out.values);
            self.apply(out.row())?;
            out.end_dense();
            Ok(())
        })
    }
}

/// The position of the first largest value above `floor`, or 0.
pub(crate) fn largest(values: impl Iterator<Item = f64>, floor: f64) -> usize {
    values.enumerate().fold((0, floor), |best, next| if next.1 > best.1 { next } else { best }).0
}

impl Function for Decide {
    const NAME: &'static str = "Prediction";

    fn returns(&self) -> DataType {
        DataType::Double
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let mut shares = Vec::new();
        let classes = each_vector(&arguments[0], |raw| {
            let class = match self {
                Self::Largest => largest(raw.values.iter().copied(), raw.values[0]),
                Self::Above(limit) => usize::from(raw.values[1] > *limit),
                Self::Weighted(link, thresholds) => {
                    raw.values.clone_into(&mut shares);
                    link.apply(&mut shares)?;
                    largest(
                        shares.iter().zip(thresholds).map(|(share, threshold)| share / threshold),
                        f64::NEG_INFINITY,
                    )
                }
            };
            Ok(class as f64)
        });
        Ok(Arc::new(Float64Array::from(classes?)))
    }
}
