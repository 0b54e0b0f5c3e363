//! The field of a struct. DataFusion's `get_field` returns the values that Arrow has left below a null struct.

use std::sync::{Arc, LazyLock};

use andiron_values::SparkError;
use andiron_values::nulls::field_of;
use arrow::array::{ArrayRef, AsArray as _};
use arrow::datatypes::{DataType, FieldRef};
use datafusion_common::{Result, internal_err};
use datafusion_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion_expr::{
    ColumnarValue, Expr, ExpressionPlacement, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    lit,
};
use datafusion_functions::core::getfield::GetFieldFunc;

/// `get_field(parent, names...)`, null wherever a struct on the path is. It has the name and the arguments of
/// DataFusion's function.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub struct GetField(GetFieldFunc);

pub fn get_field() -> Arc<ScalarUDF> {
    static FUNCTION: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| Arc::new(GetField::default().into()));
    Arc::clone(&FUNCTION)
}

pub fn field(parent: Expr, name: &str) -> Expr {
    get_field().call(vec![parent, lit(name)])
}

/// The arguments of an expression that accesses a field: the struct, then the names.
fn field_arguments(expr: &Expr) -> Option<&[Expr]> {
    let Expr::ScalarFunction(call) = expr else { return None };
    call.func.inner().is::<GetField>().then_some(&call.args)
}

/// Whether an expression is a column or a field of one.
pub fn is_column_or_field(expr: &Expr) -> bool {
    match field_arguments(expr) {
        Some([parent, ..]) => is_column_or_field(parent),
        _ => matches!(expr, Expr::Column(_)),
    }
}

/// The values of the field `name`.
pub fn field_values(parent: &ArrayRef, name: &str) -> Result<ArrayRef, SparkError> {
    match parent.as_struct_opt().and_then(|parent| Some((parent, parent.fields().find(name)?.0))) {
        Some((parent, index)) => field_of(parent, index),
        // The optimizer tries conditions with nulls that have no type.
        None if parent.data_type().is_null() => Ok(Arc::clone(parent)),
        None => Err(SparkError::internal(format!("{} has no field {name}", parent.data_type()))),
    }
}

impl ScalarUDFImpl for GetField {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        self.0.schema_name(args)
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, arg_types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(arg_types)
    }

    fn return_type(&self, arg_types: &[DataType]) -> Result<DataType> {
        self.0.return_type(arg_types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.0.return_field_from_args(args)
    }

    fn placement(&self, args: &[ExpressionPlacement]) -> ExpressionPlacement {
        self.0.placement(args)
    }

    /// Makes one call of a path, which is the form that a Parquet scan recognises.
    fn simplify(&self, args: Vec<Expr>, _: &SimplifyContext) -> Result<ExprSimplifyResult> {
        Ok(match args.first().and_then(field_arguments) {
            Some(parent) => ExprSimplifyResult::Simplified(get_field().call([parent, &args[1..]].concat())),
            None => ExprSimplifyResult::Original(args),
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [parent, names @ ..] = args.args.as_slice() else { return internal_err!("a field without a struct") };
        let mut values = parent.to_array(1)?;
        for name in names {
            let ColumnarValue::Scalar(name) = name else { return internal_err!("a field's name is not constant") };
            let name = name.try_as_str().flatten().unwrap_or_default();
            values = field_values(&values, name).map_err(SparkError::into_datafusion)?;
        }
        Ok(ColumnarValue::Array(values))
    }
}
