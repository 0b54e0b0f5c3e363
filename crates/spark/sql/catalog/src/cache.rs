//! Which DataFrames, views and tables of a session are cached, and what their rows were read from.

use std::sync::Arc;

use andiron_plan::proto::StorageLevel;
use andiron_plan::spec::{Relation, RelationNode};
use andiron_plan::with_stack;
use andiron_planner::Resolved;
use andiron_planner::cached::CachedRows;
use andiron_store::Location;
use andiron_values::conf::Conf;
use andiron_values::limits::{CACHED_EQUAL_RELATIONS_MAX, CACHED_RELATIONS_MAX};
use parking_lot::RwLock;

/// What a name or path of a relation was bound to.
#[derive(Debug, Clone, PartialEq)]
pub enum Source {
    View(ViewId),
    /// A table or permanent view, by database and name.
    Table((String, String)),
    /// An absolute location that ends with a slash.
    Path(String),
    /// A micro-batch or checkpoint, by its id.
    Remembered(String),
    /// The definition of a function in SQL, or the version of a variable.
    Routine(String),
}

impl Source {
    /// A pattern stands for the directory that it starts in.
    pub fn path(text: &str, conf: &Conf) -> Self {
        let plain = Location::parse(text, conf).map_or_else(|_| text.to_owned(), |path| path.absolute().plain());
        let fixed = plain.trim_end_matches('/').split('/').take_while(|part| !part.contains(['*', '?', '[', '{']));
        Self::Path(fixed.flat_map(|part| [part, "/"]).collect())
    }

    /// Whether a change of `changed` is one of this source.
    fn is_part_of(&self, changed: &Self) -> bool {
        match (self, changed) {
            (Self::Path(own), Self::Path(changed)) => own.starts_with(changed),
            _ => self == changed,
        }
    }
}

/// Tells a temporary view from others of its name. That of a DataFrame has the DataFrame's key.
#[derive(Debug, Clone, Default)]
pub struct ViewId(pub Arc<Option<CacheKey>>);

impl PartialEq for ViewId {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Identifies the rows of a relation.
#[derive(Debug, Clone)]
pub struct CacheKey {
    /// None for a whole table or view, which is the first source.
    frame: Option<Arc<Relation>>,
    pub sources: Vec<Source>,
}

impl CacheKey {
    pub fn new(relation: &Relation, sources: Vec<Source>) -> Self {
        if !is_named(relation) {
            return Self { frame: Some(Arc::new(with_stack(|| relation.clone()))), sources };
        }
        match sources.first() {
            Some(Source::View(ViewId(frame))) if let Some(key) = &**frame => key.clone(),
            _ => Self { frame: None, sources },
        }
    }

    fn occurs_in(&self, relation: &Relation) -> bool {
        self.is_of(relation) || with_stack(|| relation.node.inputs().into_iter().any(|input| self.occurs_in(input)))
    }

    fn is_of(&self, relation: &Relation) -> bool {
        // The processes of a session count their plan ids separately. A plan with NaN is not equal to itself.
        self.frame.as_deref().is_some_and(|own| {
            own.plan_id == relation.plan_id
                && (with_stack(|| own == relation) || own.semantic_hash() == relation.semantic_hash())
        })
    }
}

impl PartialEq for CacheKey {
    fn eq(&self, other: &Self) -> bool {
        self.sources == other.sources && other.frame.as_ref().map_or(self.frame.is_none(), |frame| self.is_of(frame))
    }
}

/// Whether a relation is a whole table or view.
pub fn is_named(relation: &Relation) -> bool {
    matches!(&relation.node, RelationNode::ReadTable { options, is_streaming: false, .. } if options.is_empty())
}

pub struct CacheEntry {
    key: CacheKey,
    /// The DataFrame's semantic hash.
    hash: Option<u64>,
    pub level: StorageLevel,
    /// The stored plan.
    pub relation: Resolved,
    pub rows: Arc<CachedRows>,
}

impl CacheEntry {
    fn reads(&self, changed: &Source) -> bool {
        self.key.sources.iter().any(|source| source.is_part_of(changed))
    }
}

impl Drop for CacheEntry {
    fn drop(&mut self) {
        self.rows.release();
    }
}

/// The entries of a session and its copies, oldest first.
#[derive(Default)]
pub struct Cache(RwLock<Vec<Arc<CacheEntry>>>);

impl std::fmt::Debug for Cache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cache").finish_non_exhaustive()
    }
}

impl Cache {
    /// A relation that is cached already keeps its level and its rows.
    pub fn insert(&self, key: CacheKey, relation: Resolved, level: StorageLevel) {
        let hash = key.frame.as_ref().map(|frame| frame.semantic_hash());
        let mut entries = self.0.write();
        if entries.iter().any(|entry| entry.key == key && entry.relation.schema().ok() == relation.schema().ok()) {
            return;
        }
        entries.retain(|entry| entry.key != key);

        let is_equal = |at: &usize| entries[*at].hash == hash && entries[*at].key.sources == key.sources;
        let oldest_equal = (0..entries.len()).rev().filter(is_equal).nth(CACHED_EQUAL_RELATIONS_MAX - 1);
        if let Some(oldest) = oldest_equal.or((entries.len() >= CACHED_RELATIONS_MAX).then_some(0)) {
            entries.remove(oldest);
        }
        entries.push(Arc::new(CacheEntry { key, hash, level, relation, rows: CachedRows::new(level.use_memory) }));
    }

    /// A quick test before the sources of a relation are known.
    pub fn may_have(&self, relation: &Relation) -> bool {
        let has_id = |frame: &Arc<Relation>| frame.plan_id == relation.plan_id;
        self.0.read().iter().any(|entry| is_named(relation) || entry.key.frame.as_ref().is_some_and(has_id))
    }

    pub fn get(&self, key: &CacheKey) -> Option<Arc<CacheEntry>> {
        self.0.read().iter().find(|entry| entry.key == *key).cloned()
    }

    /// The entries of a DataFrame, whatever its names mean now; if it has none, those of equal DataFrames.
    pub fn of_frame(&self, frame: &Relation) -> Vec<Arc<CacheEntry>> {
        let own = self.matching(|entry| entry.key.is_of(frame));
        if !own.is_empty() {
            return own;
        }
        let hash = Some(frame.semantic_hash());
        self.matching(|entry| entry.hash == hash)
    }

    /// The entry of a whole table, which need not exist any more.
    pub fn of_table(&self, table: &Source) -> Option<Arc<CacheEntry>> {
        self.matching(|entry| entry.key.frame.is_none() && entry.key.sources.first() == Some(table)).pop()
    }

    pub fn reading(&self, source: &Source) -> Vec<Arc<CacheEntry>> {
        self.matching(|entry| entry.reads(source))
    }

    /// The entries of a relation and of the DataFrames that are built on it.
    pub fn built_on(&self, key: &CacheKey) -> Vec<Arc<CacheEntry>> {
        self.matching(|entry| entry.key == *key || entry.key.frame.as_ref().is_some_and(|frame| key.occurs_in(frame)))
    }

    fn matching(&self, test: impl Fn(&CacheEntry) -> bool) -> Vec<Arc<CacheEntry>> {
        self.0.read().iter().filter(|entry| test(entry)).cloned().collect()
    }

    pub fn remove(&self, removed: &Arc<CacheEntry>) {
        self.0.write().retain(|entry| !Arc::ptr_eq(entry, removed));
    }

    /// Removes a table or view and all that read it. As in Spark, those that read the view of a DataFrame stay.
    pub fn uncache(&self, source: &Source) {
        self.0.write().retain(|entry| match source {
            Source::View(ViewId(frame)) if let Some(key) = &**frame => entry.key != *key,
            _ => !entry.reads(source),
        });
    }

    /// Uncaches a temporary view that is dropped, or replaced by that of another DataFrame.
    pub(crate) fn replace_view(&self, old: ViewId, new: Option<&ViewId>) {
        if old.0.is_none() || new.is_none_or(|new| new.0 != old.0) {
            self.uncache(&Source::View(old));
        }
    }

    pub fn clear(&self) {
        self.0.write().clear();
    }
}
