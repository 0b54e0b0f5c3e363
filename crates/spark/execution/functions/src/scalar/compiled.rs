//! Expressions that evaluate their parts only for the rows that need them, as Spark does: AND, OR, CASE, `coalesce`.
//!
//! DataFusion evaluates all arguments of a function for all rows, and usually both sides of AND and OR. After the
//! logical optimizer, such an expression therefore becomes one function, whose arguments are the columns that it reads
//! and which holds its parts as physical expressions. It is opaque to DataFusion's physical rules, and is declared
//! volatile unless it is pure, so that these rules do not move or copy it.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use andiron_plan::with_stack;
use andiron_traversal::Traverse as _;
use arrow::array::{ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions, new_empty_array};
use arrow::compute;
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion_common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion_common::{Column, DFSchema, Result, ScalarValue, internal_err};
use datafusion_expr::execution_props::ExecutionProps;
use datafusion_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion_expr::simplify::SimplifyContext;
use datafusion_expr::utils::{split_binary, split_binary_owned};
use datafusion_expr::{
    BinaryExpr, Case, ColumnarValue, Expr, ExprSchemable as _, Operator, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Volatility, cast, lit,
};
use datafusion_optimizer::simplify_expressions::ExprSimplifier;
use datafusion_physical_expr::expressions::CaseExpr;
use datafusion_physical_expr::{PhysicalExpr, ScalarFunctionExpr, create_physical_expr};
use serde::{Deserialize, Serialize};

use super::branches;
use super::conditional::{Conditional, Form};
use super::effects::Effects;
use super::field::is_column_or_field;
use super::simplify::simplified;

type Part = Arc<dyn PhysicalExpr>;

/// How the parts are combined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// The value of the only part.
    Single,
    /// Like `Single`, but declared volatile even if it is pure.
    Pinned,
    /// The only part is a condition. If its evaluation fails, all rows of the batch pass.
    Lenient,
    And,
    Or,
    Coalesce,
    /// The value of the second part, which sees the value of the first as an additional column.
    Let,
}

/// The function of a compiled expression.
#[derive(Debug, Clone)]
pub struct Compiled {
    /// The expression as `explain` shows it, with `$0`, `$1` and so on for the arguments.
    name: String,
    pub kind: Kind,
    /// The logical expressions from which `parts` were planned.
    pub sources: Vec<Expr>,
    parts: Vec<Part>,
    pub inputs: Vec<FieldRef>,
    returns: FieldRef,
    effects: Effects,
    signature: Signature,
}

/// Plans a standalone expression: coerces types, folds constants and compiles its lazy parts.
pub fn physical_expr(expr: Expr, schema: &DFSchema) -> Result<Part> {
    let context = SimplifyContext::builder().with_schema(Arc::new(schema.clone())).with_current_time().build();
    let coerced = ExprSimplifier::new(context.clone()).coerce(expr, schema)?;
    plan_expr(&lazy(simplified(coerced, &context)?, schema)?, schema)
}

/// Evaluates an expression that has no column references.
pub fn constant(expr: Expr) -> Result<ScalarValue> {
    // A long list has one such cast for each item.
    if let Expr::Cast(cast) = &expr
        && let Some(number) = cast.expr.as_literal().filter(|literal| literal.data_type().is_integer())
    {
        return number.cast_to(cast.field.data_type());
    }
    only_value(&physical_expr(expr, &DFSchema::empty())?)
}

/// Evaluates one node whose operands are literals.
pub(super) fn evaluate_once(node: &Expr) -> Result<ScalarValue> {
    only_value(&plan_expr(node, &DFSchema::empty())?)
}

fn only_value(expr: &Part) -> Result<ScalarValue> {
    match expr.evaluate(&batch_of(Vec::new(), 1)?)? {
        ColumnarValue::Scalar(value) => Ok(value),
        ColumnarValue::Array(values) => ScalarValue::try_from_array(&values, 0),
    }
}

/// Whether an expression has a part that cannot be evaluated before it is compiled.
pub fn has_conditional(expr: &Expr) -> bool {
    expr.exists(|part| Ok(form_of(part).is_some())).unwrap_or(true)
}

/// The effects of the compiled parts of a physical expression.
pub fn effects_of(expr: &Part) -> Effects {
    let compiled = expr.downcast_ref::<ScalarFunctionExpr>().and_then(|call| Compiled::of(call.fun()));
    let parts = expr.children().into_iter().map(|part| with_stack(|| effects_of(part)));
    parts.fold(compiled.map(Compiled::effects).unwrap_or_default(), Effects::union)
}

/// Compiles the parts of an expression that must not be evaluated for all rows.
pub fn lazy(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let all = |parts: Vec<Expr>| parts.into_iter().map(|part| lazy(part, schema)).collect::<Result<Vec<_>>>();
    let children = |expr: Expr| expr.map_children(|part| lazy(part, schema).map(Transformed::yes)).data();

    with_stack(|| match expr {
        Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. })
            if !Effects::of_all(split_binary(&expr, op).into_iter().skip(1)).is_pure() =>
        {
            let kind = if op == Operator::And { Kind::And } else { Kind::Or };
            compile(kind, all(split_binary_owned(expr, op))?, schema)
        }
        // DataFusion evaluates the conditions of a CASE that it can see in order to find out whether it is nullable.
        Expr::Case(_) => compile(Kind::Single, vec![children(expr)?], schema),
        Expr::ScalarFunction(call) => match Conditional::of(&call).map(|udf| (udf.form, udf.returns.clone())) {
            Some((Form::Case, returns)) => {
                compile(Kind::Single, vec![case(all(call.args)?, &returns, schema)?], schema)
            }
            Some((Form::Coalesce, returns)) => {
                let values = all(call.args)?.into_iter().map(|value| cast_if_needed(value, &returns, schema));
                compile(Kind::Coalesce, values.collect::<Result<_>>()?, schema)
            }
            Some((Form::Let { name, .. }, _)) => compile_binding(Kind::Let, Some(name), all(call.args)?, schema),
            Some((Form::Variable { .. }, _)) | None => children(Expr::ScalarFunction(call)),
        },
        other => children(other),
    })
}

/// Builds one call that evaluates `parts`. [`lazy`] must already have been applied to them.
pub fn compile(kind: Kind, parts: Vec<Expr>, schema: &DFSchema) -> Result<Expr> {
    compile_binding(kind, None, parts, schema)
}

/// `variable` is the name by which the second part of [`Kind::Let`] refers to the first.
fn compile_binding(kind: Kind, variable: Option<u64>, parts: Vec<Expr>, schema: &DFSchema) -> Result<Expr> {
    let effects = if kind == Kind::Lenient { Effects::default() } else { Effects::of_all(&parts) };
    let (mut args, mut sources) = (Vec::new(), Vec::with_capacity(parts.len()));
    for part in parts {
        let bound = variable.filter(|_| !sources.is_empty());
        sources.push(extract_arguments(part, &mut args, bound)?);
    }

    let inputs = args.iter().enumerate().map(|(index, arg)| field(argument_name(index), arg, schema));
    let inputs = inputs.collect::<Result<Vec<_>>>()?;
    let function = Compiled::new(kind, sources, inputs, effects)?;

    if !effects.is_deterministic() {
        // DataFusion treats even a volatile call as constant if it has arguments and all of them are constant.
        args.push(compile(Kind::Single, vec![lit(true)], schema)?);
    }
    Ok(ScalarUDF::new_from_impl(function).call(args))
}

fn field(name: String, of: &Expr, schema: &DFSchema) -> Result<FieldRef> {
    let (_, field) = of.to_field(schema)?;
    Ok(Arc::new(Field::new(name, field.data_type().clone(), field.is_nullable())))
}

/// The column of the variable of [`Kind::Let`].
const VARIABLE: &str = "$value";

fn argument_name(index: usize) -> String {
    format!("${index}")
}

fn form_of(expr: &Expr) -> Option<Form> {
    let Expr::ScalarFunction(call) = expr else { return None };
    Conditional::of(call).map(|conditional| conditional.form)
}

/// Replaces a part's outer references with argument columns, and adds the referenced expressions to `args`.
fn extract_arguments(part: Expr, args: &mut Vec<Expr>, bound: Option<u64>) -> Result<Expr> {
    let replace = |leaf: Expr| {
        let variable = if let Some(Form::Variable { name, .. }) = form_of(&leaf) { Some(name) } else { None };
        let name = if variable.is_some() && variable == bound {
            VARIABLE.to_owned()
        } else if variable.is_some() || is_column_or_field(&leaf) || matches!(leaf, Expr::ScalarSubquery(_)) {
            let known = args.iter().position(|arg| *arg == leaf);
            argument_name(known.unwrap_or_else(|| {
                args.push(leaf);
                args.len() - 1
            }))
        } else {
            return Ok(Transformed::no(leaf));
        };
        Ok(Transformed::new(Expr::Column(Column::new_unqualified(name)), true, TreeNodeRecursion::Jump))
    };
    part.unalias_nested().data.transform_down(replace).data()
}

fn cast_if_needed(value: Expr, to: &DataType, schema: &DFSchema) -> Result<Expr> {
    Ok(if value.get_type(schema)? == *to { value } else { cast(value, to.clone()) })
}

/// DataFusion's CASE for the arguments of [`Form::Case`].
fn case(args: Vec<Expr>, returns: &DataType, schema: &DFSchema) -> Result<Expr> {
    let (mut args, mut case) = (args.into_iter(), Case::new(None, Vec::new(), None));
    while let Some(first) = args.next() {
        match args.next() {
            Some(value) => {
                case.when_then_expr.push((Box::new(first), Box::new(cast_if_needed(value, returns, schema)?)))
            }
            None if case.when_then_expr.is_empty() => return cast_if_needed(first, returns, schema),
            None => case.else_expr = Some(Box::new(cast_if_needed(first, returns, schema)?)),
        }
    }
    Ok(Expr::Case(case))
}

fn plan_expr(expr: &Expr, schema: &DFSchema) -> Result<Part> {
    create_physical_expr(expr, schema, &ExecutionProps::new(), &PhysicalPlanningContext::default())
}

/// A batch for expressions, which find their columns by position.
pub fn batch_of(columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let field =
        |(index, column): (usize, &ArrayRef)| Field::new(argument_name(index), column.data_type().clone(), true);
    let schema = Schema::new(columns.iter().enumerate().map(field).collect::<Vec<_>>());
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::new(schema), columns, &options)?)
}

impl Compiled {
    /// Plans expressions over the columns `inputs`.
    pub fn new(kind: Kind, sources: Vec<Expr>, inputs: Vec<FieldRef>, effects: Effects) -> Result<Self> {
        let mut schema = DFSchema::try_from(Schema::new(inputs.clone()))?;
        if let (Kind::Let, [value, _]) = (kind, sources.as_slice()) {
            let variable = field(VARIABLE.to_owned(), value, &schema)?;
            schema = DFSchema::try_from(Schema::new(inputs.iter().cloned().chain([variable]).collect::<Vec<_>>()))?;
        }

        let results = sources.iter().map(|source| field(String::new(), source, &schema)).collect::<Result<Vec<_>>>()?;
        let Some(last) = results.last() else { return internal_err!("an expression without parts") };
        let nullable = match kind {
            Kind::Coalesce => results.iter().all(|result| result.is_nullable()),
            Kind::And | Kind::Or => results.iter().any(|result| result.is_nullable()),
            Kind::Single | Kind::Pinned | Kind::Lenient | Kind::Let => last.is_nullable(),
        };

        let volatility =
            if effects.is_pure() && kind != Kind::Pinned { Volatility::Immutable } else { Volatility::Volatile };
        let is_nullary = inputs.is_empty() && effects.is_deterministic();
        let texts = sources.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        Ok(Self {
            name: if matches!(kind, Kind::Single | Kind::Pinned) {
                format!("[{texts}]")
            } else {
                format!("{kind:?}[{texts}]")
            },
            kind,
            parts: sources.iter().map(|source| plan_expr(source, &schema)).collect::<Result<_>>()?,
            sources,
            inputs,
            returns: Arc::new(Field::new("compiled", last.data_type().clone(), nullable)),
            effects,
            signature: if is_nullary { Signature::nullary(volatility) } else { Signature::variadic_any(volatility) },
        })
    }

    pub fn of(function: &ScalarUDF) -> Option<&Self> {
        function.inner().downcast_ref()
    }

    pub fn effects(&self) -> Effects {
        self.effects
    }

    pub fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// Returns a copy with each part rewritten.
    pub fn with_parts(&self, change: impl Fn(&Part) -> Result<Part>) -> Result<ScalarUDF> {
        Ok(Self { parts: self.parts.iter().map(change).collect::<Result<_>>()?, ..self.clone() }.into())
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let (rows, [first, rest @ ..]) = (batch.num_rows(), self.parts.as_slice()) else {
            return internal_err!("an expression without parts");
        };
        match (self.kind, first.downcast_ref::<CaseExpr>()) {
            (Kind::Coalesce, _) => return branches::coalesce(&self.parts, batch, self.returns.data_type()),
            (Kind::Single, Some(case)) => return branches::case(case, batch, self.returns.data_type()),
            _ => {}
        }
        let mut result = match (self.kind, first.evaluate(batch)) {
            (Kind::Lenient, Err(_)) => return Ok(ColumnarValue::Scalar(true.into())),
            (Kind::Single | Kind::Pinned | Kind::Lenient, result) => return result,
            (_, result) => result?.into_array(rows)?,
        };

        for part in rest {
            let undecided = match self.kind {
                Kind::And => is_not(&result, false),
                Kind::Or => is_not(&result, true),
                Kind::Let | Kind::Single | Kind::Pinned | Kind::Lenient | Kind::Coalesce => {
                    return part.evaluate(&batch_of(batch.columns().iter().cloned().chain([result]).collect(), rows)?);
                }
            };
            if undecided.true_count() == 0 {
                break;
            }
            let next = part.evaluate_selection(batch, &undecided)?.into_array(rows)?;
            result = match self.kind {
                Kind::And => Arc::new(compute::and_kleene(result.as_boolean(), next.as_boolean())?),
                _ => Arc::new(compute::or_kleene(result.as_boolean(), next.as_boolean())?),
            };
        }
        Ok(ColumnarValue::Array(result))
    }
}

/// The rows in which a condition is null or differs from `value`.
fn is_not(condition: &ArrayRef, value: bool) -> BooleanArray {
    let bits = condition.as_boolean().values();
    let differs = if value { !bits } else { bits.clone() };
    match condition.nulls() {
        Some(valid) => BooleanArray::new(&differs | &!valid.inner(), None),
        None => BooleanArray::new(differs, None),
    }
}

impl PartialEq for Compiled {
    fn eq(&self, other: &Self) -> bool {
        // Two calls of `rand()` must differ, or a sort by both would ignore the second.
        if !self.effects.is_deterministic() {
            return self.parts.iter().zip(&other.parts).all(|(part, other)| Arc::ptr_eq(part, other));
        }
        self.kind == other.kind && self.sources == other.sources && self.returns == other.returns
    }
}

impl Eq for Compiled {}

impl Hash for Compiled {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Compiled {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arg_types: &[DataType]) -> Result<DataType> {
        Ok(self.returns.data_type().clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        // A column of the physical plan can be nullable although that of the logical plan is not.
        let is_wider = args
            .arg_fields
            .iter()
            .zip(&self.inputs)
            .any(|(physical, logical)| physical.is_nullable() && !logical.is_nullable());
        Ok(Arc::new(self.returns.as_ref().clone().with_nullable(self.returns.is_nullable() || is_wider)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args.number_rows;
        if rows == 0 {
            return Ok(ColumnarValue::Array(new_empty_array(self.returns.data_type())));
        }
        let columns = args.args.into_iter().zip(&self.inputs).map(|(arg, input)| match arg.data_type() {
            // The optimizer tries conditions with nulls that have no type.
            DataType::Null => Ok(arrow::array::new_null_array(input.data_type(), rows)),
            _ => super::udf::to_array(&arg, rows),
        });
        let batch = batch_of(columns.collect::<Result<_>>()?, rows)?;
        with_stack(|| self.evaluate(&batch))
    }
}
