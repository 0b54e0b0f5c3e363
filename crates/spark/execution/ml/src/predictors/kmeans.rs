//! `KMeansModel`.

use std::sync::Arc;

use andiron_plan::spec::{DataType, Expr};
use andiron_values::SparkError;
use andiron_values::linalg::{Matrix, Vector, is_vector};
use andiron_values::plugged::SharedKernel;
use arrow::array::{ArrayRef, Int32Array};
use serde::{Deserialize, Serialize};

use super::outputs::{apply, largest};
use crate::attributes::Attribute;
use crate::frame::{Frame, output};
use crate::function::{Function, check_size, each_vector, failure, kernel};
use crate::model::{Answer, Method, Model, Stage};
use crate::params::Params;
use crate::saved::Saved;
use crate::value::Value;

struct KMeans {
    nearest: SharedKernel,
    clusters: usize,
}

pub(crate) fn load(saved: &Saved) -> Result<Model, SparkError> {
    let rows = saved.rows("data")?;
    let (clusters, size) = (rows.len(), rows[0].vector("clusterCenter")?.size);
    let mut centers = vec![None; clusters];
    for row in &rows {
        let (index, center): (usize, _) = (row.get("clusterIdx")?, row.vector("clusterCenter")?);
        row.check(centers.get(index).is_some_and(Option::is_none), "the values of `clusterIdx` are not consecutive")?;
        row.check(center.size == size, "the centers differ in size")?;
        centers[index] = Some(center.to_dense());
    }
    let centers = Vec::from_iter(centers.into_iter().flatten());

    let matrix = Matrix { rows: clusters, columns: size, layout: None, values: centers.concat(), is_transposed: true };
    let vectors = Vec::from_iter(centers.iter().map(|center| Value::from(Vector::dense(center))));
    let nearest =
        Nearest(centers.into_iter().map(|center| (center.iter().map(|value| value * value).sum(), center)).collect());
    let stage = KMeans { nearest: kernel(nearest, Some(Arc::clone(&saved.memory))), clusters };
    let details = format!(
        "k={clusters}, distanceMeasure={}, numFeatures={size}",
        saved.params.text("distanceMeasure", "euclidean")?
    );
    let model = Model::new("KMeansModel", &saved.params, stage, &details).with("numFeatures", size);
    Ok(model.with("clusterCenterMatrix", matrix).with("clusterCenters", vectors))
}

impl Stage for KMeans {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        let is_array = |it: &DataType| matches!(it, DataType::Array { element, .. } if matches!(**element, DataType::Float | DataType::Double));
        let name = params.text("featuresCol", "features")?;
        let features = match frame.column(&name)? {
            input if is_array(&input.field.data_type) => Expr::function("array_to_vector", vec![input.expr]),
            _ => frame.typed(&name, "vector, array<double> or array<float>", is_vector)?.expr,
        };
        let metadata = Attribute::counted(self.clusters).metadata();
        frame.add(vec![output(
            &params.text("predictionCol", "prediction")?,
            self.nearest.clone().call(vec![features]),
            metadata,
        )])
    }

    fn call(&self, method: &Method, _: &Params) -> Result<Option<Answer>, SparkError> {
        if method.name == "predict" { apply(std::slice::from_ref(&self.nearest), method) } else { Ok(None) }
    }
}

/// The centers, each after the square of its norm. A model that Spark has loaded measures Euclidean distances, whatever
/// `distanceMeasure` says.
#[derive(Serialize, Deserialize)]
pub(crate) struct Nearest(Vec<(f64, Vec<f64>)>);

impl Function for Nearest {
    const NAME: &'static str = "KMeansModel";

    fn returns(&self) -> DataType {
        DataType::Integer
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let clusters = each_vector(&arguments[0], |vector| {
            check_size(vector, self.0[0].1.len())?;
            if vector.values.iter().any(|value| value.is_nan()) {
                return Err(failure("A feature is NaN."));
            }
            let distance = |(square, center): &(f64, Vec<f64>)| match vector.indices {
                None => vector.values.iter().zip(center).map(|(value, own)| (value - own).powi(2)).sum(),
                Some(_) => {
                    square + vector.entries().map(|(index, value)| value * (value - 2.0 * center[index])).sum::<f64>()
                }
            };
            Ok(largest(self.0.iter().map(|center| -distance(center)), f64::NEG_INFINITY) as i32)
        });
        Ok(Arc::new(Int32Array::from(clusters?)))
    }
}
