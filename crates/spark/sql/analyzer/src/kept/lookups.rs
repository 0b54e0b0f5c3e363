//! The permanent objects that a relation has found. Any session may replace them, so they are no part of a session's state.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_catalog::Definition;
use andiron_catalog::cache::Source;
use andiron_catalog::routines::Function;
use andiron_catalog::tables::TableEntry;
use andiron_plan::spec::{NameParts, StructType};
use andiron_planner::Resolved;
use parking_lot::Mutex;

#[derive(Default)]
pub(crate) struct Lookups {
    pub(crate) views: FirstFound<Definition>,
    pub(crate) functions: FirstFound<Arc<Function>>,
    pub(crate) external_tables: FirstFound<TableEntry>,
    /// The columns of tables.
    pub(crate) columns: FirstFound<StructType>,
    /// The stored plans of paths after a format, which have listed their files.
    pub(crate) files: FirstFound<(Resolved, Vec<Source>)>,
}

impl Lookups {
    pub(crate) fn is_empty(&self) -> bool {
        self.views.is_empty()
            && self.functions.is_empty()
            && self.external_tables.is_empty()
            && self.columns.is_empty()
            && self.files.is_empty()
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
    fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(crate) fn get(&self, name: &[String]) -> Option<T> {
        self.0.lock().get(name).cloned()
    }

    pub(crate) fn note(&self, name: &[String], found: &T) {
        self.0.lock().entry(name.to_vec()).or_insert_with(|| found.clone());
    }
}
