//! Relations that keep what their names meant when their DataFrame was made, as in a local Spark. Spark Connect resolves
//! them again for each action; `andiron run` asks to keep them, by their plan ids.

use std::collections::HashMap;
use std::hash::RandomState;
use std::sync::Arc;

use andiron_catalog::CatalogSession;
use andiron_catalog::cache::Source;
use andiron_planner::Resolved;
use andiron_values::limits::SESSION_RELATIONS_MAX;
use parking_lot::RwLock;

pub(crate) enum Kept {
    /// A stored plan, for a relation that lists files or runs a query to find its columns.
    Rows(Resolved, Vec<Source>),
    /// The views, database, settings and seeds with which the relation is resolved again. Unlike a stored plan, this leaves
    /// it the hidden columns that a later filter or sort may use.
    Names(CatalogSession, RandomState),
}

#[derive(Default)]
pub(crate) struct KeptRelations(RwLock<HashMap<i64, Arc<Kept>>>);

impl KeptRelations {
    pub(crate) fn get(&self, plan_id: Option<i64>) -> Option<Arc<Kept>> {
        self.0.read().get(&plan_id?).cloned()
    }

    /// Beyond [`SESSION_RELATIONS_MAX`] nothing is kept.
    pub(crate) fn insert(&self, plan_id: i64, kept: Kept) {
        let mut all = self.0.write();
        if all.len() < SESSION_RELATIONS_MAX {
            all.insert(plan_id, Arc::new(kept));
        }
    }

    pub(crate) fn remove(&self, plan_id: i64) {
        self.0.write().remove(&plan_id);
    }
}
