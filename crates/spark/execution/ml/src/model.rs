//! A trained stage.

use andiron_plan::proto::Fetch;
use andiron_plan::proto::fetch::method::args::ArgsType;
use andiron_values::SparkError;

use crate::frame::Frame;
use crate::function::Memory;
use crate::literals;
use crate::params::Params;
use crate::value::{FromValue, Value};

/// What a class does with its data.
pub(crate) trait Stage: Send + Sync {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError>;

    /// A method that computes its result. `None` if there is no such method.
    fn call(&self, _method: &Method, _params: &Params) -> Result<Option<Answer>, SparkError> {
        Ok(None)
    }

    /// A method whose result is a DataFrame. Returns whether there is such a method.
    fn relation(&self, _method: &Method, _params: &Params, _frame: &mut Frame<'_>) -> Result<bool, SparkError> {
        Ok(false)
    }
}

pub(crate) enum Answer {
    Value(Value),
    Models(Vec<Model>),
}

#[derive(Debug)]
pub(crate) struct Method {
    pub name: String,
    /// Without a DataFrame, which is the input of the frame.
    pub arguments: Vec<Value>,
}

impl Method {
    /// The first of a chain. Only the summaries of training have longer ones.
    pub fn of(fetch: &Fetch) -> Result<Self, SparkError> {
        let method = fetch.methods.first().ok_or_else(|| SparkError::illegal_argument("A fetch needs a method."))?;
        let arguments = method.args.iter().filter_map(|argument| match argument.args_type.as_ref()? {
            ArgsType::Param(literal) => Some(literals::read(literal)),
            ArgsType::Input(_) => None,
        });
        Ok(Self { name: method.method.clone(), arguments: arguments.collect::<Result<_, _>>()? })
    }

    /// The last argument.
    pub fn argument<T: FromValue>(&self) -> Result<T, SparkError> {
        let invalid =
            || SparkError::illegal_argument(format!("The argument of {} has a wrong type or value.", self.name));
        self.arguments.last().and_then(T::from_value).ok_or_else(invalid)
    }
}

pub(crate) struct Model {
    /// Without its package.
    pub class: &'static str,
    pub params: Params,
    pub stage: Box<dyn Stage>,
    /// The results of the methods without arguments.
    pub properties: Vec<(&'static str, Result<Value, SparkError>)>,
    pub memory: Memory,
}

impl Model {
    /// `details` follow the uid in its text.
    pub fn new(class: &'static str, params: &Params, stage: impl Stage + 'static, details: &str) -> Self {
        let model =
            Self { class, params: params.clone(), stage: Box::new(stage), properties: Vec::new(), memory: None };
        model.with("toString", Self::text(class, params, details)).with("hasSummary", false)
    }

    /// Spark's `toString`.
    pub fn text(class: &str, params: &Params, details: &str) -> String {
        let equals = if class == "GBTClassificationModel" { " = " } else { "=" };
        format!("{class}: uid{equals}{}, {details}", params.uid)
    }

    pub fn with(self, name: &'static str, value: impl Into<Value>) -> Self {
        self.with_result(name, Ok(value.into()))
    }

    pub fn with_result(mut self, name: &'static str, result: Result<Value, SparkError>) -> Self {
        self.properties.push((name, result));
        self
    }

    pub fn property(&self, name: &str) -> Option<Result<Value, SparkError>> {
        self.properties.iter().find(|(known, _)| *known == name).map(|(_, result)| result.clone())
    }
}
