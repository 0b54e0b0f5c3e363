//! A call of a Python function together with its session's files.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use andiron_values::SparkError;
use arrow::datatypes::DataType;
use tempfile::TempDir;

use super::UserCode;
use super::pool::Environment;
use super::spec::{Grouping, Mode, PythonSpec};
use super::worker::Launcher;

/// Two functions are equal if their descriptions and their code are.
pub struct PythonFunction {
    pub(crate) spec: PythonSpec,
    /// The call as JSON.
    pub(crate) description: Vec<u8>,
    files: Option<Arc<TempDir>>,
    pub(crate) key: String,
    pub(crate) user_code: UserCode,
}

impl PythonFunction {
    pub fn new(spec: PythonSpec, user_code: &UserCode) -> Result<Self, SparkError> {
        let description = serde_json::to_vec(&spec.call).map_err(SparkError::internal)?;

        let mut hasher = DefaultHasher::new();
        (&description, &spec.command, spec.deterministic, &spec.environment).hash(&mut hasher);
        let key = format!("{:x}-{}", hasher.finish(), spec.command.len());
        Ok(Self { spec, description, files: user_code.folder(), key, user_code: user_code.clone() })
    }

    pub fn spec(&self) -> &PythonSpec {
        &self.spec
    }

    pub fn returns(&self) -> &DataType {
        &self.spec.returns
    }

    pub fn mode(&self) -> &Mode {
        &self.spec.call.mode
    }

    pub fn grouping(&self) -> Option<&Grouping> {
        self.spec.call.grouping.as_ref()
    }

    pub(crate) fn environment(&self) -> Environment {
        let files = self.files.as_ref().map(|files| files.path().to_owned());
        let Launcher { python, variables } = self.user_code.launcher().clone();
        Environment { python, files, variables: self.spec.environment.clone().into_iter().chain(variables).collect() }
    }
}

impl fmt::Debug for PythonFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.spec.call.name)?;
        self.spec.call.profile_id.map_or(Ok(()), |id| write!(f, "#{id}"))
    }
}

impl PartialEq for PythonFunction {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for PythonFunction {}

impl Hash for PythonFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
    }
}
