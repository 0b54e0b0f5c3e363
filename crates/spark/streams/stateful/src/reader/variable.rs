//! A variable or the timers of `transformWithState`. Only a Python worker can decode them.

use std::sync::Arc;

use andiron_operators::python::Batches;
use andiron_plan::spec::{DataType as SparkType, PythonUdf, StructField};
use andiron_plan::types::from_json;
use andiron_python::{AsyncTask, Event, Mode, PythonFunction, PythonSpec, UserCode};
use andiron_values::conf::Conf;
use andiron_values::{SparkError, types};
use arrow::datatypes::{Field, Schema, SchemaRef};
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::{Value, json};

/// What is read of the state of each key.
#[derive(Debug, Clone)]
pub struct Variable {
    function: Arc<PythonFunction>,
    parameters: Value,
    columns: Vec<(&'static str, SparkType)>,
}

impl Variable {
    /// `declared` is one of [`super::StoredState::variables`], or null for the timers. With `flattens`, each element of a
    /// list or map is a row.
    pub fn new(declared: &Value, flattens: bool, conf: &Conf, code: &UserCode) -> Result<Self, SparkError> {
        let spec = PythonSpec::new(&PythonUdf::default(), Mode::StoredVariable, &[], conf)?;
        Ok(Self {
            function: Arc::new(PythonFunction::new(spec, code)?),
            parameters: json!({"variable": declared, "flattens": flattens}),
            columns: columns(declared, flattens)?,
        })
    }

    /// Replaces the middle one of the columns `key`, `value` and `partition_id`.
    pub(super) fn schema(&self, stored: &Schema) -> Result<SchemaRef, SparkError> {
        let mut fields = vec![stored.field(0).clone()];
        for (name, data_type) in &self.columns {
            fields.push(Field::new(*name, types::to_arrow(data_type)?, true));
        }
        fields.push(stored.field(2).clone());
        Ok(Arc::new(Schema::new(fields)))
    }

    pub(super) fn decoded(&self, stored: Batches, schema: SchemaRef) -> Batches {
        let task = AsyncTask::new(Arc::clone(&self.function), 0);
        let request = task.start(self.parameters.clone(), vec![schema]);
        let rows = futures::stream::try_unfold((task, request, stored), |(task, mut request, mut stored)| async move {
            loop {
                match request.next().await? {
                    Event::NeedsInput(sender) => drop(sender.send(stored.try_next().await?)),
                    Event::Output(_, rows) => return Ok(Some((rows, (task, request, stored)))),
                    Event::Done(_) => return Ok(None),
                }
            }
        });
        rows.map_err(SparkError::into_datafusion).boxed()
    }
}

fn columns(declared: &Value, flattens: bool) -> Result<Vec<(&'static str, SparkType)>, SparkError> {
    let Some(kind) = declared["kind"].as_str() else { return Ok(vec![("expiration_timestamp_ms", SparkType::Long)]) };
    let schema = |index: usize| -> Result<_, SparkError> {
        let missing = || SparkError::unsupported("reading a variable before its query has run a batch in this version");
        Ok(types::nullable(&from_json(declared["schemas"][index].as_str().ok_or_else(missing)?)?))
    };

    let mut value = schema(usize::from(kind == "MapState"))?;
    if declared["has_ttl"] == true {
        value = SparkType::structure([
            StructField::new("value", value, true),
            StructField::new("ttlExpirationMs", SparkType::Long, true),
        ]);
    }
    Ok(match (kind, flattens) {
        ("ListState", true) => vec![("list_element", value)],
        ("ListState", false) => vec![("list_value", SparkType::array(value, true))],
        ("MapState", true) => vec![("user_map_key", schema(0)?), ("user_map_value", value)],
        ("MapState", false) => vec![("map_value", SparkType::map(schema(0)?, value, true))],
        _ => vec![("value", value)],
    })
}
