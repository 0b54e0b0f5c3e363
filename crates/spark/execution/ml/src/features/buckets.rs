//! `Bucketizer`.

use std::sync::Arc;

use andiron_java::number::double;
use andiron_plan::spec::DataType;
use andiron_values::SparkError;
use arrow::array::ArrayRef;
use arrow::datatypes::Float64Type;
use serde::{Deserialize, Serialize};

use crate::attributes::{Attribute, Kind};
use crate::frame::{Frame, output};
use crate::function::{Function, doubles, failure};
use crate::params::{Invalid, Params};

pub(crate) fn bucketize(params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
    let (pairs, invalid) = (params.column_pairs()?, params.handle_invalid(&[Invalid::Skip, Invalid::Keep])?);
    let (name, all): (_, Vec<Vec<f64>>) = match params.is_set("inputCol") {
        true => ("splits", vec![params.required("splits")?]),
        false => ("splitsArray", params.required("splitsArray")?),
    };
    if all.len() != pairs.len() || !all.iter().all(|splits| splits.len() >= 3 && splits.is_sorted_by(|a, b| a < b)) {
        return Err(params.invalid(name));
    }

    let inputs = pairs.iter().map(|(input, _)| frame.number(input)).collect::<Result<Vec<_>, _>>()?;
    if invalid == Invalid::Skip {
        frame.drop_missing(&Vec::from_iter(&inputs));
    }
    let columns = pairs.iter().zip(inputs).zip(all).map(|(((_, name), input), splits)| {
        let buckets = Vec::from_iter(splits.windows(2).map(|ends| format!("{}, {}", double(ends[0]), double(ends[1]))));
        let call = frame.call(Bucket { splits, keeps: invalid == Invalid::Keep }, vec![input.cast(DataType::Double)]);
        output(name, call, Attribute::new(Kind::Nominal).with("ord", true).with("vals", buckets).metadata())
    });
    frame.add(columns.collect())
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Bucket {
    splits: Vec<f64>,
    keeps: bool,
}

impl Bucket {
    fn of(&self, value: f64) -> Result<usize, SparkError> {
        let last = self.splits.len() - 1;
        // As in Java's search, -0.0 is below 0.0.
        match self.splits.partition_point(|split| split.total_cmp(&value).is_le()) {
            _ if value.is_nan() && self.keeps => Ok(last),
            _ if value.is_nan() => Err(failure(
                "Bucketizer encountered NaN value. To handle or skip NaNs, try setting Bucketizer.handleInvalid.",
            )),
            _ if value == self.splits[last] => Ok(last - 1),
            below if (1..=last).contains(&below) => Ok(below - 1),
            _ => {
                let [value, low, high] = [value, self.splits[0], self.splits[last]].map(double);
                Err(failure(format!("Feature value {value} out of Bucketizer bounds [{low}, {high}].")))
            }
        }
    }
}

impl Function for Bucket {
    const NAME: &'static str = "Bucketizer";
    const PASSES_NULL: bool = true;

    fn returns(&self) -> DataType {
        DataType::Double
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        Ok(Arc::new(
            doubles(&arguments[0])?.try_unary::<_, Float64Type, _>(|value| self.of(value).map(|it| it as f64))?,
        ))
    }
}
