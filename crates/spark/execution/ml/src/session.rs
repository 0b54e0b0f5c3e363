//! The models that a client refers to by id.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_values::{Exception, SparkError};
use parking_lot::Mutex;
use uuid::Uuid;

use crate::model::Model;

/// A model with the session that has loaded it.
type Owned = (Uuid, Arc<Model>);

/// The models of a session. A copy of the session, such as that of `foreachBatch`, shares them.
#[derive(Default)]
pub struct Models {
    all: Arc<Mutex<HashMap<String, Owned>>>,
    session: Uuid,
}

impl Models {
    pub fn for_copy(&self) -> Self {
        Self { all: Arc::clone(&self.all), session: Uuid::new_v4() }
    }

    pub(crate) fn add(&self, model: Model) -> String {
        let id = Uuid::new_v4().to_string();
        self.all.lock().insert(id.clone(), (self.session, Arc::new(model)));
        id
    }

    pub(crate) fn get(&self, id: &str) -> Result<Arc<Model>, SparkError> {
        self.all.lock().get(id).map(|(_, model)| Arc::clone(model)).ok_or_else(|| {
            let message = format!("Cannot retrieve the model {id} from the session. It was deleted, or loaded in another session. Load it again.");
            SparkError::new(Exception::Spark, "CONNECT_ML.CACHE_INVALID", "XX000", message)
        })
    }

    pub(crate) fn remove(&self, id: &str) -> bool {
        self.all.lock().remove(id).is_some()
    }

    /// The ids of those that this session has loaded.
    pub(crate) fn own(&self) -> Vec<String> {
        self.all.lock().iter().filter(|(_, (session, _))| *session == self.session).map(|(id, _)| id.clone()).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.all.lock().is_empty()
    }
}
