//! Our scalar functions as DataFusion UDFs. The resolver creates one per call, with that call's types, so nothing is
//! coerced or looked up afterwards.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use andiron_codecs::failures::Failures;
use andiron_codecs::json::{JsonReader, JsonWriter};
use andiron_function_def::partition_state::PartitionState;
use andiron_function_def::prepared::Prepared;
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use andiron_values::collation::{self, Comparison};
use andiron_values::nulls::masked;
use andiron_values::plugged::SharedKernel;
use arrow::array::{ArrayRef, AsArray as _, UInt32Array};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::Result as DataFusionResult;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_expr::expr::{ScalarFunction, schema_name_from_exprs};
use datafusion_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::arithmetic::{Mode, Operator};
use super::bound::BoundCall;
use super::cast::{CastRules, cast_array};
use super::cast_rules::forces_nullable;
use super::conversion::{Conversion, insert_overflow};
use super::kernels::KernelId;
use super::lambda::LambdaCall;
use super::lookups::shared;
use super::string_types::StringKernel;
use super::table::{Call, Fails, KernelFn, Nulls, Settings};

/// The name of a call of `from_json` that may become a common subexpression.
pub(super) const SHARED_FROM_JSON: &str = "shared_from_json";

/// The size of the arguments that the name of a call shows.
const NAMED_NODES_MAX: usize = 32;

/// A call's kernel and its parameters.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ScalarKernel {
    Cast(DataType, CastRules),
    CastForInsert(Conversion, CastRules),
    FromJson(JsonReader, DataType),
    /// See [`super::dead_letters`] for these two.
    JsonFailures(JsonReader),
    DeadLetterMark(String),
    ToJson(JsonWriter),
    Arithmetic(Operator, Mode),
    Table(TableKernel),
    Strings(StringKernel),
    /// `from_csv` and `to_csv`.
    Csv(Arc<super::csv::CsvKernel>),
    /// `CallCodec` encodes the last three itself, because serde alone cannot rebuild them.
    #[serde(skip)]
    Plugged(SharedKernel),
    #[serde(skip)]
    Bound(BoundCall),
    #[serde(skip)]
    Lambda(LambdaCall),
}

impl ScalarKernel {
    /// Whether the rows of the first argument may be [`shared`].
    pub(super) fn is_lookup(&self, name: &str) -> bool {
        matches!(self, Self::Table(kernel) if kernel.id.is_lookup(name))
    }

    fn raises_error(&self, name: &str) -> bool {
        matches!(self, Self::Table(kernel) if kernel.id.fails(name) == Fails::OnPurpose)
    }
}

/// A kernel of [`super::kernels`], and the settings that it depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TableKernel {
    pub id: KernelId,
    pub nulls: Nulls,
    pub rules: CastRules,
    pub settings: Settings,
}

/// The UDF of one call.
#[derive(Debug)]
pub struct SparkFunction {
    name: Cow<'static, str>,
    pub kernel: ScalarKernel,
    pub returns: DataType,
    pub arity: usize,
    signature: Signature,
    /// The function of a [`TableKernel`], looked up once.
    function: Option<KernelFn>,
    /// See [`Call::state`].
    state: Mutex<PartitionState>,
    prepared: Prepared,
}

impl PartialEq for SparkFunction {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.kernel == other.kernel && self.returns == other.returns
    }
}

impl Eq for SparkFunction {}

// DataFusion treats two calls as a common subexpression if their names and hashes are equal, so the hash must cover
// everything that `eq` compares.
impl Hash for SparkFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
        self.kernel.hash(state);
        self.returns.hash(state);
    }
}

/// Whether a function is nondeterministic.
pub fn is_random(name: &str) -> bool {
    super::random::TABLE.iter().any(|definition| definition.name == name)
}

impl SparkFunction {
    pub fn new(name: Cow<'static, str>, kernel: ScalarKernel, returns: DataType, arity: usize) -> Self {
        let volatility = match &kernel {
            ScalarKernel::FromJson(..) if name == SHARED_FROM_JSON => Volatility::Immutable,
            // Keeps constant folding from calling Python or a schema registry while a query is planned.
            ScalarKernel::FromJson(..) | ScalarKernel::JsonFailures(_) | ScalarKernel::Bound(_) => Volatility::Volatile,
            ScalarKernel::Table(_) if is_random(&name) => Volatility::Volatile,
            ScalarKernel::Plugged(_) => Volatility::Volatile,
            ScalarKernel::Lambda(call) if call.lambdas.iter().any(|lambda| lambda.body.is_volatile()) => {
                Volatility::Volatile
            }
            ScalarKernel::Table(_) if kernel.raises_error(&name) => Volatility::Stable,
            _ => Volatility::Immutable,
        };
        let signature = if arity == 0 { Signature::nullary(volatility) } else { Signature::any(arity, volatility) };
        let function = if let ScalarKernel::Table(table) = &kernel { table.id.function(&name) } else { None };

        Self {
            name,
            kernel,
            returns,
            arity,
            signature,
            function,
            state: Mutex::default(),
            prepared: Prepared::default(),
        }
    }

    pub fn call(name: &'static str, kernel: ScalarKernel, returns: DataType, args: Vec<Expr>) -> Expr {
        let function = Self::new(Cow::Borrowed(name), kernel, returns, args.len());
        Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(function.into()), args))
    }

    /// Returns a copy of the function with fresh state for a partition, if it is one of ours.
    pub fn for_partition(function: &ScalarUDF, partition: usize) -> Option<ScalarUDF> {
        let Self { name, kernel, returns, arity, .. } = function.inner().downcast_ref::<Self>()?;
        let state = Mutex::new(PartitionState::new(partition));
        Some(Self { state, ..Self::new(name.clone(), kernel.clone(), returns.clone(), *arity) }.into())
    }

    /// Returns the call's kernel, if the function is one of ours.
    pub fn kernel_of(function: &ScalarFunction) -> Option<&ScalarKernel> {
        function.func.inner().downcast_ref::<Self>().map(|udf| &udf.kernel)
    }
}

impl ScalarUDFImpl for SparkFunction {
    fn name(&self) -> &str {
        &self.name
    }

    // DataFusion builds this name at every level whenever it derives a type, so large arguments are left out.
    fn schema_name(&self, args: &[Expr]) -> DataFusionResult<String> {
        let mut nodes = 0;
        for arg in args {
            arg.apply(|_| {
                nodes += 1;
                Ok(if nodes > NAMED_NODES_MAX { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
            })?;
        }
        let named = if nodes > NAMED_NODES_MAX { &[] } else { args };
        Ok(format!("{}({})", self.name(), schema_name_from_exprs(named)?))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arg_types: &[DataType]) -> DataFusionResult<DataType> {
        Ok(self.returns.clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> DataFusionResult<FieldRef> {
        self.check_collations(args.arg_fields)?;
        let any_nullable = || args.arg_fields.iter().any(|f| f.is_nullable());
        let nullable = match &self.kernel {
            ScalarKernel::Cast(to, _) => {
                let from = args.arg_fields.first();
                from.is_none_or(|from| from.is_nullable() || forces_nullable(from.data_type(), to))
            }
            ScalarKernel::Csv(_) => {
                // The record of a single null is empty, and so null.
                let is_single = |of: &DataType| matches!(of, DataType::Struct(fields) if fields.len() < 2);
                any_nullable() || args.arg_fields.iter().any(|field| is_single(field.data_type()))
            }
            ScalarKernel::Arithmetic(operator, mode) => {
                let is_primitive = self.returns.is_integer() || self.returns.is_floating();
                let exact = matches!(operator, Operator::Add | Operator::Subtract | Operator::Multiply);
                any_nullable() || *mode == Mode::Try || !exact || (*mode == Mode::Legacy && !is_primitive)
            }
            ScalarKernel::Table(kernel) => match kernel.nulls {
                Nulls::Never => false,
                Nulls::Given => any_nullable(),
                Nulls::First => args.arg_fields.first().is_none_or(|f| f.is_nullable()),
                Nulls::All => args.arg_fields.iter().all(|f| f.is_nullable()),
                Nulls::Elements => {
                    any_nullable()
                        || args.arg_fields.iter().any(|f| matches!(f.data_type(), DataType::List(e) if e.is_nullable()))
                }
                Nulls::Failure => any_nullable() || Mode::of(&self.name, kernel.rules.ansi) != Mode::Ansi,
                Nulls::Spark4 => any_nullable() || kernel.settings.spark_4,
                Nulls::Always => true,
            },
            ScalarKernel::Lambda(call) => call.nullable,
            ScalarKernel::Plugged(kernel) => kernel.0.is_nullable(any_nullable()),
            ScalarKernel::Strings(StringKernel::Representative) => args.arg_fields[0].is_nullable(),
            ScalarKernel::Strings(StringKernel::Search(name, _)) if name == "split_part" => true,
            ScalarKernel::Strings(_) => any_nullable(),
            _ => true,
        };
        Ok(Arc::new(Field::new(self.name(), self.returns.clone(), nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
        // To push a filter through an outer join, the optimizer tries it with a column `?` that has no type.
        if args.arg_fields.iter().any(|field| field.data_type().is_null() && field.name() == "?")
            && !matches!(self.kernel, ScalarKernel::Cast(..))
        {
            return Err(SparkError::internal(format!("an argument of {} has no type", self.name)).into_datafusion());
        }

        let per_row = is_random(&self.name)
            || self.kernel.raises_error(&self.name)
            || matches!(self.kernel, ScalarKernel::Plugged(_))
            || (matches!(self.kernel, ScalarKernel::Lambda(_)) && self.signature.volatility == Volatility::Volatile)
            || matches!(&self.kernel, ScalarKernel::Bound(call) if call.kernel().is_per_row());
        let constant = !per_row && args.args.iter().all(|a| matches!(a, ColumnarValue::Scalar(_)));
        let rows = if constant { 1 } else { args.number_rows };

        let arrays = args.args.iter().enumerate().map(|(index, arg)| match arg {
            ColumnarValue::Scalar(constant) if index == 0 && rows > 1 && self.kernel.is_lookup(&self.name) => {
                shared(constant.to_array()?, UInt32Array::from(vec![0; rows])).map_err(SparkError::into_datafusion)
            }
            _ => to_array(arg, rows),
        });
        let arrays = arrays.collect::<DataFusionResult<Vec<_>>>()?;
        let result = super::math::with_one_nan(self.run(&arrays, rows).map_err(SparkError::into_datafusion)?);
        crate::result_limit::hold(&result);

        if constant {
            // DataFusion prints the resulting literal, which expands every element that shares its bytes.
            if let Some(texts) = result.as_list_opt::<i32>().and_then(|list| list.values().as_string_view_opt()) {
                crate::result_limit::check_result_size(texts.total_buffer_bytes_used())
                    .map_err(SparkError::into_datafusion)?;
            }
            return Ok(ColumnarValue::Scalar(datafusion_common::ScalarValue::try_from_array(&result, 0)?));
        }
        Ok(ColumnarValue::Array(result))
    }
}

/// Expands a value to `rows` rows. A constant array or map is copied for each row; strings share their bytes.
pub fn to_array(value: &ColumnarValue, rows: usize) -> DataFusionResult<ArrayRef> {
    if let ColumnarValue::Scalar(constant) = value
        && constant.data_type().is_nested()
        && rows > 1
    {
        crate::result_limit::check_result_size(constant.size().saturating_mul(rows))
            .map_err(SparkError::into_datafusion)?;
    }
    value.to_array_of_size(rows)
}

impl SparkFunction {
    /// The kernels of formats and of Python take no collated strings, and no other kernel makes them from plain ones.
    fn check_collations(&self, args: &[FieldRef]) -> DataFusionResult<()> {
        let mut types = args.iter().map(|arg| arg.data_type());
        let is_known = match self.kernel {
            ScalarKernel::Strings(StringKernel::Key) => {
                // A source that evaluates a filter would hide the error of the kernel.
                let mut named = types.flat_map(collation::all).filter(|name| *name != collation::INDETERMINATE);
                return named.try_for_each(|name| Comparison::of(name).map(drop)).map_err(SparkError::into_datafusion);
            }
            ScalarKernel::Strings(_) | ScalarKernel::Lambda(_) => true,
            ScalarKernel::Table(_) | ScalarKernel::Cast(..) => {
                !collation::occurs_in(&self.returns) || types.any(collation::occurs_in)
            }
            _ => !collation::occurs_in(&self.returns) && !types.any(collation::occurs_in),
        };
        if is_known {
            return Ok(());
        }
        let types = args.iter().map(|arg| arg.data_type()).chain([&self.returns]);
        collation::refuse(&format!("the function {}", self.name), types).map_err(SparkError::into_datafusion)
    }

    fn run(&self, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SparkError> {
        let first = || args.first().ok_or_else(|| SparkError::internal(format!("{} without arguments", self.name)));
        match &self.kernel {
            ScalarKernel::Cast(to, rules) => cast_array(first()?, to, *rules),
            ScalarKernel::CastForInsert(cast, rules) => cast.apply(first()?, *rules).map_err(insert_overflow),
            ScalarKernel::FromJson(reader, _) => reader.read(first()?),
            ScalarKernel::JsonFailures(reader) => {
                Ok(reader.failures(first()?, Failures::of_replaced_bytes(first()?, &args[1..])?)?.to_column(rows))
            }
            ScalarKernel::DeadLetterMark(_) => Err(super::dead_letters::needs_stream()),
            ScalarKernel::ToJson(writer) => Ok(Arc::new(writer.write(first()?)?)),
            ScalarKernel::Arithmetic(operator, mode) => match args {
                [left, right] => operator.run(*mode, left, right, &self.returns),
                _ => Err(SparkError::internal("arithmetic takes two values")),
            },
            ScalarKernel::Table(kernel) => {
                let call = Call {
                    name: &self.name,
                    returns: &self.returns,
                    rules: kernel.rules,
                    settings: kernel.settings,
                    rows,
                    state: &self.state,
                    prepared: &self.prepared,
                };
                let unknown = || SparkError::internal(format!("no kernel for the function {}", self.name));
                self.function.ok_or_else(unknown)?(&call, args)
            }
            ScalarKernel::Strings(kernel) => first().and_then(|_| kernel.run(args, &self.returns)),
            ScalarKernel::Csv(kernel) => kernel.run(first()?),
            ScalarKernel::Plugged(kernel) => kernel.0.run(&args.iter().map(masked).collect::<Result<Vec<_>, _>>()?),
            ScalarKernel::Bound(call) if call.binding.finds_failures => {
                Ok(call.kernel().failures(first()?)?.to_column(rows))
            }
            ScalarKernel::Bound(call) => {
                call.kernel().run(&args.iter().map(masked).collect::<Result<Vec<_>, _>>()?, rows)
            }
            ScalarKernel::Lambda(LambdaCall { kind, lambdas, settings, .. }) => {
                let evaluation = super::lambda::Evaluation { kind: *kind, settings: *settings, returns: &self.returns };
                evaluation.run(lambdas, &mut self.prepared.lease::<Vec<_>>(), args)
            }
        }
    }
}
