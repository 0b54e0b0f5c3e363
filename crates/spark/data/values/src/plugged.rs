//! The interfaces behind [`Plugged`]: transformations and functions that the resolver and the planner need not know.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use andiron_plan::spec::{DataType, Expr, Plugged, Relation, StructType};
use arrow::array::{ArrayRef, RecordBatch};

use crate::SparkError;

/// A relation that is defined by others, which depend on the columns of its input.
pub trait Transformation: Send + Sync {
    /// `first_row` is given after [`Expansion::FirstRow`], and may be empty.
    fn expand(&self, input: &StructType, first_row: Option<&RecordBatch>) -> Result<Expansion, SparkError>;
}

/// Each relation is a chain of unary nodes. It begins with local rows, or with `OneRow` in the place of the input.
pub enum Expansion {
    Done(Relation),
    /// The transformation needs the first row of this relation. The note is added to the error if it is a stream.
    FirstRow(Relation, &'static str),
}

/// A scalar function.
pub trait Kernel: Send + Sync {
    fn name(&self) -> &'static str;

    fn returns(&self) -> DataType;

    fn is_nullable(&self, has_nullable_argument: bool) -> bool;

    /// If not, no filter passes it.
    fn is_deterministic(&self) -> bool;

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError>;

    /// The text from which a worker's [`KernelDecoder`] builds the same kernel.
    fn encode(&self) -> Result<String, SparkError>;
}

/// An extension of DataFusion's settings.
#[expect(clippy::type_complexity)]
pub struct KernelDecoder(pub Box<dyn Fn(&str) -> Result<SharedKernel, SparkError> + Send + Sync>);

/// A kernel that equals only its own clones.
#[derive(Clone)]
pub struct SharedKernel(pub Arc<dyn Kernel>);

impl SharedKernel {
    pub fn call(self, arguments: Vec<Expr>) -> Expr {
        Expr::Plugged { kernel: Plugged { key: self.0.name().to_owned(), value: Arc::new(self) }, arguments }
    }

    pub fn of(plugged: &Plugged) -> Result<&Self, SparkError> {
        plugged.value.downcast_ref().ok_or_else(|| SparkError::internal(format!("{plugged:?} is no kernel")))
    }
}

impl PartialEq for SharedKernel {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SharedKernel {}

impl Hash for SharedKernel {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).cast::<()>().addr().hash(state);
    }
}

impl fmt::Debug for SharedKernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.name())
    }
}

/// The value of the [`Plugged`] in a relation.
pub type BoundTransformation = Result<Box<dyn Transformation>, SparkError>;
