//! Calls of Python functions.

use andiron_functions::scalar::bound::KernelSpec;
use andiron_plan::spec;
use andiron_python::PythonSpec;
use andiron_values::SparkError;

use super::super::scope::{Scope, Typed};

impl Scope<'_> {
    /// Resolves a call of a `udf` or `pandas_udf`, inline or registered.
    pub(crate) fn python_call(&self, udf: &spec::PythonUdf, arguments: &[spec::Expr]) -> Result<Typed, SparkError> {
        if arguments
            .iter()
            .any(|argument| matches!(argument, spec::Expr::Subquery { kind: spec::SubqueryKind::TableArgument, .. }))
        {
            return Err(SparkError::unsupported("a table as the argument of a function"));
        }

        let names = arguments.iter().map(|argument| match argument {
            spec::Expr::NamedArgument { name, .. } => Some(name.clone()),
            _ => None,
        });
        let names: Vec<_> = names.collect();
        let mut args = arguments.iter().map(|argument| self.expr(argument)).collect::<Result<Vec<_>, _>>()?;
        let spec = match udf.is_table_function() {
            true => self.python_table_function(udf, names, &mut args)?,
            false => PythonSpec::new(udf, names, self.session.conf().time_zone_name())?,
        };
        self.bound_call(KernelSpec::Python(spec), args)
    }

    /// Treats a `udtf` as a function that returns an array of rows. An extra string argument has a 1 for each constant
    /// argument and a 0 for each other.
    fn python_table_function(
        &self,
        udf: &spec::PythonUdf,
        names: Vec<Option<String>>,
        args: &mut Vec<Typed>,
    ) -> Result<PythonSpec, SparkError> {
        let constants = args.iter().map(|arg| Ok(if self.folded(arg)?.is_some() { '1' } else { '0' }));
        args.push(Typed::text(&constants.collect::<Result<String, SparkError>>()?));

        let returning = |output_type| {
            let udf = spec::PythonUdf { output_type: Some(output_type), ..udf.clone() };
            PythonSpec::new(&udf, names.clone(), self.session.conf().time_zone_name())
        };
        let row = match &udf.output_type {
            Some(declared) => declared.clone(),
            // When the output type is STRING, the worker returns the schema from `analyze`.
            None => {
                let values = args.iter().map(|arg| {
                    Ok(match self.constant_value(&arg.expr)? {
                        Some(constant) => constant.to_array()?,
                        None => arrow::array::new_null_array(&arg.data_type, 1),
                    })
                });
                let analyze = self.bind(KernelSpec::Python(returning(spec::DataType::String)?))?;
                let schema = analyze.kernel().run(&values.collect::<Result<Vec<_>, SparkError>>()?, 1)?;
                andiron_plan::types::schema_from_text(andiron_functions::scalar::table::text(&schema)?.value(0))?
            }
        };
        returning(spec::DataType::array(row, false))
    }
}
