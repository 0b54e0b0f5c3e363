//! The catalog of a session: temporary views, the current database, and relations that a client refers to by id.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use andiron_plan::spec::{SchemaMode, StructType, View};
use andiron_planner::Resolved;
use andiron_values::conf::{Conf, Settings};
use andiron_values::limits::SESSION_RELATIONS_MAX;
use andiron_values::{SparkError, settings};
use parking_lot::RwLock;

use crate::cache::{Cache, Source, ViewId};
use crate::routines::{Function, Temporary, Variable};

/// The database of the temporary views that all sessions see.
pub const GLOBAL_DATABASE: &str = "global_temp";

/// The database of unqualified names in a new session.
pub const DEFAULT_DATABASE: &str = "default";

/// A temporary view, local to a session or global.
#[derive(Debug, Clone)]
pub struct TemporaryView {
    /// The plan at the view's creation.
    pub rows: Resolved,
    /// None for the view of a DataFrame.
    pub definition: Option<Arc<Definition>>,
    pub id: ViewId,
}

/// Temporary views by their names in lower case. Snapshots of a session share them.
pub(crate) type Views = RwLock<HashMap<String, Arc<TemporaryView>>>;

/// A view in SQL, with the context of its creation.
#[derive(Debug, Clone)]
pub struct Definition {
    /// The view's full name in lower case.
    pub name: String,
    pub view: View,
    /// The columns of the query; unknown for a new view and for one that an older version stored.
    pub columns: Option<StructType>,
    /// The database of unqualified names.
    pub database: String,
    pub settings: Option<Settings>,
    /// The temporary views of the session that the query can refer to; none for a permanent view.
    pub temporary_views: Option<BTreeSet<String>>,
    /// Unknown for a view that an older version stored.
    pub created_ms: Option<i64>,
    /// Whether an earlier release stored it, which named some columns without an alias in another way than Spark.
    pub has_earlier_names: bool,
}

impl Definition {
    /// The mode of a permanent view that has none of its own.
    pub fn default_schema_mode(conf: &Conf) -> SchemaMode {
        let compensates = conf.version().major >= 4 && conf.value(settings::VIEW_SCHEMA_COMPENSATION);
        if compensates { SchemaMode::Compensation } else { SchemaMode::Binding }
    }

    /// The mode in which a session reads the view.
    pub fn schema_mode(&self, conf: &Conf) -> SchemaMode {
        if self.temporary_views.is_some() {
            return SchemaMode::Binding;
        }
        let own = self.view.schema_mode.filter(|_| conf.value(settings::VIEW_SCHEMA_MODES));
        own.unwrap_or_else(|| Self::default_schema_mode(conf))
    }

    /// The stored columns under the view's names and with its comments.
    pub fn schema(&self) -> Option<StructType> {
        let mut schema = self.columns.clone()?;
        for (field, (name, comment)) in schema.fields.iter_mut().zip(&self.view.aliases) {
            field.name.clone_from(name);
            field.metadata.extend(comment.clone().map(|comment| ("comment".to_owned(), comment.into())));
        }
        Some(schema)
    }
}

/// A table or view as a pipeline is going to store it. Queries of it can be analysed, but not run.
#[derive(Debug, Clone)]
pub struct PlannedTable {
    pub provider: &'static str,
    pub location: String,
    pub columns: StructType,
}

/// Views and remembered relations of one session.
#[derive(Debug, Default)]
pub struct Catalog {
    pub(crate) views: Views,
    pub(crate) remembered: Arc<RwLock<HashMap<String, Resolved>>>,
    database: RwLock<Option<String>>,
    /// By their names in lower case.
    pub functions: Temporary<Function>,
    pub variables: Temporary<Variable>,
    /// By database and name. They hide the stored tables and views.
    pub planned: RwLock<HashMap<(String, String), PlannedTable>>,
    /// The datasets of a pipeline, before whose names [`Catalog::LIVE`] is no database.
    pub live: RwLock<BTreeSet<String>>,
    /// Shared with the copies of the session.
    pub cache: Arc<Cache>,
}

impl Clone for Catalog {
    fn clone(&self) -> Self {
        Self {
            views: RwLock::new(self.views.read().clone()),
            remembered: Arc::new(RwLock::new(self.remembered.read().clone())),
            database: RwLock::new(self.database.read().clone()),
            functions: self.functions.clone(),
            variables: self.variables.clone(),
            planned: RwLock::new(self.planned.read().clone()),
            live: RwLock::new(self.live.read().clone()),
            cache: Arc::clone(&self.cache),
        }
    }
}

impl Catalog {
    /// Databricks' database for the datasets of the same pipeline.
    pub const LIVE: &str = "live";

    /// Whether a name is `LIVE.` and one of the `datasets`, which are in lower case.
    pub fn is_live(datasets: &BTreeSet<String>, name: &[String]) -> bool {
        let [database, table] = name else { return false };
        database.eq_ignore_ascii_case(Self::LIVE) && datasets.contains(&table.to_lowercase())
    }

    /// The database of unqualified names.
    pub fn database(&self) -> String {
        self.database.read().clone().unwrap_or_else(|| DEFAULT_DATABASE.to_owned())
    }

    /// A copy without the remembered relations.
    pub(crate) fn snapshot(&self) -> Self {
        Self { remembered: Arc::default(), ..self.clone() }
    }

    /// Whether names mean the same in both.
    pub(crate) fn has_names_of(&self, other: &Self) -> bool {
        self.database() == other.database()
            && self.functions.is_same(&other.functions)
            && self.variables.is_same(&other.variables)
            && are_same(&self.views.read(), &other.views.read())
    }

    /// Whether names resolve as in a new session.
    pub fn is_initial(&self) -> bool {
        self.functions.is_empty()
            && self.variables.is_empty()
            && self.views.read().is_empty()
            && self.remembered.read().is_empty()
            && self.database() == DEFAULT_DATABASE
    }

    /// Replaces the temporary views and the current database with those of another session.
    pub fn copy_names_of(&self, other: &Self) {
        let views = other.views.read().clone();
        *self.views.write() = views;
        self.set_database(other.database());
    }

    /// `name` is in lower case. The database need not exist.
    pub fn set_database(&self, name: String) {
        *self.database.write() = Some(name);
    }

    /// Creates a temporary view. An existing view of that name is an error unless `replace` is set.
    pub fn create_view(&self, name: &str, rows: Resolved, replace: bool) -> Result<(), SparkError> {
        self.add_view(name, TemporaryView { rows, definition: None, id: ViewId::default() }, replace)
    }

    pub(crate) fn add_view(&self, name: &str, view: TemporaryView, replace: bool) -> Result<(), SparkError> {
        self.add_to(&self.views, name, view, replace)
    }

    /// Adds a view to those of the session or to the global ones.
    pub(crate) fn add_to(
        &self,
        views: &Views,
        name: &str,
        view: TemporaryView,
        replace: bool,
    ) -> Result<(), SparkError> {
        let (mut views, id) = (views.write(), view.id.clone());
        if !replace && views.contains_key(&name.to_lowercase()) {
            return Err(view_exists(name));
        }
        check_capacity(&views, &name.to_lowercase())?;
        if let Some(old) = views.insert(name.to_lowercase(), Arc::new(view)) {
            self.cache.replace_view(old.id.clone(), Some(&id));
        }
        Ok(())
    }

    /// Drops a temporary view; false if there was none.
    pub fn drop_view(&self, name: &str) -> bool {
        self.drop_from(&self.views, name)
    }

    pub(crate) fn drop_from(&self, views: &Views, name: &str) -> bool {
        let old = views.write().remove(&name.to_lowercase());
        old.map(|old| self.cache.replace_view(old.id.clone(), None)).is_some()
    }

    /// The plan that a view was created with. The name is case-insensitive.
    pub fn view(&self, name: &str) -> Option<Resolved> {
        self.temporary_view(name).map(|view| view.rows)
    }

    pub(crate) fn temporary_view(&self, name: &str) -> Option<TemporaryView> {
        self.views.read().get(&name.to_lowercase()).map(|view| TemporaryView::clone(view))
    }

    /// The names of all views, sorted.
    pub fn view_names(&self) -> Vec<String> {
        let mut names: Vec<_> = self.views.read().keys().cloned().collect();
        names.sort();
        names
    }

    /// Registers a relation under an id, such as a micro-batch over fixed offsets, which each action may run again.
    pub fn remember(&self, relation_id: &str, rows: Resolved) -> Result<(), SparkError> {
        let mut remembered = self.remembered.write();
        check_capacity(&remembered, relation_id)?;
        remembered.insert(relation_id.to_owned(), rows);
        Ok(())
    }

    /// Forgets a relation; false if there was none.
    pub fn forget(&self, relation_id: &str) -> bool {
        self.cache.uncache(&Source::Remembered(relation_id.to_owned()));
        self.remembered.write().remove(relation_id).is_some()
    }

    pub fn remembered(&self, relation_id: &str) -> Option<Resolved> {
        self.remembered.read().get(relation_id).cloned()
    }
}

pub(crate) fn are_same(one: &HashMap<String, Arc<TemporaryView>>, other: &HashMap<String, Arc<TemporaryView>>) -> bool {
    one.len() == other.len() && one.iter().all(|(name, view)| other.get(name).is_some_and(|it| Arc::ptr_eq(view, it)))
}

fn check_capacity<T>(map: &HashMap<String, T>, name: &str) -> Result<(), SparkError> {
    if map.len() >= SESSION_RELATIONS_MAX && !map.contains_key(name) {
        return Err(SparkError::internal(format!(
            "A session holds at most {SESSION_RELATIONS_MAX} views or cached relations."
        )));
    }
    Ok(())
}

fn view_exists(name: &str) -> SparkError {
    SparkError::analysis(
        "TEMP_TABLE_OR_VIEW_ALREADY_EXISTS",
        "42P07",
        format!(
            "Cannot create the temporary view `{name}` because it already exists.\n\
             Choose a different name, drop or replace the existing view,  or add the IF NOT EXISTS clause to tolerate pre-existing views."
        ),
    )
    .with("relationName", format!("`{name}`"))
}
