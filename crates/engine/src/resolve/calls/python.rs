//! Calls of Python functions.

use std::sync::Arc;

use andiron_plan::spec;

use super::super::scope::{Scope, Typed};
use crate::SparkError;
use crate::functions::job::Keyed;
use crate::python::PythonFunction;

impl Scope<'_> {
    /// A call of a `udf` or `pandas_udf`, made in place or registered before.
    pub(crate) fn python_call(&self, udf: &spec::PythonUdf, arguments: &[spec::Expr]) -> Result<Typed, SparkError> {
        let names = arguments.iter().map(|argument| match argument {
            spec::Expr::NamedArgument { name, .. } => Some(name.clone()),
            _ => None,
        });
        let function = PythonFunction::new(self.session, udf, names.collect())?;
        let args = arguments.iter().map(|argument| Ok(self.expr(argument)?.expr)).collect::<Result<_, SparkError>>()?;
        let returns = function.returns().clone();
        Ok(Typed { expr: Keyed::call(Arc::new(function), returns.clone(), args), data_type: returns })
    }
}
