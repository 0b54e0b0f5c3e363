//! The stages that scale vectors: `StandardScalerModel`, `IDFModel`, `MinMaxScalerModel` and `Normalizer`.

use std::sync::Arc;

use andiron_java::number::double;
use andiron_values::SparkError;
use arrow::array::ArrayRef;
use serde::{Deserialize, Serialize};

use crate::attributes;
use crate::frame::{Frame, requirement};
use crate::function::{Function, check_size, map_vectors};
use crate::model::{Model, Stage};
use crate::params::Params;
use crate::saved::Saved;

fn add_scaled(params: &Params, frame: &mut Frame<'_>, function: impl Function, size: usize) -> Result<(), SparkError> {
    let input = frame.vector(&params.required::<String>("inputCol")?)?;
    frame.add_call(&params.output()?, function, input.expr, attributes::sized(Some(size)))
}

/// Subtracts `shifts`, which makes a vector dense, and then multiplies by `factors`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Scale {
    size: usize,
    shifts: Option<Arc<Vec<f64>>>,
    factors: Option<Arc<Vec<f64>>>,
}

pub(crate) fn load_standard(saved: &Saved) -> Result<Model, SparkError> {
    let (row, params) = (saved.row()?, &saved.params);
    let (std, mean) = (row.vector("std")?, row.vector("mean")?);
    row.check(std.size == mean.size, "`std` and `mean` differ in size")?;
    let factors = std.to_dense().into_iter().map(|std| if std == 0.0 { 0.0 } else { 1.0 / std }).collect();
    let stage = Scale { size: std.size, shifts: Some(Arc::new(mean.to_dense())), factors: Some(Arc::new(factors)) };
    let (centers, scales) = (params.or("withMean", false)?, params.or("withStd", true)?);
    let details = format!("numFeatures={}, withMean={centers}, withStd={scales}", std.size);
    Ok(Model::new("StandardScalerModel", params, stage, &details).with("std", std).with("mean", mean))
}

pub(crate) fn load_idf(saved: &Saved) -> Result<Model, SparkError> {
    let row = saved.row()?;
    let (idf, frequencies, documents): (_, Vec<i64>, i64) =
        (row.vector("idf")?, row.get("docFreq")?, row.get("numDocs")?);
    let stage = Scale { size: idf.size, shifts: None, factors: Some(Arc::new(idf.to_dense())) };
    let model = Model::new("IDFModel", &saved.params, stage, &format!("numDocs={documents}, numFeatures={}", idf.size));
    Ok(model.with("idf", idf).with("docFreq", frequencies).with("numDocs", documents))
}

impl Stage for Scale {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        let (centers, scales) = (params.or("withMean", false)?, params.or("withStd", true)?);
        let (shifts, factors) = (self.shifts.clone().filter(|_| centers), self.factors.clone().filter(|_| scales));
        add_scaled(params, frame, Self { shifts, factors, ..*self }, self.size)
    }
}

impl Function for Scale {
    const NAME: &'static str = "Scaler";

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        map_vectors(&arguments[0], |vector, out| {
            // Like Spark, it takes vectors that are too short.
            if vector.size > self.size {
                check_size(vector, self.size)?;
            }
            let factor = |index: usize| self.factors.as_ref().map_or(1.0, |factors| factors[index]);
            if let Some(shifts) = &self.shifts {
                vector.write_dense(&mut out.values);
                out.row()
                    .iter_mut()
                    .enumerate()
                    .for_each(|(index, value)| *value = (*value - shifts[index]) * factor(index));
                out.end_dense();
            } else {
                out.values.extend(vector.entries().map(|(index, value)| value * factor(index)));
                out.end_like(vector);
            }
            Ok(())
        })
    }
}

/// The minimum and the range of each feature in training, and the ends of the new range.
#[derive(Serialize, Deserialize)]
pub(crate) struct MinMax {
    original: Arc<Vec<(f64, f64)>>,
    ends: (f64, f64),
    spark_4: bool,
}

pub(crate) fn load_min_max(saved: &Saved) -> Result<Model, SparkError> {
    let (row, params) = (saved.row()?, &saved.params);
    let (min, max) = (row.vector("originalMin")?, row.vector("originalMax")?);
    row.check(min.size == max.size, "`originalMin` and `originalMax` differ in size")?;
    let original =
        Arc::new(min.to_dense().into_iter().zip(max.to_dense()).map(|(min, max)| (min, max - min)).collect());
    let ends = (params.or("min", 0.0)?, params.or("max", 1.0)?);
    let details = format!("numFeatures={}, min={}, max={}", min.size, double(ends.0), double(ends.1));
    let model = Model::new("MinMaxScalerModel", params, MinMax { original, ends, spark_4: false }, &details);
    Ok(model.with("originalMin", min).with("originalMax", max))
}

impl Stage for MinMax {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        match (params.or("min", 0.0)?, params.or("max", 1.0)?) {
            ends if ends.0 < ends.1 => add_scaled(
                params,
                frame,
                Self { original: Arc::clone(&self.original), ends, spark_4: frame.spark_4 },
                self.original.len(),
            ),
            (min, max) => Err(requirement(format!(
                "The specified min({}) is larger or equal to max({})",
                double(min),
                double(max)
            ))),
        }
    }
}

impl Function for MinMax {
    const NAME: &'static str = "MinMaxScalerModel";

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let ((low, high), mut values) = (self.ends, Vec::new());
        let factors = Vec::from_iter(
            self.original.iter().map(|(_, range)| if *range == 0.0 { 0.0 } else { (high - low) / range }),
        );
        map_vectors(&arguments[0], |vector, out| {
            check_size(vector, factors.len())?;
            values.clear();
            vector.write_dense(&mut values);
            for (index, ((value, factor), (min, _))) in values.iter().zip(&factors).zip(&*self.original).enumerate() {
                let is_constant = *factor == 0.0 && !value.is_nan();
                out.push_unless_zero(
                    index,
                    if is_constant { (low + high) / 2.0 } else { (value - min) * factor + low },
                );
            }
            out.end_compressed(factors.len(), self.spark_4);
            Ok(())
        })
    }
}

pub(crate) fn normalize(params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
    let (input, p) = (frame.vector(&params.required::<String>("inputCol")?)?, params.checked("p", 2.0, |p| *p >= 1.0)?);
    frame.add_call(&params.output()?, Normalize(p), input.expr, attributes::sized(attributes::size(input.field)))
}

/// Divides by the norm with this exponent.
#[derive(Serialize, Deserialize)]
pub(crate) struct Normalize(f64);

impl Function for Normalize {
    const NAME: &'static str = "Normalizer";

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        map_vectors(&arguments[0], |vector, out| {
            let sizes = vector.values.iter().map(|value| value.abs());
            let norm = match self.0 {
                1.0 => sizes.sum(),
                2.0 => sizes.map(|size| size * size).sum::<f64>().sqrt(),
                f64::INFINITY => sizes.fold(0.0, f64::max),
                p => sizes.map(|size| size.powf(p)).sum::<f64>().powf(1.0 / p),
            };
            out.values.extend(vector.values.iter().map(|value| if norm == 0.0 { *value } else { value / norm }));
            out.end_like(vector);
            Ok(())
        })
    }
}
