//! Functions in SQL and variables, and those of them that a session holds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_plan::spec::{DataType, Expr, NameParts, SqlFunction};
use andiron_values::SparkError;
use andiron_values::conf::Settings;
use andiron_values::limits::SESSION_RELATIONS_MAX;
use datafusion::common::ScalarValue;
use parking_lot::RwLock;

/// A function in SQL, with the context of its creation.
#[derive(Debug, Clone)]
pub struct Function {
    /// Catalog, database and name in lower case; or the name of a temporary function, as it was written.
    pub name: NameParts,
    /// Once the function is created, it has its result type and characteristics, whether declared or inferred.
    pub definition: SqlFunction,
    /// The database of unqualified names.
    pub database: String,
    pub settings: Settings,
    /// The temporary views that the body can refer to; none for a permanent function.
    pub temporary_views: Option<BTreeSet<String>>,
    pub created_ms: i64,
    /// Whether an earlier release stored it, which named some columns without an alias in another way than Spark.
    pub has_earlier_names: bool,
}

#[derive(Debug, Clone)]
pub struct Variable {
    /// In lower case, unless the session is case-sensitive.
    pub name: String,
    pub data_type: DataType,
    pub value: ScalarValue,
    pub default: Expr,
    /// Differs for each value that is assigned.
    pub version: u64,
}

/// The temporary functions or the variables of a session, by name.
#[derive(Debug)]
pub struct Temporary<T>(RwLock<BTreeMap<String, Arc<T>>>);

impl<T> Default for Temporary<T> {
    fn default() -> Self {
        Self(RwLock::default())
    }
}

impl<T> Clone for Temporary<T> {
    fn clone(&self) -> Self {
        Self(RwLock::new(self.0.read().clone()))
    }
}

impl<T> Temporary<T> {
    pub fn get(&self, name: &str) -> Option<Arc<T>> {
        self.0.read().get(name).cloned()
    }

    pub fn is_empty(&self) -> bool {
        self.0.read().is_empty()
    }

    /// Whether one is a copy of the other, and neither has changed since.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let address = |(name, value): (&String, &Arc<T>)| (name.clone(), Arc::as_ptr(value));
        self.0.read().iter().map(address).eq(other.0.read().iter().map(address))
    }

    /// The sorted names.
    pub fn names(&self) -> Vec<String> {
        self.0.read().keys().cloned().collect()
    }

    /// Adds or replaces one.
    pub fn insert(&self, name: String, value: T) -> Result<(), SparkError> {
        let mut all = self.0.write();
        if all.len() >= SESSION_RELATIONS_MAX && !all.contains_key(&name) {
            let what = format!("more than {SESSION_RELATIONS_MAX} variables or temporary functions in one session");
            return Err(SparkError::unsupported(what));
        }
        all.insert(name, Arc::new(value));
        Ok(())
    }

    /// Returns whether there was one.
    pub fn remove(&self, name: &str) -> bool {
        self.0.write().remove(name).is_some()
    }
}

/// The last part of `x`, `session.x` or `system.session.x`; `None` for a name that no temporary object has.
pub fn temporary_name(name: &[String]) -> Option<&str> {
    let (last, qualifier) = name.split_last()?;
    let mut expected = ["session", "system"].into_iter();
    let is_session = qualifier.iter().rev().all(|part| expected.next().is_some_and(|it| it.eq_ignore_ascii_case(part)));
    is_session.then_some(last)
}
