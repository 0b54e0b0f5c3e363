//! The catalogs of table formats, which `spark.sql.catalog.NAME` defines, and which catalog is the current one.
//!
//! A format also has a catalog under its own name, unless a setting defines another. So that it hides no database, only
//! names that are too long for the warehouse select it. A confined session has none of these catalogs.

use andiron_connector_api::connector::CatalogPlugin;
use andiron_connector_api::connector::catalog_plugin::{self, SESSION_CATALOG, class, is_replaced, reference};
use andiron_plan::spec::NameParts;
use andiron_plan::sql::name_parts;
use andiron_values::error::quote_name;
use andiron_values::options::location::PATH;
use andiron_values::settings::{CATALOG_PREFIX, CURRENT_NAMESPACE};
use andiron_values::{Options, SparkError};

use super::entry::TableEntry;
use super::external;
use crate::session::CatalogSession;
use crate::temporary::{DEFAULT_DATABASE, GLOBAL_DATABASE};

/// A table, namespace or procedure of a plug-in's catalog. It need not exist.
#[derive(Clone)]
pub struct Plugged {
    pub provider: &'static str,
    pub plugin: &'static dyn CatalogPlugin,
    /// The full name.
    pub name: NameParts,
}

impl Plugged {
    pub fn catalog(&self) -> &str {
        self.name.first().map_or("", String::as_str)
    }

    /// The name within the catalog.
    pub fn levels(&self) -> &[String] {
        self.name.get(1..).unwrap_or_default()
    }

    pub fn child(&self, name: String) -> Self {
        Self { name: [&self.name[..], &[name]].concat(), ..self.clone() }
    }

    /// The entry of a table, whose location is its reference.
    pub fn entry(&self) -> TableEntry {
        TableEntry::new(self.provider, reference(&self.name), false)
    }

    /// The properties of a namespace, or an error if it does not exist.
    pub async fn properties(&self, session: &CatalogSession) -> Result<Vec<(String, String)>, SparkError> {
        self.plugin.namespace(session.conf(), &self.name).await?.ok_or_else(|| {
            let name = quote_name(&self.name.join("."));
            let message = format!(
                "The schema {name} cannot be found. Verify the spelling and correctness of the schema and catalog."
            );
            SparkError::analysis("SCHEMA_NOT_FOUND", "42704", message).with("schemaName", name)
        })
    }

    pub async fn is_namespace(&self, session: &CatalogSession) -> Result<bool, SparkError> {
        Ok(self.plugin.namespace(session.conf(), &self.name).await?.is_some())
    }

    pub async fn is_table(&self, session: &CatalogSession) -> Result<bool, SparkError> {
        self.plugin.has_table(session.conf(), &self.name).await
    }
}

/// The root of a catalog.
pub fn catalog(session: &CatalogSession, name: &str) -> Option<Plugged> {
    if session.is_confined() || name.contains('.') {
        return None;
    }
    let class = class(session.conf(), name);
    session.connectors().iter().find_map(|connector| {
        let (provider, plugin) = (connector.name(), connector.table_format()?.catalogs()?);
        let is_its = class.as_ref().map_or(provider == name, |class| plugin.has_class(class));
        is_its.then(|| Plugged { provider, plugin, name: vec![name.to_owned()] })
    })
}

/// Whether a setting defines a catalog of this name.
pub fn is_defined(session: &CatalogSession, name: &str) -> bool {
    class(session.conf(), name).is_some() && catalog(session, name).is_some()
}

/// Whether `--local-catalog` has made this another name of the session's catalog.
pub(super) fn is_alias(session: &CatalogSession, name: &str) -> bool {
    name != SESSION_CATALOG && is_replaced(session.conf(), name) && catalog(session, name).is_none()
}

/// The class of a catalog that a setting defines, but that nothing serves.
fn foreign_class(session: &CatalogSession, name: &str) -> Option<String> {
    let class = class(session.conf(), name).filter(|_| !session.is_confined() && !name.contains('.'))?;
    (name != SESSION_CATALOG && catalog(session, name).is_none() && !is_alias(session, name)).then_some(class)
}

fn not_found(name: &str) -> SparkError {
    let message = format!("The catalog `{name}` not found. Set \"{CATALOG_PREFIX}{name}\" to a catalog plugin.");
    SparkError::analysis("CATALOG_NOT_FOUND", "42P08", message).with_note(&external::remedy(name))
}

/// The names of the session's catalog and of those that settings define.
pub fn names(session: &CatalogSession) -> Vec<String> {
    let keys = session.conf().all().into_keys();
    let defined = keys.filter_map(|key| Some(key.strip_prefix(CATALOG_PREFIX)?.to_owned()));
    let defined = defined.filter(|name| name != SESSION_CATALOG && is_defined(session, name));
    defined.chain([SESSION_CATALOG.to_owned()]).collect()
}

/// The full name of the current namespace, if that is not a database of the warehouse.
fn current_elsewhere(session: &CatalogSession) -> Option<NameParts> {
    let current = catalog_plugin::current_namespace(session.conf()).ok().filter(|_| !session.is_confined())?;
    let first = current.first()?;
    (!first.eq_ignore_ascii_case(SESSION_CATALOG) && !is_alias(session, first)).then_some(current)
}

pub fn is_current(session: &CatalogSession) -> bool {
    current_elsewhere(session).is_some()
}

/// The full name of the current namespace.
pub fn current(session: &CatalogSession) -> NameParts {
    current_elsewhere(session).unwrap_or_else(|| vec![SESSION_CATALOG.to_owned(), session.catalog().database()])
}

pub fn current_catalog(session: &CatalogSession) -> String {
    current(session).swap_remove(0)
}

/// The value of `current_database()`.
pub fn current_database(session: &CatalogSession) -> String {
    current_elsewhere(session).map_or_else(|| session.catalog().database(), |current| reference(&current[1..]))
}

/// SET CATALOG. One of a class that is not supported is refused when it is used.
pub fn set_catalog(session: &CatalogSession, name: &str) -> Result<(), SparkError> {
    if name.eq_ignore_ascii_case(SESSION_CATALOG) || is_alias(session, name) {
        if is_current(session) {
            session.conf().insert(CURRENT_NAMESPACE.key, SESSION_CATALOG);
            session.catalog().set_database(DEFAULT_DATABASE.to_owned());
        }
    } else if catalog(session, name).is_none() && foreign_class(session, name).is_none() {
        return Err(not_found(name));
    } else if name != current_catalog(session) {
        set_namespace(session, &catalog_plugin::default_namespace(session.conf(), name));
    }
    Ok(())
}

pub fn set_namespace(session: &CatalogSession, full_name: &[String]) {
    session.conf().insert(CURRENT_NAMESPACE.key, reference(full_name));
}

/// Whether the first part of a name is that of a catalog. The warehouse has such names with up to `parts_max` parts.
fn selects_catalog(session: &CatalogSession, name: &[String], parts_max: usize) -> bool {
    name.first().is_some_and(|first| {
        let is_long = || name.len() > parts_max || *first == current_catalog(session);
        catalog(session, first).is_some() && (is_defined(session, first) || is_long())
            || foreign_class(session, first).is_some()
    })
}

/// The full name of a table or procedure.
pub fn full_name(session: &CatalogSession, name: &[String]) -> NameParts {
    if let [first, database, table] = name
        && is_alias(session, first)
    {
        return vec![SESSION_CATALOG.to_owned(), database.clone(), table.clone()];
    }
    catalog_plugin::table_name(&current(session), name, &|_| selects_catalog(session, name, 2))
}

/// None in the session's catalog.
fn plugged(session: &CatalogSession, name: NameParts) -> Result<Option<Plugged>, SparkError> {
    let Some(first) = name.first().filter(|first| *first != SESSION_CATALOG) else { return Ok(None) };
    match catalog(session, first) {
        // A reference with a slash would be a path.
        _ if name.iter().any(|part| part.contains('/')) => {
            let message = format!("`{}` is not a valid name for tables/schemas.", name.join("."));
            Err(SparkError::analysis("INVALID_SCHEMA_OR_RELATION_NAME", "42602", message))
        }
        Some(root) => Ok(Some(Plugged { name, ..root })),
        None if let Some(class) = foreign_class(session, first) => Err(external::unsupported_class(first, &class)),
        None => Err(not_found(first)),
    }
}

/// The plug-in of the session's catalog, if that has all its namespaces and new tables instead of adding to the warehouse.
pub fn in_place_of_warehouse(session: &CatalogSession) -> Option<Plugged> {
    catalog(session, SESSION_CATALOG).filter(|root| root.plugin.replaces_warehouse(session.conf()))
}

/// The namespace of a name, or else the current one; none for a database of the warehouse or of Glue.
pub fn namespace(session: &CatalogSession, name: Option<&[String]>) -> Result<Option<Plugged>, SparkError> {
    let current = current(session);
    let full_name = match name {
        None => current,
        Some([database]) if database.eq_ignore_ascii_case(GLOBAL_DATABASE) => return Ok(None),
        Some([first, _]) if is_alias(session, first) => return Ok(None),
        Some(name) => catalog_plugin::namespace_name(&current, name, &|_| selects_catalog(session, name, 1)),
    };
    match in_place_of_warehouse(session) {
        Some(root) if full_name.starts_with(&root.name) => Ok(Some(Plugged { name: full_name, ..root })),
        _ => plugged(session, full_name),
    }
}

/// The table of a name; none in the session's catalog, and for a path after a format.
pub fn table(session: &CatalogSession, name: &[String]) -> Result<Option<Plugged>, SparkError> {
    match name {
        [first, last] if last.contains('/') || first.eq_ignore_ascii_case(GLOBAL_DATABASE) => Ok(None),
        _ => plugged(session, full_name(session, name)),
    }
}

/// Like [`table`], but also in the session's catalog if that has a plug-in.
pub fn any_table(session: &CatalogSession, name: &[String]) -> Result<Option<Plugged>, SparkError> {
    let of_session = || {
        let root = catalog(session, SESSION_CATALOG).filter(|_| !name.iter().any(|part| part.contains('/')))?;
        Some(Plugged { name: full_name(session, name), ..root }).filter(|it| it.catalog() == SESSION_CATALOG)
    };
    Ok(table(session, name)?.or_else(of_session))
}

/// The table of a name, if a plug-in has it.
pub async fn existing(session: &CatalogSession, name: &[String]) -> Result<Option<Plugged>, SparkError> {
    match any_table(session, name)? {
        Some(table) if table.is_table(session).await? => Ok(Some(table)),
        _ => Ok(None),
    }
}

/// Fails unless a name is one of the warehouse. `what` is refused elsewhere.
pub fn require_warehouse(session: &CatalogSession, name: &[String], what: &str) -> Result<(), SparkError> {
    let Some(table) = table(session, name)? else { return external::require_warehouse(session, what) };
    Err(SparkError::unsupported(format!("{what} in the {} catalog {}", table.provider, table.catalog())))
}

/// Whether the tables of a format are found in catalogs of its own.
pub fn is_format(session: &CatalogSession, format: &str) -> bool {
    session.connectors().table_format(format).is_some_and(|format| format.catalogs().is_some())
}

/// Completes the argument of `load`, `save` or `start` of such a format, which is a path or a name.
pub fn completed(session: &CatalogSession, path: &str) -> Result<String, SparkError> {
    Ok(if path.contains('/') { path.to_owned() } else { reference(&full_name(session, &name_parts(path)?)) })
}

/// Completes the option `path` of such a format, and adds the session's `spark.datasource.FORMAT.*`.
pub fn complete_options(session: &CatalogSession, format: &str, options: &mut Options) -> Result<(), SparkError> {
    let prefix = format!("spark.datasource.{}.", format.to_lowercase());
    for (key, value) in session.conf().all() {
        if let Some(key) = key.strip_prefix(&prefix).filter(|key| options.get(key).is_none()) {
            options.set(key, value);
        }
    }
    if let Some(path) = options.value(PATH) {
        options.set(PATH.key, completed(session, path)?);
    }
    Ok(())
}
