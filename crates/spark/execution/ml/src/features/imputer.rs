//! `ImputerModel`.

use std::sync::Arc;

use andiron_java::number::double;
use andiron_plan::spec::{DataType, Expr, Literal};
use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, Float64Array};

use crate::frame::{Frame, cast, output};
use crate::model::{Method, Model, Stage};
use crate::params::Params;
use crate::saved::Saved;
use crate::value::{Entries, FromValue as _};

/// The replacement for each column.
struct Imputer(Vec<(String, f64)>);

pub(crate) fn load(saved: &Saved) -> Result<Model, SparkError> {
    let (row, params) = (saved.row()?, &saved.params);
    let surrogates = Entries::from_value(&row.value).ok_or_else(|| row.damaged("a column has no number"))?.0;
    let (strategy, missing) = (params.text("strategy", "mean")?, double(params.or("missingValue", f64::NAN)?));
    let details = format!("strategy={strategy}, missingValue={missing}{}", params.column_counts());
    Ok(Model::new("ImputerModel", params, Imputer(surrogates), &details))
}

impl Stage for Imputer {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        let (missing, mut columns) = (Expr::Literal(Literal::Double(params.or("missingValue", f64::NAN)?)), Vec::new());
        for (input, name) in params.column_pairs()? {
            let column = frame.number(&input)?;
            let Some((_, surrogate)) = self.0.iter().find(|(known, _)| *known == input) else {
                return Err(SparkError::plain(
                    Exception::NoSuchElement,
                    format!("The model has no value for the column {input}."),
                ));
            };
            let (value, surrogate) = (column.cast(DataType::Double), Expr::Literal(Literal::Double(*surrogate)));
            let tests = [
                Expr::function("isnull", vec![value.clone()]),
                Expr::function("=", vec![value.clone(), missing.clone()]),
            ];
            let branches = tests.map(|test| (test, surrogate.clone())).into();
            let filled = Expr::Case { operand: None, branches, otherwise: Some(Box::new(value)) };
            columns.push(output(&name, cast(filled, column.field.data_type.clone()), serde_json::Value::Null));
        }
        frame.replace(columns);
        Ok(())
    }

    fn relation(&self, method: &Method, _: &Params, frame: &mut Frame<'_>) -> Result<bool, SparkError> {
        let columns = self.0.iter().map(|(name, value)| {
            (name.as_str(), Arc::new(Float64Array::from(vec![*value])) as ArrayRef, !frame.spark_4)
        });
        frame.local_rows(columns.collect()).map(|()| method.name == "surrogateDF")
    }
}
