//! CASE, `coalesce` and the reuse of a value, as calls in a logical plan. [`super::compiled`] evaluates them lazily.
//!
//! DataFusion's own forms are unsuitable: its simplifier copies the conditions of a boolean CASE and the arguments of
//! `coalesce`, and deriving the type of nested CASEs takes exponential time.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::{DFSchema, Result, ScalarValue, exec_err};
use datafusion_expr::expr::ScalarFunction;
use datafusion_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, cast,
};
use serde::{Deserialize, Serialize};

use super::compiled;

/// The kind of a conditional call, which determines the meaning of its arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Form {
    /// Alternating conditions and values, then optionally the ELSE value.
    Case,
    Coalesce,
    /// A value, and a body in which [`Form::Variable`] refers to it. `nullable` is the variable's nullability.
    Let {
        nullable: bool,
        /// Zero, or the column id of a function's parameter.
        name: u64,
    },
    /// No arguments. Refers to the value of the innermost enclosing [`Form::Let`] of this name.
    Variable {
        nullable: bool,
        name: u64,
    },
}

/// The UDF of a conditional call.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Conditional {
    pub form: Form,
    pub returns: DataType,
    signature: Signature,
}

/// The first value that is not null. All values have the type `returns`.
pub fn coalesce(values: Vec<Expr>, returns: DataType) -> Expr {
    Conditional::call(Form::Coalesce, returns, values)
}

impl Conditional {
    pub fn new(form: Form, returns: DataType) -> Self {
        let signature = match form {
            Form::Variable { .. } => Signature::nullary(Volatility::Immutable),
            _ => Signature::variadic_any(Volatility::Immutable),
        };
        Self { form, returns, signature }
    }

    pub fn call(form: Form, returns: DataType, args: Vec<Expr>) -> Expr {
        ScalarUDF::new_from_impl(Self::new(form, returns)).call(args)
    }

    pub fn of(call: &ScalarFunction) -> Option<&Self> {
        call.func.inner().downcast_ref()
    }

    /// The arguments of CASE without the branches that constant conditions rule out.
    fn reachable_branches(args: Vec<Expr>) -> Vec<Expr> {
        let (mut args, mut kept) = (args.into_iter(), Vec::new());
        while let Some(first) = args.next() {
            match (first, args.next()) {
                (Expr::Literal(ScalarValue::Boolean(Some(true)), _), Some(last)) | (last, None) => {
                    kept.push(last);
                    break;
                }
                (Expr::Literal(..), Some(_)) => {}
                (condition, Some(value)) => kept.extend([condition, value]),
            }
        }
        kept
    }

    /// The arguments of `coalesce` without null literals, up to the first that is never null.
    fn reachable_values(args: Vec<Expr>, context: &SimplifyContext) -> Result<Vec<Expr>> {
        let mut kept = Vec::new();
        for arg in args.into_iter().filter(|arg| !arg.as_literal().is_some_and(ScalarValue::is_null)) {
            let is_last = matches!(arg, Expr::Literal(..) | Expr::Column(_)) && !context.nullable(&arg)?;
            kept.push(arg);
            if is_last {
                break;
            }
        }
        Ok(kept)
    }
}

impl ScalarUDFImpl for Conditional {
    fn name(&self) -> &str {
        match self.form {
            Form::Case => "case",
            Form::Coalesce => "coalesce",
            Form::Let { .. } => "let",
            Form::Variable { .. } => "variable",
        }
    }

    // DataFusion builds this name at every level whenever it derives a type. Columns have aliases and do not need it.
    fn schema_name(&self, _args: &[Expr]) -> Result<String> {
        Ok(self.name().to_owned())
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arg_types: &[DataType]) -> Result<DataType> {
        Ok(self.returns.clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let fields = args.arg_fields;
        let nullable = match self.form {
            Form::Case => {
                let mut values = fields.chunks(2).filter_map(<[FieldRef]>::last);
                fields.len().is_multiple_of(2) || values.any(|value| value.is_nullable())
            }
            Form::Coalesce => fields.iter().all(|field| field.is_nullable()),
            // A rollup can make the value nullable after its variable was declared.
            Form::Let { nullable, .. } => fields.iter().skip(usize::from(nullable)).any(|field| field.is_nullable()),
            Form::Variable { nullable, .. } => nullable,
        };
        Ok(Arc::new(Field::new(self.name(), self.returns.clone(), nullable)))
    }

    fn short_circuits(&self) -> bool {
        true
    }

    fn conditional_arguments<'a>(&self, args: &'a [Expr]) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        let (first, rest) = args.split_first()?;
        Some((vec![first], rest.iter().collect()))
    }

    fn simplify(&self, args: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let count = args.len();
        let mut args = match self.form {
            Form::Case => Self::reachable_branches(args),
            Form::Coalesce => Self::reachable_values(args, context)?,
            Form::Let { .. } | Form::Variable { .. } => return Ok(ExprSimplifyResult::Original(args)),
        };

        Ok(match args.len() {
            0 => ExprSimplifyResult::Simplified(Expr::Literal(ScalarValue::try_new_null(&self.returns)?, None)),
            1 if context.get_data_type(&args[0])? == self.returns => ExprSimplifyResult::Simplified(args.remove(0)),
            1 => ExprSimplifyResult::Simplified(cast(args.remove(0), self.returns.clone())),
            left if left == count => ExprSimplifyResult::Original(args),
            _ => ExprSimplifyResult::Simplified(Self::call(self.form, self.returns.clone(), args)),
        })
    }

    /// Only constant folding calls this. After an error it leaves the call in the plan.
    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let constants = args.args.into_iter().map(|arg| match arg {
            ColumnarValue::Scalar(value) => Some(Expr::Literal(value, None)),
            ColumnarValue::Array(_) => None,
        });
        let (Form::Case | Form::Coalesce, Some(constants)) = (self.form, constants.collect::<Option<Vec<_>>>()) else {
            return exec_err!("{} was not compiled before its evaluation", self.name());
        };
        let context = SimplifyContext::builder().with_schema(Arc::new(DFSchema::empty())).build();
        match self.simplify(constants, &context)? {
            ExprSimplifyResult::Simplified(chosen) => compiled::constant(chosen).map(ColumnarValue::Scalar),
            ExprSimplifyResult::Original(_) => exec_err!("{} of constants has no single value", self.name()),
        }
    }
}
