//! The permanent objects that a relation has found. Any session may replace them, so they are no part of a session's state.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_catalog::Definition;
use andiron_catalog::routines::Function;
use andiron_plan::spec::NameParts;
use parking_lot::Mutex;

#[derive(Default)]
pub(crate) struct Lookups {
    pub(crate) views: FirstFound<Definition>,
    pub(crate) functions: FirstFound<Arc<Function>>,
    /// The names of the columns of tables.
    pub(crate) columns: FirstFound<Vec<String>>,
}

impl Lookups {
    pub(crate) fn is_empty(&self) -> bool {
        self.views.0.lock().is_empty() && self.functions.0.lock().is_empty() && self.columns.0.lock().is_empty()
    }
}

/// What each name meant when it was first looked up.
pub(crate) struct FirstFound<T>(Mutex<HashMap<NameParts, T>>);

impl<T> Default for FirstFound<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> FirstFound<T> {
    pub(crate) fn get(&self, name: &[String]) -> Option<T> {
        self.0.lock().get(name).cloned()
    }

    pub(crate) fn note(&self, name: &[String], found: &T) {
        self.0.lock().entry(name.to_vec()).or_insert_with(|| found.clone());
    }
}
