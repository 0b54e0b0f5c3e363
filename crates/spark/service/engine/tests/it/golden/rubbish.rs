//! Rewrites a plan so that its functions and operators get sliced arrays, with extreme values below every null.

use std::sync::Arc;

use andiron_functions::scalar::udf::SparkFunction;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use arrow::array::{Array as _, ArrayData, ArrayRef, BooleanArray, StringArray, UInt32Array, make_array};
use arrow::buffer::{Buffer, NullBuffer};
use arrow::compute::{cast, concat, take};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};

/// `is_greatest` chooses between the greatest and the least value of each type.
pub(super) fn disturbed_plan(plan: LogicalPlan, is_greatest: bool) -> Result<LogicalPlan> {
    let call = |inner, args| {
        let signature = Signature::variadic_any(Volatility::Immutable);
        Transformed::yes(ScalarUDF::new_from_impl(Disturbed { inner, is_greatest, signature }).call(args))
    };
    let disturb = |expr: Expr| {
        Ok(match expr {
            Expr::Column(_) => call(None, vec![expr]),
            Expr::ScalarFunction(_) if expr.any_column_refs() => call(None, vec![expr]),
            // The optimizer would fold disturbed constants before the function saw them.
            Expr::ScalarFunction(function)
                if SparkFunction::kernel_of(&function).is_some()
                    && function.func.signature().volatility == Volatility::Immutable
                    && !function.args.is_empty() =>
            {
                call(Some(function.func), function.args)
            }
            other => Transformed::no(other),
        })
    };

    let rewritten = plan.transform_up_into_subqueries(|node| {
        if !matches!(node, LogicalPlan::Projection(_) | LogicalPlan::Filter(_)) {
            return Ok(Transformed::no(node));
        }
        let names = NamePreserver::new(&node);
        node.map_exprs(|expr| {
            let name = names.save(&expr);
            Ok(expr.transform_up(disturb)?.update_data(|expr| name.restore(expr)))
        })
    });
    rewritten.data()
}

/// Calls a function with disturbed arguments, or returns the only argument.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Disturbed {
    inner: Option<Arc<ScalarUDF>>,
    is_greatest: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Disturbed {
    fn name(&self) -> &str {
        "disturbed"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        unreachable!("`return_field_from_args` is called instead")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        match &self.inner {
            Some(inner) => inner.return_field_from_args(args),
            None => Ok(Arc::clone(&args.arg_fields[0])),
        }
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        for arg in &mut call.args {
            // The optimizer tries conditions with nulls that have no type.
            if !matches!(arg, ColumnarValue::Scalar(ScalarValue::Null)) {
                *arg = ColumnarValue::Array(disturbed(&arg.to_array(call.number_rows)?, self.is_greatest)?);
            }
        }
        match &self.inner {
            Some(inner) => inner.invoke_with_args(call),
            None => Ok(call.args.swap_remove(0)),
        }
    }
}

/// The same values between two rows of rubbish, with rubbish in place of each null, at every depth.
fn disturbed(values: &ArrayRef, is_greatest: bool) -> Result<ArrayRef> {
    // VOID has no value for a field that is not nullable.
    if has_void(&values.to_data()) {
        return Ok(Arc::clone(values));
    }
    let rows = || [None].into_iter().chain((0..values.len()).map(Some)).chain([None]);
    let indices = rows().map(|row| row.filter(|row| values.is_valid(*row)).unwrap_or(values.len()) as u32);
    let both = concat(&[values, &rubbish(values.data_type(), is_greatest)?])?;
    let filled = take(&both, &UInt32Array::from_iter_values(indices), None)?.to_data();

    let children = filled.child_data().iter().map(|child| disturbed(&make_array(child.clone()), is_greatest));
    let children = children.map(|child| Ok(child?.to_data())).collect::<Result<_>>()?;
    let nulls: NullBuffer = rows().map(|row| row.is_none_or(|row| values.is_valid(row))).collect();
    Ok(make_array(filled.into_builder().child_data(children).nulls(Some(nulls)).build()?).slice(1, values.len()))
}

fn has_void(data: &ArrayData) -> bool {
    data.data_type().is_null() || data.child_data().iter().any(has_void)
}

/// One value on which functions are likely to fail.
fn rubbish(of: &DataType, is_greatest: bool) -> Result<ArrayRef> {
    let child = |field: &FieldRef| Ok(rubbish(field.data_type(), is_greatest)?.to_data());
    let data = ArrayData::builder(of.clone()).len(1);
    let data = match (of, of.primitive_width()) {
        (DataType::Boolean, _) => return Ok(Arc::new(BooleanArray::from(vec![is_greatest]))),
        (DataType::Struct(fields), _) => data.child_data(fields.iter().map(child).collect::<Result<_>>()?),
        (DataType::List(field) | DataType::Map(field, _), _) => {
            data.add_buffer(Buffer::from_slice_ref([0i32, 1])).add_child_data(child(field)?)
        }
        (_, Some(width)) => {
            let (low, high) = if is_greatest { (0xFF, 0x7F) } else { (0u8, 0x80) };
            data.add_buffer(Buffer::from_slice_ref([vec![low; width - 1], vec![high]].concat()))
        }
        _ => return Ok(cast(&StringArray::from(vec!["rubbish ([{%\\"]), of)?),
    };
    Ok(make_array(data.build()?))
}
