//! `LogisticRegressionModel`, `LinearSVCModel` and `LinearRegressionModel`.

use std::sync::Arc;

use andiron_plan::spec::DataType;
use andiron_values::SparkError;
use andiron_values::linalg::{Matrix, Vector, vector_type};
use arrow::array::{ArrayRef, Float64Array};
use serde::{Deserialize, Serialize};

use super::outputs::{Classifier, Link, Predictor, Rule};
use crate::function::{Function, check_size, each_vector, failure, kernel, map_vectors};
use crate::model::Model;
use crate::saved::{Row, Saved};
use crate::value::OwnedVector;

/// A linear function of the features for each of several outputs.
#[derive(Serialize, Deserialize)]
pub(crate) struct Weights {
    /// Those of the first feature for all outputs, then those of the second.
    pub values: Vec<f64>,
    pub intercepts: Vec<f64>,
    /// Whether the model was saved sparse. A weight of 0 then ignores even NaN.
    is_sparse: bool,
}

impl Weights {
    /// From a matrix with a row for each output.
    pub fn read(row: &Row, name: &str, intercepts: Vec<f64>) -> Result<Self, SparkError> {
        let matrix: Matrix = row.get(name)?;
        row.check(
            matrix.rows == intercepts.len() && matrix.rows > 0,
            &format!("`{name}` has not one row for each class"),
        )?;
        row.reserve(matrix.rows * matrix.columns)?;
        let mut values = vec![0.0; matrix.rows * matrix.columns];
        matrix.entries().for_each(|(output, feature, value)| values[feature * matrix.rows + output] = value);
        Ok(Self { values, intercepts, is_sparse: matrix.layout.is_some() })
    }

    pub fn features(&self) -> usize {
        self.values.len() / self.intercepts.len()
    }

    #[inline]
    fn term(&self, weight: f64, value: f64) -> f64 {
        if self.is_sparse && weight == 0.0 { 0.0 } else { weight * value }
    }

    #[inline]
    fn output(&self, vector: Vector<'_>, output: usize) -> f64 {
        let terms = vector
            .entries()
            .map(|(feature, value)| self.term(self.values[feature * self.intercepts.len() + output], value));
        terms.fold(0.0, |sum, term| sum + term) + self.intercepts[output]
    }

    /// Appends all outputs.
    #[inline]
    pub fn write(&self, vector: Vector<'_>, out: &mut Vec<f64>) -> Result<(), SparkError> {
        check_size(vector, self.features())?;
        out.extend((0..self.intercepts.len()).map(|output| self.output(vector, output)));
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Linear {
    Value(Weights),
    /// The margins of two classes, from that of the second.
    Binary(Weights),
    Margins(Weights),
}

impl Function for Linear {
    const NAME: &'static str = "LinearModel";

    fn returns(&self) -> DataType {
        if matches!(self, Self::Value(_)) { DataType::Double } else { vector_type() }
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let only = |weights: &Weights, vector: Vector<'_>| {
            check_size(vector, weights.features()).map(|()| weights.output(vector, 0))
        };
        match self {
            Self::Value(weights) => {
                Ok(Arc::new(Float64Array::from(each_vector(&arguments[0], |it| only(weights, it))?)))
            }
            Self::Binary(weights) => map_vectors(&arguments[0], |vector, out| {
                out.values.extend(only(weights, vector).map(|margin| [-margin, margin])?);
                out.end_dense();
                Ok(())
            }),
            Self::Margins(weights) => map_vectors(&arguments[0], |vector, out| {
                weights.write(vector, &mut out.values).map(|()| out.end_dense())
            }),
        }
    }
}

fn model(saved: &Saved, class: &'static str, function: Linear, classifier: Option<Classifier>) -> Model {
    let (Linear::Value(weights) | Linear::Binary(weights) | Linear::Margins(weights)) = &function;
    let (features, classes) = (weights.features(), classifier.map(|it| format!("numClasses={}, ", it.classes)));
    let predictor = Predictor { scores: kernel(function, Some(Arc::clone(&saved.memory))), classifier };
    let details = format!("{}numFeatures={features}", classes.unwrap_or_default());
    predictor.describe(Model::new(class, &saved.params, predictor.clone(), &details), features)
}

/// A model with `coefficients` and an `intercept`.
fn single(saved: &Saved, class: &'static str, classifier: Option<Classifier>) -> Result<Model, SparkError> {
    let row = saved.row()?;
    let (coefficients, intercept): (_, f64) = (row.vector("coefficients")?, row.get("intercept")?);
    let weights = Weights {
        values: coefficients.to_dense(),
        intercepts: vec![intercept],
        is_sparse: coefficients.indices.is_some(),
    };
    let function = if classifier.is_some() { Linear::Binary(weights) } else { Linear::Value(weights) };
    Ok(model(saved, class, function, classifier).with("coefficients", coefficients).with("intercept", intercept))
}

pub(crate) fn load_regression(saved: &Saved) -> Result<Model, SparkError> {
    Ok(single(saved, "LinearRegressionModel", None)?.with("scale", saved.row()?.get::<f64>("scale")?))
}

pub(crate) fn load_svc(saved: &Saved) -> Result<Model, SparkError> {
    single(saved, "LinearSVCModel", Some(Classifier { classes: 2, link: None, rule: Rule::Threshold }))
}

pub(crate) fn load_logistic(saved: &Saved) -> Result<Model, SparkError> {
    const CLASS: &str = "LogisticRegressionModel";
    let row = saved.row()?;
    let (intercepts, matrix, classes): (_, Matrix, usize) =
        (row.vector("interceptVector")?, row.get("coefficientMatrix")?, row.get("numClasses")?);
    let weights = Weights::read(&row, "coefficientMatrix", intercepts.to_dense())?;

    let model = if row.get("isMultinomial")? {
        row.check(matrix.rows == classes, "`numClasses` is not the number of intercepts")?;
        let refused = |what, name| Err(failure(format!("Multinomial models contain a {what}, use {name} instead.")));
        model(
            saved,
            CLASS,
            Linear::Margins(weights),
            Some(Classifier { classes, link: Some(Link::Softmax), rule: Rule::Thresholds }),
        )
        .with_result("coefficients", refused("matrix of coefficients", "coefficientMatrix"))
        .with_result("intercept", refused("vector of intercepts", "interceptVector"))
    } else {
        row.check(matrix.rows == 1 && matrix.is_transposed, "a binomial model has one row of coefficients")?;
        let indices = matrix.layout.as_ref().map(|(_, indices)| indices.clone());
        let (coefficients, intercept) =
            (OwnedVector { size: matrix.columns, indices, values: matrix.values.clone() }, weights.intercepts[0]);
        // Spark gives one class to a model whose labels were all 0.
        let classifier = Classifier { classes, link: Some(Link::Logistic(1.0)), rule: Rule::Threshold };
        model(saved, CLASS, Linear::Binary(weights), Some(classifier))
            .with("coefficients", coefficients)
            .with("intercept", intercept)
    };
    Ok(model.with("coefficientMatrix", matrix).with("interceptVector", intercepts))
}
