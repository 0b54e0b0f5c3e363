//! Functions that carry what they need with them, such as a schema or a user's code. Two calls are the same if their keys are.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::udf::{ScalarKernel, SparkFunction};
use crate::job::Job;

/// A job among the other kernels.
#[derive(Clone)]
pub struct Keyed(pub Arc<dyn Job>);

impl Keyed {
    /// The call as an expression.
    pub fn call(job: Arc<dyn Job>, returns: DataType, args: Vec<Expr>) -> Expr {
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
