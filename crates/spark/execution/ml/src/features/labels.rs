//! `StringIndexerModel` and `IndexToString`.

use std::sync::Arc;

use andiron_function_def::table::text;
use andiron_java::number::double;
use andiron_plan::spec::{DataType, Expr};
use andiron_values::SparkError;
use arrow::array::{ArrayRef, BooleanArray, Float64Array, StringViewArray};
use serde::{Deserialize, Serialize};

use crate::attributes::{Attribute, Kind};
use crate::dictionary::Dictionary;
use crate::frame::{Frame, is_numeric, is_string, output, requirement};
use crate::function::{Function, doubles, failure, raised};
use crate::model::{Model, Stage};
use crate::params::{Invalid, Params};
use crate::saved::Saved;

/// The labels of each column.
struct Indexer(Vec<Arc<Dictionary>>);

pub(crate) fn load(saved: &Saved) -> Result<Model, SparkError> {
    from_labels(&saved.params, saved.row()?.get("labelsArray")?)
}

pub(crate) fn from_labels(params: &Params, labels: Vec<Vec<String>>) -> Result<Model, SparkError> {
    let order = params.set.get("stringOrderType").map(|_| params.text("stringOrderType", "")).transpose()?;
    let order = order.map(|order| format!(", stringOrderType={order}")).unwrap_or_default();
    let details = format!("handleInvalid={}{order}{}", params.text("handleInvalid", "error")?, params.column_counts());
    let only = match labels.as_slice() {
        [only] => Ok(only.clone().into()),
        _ => Err(requirement(
            "This StringIndexerModel is fit on multiple columns. Call `labelsArray` instead.".to_owned(),
        )),
    };
    let stage = Indexer(labels.iter().cloned().map(Dictionary::new).map(Arc::new).collect());
    Ok(Model::new("StringIndexerModel", params, stage, &details)
        .with_result("labels", only)
        .with("labelsArray", labels))
}

impl Stage for Indexer {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        let (pairs, invalid) = (params.column_pairs()?, params.handle_invalid(&[Invalid::Skip, Invalid::Keep])?);
        if pairs.len() > self.0.len() {
            return Err(params.invalid("inputCols"));
        }
        let (keeps, mut columns, mut conditions) = (invalid == Invalid::Keep, Vec::new(), Vec::new());
        for ((input, name), labels) in pairs.iter().zip(&self.0) {
            let found = frame.find(input);
            if invalid == Invalid::Skip {
                let value =
                    found.as_ref().map_or_else(|| Expr::attribute([input.clone()]), |it| it.cast(DataType::String));
                conditions.push(frame.call(IsLabel(Arc::clone(labels)), vec![value]));
            }
            // The label of training may be missing from the rows that are scored.
            if found.is_none() {
                continue;
            }
            let value =
                frame.typed(input, "string or numeric", |it| is_string(it) || is_numeric(it))?.cast(DataType::String);
            let values = Vec::from_iter(labels.words.iter().map(String::as_str).chain(keeps.then_some("__unknown")));
            let metadata = Attribute::new(Kind::Nominal).with("name", name.as_str()).with("vals", values).metadata();
            columns.push(output(name, frame.call(Index { labels: Arc::clone(labels), keeps }, vec![value]), metadata));
        }
        frame.filter(conditions);
        frame.add(columns)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct IsLabel(Arc<Dictionary>);

impl Function for IsLabel {
    const NAME: &'static str = "StringIndexerFilter";

    fn returns(&self) -> DataType {
        DataType::Boolean
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let (labels, positions) = (text(&arguments[0])?, self.0.positions());
        let known = labels.iter().map(|label| label.is_some_and(|label| positions.contains_key(label)));
        Ok(Arc::new(BooleanArray::new(known.collect(), None)))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Index {
    labels: Arc<Dictionary>,
    keeps: bool,
}

impl Function for Index {
    const NAME: &'static str = "StringIndexerModel";
    const IS_DETERMINISTIC: bool = false;

    fn returns(&self) -> DataType {
        DataType::Double
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let positions = self.labels.positions();
        let index = |label: Option<&str>| match (label.and_then(|label| positions.get(label)), label) {
            (Some(index), _) => Ok(f64::from(*index)),
            _ if self.keeps => Ok(self.labels.words.len() as f64),
            (_, Some(label)) => Err(failure(format!(
                "Unseen label: {label}. To handle unseen labels, set Param handleInvalid to keep."
            ))),
            (_, None) => Err(failure(
                "StringIndexer encountered NULL value. To handle or skip NULLS, try setting StringIndexer.handleInvalid.",
            )),
        };
        Ok(Arc::new(Float64Array::from(text(&arguments[0])?.iter().map(index).collect::<Result<Vec<_>, _>>()?)))
    }
}

pub(crate) fn index_to_string(params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
    let input = frame.number(&params.required::<String>("inputCol")?)?;
    let labels = params.optional::<Vec<String>>("labels")?.filter(|labels| !labels.is_empty());
    let labels = labels.or_else(|| Attribute::of(input.field).filter(|it| it.kind == Kind::Nominal)?.values());
    let missing =
        || failure(format!("The metadata of the column {} has no labels. Set the Param labels.", input.field.name));
    frame.add_call(
        &params.output()?,
        Label { labels: labels.ok_or_else(missing)?, spark_4: frame.spark_4 },
        input.cast(DataType::Double),
        serde_json::Value::Null,
    )
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Label {
    labels: Vec<String>,
    spark_4: bool,
}

impl Function for Label {
    const NAME: &'static str = "IndexToString";

    fn returns(&self) -> DataType {
        DataType::String
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let label = |index: f64| {
            let found = usize::try_from(index as i32).ok().and_then(|index| self.labels.get(index));
            found.map(String::as_str).ok_or_else(|| raised(format!("Unseen index: {}", double(index)), self.spark_4))
        };
        let labels = doubles(&arguments[0])?.iter().map(|index| index.map(label).transpose());
        Ok(Arc::new(labels.collect::<Result<StringViewArray, _>>()?))
    }
}
