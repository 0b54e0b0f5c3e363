//! `VectorIndexerModel`.

use std::sync::Arc;

use andiron_java::number::double;
use andiron_values::SparkError;
use arrow::array::{ArrayRef, Float64Array, Int32Array};
use serde::{Deserialize, Serialize};

use crate::attributes::{self, Attribute, Kind};
use crate::frame::{Frame, requirement};
use crate::function::{Function, check_size, failure, map_vectors};
use crate::model::{Method, Model, Stage};
use crate::params::{Invalid, Params};
use crate::saved::Saved;
use crate::value::Entries;

/// The values of a categorical feature in ascending order, each with its index.
type Categories = Vec<(f64, i32)>;

#[derive(Serialize, Deserialize)]
pub(crate) struct IndexVector {
    features: Arc<Vec<Option<Categories>>>,
    keeps: bool,
    skips: bool,
}

pub(crate) fn load(saved: &Saved) -> Result<Model, SparkError> {
    let (row, params) = (saved.row()?, &saved.params);
    let size = attributes::check_count(row.get("numFeatures")?)?;
    let mut features = vec![None; size];
    for (index, Entries(mut categories)) in row.get::<Entries<usize, Entries<f64, i32>>>("categoryMaps")?.0 {
        row.check(index < size, "`categoryMaps` has a feature beyond `numFeatures`")?;
        categories.sort_by(|a, b| a.0.total_cmp(&b.0));
        features[index] = Some(categories);
    }
    let stage = IndexVector { features: Arc::new(features), keeps: false, skips: false };
    let details = format!("numFeatures={size}, handleInvalid={}", params.text("handleInvalid", "error")?);
    let model = Model::new("VectorIndexerModel", params, stage, &details);
    Ok(model.with("numFeatures", size).with_result("javaCategoryMaps", row.get("categoryMaps")))
}

impl Stage for IndexVector {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        let (input, size) = (frame.vector(&params.required::<String>("inputCol")?)?, self.features.len());
        if let Some(found) = attributes::size(input.field).filter(|found| *found != size) {
            let name = &input.field.name;
            return Err(requirement(format!(
                "VectorIndexerModel expected {size} features, but input column {name} had metadata specifying {found} features."
            )));
        }
        let invalid = params.handle_invalid(&[Invalid::Skip, Invalid::Keep])?;
        let (keeps, skips) = (invalid == Invalid::Keep, invalid == Invalid::Skip);

        // Spark 3 builds the metadata before it has read `handleInvalid`.
        let lists_unknown = keeps && frame.spark_4;
        let features =
            attributes::features(input.field, size)?.into_iter().zip(&*self.features).map(|(old, categories)| {
                let Some(categories) = categories else { return old };
                let values = categories
                    .iter()
                    .map(|(value, _)| double(*value))
                    .chain(lists_unknown.then(|| "__unknown".to_owned()));
                let is_binary = categories.len() == 2 && !lists_unknown;
                let new = if is_binary {
                    Attribute::new(Kind::Binary)
                } else {
                    Attribute::new(Kind::Nominal).with("ord", false)
                };
                old.name()
                    .into_iter()
                    .fold(new.with("vals", Vec::from_iter(values)), |new, name| new.with("name", name))
            });
        let (name, function) = (params.output()?, Self { features: Arc::clone(&self.features), keeps, skips });
        frame.add_call(&name, function, input.expr, attributes::group(size, features.collect()))?;
        if skips {
            frame.drop_null(&name);
        }
        Ok(())
    }

    fn relation(&self, method: &Method, _: &Params, frame: &mut Frame<'_>) -> Result<bool, SparkError> {
        let rows =
            self.features.iter().zip(0..).flat_map(|(all, feature)| all.iter().flatten().map(move |it| (feature, *it)));
        let (features, (values, indices)): (Vec<i32>, (Vec<f64>, Vec<i32>)) = rows.unzip();
        frame.local_rows(vec![
            ("featureIndex", Arc::new(Int32Array::from(features)), false),
            ("originalValue", Arc::new(Float64Array::from(values)), false),
            ("categoryIndex", Arc::new(Int32Array::from(indices)), false),
        ])?;
        Ok(method.name == "categoryMapsDF")
    }
}

impl Function for IndexVector {
    const NAME: &'static str = "VectorIndexerModel";

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        map_vectors(&arguments[0], |vector, out| {
            check_size(vector, self.features.len())?;
            for (feature, value) in vector.entries() {
                let Some(categories) = &self.features[feature] else {
                    out.values.push(value);
                    continue;
                };
                match categories.get(categories.partition_point(|(known, _)| *known < value)) {
                    Some((known, index)) if *known == value => out.values.push((*index).into()),
                    _ if self.keeps => out.values.push(categories.len() as f64),
                    _ if self.skips => {
                        out.end_null();
                        return Ok(());
                    }
                    _ => {
                        let advice = "To handle or skip invalid value, try setting VectorIndexer.handleInvalid.";
                        let value = double(value);
                        return Err(failure(format!(
                            "Encountered invalid value {value} on feature index {feature}. {advice}"
                        )));
                    }
                }
            }
            out.end_like(vector);
            Ok(())
        })
    }
}
