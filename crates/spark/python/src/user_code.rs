//! What a session's programs gave the server to run later: functions by name, and files that functions need.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use andiron_plan::spec::PythonUdf;
use andiron_values::SparkError;
use parking_lot::Mutex;
use tempfile::TempDir;

/// Functions and files of a session; a copy shares them.
#[derive(Debug, Clone, Default)]
pub struct UserCode {
    functions: Arc<Mutex<HashMap<String, PythonUdf>>>,
    table_functions: Arc<Mutex<HashMap<String, PythonUdf>>>,
    folder: Arc<Mutex<Option<Arc<TempDir>>>>,
}

impl UserCode {
    /// `spark.udf.register`: SQL finds the function by its name from now on.
    pub fn register(&self, function: PythonUdf) {
        let functions = if function.is_table_function() { &self.table_functions } else { &self.functions };
        functions.lock().insert(function.name.to_lowercase(), function);
    }

    pub fn has_functions(&self) -> bool {
        !self.functions.lock().is_empty() || !self.table_functions.lock().is_empty()
    }

    /// The registered function of a name.
    pub fn function(&self, name: &str) -> Option<PythonUdf> {
        self.functions.lock().get(name).cloned()
    }

    /// The registered table function of a name.
    pub fn table_function(&self, name: &str) -> Option<PythonUdf> {
        self.table_functions.lock().get(name).cloned()
    }

    /// Keeps a file of `spark.addArtifact` where functions find it: `pyfiles/…` can be imported, `files/…` is in
    /// their working directory. The name must not lead out of its folder.
    ///
    /// # Errors
    /// When the file cannot be written.
    #[expect(clippy::disallowed_methods, reason = "temporary files for Python workers")]
    pub fn add_file(&self, name: &str, content: &[u8]) -> Result<(), SparkError> {
        if !["pyfiles/", "files/"].iter().any(|kind| name.starts_with(kind)) {
            return Ok(());
        }
        let mut folder = self.folder.lock();
        let within = match &*folder {
            Some(within) => Arc::clone(within),
            None => {
                let made = tempfile::Builder::new().prefix("andiron-files-").tempdir()?;
                std::fs::create_dir(made.path().join("files"))?;
                Arc::clone(folder.insert(Arc::new(made)))
            }
        };
        let path = within.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(Path::new("/")))?;
        Ok(std::fs::write(path, content)?)
    }

    /// The folder of the files, if there are any.
    pub fn folder(&self) -> Option<Arc<TempDir>> {
        self.folder.lock().clone()
    }
}
