//! The Python functions and data sources that a session has registered, and the files that it has uploaded for them.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;

use andiron_plan::spec::PythonUdf;
use andiron_values::SparkError;
use andiron_values::limits::WORKER_PROFILES_MAX;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tempfile::TempDir;

use crate::worker::Launcher;

/// Clones share the functions and files.
#[derive(Debug, Clone, Default)]
pub struct UserCode {
    functions: Arc<Mutex<HashMap<String, PythonUdf>>>,
    table_functions: Arc<Mutex<HashMap<String, PythonUdf>>>,
    data_sources: Arc<Mutex<HashMap<String, PythonUdf>>>,
    folder: Arc<Mutex<Option<Arc<TempDir>>>>,
    /// The hash of each file in the folder, by its name.
    hashes: Arc<Mutex<BTreeMap<String, [u8; 32]>>>,
    /// Pickled results of the profiler that no client has got yet.
    profiles: Arc<Mutex<Vec<Vec<u8>>>>,
    launcher: Arc<Launcher>,
}

impl UserCode {
    pub fn new(launcher: Launcher) -> Self {
        Self { launcher: Arc::new(launcher), ..Self::default() }
    }

    /// For a copy of the session, whose registrations are its own from now on. The files stay shared.
    pub fn copied(&self) -> Self {
        let copy = |registered: &Mutex<HashMap<String, PythonUdf>>| Arc::new(Mutex::new(registered.lock().clone()));
        Self {
            functions: copy(&self.functions),
            table_functions: copy(&self.table_functions),
            data_sources: copy(&self.data_sources),
            ..self.clone()
        }
    }

    pub fn launcher(&self) -> &Launcher {
        &self.launcher
    }

    /// Implements `spark.udf.register`: makes the function callable by name from SQL.
    pub fn register(&self, function: PythonUdf) {
        let functions = if function.is_table_function() { &self.table_functions } else { &self.functions };
        functions.lock().insert(function.name.to_lowercase(), function);
    }

    /// Removes the function or else the table function of this name. Returns whether there was one.
    pub fn unregister(&self, name: &str) -> bool {
        self.functions.lock().remove(name).is_some() || self.table_functions.lock().remove(name).is_some()
    }

    pub fn has_functions(&self) -> bool {
        !self.functions.lock().is_empty() || !self.table_functions.lock().is_empty()
    }

    /// The names of the functions and table functions.
    pub fn function_names(&self) -> Vec<String> {
        let names = |functions: &Mutex<HashMap<String, PythonUdf>>| Vec::from_iter(functions.lock().keys().cloned());
        [names(&self.functions), names(&self.table_functions)].concat()
    }

    pub fn function(&self, name: &str) -> Option<PythonUdf> {
        self.functions.lock().get(name).cloned()
    }

    pub fn table_function(&self, name: &str) -> Option<PythonUdf> {
        self.table_functions.lock().get(name).cloned()
    }

    /// Implements `spark.dataSource.register`. It replaces a source of the same name.
    pub fn register_data_source(&self, class: PythonUdf) {
        self.data_sources.lock().insert(class.name.to_lowercase(), class);
    }

    /// Finds a data source by its name, in any case.
    pub fn data_source(&self, name: &str) -> Option<PythonUdf> {
        self.data_sources.lock().get(&name.to_lowercase()).cloned()
    }

    /// Stores a file of `spark.addArtifact`: `pyfiles/…` can be imported by functions, `files/…` is in their working
    /// directory, and a worker unpacks `archives/…` there. The caller must ensure that `name` does not escape the folder.
    #[expect(clippy::disallowed_methods, reason = "temporary files for Python workers")]
    pub fn add_file(&self, name: &str, content: &[u8]) -> Result<(), SparkError> {
        if !["pyfiles/", "files/", "archives/"].iter().any(|kind| name.starts_with(kind)) {
            return Ok(());
        }

        let mut folder = self.folder.lock();
        let root = match &*folder {
            Some(root) => Arc::clone(root),
            None => {
                // Programs upload key stores and credentials.
                let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
                let created = tempfile::Builder::new().prefix("andiron-files-").permissions(private).tempdir()?;
                std::fs::create_dir(created.path().join("files"))?;
                Arc::clone(folder.insert(Arc::new(created)))
            }
        };

        let path = root.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(Path::new("/")))?;
        std::fs::write(path, content)?;
        self.hashes.lock().insert(name.to_owned(), Sha256::digest(content).into());
        Ok(())
    }

    /// A hash of the names and contents of the uploaded files. It is empty if there are none.
    pub fn files_hash(&self) -> Vec<u8> {
        let chained = |before, (name, hash)| Sha256::new_with_prefix(before).chain_update(hash).chain_update(name);
        self.hashes.lock().iter().fold(Vec::new(), |before, file| chained(before, file).finalize().to_vec())
    }

    /// The contents of the uploaded files by their names.
    #[expect(clippy::disallowed_methods, reason = "temporary files for Python workers")]
    pub fn files(&self) -> Result<BTreeMap<String, Vec<u8>>, SparkError> {
        let Some(root) = &*self.folder.lock() else { return Ok(BTreeMap::new()) };
        self.hashes.lock().keys().map(|name| Ok((name.clone(), std::fs::read(root.path().join(name))?))).collect()
    }

    pub(crate) fn add_profile(&self, profile: Vec<u8>) {
        let mut profiles = self.profiles.lock();
        if profiles.len() < WORKER_PROFILES_MAX {
            profiles.push(profile);
        }
    }

    /// The updates of the client's `spark.profile` since the last call.
    pub fn take_profiles(&self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.profiles.lock())
    }

    /// The folder of the uploaded files, if there are any.
    pub fn folder(&self) -> Option<Arc<TempDir>> {
        self.folder.lock().clone()
    }
}
