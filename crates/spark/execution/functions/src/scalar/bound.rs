//! Calls whose kernel is built from a schema or from user code.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use andiron_codecs::kernel::BoundKernel;
use andiron_codecs::registry::RegistryClients;
use andiron_python::{PythonFunction, PythonSpec, UserCode};
use andiron_values::datetime::TimeSettings;
use andiron_values::{Options, SparkError};
use arrow::datatypes::DataType;
use datafusion_expr::Expr;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::records::Binder;
use super::udf::{ScalarKernel, SparkFunction};
use crate::xml::{XmlOptions, XmlReader, XmlWriter};

/// The constant arguments from which a call's kernel is built. `values` is the type of the encoded column. The options
/// may contain registry credentials.
#[derive(Clone, Serialize, Deserialize)]
pub enum KernelSpec {
    FromAvro {
        schema: String,
        options: Options,
    },
    ToAvro {
        schema: String,
        options: Options,
        values: DataType,
        nullable: bool,
    },
    FromProtobuf {
        message: String,
        descriptor: Option<Vec<u8>>,
        options: Options,
    },
    ToProtobuf {
        message: String,
        descriptor: Option<Vec<u8>>,
        options: Options,
        values: DataType,
    },
    /// `from_json` for records that begin with a schema id.
    FromFramedJson {
        schema: String,
        options: Options,
        times: TimeSettings,
        corrupt_record_column: Option<String>,
    },
    /// Prefixes the output of `to_json` with a schema id.
    ToFramedJson {
        options: Options,
        values: DataType,
    },
    FromXml {
        returns: DataType,
        options: XmlOptions,
    },
    ToXml(XmlOptions),
    Python(PythonSpec),
}

/// Everything needed to rebuild the same kernel.
#[derive(Clone, Serialize, Deserialize)]
pub struct Binding {
    spec: KernelSpec,
    /// The subject's latest version when the call was resolved, if it uses that.
    pub latest_version: Option<Value>,
    /// Whether the call returns why each record cannot be decoded, instead of its value.
    #[serde(default)]
    pub(super) finds_failures: bool,
}

/// A kernel and its binding. Two calls are equal if their kernels have equal keys.
#[derive(Clone)]
pub struct BoundCall {
    pub binding: Arc<Binding>,
    kernel: Arc<dyn BoundKernel>,
    returns: DataType,
    /// The kernel again, if it calls Python.
    pub python: Option<Arc<PythonFunction>>,
}

impl BoundCall {
    pub fn new(spec: KernelSpec, clients: &RegistryClients, user_code: &UserCode) -> Result<Self, SparkError> {
        Self::bind(Binding { spec, latest_version: None, finds_failures: false }, clients, user_code)
    }

    pub fn bind(binding: Binding, clients: &RegistryClients, user_code: &UserCode) -> Result<Self, SparkError> {
        let Binding { spec, latest_version, finds_failures } = binding;
        let mut binder = Binder::new(clients, latest_version);
        let mut python = None;
        let (kernel, returns) = match &spec {
            KernelSpec::FromAvro { schema, options } => binder.avro_reader(schema, options)?,
            KernelSpec::ToAvro { schema, options, values, nullable } => {
                binder.avro_writer(schema, options, values, *nullable)?
            }
            KernelSpec::FromProtobuf { message, descriptor, options } => {
                binder.protobuf_reader(message, descriptor.as_deref(), options)?
            }
            KernelSpec::ToProtobuf { message, descriptor, options, values } => {
                binder.protobuf_writer(message, descriptor.as_deref(), options, values)?
            }
            KernelSpec::FromFramedJson { schema, options, times, corrupt_record_column } => {
                binder.json_reader(schema, options, *times, corrupt_record_column.as_deref())?
            }
            KernelSpec::ToFramedJson { options, values } => binder.json_framer(options, values)?,
            KernelSpec::FromXml { returns, options } => {
                (Arc::new(XmlReader::new(returns.clone(), options.clone())?) as _, returns.clone())
            }
            KernelSpec::ToXml(options) => (Arc::new(XmlWriter::new(options.clone())) as _, DataType::Utf8View),
            KernelSpec::Python(spec) => {
                let function = python.insert(Arc::new(PythonFunction::new(spec.clone(), user_code)?));
                (Arc::clone(function) as _, function.returns().clone())
            }
        };

        let binding = Arc::new(Binding { spec, latest_version: binder.latest_version(), finds_failures });
        let returns = if finds_failures { DataType::Utf8View } else { returns };
        Ok(Self { binding, kernel, returns, python })
    }

    pub(super) fn for_failures(&self) -> Self {
        let binding = Arc::new(Binding { finds_failures: true, ..Binding::clone(&self.binding) });
        Self { binding, returns: DataType::Utf8View, ..self.clone() }
    }

    pub fn kernel(&self) -> &dyn BoundKernel {
        &*self.kernel
    }

    pub fn returns(&self) -> &DataType {
        &self.returns
    }

    /// Prunes the call's struct result to the wanted fields. Returns `None` if nothing can be pruned.
    pub fn with_fields(&self, wanted: &dyn Fn(&str) -> bool) -> Option<Self> {
        let (kernel, returns) = self.kernel.with_fields(wanted).filter(|_| !self.binding.finds_failures)?;
        Some(Self { kernel, returns, ..self.clone() })
    }

    pub fn into_expr(self, args: Vec<Expr>) -> Expr {
        let (name, returns) = (self.kernel.name(), self.returns.clone());
        SparkFunction::call(name, ScalarKernel::Bound(self), returns, args)
    }
}

impl fmt::Debug for BoundCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kernel.name())
    }
}

impl PartialEq for BoundCall {
    fn eq(&self, other: &Self) -> bool {
        self.kernel.name() == other.kernel.name() && self.kernel.key() == other.kernel.key()
    }
}

impl Eq for BoundCall {}

impl Hash for BoundCall {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.kernel.key().hash(state);
    }
}
