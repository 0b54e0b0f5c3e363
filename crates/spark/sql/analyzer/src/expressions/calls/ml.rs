//! The functions of `pyspark.ml`: calls of models, and conversions of vectors.

use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::{Arg, Nulls, full_list_of};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec::{Expr, Plugged};
use andiron_values::plugged::SharedKernel;
use andiron_values::{SparkError, linalg, types};
use arrow::datatypes::DataType;

use super::super::scope::{Scope, Typed};
use super::{Args, Resolution, Rule, rule};

pub(super) const RULES: &[Rule] = &[
    rule(&["vector_to_array"], 1..=2, vector_to_array),
    rule(&["array_to_vector"], 1..=1, |scope, args| {
        let (array, returns) = (scope.take(args, Arg::ListOf(&Arg::Double))?, types::to_arrow(&linalg::vector_type())?);
        scope.apply("array_to_vector", KernelId::ArrayToVector, Nulls::Always, returns, vec![array])
    }),
];

fn vector_to_array(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let vector = args.next()?;
    if !linalg::is_vector(&scope.spark_type(args.written(0), &vector)?) {
        return Err(args.type_error_at(0, "VECTOR", &vector.data_type));
    }
    let element = match args.rest().first().map_or(Some("float64"), Typed::as_text) {
        Some("float64") => DataType::Float64,
        Some("float32") => DataType::Float32,
        other => {
            let given = other.unwrap_or("a column");
            return Err(SparkError::illegal_argument(format!(
                "Unsupported dtype: {given}. Valid values: float64, float32."
            )));
        }
    };
    scope.apply("vector_to_array", KernelId::VectorToArray, Nulls::Never, full_list_of(element), vec![vector])
}

impl Scope<'_> {
    pub(crate) fn plugged_call(&self, kernel: &Plugged, arguments: &[Expr]) -> Resolution {
        let kernel = SharedKernel::of(kernel)?;
        let arguments =
            arguments.iter().map(|it| Ok(self.expr(it)?.plain().expr)).collect::<Result<_, SparkError>>()?;
        let data_type = types::to_arrow(&kernel.0.returns())?;
        let expr =
            SparkFunction::call(kernel.0.name(), ScalarKernel::Plugged(kernel.clone()), data_type.clone(), arguments);
        Ok(Typed { expr, data_type })
    }
}
