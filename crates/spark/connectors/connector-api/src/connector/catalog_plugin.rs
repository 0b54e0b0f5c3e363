//! The catalogs that `spark.sql.catalog.NAME` defines, and Spark's rules for the catalog of a name.
//!
//! A *full name* begins with that of its catalog, and keeps its case. Its text, a *reference*, stands in the place of a
//! path wherever a connector gets a table of such a catalog.

use andiron_plan::spec::{Expr, NameParts, Options, Relation};
use andiron_plan::sql::name_parts;
use andiron_plan::types::quote_if_needed;
use andiron_values::conf::Conf;
use andiron_values::{SparkError, settings};

use super::metastore::Metastore;
use super::{ConnectorSession, Pending};

/// The catalog of the warehouse. A plug-in under this name adds its tables to those of the warehouse.
pub const SESSION_CATALOG: &str = "spark_catalog";

/// The catalogs of a table format. All names are full names.
pub trait CatalogPlugin: Send + Sync {
    /// Whether this is the plug-in of a value of `spark.sql.catalog.NAME`.
    fn has_class(&self, class: &str) -> bool;

    /// Glue as the session's own catalog, if this plug-in has a client for it.
    fn glue(&self) -> Option<&dyn Metastore> {
        None
    }

    /// Whether, as the plug-in of the session's catalog, it also gets the new tables that name no format.
    fn is_default_format(&self, _conf: &Conf) -> bool {
        false
    }

    /// Whether, as the plug-in of the session's catalog, it has all namespaces and new tables, and the warehouse gets none.
    fn replaces_warehouse(&self, _conf: &Conf) -> bool {
        false
    }

    /// The last parts of the namespaces directly below a catalog or a namespace.
    fn namespaces<'a>(&'a self, conf: &'a Conf, parent: &'a [String]) -> Pending<'a, Vec<String>>;

    /// The properties of a namespace; none if it does not exist.
    fn namespace<'a>(&'a self, conf: &'a Conf, name: &'a [String]) -> Pending<'a, Option<Options>>;

    fn create_namespace<'a>(&'a self, conf: &'a Conf, name: &'a [String], properties: Options) -> Pending<'a, ()>;

    fn alter_namespace<'a>(
        &'a self,
        conf: &'a Conf,
        name: &'a [String],
        set: Options,
        unset: Vec<String>,
    ) -> Pending<'a, ()>;

    /// Fails unless the namespace is empty.
    fn drop_namespace<'a>(&'a self, conf: &'a Conf, name: &'a [String]) -> Pending<'a, ()>;

    /// The last parts of the names of a namespace's tables.
    fn tables<'a>(&'a self, conf: &'a Conf, namespace: &'a [String]) -> Pending<'a, Vec<String>>;

    /// Whether a name can be read, as a table or as a part of one such as its history.
    fn has_table<'a>(&'a self, conf: &'a Conf, name: &'a [String]) -> Pending<'a, bool>;

    fn drop_table<'a>(&'a self, conf: &'a Conf, name: &'a [String], purge: bool) -> Pending<'a, ()>;

    fn rename_table<'a>(&'a self, conf: &'a Conf, from: &'a [String], to: &'a [String]) -> Pending<'a, ()>;

    /// CALL. In `session` the procedure's catalog is the current one, so [`table_name`] completes its arguments.
    fn call<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        procedure: &'a [String],
        arguments: &'a [(Option<String>, Expr)],
    ) -> Pending<'a, Relation>;
}

/// The value of `spark.sql.catalog.NAME`.
pub fn class(conf: &Conf, catalog: &str) -> Option<String> {
    conf.get(&format!("{}{catalog}", settings::CATALOG_PREFIX))
}

/// Whether `andiron run --local-catalog` has put a local catalog in the place of this one.
pub fn is_replaced(conf: &Conf, catalog: &str) -> bool {
    andiron_store::catalog::local_folder(conf, catalog).is_some()
}

/// The text of a full name, which [`name_parts`] reads.
pub fn reference(name: &[String]) -> String {
    Vec::from_iter(name.iter().map(|part| quote_if_needed(part))).join(".")
}

/// The namespace that is current when a catalog is selected.
pub fn default_namespace(conf: &Conf, catalog: &str) -> NameParts {
    let given = match catalog {
        SESSION_CATALOG => Some("default".to_owned()),
        _ => class(conf, &format!("{catalog}.default-namespace")),
    };
    [catalog].into_iter().chain(given.iter().flat_map(|given| given.split('.'))).map(str::to_owned).collect()
}

/// The full name of the current namespace. For the session's catalog, the session knows the database better.
pub fn current_namespace(conf: &Conf) -> Result<NameParts, SparkError> {
    match conf.value(settings::CURRENT_NAMESPACE) {
        Some(reference) => Ok(name_parts(&reference)?),
        None => Ok(default_namespace(conf, &conf.value(settings::DEFAULT_CATALOG))),
    }
}

/// The full name of a namespace. `is_plugged` tells the names of catalogs other than the session's.
pub fn namespace_name(current: &[String], name: &[String], is_plugged: &dyn Fn(&str) -> bool) -> NameParts {
    match name {
        [first, rest @ ..] if first.eq_ignore_ascii_case(SESSION_CATALOG) => {
            [&[SESSION_CATALOG.to_owned()], rest].concat()
        }
        [first, ..] if is_plugged(first) => name.to_vec(),
        _ => current.iter().take(1).chain(name).cloned().collect(),
    }
}

/// The full name of a table, like [`namespace_name`].
pub fn table_name(current: &[String], name: &[String], is_plugged: &dyn Fn(&str) -> bool) -> NameParts {
    match name {
        [_] => [current, name].concat(),
        _ => namespace_name(current, name, is_plugged),
    }
}
