//! `OneHotEncoderModel`.

use andiron_java::number::double;
use andiron_plan::spec::{DataType, StructField};
use andiron_values::SparkError;
use andiron_values::linalg::VectorBuilder;
use arrow::array::ArrayRef;
use serde::{Deserialize, Serialize};

use crate::attributes::{self, Attribute, Kind};
use crate::frame::{Frame, output, requirement};
use crate::function::{Function, doubles, failure};
use crate::model::{Model, Stage};
use crate::params::{Invalid, Params};
use crate::saved::Saved;

/// The number of categories of each column.
struct Encoder(Vec<usize>);

pub(crate) fn load(saved: &Saved) -> Result<Model, SparkError> {
    let (sizes, params): (Vec<usize>, _) = (saved.row()?.get("categorySizes")?, &saved.params);
    let (drops_last, invalid) = (params.or("dropLast", true)?, params.text("handleInvalid", "error")?);
    let details = format!("dropLast={drops_last}, handleInvalid={invalid}{}", params.column_counts());
    Ok(Model::new("OneHotEncoderModel", params, Encoder(sizes.clone()), &details).with("categorySizes", sizes))
}

impl Stage for Encoder {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        let (pairs, drops_last) = (params.column_pairs()?, params.or("dropLast", true)?);
        let (keeps, mut columns) = (params.handle_invalid(&[Invalid::Keep])? == Invalid::Keep, Vec::new());
        if pairs.len() != self.0.len() {
            return Err(requirement(format!(
                "The model was fit on {} input columns, not {}.",
                self.0.len(),
                pairs.len()
            )));
        }
        for ((input, name), categories) in pairs.iter().zip(self.0.iter().copied()) {
            let (column, size) =
                (frame.number(input)?, (categories + usize::from(keeps)).saturating_sub(drops_last.into()));
            let names =
                category_names(column.field, categories)?.into_iter().chain(keeps.then(|| "invalidValues".to_owned()));
            let features = names.take(size).map(|name| Attribute::new(Kind::Binary).with("name", name));
            let call = frame.call(OneHot { categories, size, keeps }, vec![column.cast(DataType::Double)]);
            columns.push(output(name, call, attributes::group(size, features.collect())));
        }
        frame.add(columns)
    }
}

fn category_names(column: &StructField, categories: usize) -> Result<Vec<String>, SparkError> {
    let (attribute, name) = (Attribute::of(column), &column.name);
    if attribute.as_ref().is_some_and(|it| it.kind == Kind::Numeric) {
        return Err(failure(format!("The input column {name} cannot be continuous-value.")));
    }
    let (values, count) = attribute.map_or((None, None), |it| (it.values(), it.count()));
    match values.as_ref().map(Vec::len).or(count) {
        Some(found) if found != categories => Err(requirement(format!(
            "OneHotEncoderModel expected {categories} categorical values for input column {name}, \
             but the input column had metadata specifying {found} values."
        ))),
        _ => {
            values.map_or_else(|| Ok((0..attributes::check_count(categories)?).map(|it| it.to_string()).collect()), Ok)
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct OneHot {
    categories: usize,
    size: usize,
    keeps: bool,
}

impl Function for OneHot {
    const NAME: &'static str = "OneHotEncoderModel";

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let mut out = VectorBuilder::new(arguments[0].len());
        for value in doubles(&arguments[0])? {
            let index = match value {
                None => {
                    out.end_null();
                    continue;
                }
                Some(value) if (0.0..self.categories as f64).contains(&value) => value as usize,
                Some(_) if self.keeps => self.categories,
                Some(value) => {
                    let (kind, value) = (if value < 0.0 { "Negative" } else { "Unseen" }, double(value));
                    return Err(failure(format!(
                        "{kind} value: {value}. To handle such values, set Param handleInvalid to keep."
                    )));
                }
            };
            out.push_unless_zero(index, f64::from(index < self.size));
            out.end_sparse(self.size);
        }
        out.finish()
    }
}
