//! The parameters of a stage.

use std::collections::BTreeMap;

use andiron_plan::proto::MlParams;
use andiron_values::linalg::Matrix;
use andiron_values::{Exception, SparkError};

use crate::literals;
use crate::value::{Entries, FromValue, Value};

#[derive(Clone, Debug, Default)]
pub(crate) struct Params {
    pub uid: String,
    pub set: BTreeMap<String, Value>,
    /// Those that were saved. Each reader has Spark's default for the others.
    pub defaults: BTreeMap<String, Value>,
}

/// The values of `handleInvalid`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Invalid {
    Error,
    Skip,
    Keep,
    Optimistic,
}

impl Params {
    pub fn new(uid: &str) -> Self {
        Self { uid: uid.to_owned(), ..Self::default() }
    }

    /// `None` if the metadata lacks a part.
    pub fn saved(metadata: &Value) -> Option<Self> {
        let read = |key| {
            let entries = metadata.field::<Entries<String, Value>>(key)?.0.into_iter();
            entries.map(|(name, value)| Some((name.clone(), decoded(&name, value)?))).collect::<Option<_>>()
        };
        Some(Self { uid: metadata.field("uid")?, set: read("paramMap")?, defaults: read("defaultParamMap")? })
    }

    /// A client sends all parameters that are set, with each use.
    pub fn with_sent(&self, sent: Option<&MlParams>) -> Result<Self, SparkError> {
        let set = sent.iter().flat_map(|it| &it.params).map(|(name, value)| Ok((name.clone(), literals::read(value)?)));
        Ok(Self {
            uid: self.uid.clone(),
            set: set.collect::<Result<_, SparkError>>()?,
            defaults: self.defaults.clone(),
        })
    }

    pub fn is_set(&self, name: &str) -> bool {
        self.set.contains_key(name)
    }

    pub fn invalid(&self, name: &str) -> SparkError {
        let value = self.set.get(name).or(self.defaults.get(name));
        let text =
            value.and_then(|it| String::from_value(it).or(f64::from_value(it).map(andiron_java::number::double)));
        let text = text.map(|text| format!(" {text}")).unwrap_or_default();
        SparkError::illegal_argument(format!("{} parameter {name} given invalid value{text}.", self.uid))
    }

    pub fn optional<T: FromValue>(&self, name: &str) -> Result<Option<T>, SparkError> {
        let value = self.set.get(name).or(self.defaults.get(name));
        value.map(|value| T::from_value(value).ok_or_else(|| self.invalid(name))).transpose()
    }

    pub fn required<T: FromValue>(&self, name: &str) -> Result<T, SparkError> {
        let missing =
            || SparkError::plain(Exception::NoSuchElement, format!("Failed to find a default value for {name}"));
        self.optional(name)?.ok_or_else(missing)
    }

    pub fn or<T: FromValue>(&self, name: &str, default: T) -> Result<T, SparkError> {
        self.checked(name, default, |_| true)
    }

    pub fn checked<T: FromValue>(
        &self,
        name: &str,
        default: T,
        is_valid: impl Fn(&T) -> bool,
    ) -> Result<T, SparkError> {
        Some(self.optional(name)?.unwrap_or(default)).filter(is_valid).ok_or_else(|| self.invalid(name))
    }

    pub fn text(&self, name: &str, default: &str) -> Result<String, SparkError> {
        self.or(name, default.to_owned())
    }

    /// An empty name stands for no column.
    pub fn column(&self, name: &str, default: &str) -> Result<Option<String>, SparkError> {
        Ok(Some(self.text(name, default)?).filter(|name| !name.is_empty()))
    }

    pub fn handle_invalid(&self, allowed: &[Invalid]) -> Result<Invalid, SparkError> {
        let chosen = match self.text("handleInvalid", "error")?.as_str() {
            "error" => return Ok(Invalid::Error),
            "skip" => Some(Invalid::Skip),
            "keep" => Some(Invalid::Keep),
            "optimistic" => Some(Invalid::Optimistic),
            _ => None,
        };
        chosen.filter(|it| allowed.contains(it)).ok_or_else(|| self.invalid("handleInvalid"))
    }

    pub fn output(&self) -> Result<String, SparkError> {
        self.text("outputCol", &format!("{}__output", self.uid))
    }

    /// The pairs of an input and an output column, of a stage that takes one or several.
    pub fn column_pairs(&self) -> Result<Vec<(String, String)>, SparkError> {
        let refused = |reason: &str| Err(SparkError::illegal_argument(format!("{} {reason}", self.uid)));
        match ["inputCol", "outputCol", "inputCols", "outputCols"].map(|name| self.is_set(name)) {
            [true, _, false, false] => Ok(vec![(self.required("inputCol")?, self.output()?)]),
            [false, false, true, true] => {
                let (inputs, outputs): (Vec<String>, Vec<String>) =
                    (self.required("inputCols")?, self.required("outputCols")?);
                match inputs.len() == outputs.len() {
                    true => Ok(inputs.into_iter().zip(outputs).collect()),
                    false => refused("has different numbers of inputCols and outputCols."),
                }
            }
            _ => refused("requires either inputCol and outputCol, or inputCols and outputCols."),
        }
    }

    /// The end of the text of a stage that may have several columns.
    pub fn column_counts(&self) -> String {
        let count =
            |(name, label)| Some(format!(", {label}={}", Vec::<String>::from_value(self.set.get(name)?)?.len()));
        [("inputCols", "numInputCols"), ("outputCols", "numOutputCols")].into_iter().filter_map(count).collect()
    }
}

/// A parameter from its JSON, which has text for numbers that are not finite, and objects for vectors and matrices.
fn decoded(name: &str, json: Value) -> Option<Value> {
    let is_text = name.ends_with("Col") || name.ends_with("Cols") || ["labels", "stopWords", "pattern"].contains(&name);
    Some(match json {
        _ if is_text => json,
        Value::Text(text) if ["NaN", "Inf", "-Inf"].contains(&text.as_str()) => Value::Double(text.parse().ok()?),
        Value::List(items) => Value::List(items.into_iter().map(|item| decoded(name, item)).collect::<Option<_>>()?),
        Value::Map(_) => {
            let values = Vec::from_value(&decoded(name, json.field("values")?)?)?;
            let Some(rows) = json.field("numRows") else {
                return literals::vector(json.field("size"), json.field("indices"), Some(values)).ok();
            };
            let (columns, is_transposed) = (json.field("numCols")?, json.field("isTransposed")?);
            let layout = json.field("colPtrs").zip(json.field("rowIndices"));
            Matrix { rows, columns, layout, values, is_transposed }.into()
        }
        other => other,
    })
}
