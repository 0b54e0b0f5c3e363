//! Functions that carry what they need with them, such as a schema or a user's code. Two calls are the same if their keys are.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::table::Out;
use super::udf::{ScalarKernel, SparkFunction};

/// What one call does.
pub(crate) trait Job: Send + Sync {
    /// The function's name.
    fn name(&self) -> &'static str;

    /// What tells it from other calls of the function.
    fn key(&self) -> &str;

    /// The values for so many rows.
    fn run(&self, args: &[ArrayRef], rows: usize) -> Out;

    /// The same for some fields of its struct only, and the type that this has.
    fn with_fields(&self, _wanted: &dyn Fn(&str) -> bool) -> Option<(Arc<dyn Job>, DataType)> {
        None
    }

    /// Whether it is asked for every row, even where all arguments are constant.
    fn is_per_row(&self) -> bool {
        false
    }

    /// Whether equal arguments always give equal values.
    fn is_deterministic(&self) -> bool {
        true
    }
}

/// A job among the other kernels.
#[derive(Clone)]
pub(crate) struct Keyed(pub(crate) Arc<dyn Job>);

impl Keyed {
    /// The call as an expression.
    pub(crate) fn call(job: Arc<dyn Job>, returns: DataType, args: Vec<Expr>) -> Expr {
        SparkFunction::call(job.name(), ScalarKernel::Job(Self(job)), returns, args)
    }
}

impl fmt::Debug for Keyed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.name())
    }
}

impl PartialEq for Keyed {
    fn eq(&self, other: &Self) -> bool {
        self.0.name() == other.0.name() && self.0.key() == other.0.key()
    }
}

impl Eq for Keyed {}

impl Hash for Keyed {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.key().hash(state);
    }
}
