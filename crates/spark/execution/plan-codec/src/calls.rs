//! Serialises the functions in a plan, so that another process can rebuild them. A kernel's id and parameters are
//! stored as JSON inside DataFusion's protobuf form of expressions.

#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use andiron_codecs::registry::RegistryClients;
use andiron_functions::aggregates::spec::AggregateSpec;
use andiron_functions::scalar::bound::{Binding, BoundCall};
use andiron_functions::scalar::compiled::{self, Compiled};
use andiron_functions::scalar::conditional::{Conditional, Form};
use andiron_functions::scalar::effects::Effects;
use andiron_functions::scalar::field::GetField;
use andiron_functions::scalar::lambda::{self, Lambda, LambdaCall};
use andiron_functions::scalar::table::Settings;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_python::UserCode;
use andiron_values::SparkError;
use andiron_values::plugged::KernelDecoder;
use arrow::datatypes::{DataType, FieldRef, SchemaRef};
use datafusion_catalog::TableProvider;
use datafusion_common::{Result, TableReference, not_impl_err, plan_err};
use datafusion_execution::TaskContext;
use datafusion_expr::registry::FunctionRegistry as _;
use datafusion_expr::{AggregateUDF, Expr, Extension, LogicalPlan, ScalarUDF};
use datafusion_proto::logical_plan::{LogicalExtensionCodec, from_proto, to_proto};
use datafusion_proto::protobuf::LogicalExprNode;
use prost::Message as _;
use serde::{Deserialize, Serialize};

use crate::{SENT_BYTES_MAX, external, stays};

/// A scalar function. Its expressions stand beside the JSON, in which their bytes would triple with each level of
/// nested functions.
#[derive(prost::Message)]
struct FunctionMessage {
    /// A [`ScalarSpec`].
    #[prost(bytes = "vec", tag = "1")]
    json: Vec<u8>,
    /// The sources of a compiled function, or the bodies of lambdas.
    #[prost(message, repeated, tag = "2")]
    exprs: Vec<LogicalExprNode>,
}

#[derive(Serialize, Deserialize)]
enum ScalarSpec {
    Function { returns: DataType, arity: usize, kernel: EncodedKernel },
    Field,
    Conditional { form: Form, returns: DataType },
    Compiled { kind: compiled::Kind, inputs: Vec<FieldRef>, effects: Effects },
}

#[derive(Serialize, Deserialize)]
enum EncodedKernel {
    Plain(Box<ScalarKernel>),
    Bound(Arc<Binding>),
    Plugged(String),
    Lambda { kind: lambda::Kind, lambdas: Vec<EncodedLambda>, settings: Settings, nullable: bool },
}

#[derive(Serialize, Deserialize)]
struct EncodedLambda {
    variables: Vec<(String, DataType)>,
    captured: Vec<(String, DataType)>,
}

/// The codec of scalar and aggregate functions. Encoded calls contain the credentials of their schema registries.
pub struct CallCodec {
    /// Provides DataFusion's built-in functions, which are encoded by name.
    context: Arc<TaskContext>,
    clients: RegistryClients,
    /// Provides the files that Python functions need.
    user_code: UserCode,
}

impl CallCodec {
    pub fn new(context: Arc<TaskContext>, user_code: UserCode) -> Self {
        Self { context, clients: RegistryClients::default(), user_code }
    }

    pub fn context(&self) -> &Arc<TaskContext> {
        &self.context
    }

    pub fn user_code(&self) -> &UserCode {
        &self.user_code
    }

    fn encode_expr(&self, expr: &Expr) -> Result<LogicalExprNode> {
        Ok(to_proto::serialize_expr(expr, self)?)
    }

    fn decode_expr(&self, node: &LogicalExprNode) -> Result<Expr> {
        Ok(from_proto::parse_expr(node, &self.context, self)?)
    }

    fn encode_kernel(&self, kernel: &ScalarKernel, bodies: &mut Vec<LogicalExprNode>) -> Result<EncodedKernel> {
        Ok(match kernel {
            ScalarKernel::Bound(call) => EncodedKernel::Bound(Arc::clone(&call.binding)),
            ScalarKernel::Plugged(kernel) => match kernel.0.encode().map_err(SparkError::into_datafusion)? {
                text if text.len() > SENT_BYTES_MAX => return Err(stays(format!("{kernel:?} is too large to send"))),
                text => EncodedKernel::Plugged(text),
            },
            ScalarKernel::Lambda(LambdaCall { kind, lambdas, settings, nullable }) => {
                let lambdas = lambdas.iter().cloned().map(|Lambda { body, variables, captured }| {
                    bodies.push(self.encode_expr(&body)?);
                    Ok(EncodedLambda { variables, captured })
                });
                let lambdas = lambdas.collect::<Result<_>>()?;
                EncodedKernel::Lambda { kind: *kind, lambdas, settings: *settings, nullable: *nullable }
            }
            plain => EncodedKernel::Plain(Box::new(plain.clone())),
        })
    }

    fn decode_kernel(&self, kernel: EncodedKernel, bodies: Vec<Expr>, returns: &DataType) -> Result<ScalarKernel> {
        Ok(match kernel {
            EncodedKernel::Plain(kernel) => *kernel,
            EncodedKernel::Bound(binding) => ScalarKernel::Bound(self.bind(Arc::unwrap_or_clone(binding), returns)?),
            EncodedKernel::Plugged(text) => match self.context.session_config().get_extension::<KernelDecoder>() {
                Some(decoder) => ScalarKernel::Plugged(decoder.0(&text).map_err(SparkError::into_datafusion)?),
                None => return not_impl_err!("decoding a plugged kernel"),
            },
            EncodedKernel::Lambda { kind, lambdas, settings, nullable } => {
                let lambda = |(EncodedLambda { variables, captured }, body)| Lambda { body, variables, captured };
                let lambdas = lambdas.into_iter().zip(bodies).map(lambda).collect();
                ScalarKernel::Lambda(LambdaCall { kind, lambdas, settings, nullable })
            }
        })
    }

    /// Binds a call again, without the fields that the optimizer has pruned from its result.
    fn bind(&self, binding: Binding, returns: &DataType) -> Result<BoundCall> {
        let mut call = BoundCall::bind(binding, &self.clients, &self.user_code).map_err(SparkError::into_datafusion)?;
        if let DataType::Struct(fields) = returns {
            call = call.with_fields(&|name| fields.find(name).is_some()).unwrap_or(call);
        }

        if call.returns() != returns {
            return plan_err!("{call:?} returns {}, but was planned to return {returns}", call.returns());
        }
        Ok(call)
    }
}

impl fmt::Debug for CallCodec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallCodec").finish_non_exhaustive()
    }
}

impl LogicalExtensionCodec for CallCodec {
    fn try_encode_udf(&self, function: &ScalarUDF, bytes: &mut Vec<u8>) -> Result<()> {
        let mut exprs = Vec::new();
        let spec = if let Some(SparkFunction { kernel, returns, arity, .. }) = function.inner().downcast_ref() {
            let kernel = self.encode_kernel(kernel, &mut exprs)?;
            ScalarSpec::Function { returns: returns.clone(), arity: *arity, kernel }
        } else if function.inner().is::<GetField>() {
            ScalarSpec::Field
        } else if let Some(Conditional { form, returns, .. }) = function.inner().downcast_ref() {
            ScalarSpec::Conditional { form: *form, returns: returns.clone() }
        } else if let Some(compiled) = Compiled::of(function) {
            exprs = compiled.sources.iter().map(|source| self.encode_expr(source)).collect::<Result<_>>()?;
            ScalarSpec::Compiled { kind: compiled.kind, inputs: compiled.inputs.clone(), effects: compiled.effects() }
        } else {
            return Ok(());
        };
        let json = serde_json::to_vec(&spec).map_err(external)?;
        FunctionMessage { json, exprs }.encode(bytes).map_err(external)
    }

    fn try_decode_udf(&self, name: &str, bytes: &[u8]) -> Result<Arc<ScalarUDF>> {
        if bytes.is_empty() {
            return self.context.udf(name);
        }

        let FunctionMessage { json, exprs } = FunctionMessage::decode(bytes).map_err(external)?;
        let exprs = exprs.iter().map(|node| self.decode_expr(node)).collect::<Result<_>>()?;
        Ok(Arc::new(match serde_json::from_slice(&json).map_err(external)? {
            ScalarSpec::Function { returns, arity, kernel } => {
                let kernel = self.decode_kernel(kernel, exprs, &returns)?;
                SparkFunction::new(name.to_owned().into(), kernel, returns, arity).into()
            }
            ScalarSpec::Field => GetField::default().into(),
            ScalarSpec::Conditional { form, returns } => Conditional::new(form, returns).into(),
            ScalarSpec::Compiled { kind, inputs, effects } => Compiled::new(kind, exprs, inputs, effects)?.into(),
        }))
    }

    fn try_encode_udaf(&self, function: &AggregateUDF, bytes: &mut Vec<u8>) -> Result<()> {
        serde_json::to_writer(bytes, &AggregateSpec::of(function)).map_err(external)
    }

    fn try_decode_udaf(&self, _name: &str, bytes: &[u8]) -> Result<Arc<AggregateUDF>> {
        serde_json::from_slice::<AggregateSpec>(bytes).map_err(external)?.build(&*self.context)
    }

    fn try_encode(&self, node: &Extension, _: &mut Vec<u8>) -> Result<()> {
        not_impl_err!("encoding the plan node {}", node.node.name())
    }

    fn try_decode(&self, _: &[u8], _: &[LogicalPlan], _: &TaskContext) -> Result<Extension> {
        not_impl_err!("decoding a plan node")
    }

    fn try_encode_table_provider(
        &self,
        name: &TableReference,
        _: Arc<dyn TableProvider>,
        _: &mut Vec<u8>,
    ) -> Result<()> {
        not_impl_err!("encoding the table {name}")
    }

    fn try_decode_table_provider(
        &self,
        _: &[u8],
        name: &TableReference,
        _: SchemaRef,
        _: &TaskContext,
    ) -> Result<Arc<dyn TableProvider>> {
        not_impl_err!("decoding the table {name}")
    }
}
