//! The files that a stream has read. Those that are much older than the newest one are forgotten, and are never new.

use std::collections::HashMap;

use andiron_connector_api::folders::unescaped;

pub(super) struct SeenFiles {
    age_ms_max: i64,
    by_name: bool,
    /// The modification times.
    files: HashMap<String, i64>,
    newest_ms: i64,
    purged_below_ms: i64,
}

impl SeenFiles {
    /// With `by_name`, files of one name in different folders count as one.
    pub(super) fn new(age_ms_max: i64, by_name: bool) -> Self {
        Self { age_ms_max, by_name, files: HashMap::new(), newest_ms: 0, purged_below_ms: 0 }
    }

    /// Spark escapes other characters than we do.
    fn key(&self, uri: &str) -> String {
        unescaped(uri.rsplit_once('/').filter(|_| self.by_name).map_or(uri, |(_, name)| name))
    }

    pub(super) fn is_new(&self, uri: &str, modified_ms: i64) -> bool {
        modified_ms >= self.purged_below_ms && !self.files.contains_key(&self.key(uri))
    }

    pub(super) fn add(&mut self, uri: &str, modified_ms: i64) {
        self.files.insert(self.key(uri), modified_ms);
        self.newest_ms = self.newest_ms.max(modified_ms);
    }

    pub(super) fn purge(&mut self) {
        self.purged_below_ms = self.newest_ms.saturating_sub(self.age_ms_max);
        self.files.retain(|_, modified_ms| *modified_ms >= self.purged_below_ms);
    }
}
