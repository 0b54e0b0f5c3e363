//! Parts of a plan that a crate above the resolver defines, such as a model of `pyspark.ml`.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

/// A value that the plan keeps alive. Two are equal if their keys are.
#[derive(Clone)]
pub struct Plugged {
    pub key: String,
    pub value: Arc<dyn Any + Send + Sync>,
}

impl PartialEq for Plugged {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl fmt::Debug for Plugged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key)
    }
}
