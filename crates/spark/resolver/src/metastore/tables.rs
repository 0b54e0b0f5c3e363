//! Tables by name. A Delta table in the warehouse tells all about itself; of any other table a file beside them says where it
//! is and what its columns are, so that it is there after a restart too.

use std::path::{Path, PathBuf};

use andiron_connectors::connector::{Connector, TableFormat};
use andiron_connectors::formats::files::partitions::{escaped, unescaped};
use andiron_plan::spec::StructType;
use andiron_store::durable;
use andiron_values::{Exception, SparkError};
use serde::{Deserialize, Serialize};

use crate::catalog::DEFAULT_DATABASE;
use crate::metastore::databases;
use crate::session::ResolverSession;

/// The folder of a warehouse that holds what is known of tables; listings of tables leave out names that begin like this.
const KNOWN: &str = "_andiron_tables";
/// The catalog that names may begin with.
pub const CATALOG: &str = "spark_catalog";

/// A table as its name leads to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableEntry {
    /// The format: `delta`, `parquet`, `csv`, `json`, `text`.
    pub provider: String,
    /// Its folder.
    pub location: String,
    /// DROP TABLE leaves the folder alone.
    pub external: bool,
    /// Its columns as Spark's JSON; none if the files tell.
    pub schema: Option<String>,
    /// Columns that are folders.
    #[serde(default)]
    pub partition_by: Vec<String>,
    /// Options for reading and writing its files.
    #[serde(default)]
    pub options: Vec<(String, String)>,
    /// COMMENT.
    #[serde(default)]
    pub comment: Option<String>,
    /// TBLPROPERTIES.
    #[serde(default)]
    pub properties: Vec<(String, String)>,
}

impl TableEntry {
    /// An entry without metadata, which is all that a table with a transaction log needs.
    pub fn new(provider: impl Into<String>, location: impl Into<String>, external: bool) -> Self {
        Self {
            provider: provider.into(),
            location: location.into(),
            external,
            schema: None,
            partition_by: Vec::new(),
            options: Vec::new(),
            comment: None,
            properties: Vec::new(),
        }
    }

    /// The table format, if the table has a transaction log.
    pub fn format(&self, session: &ResolverSession) -> Option<&'static dyn TableFormat> {
        session.connectors().table_format(&self.provider)
    }

    /// The columns, where they are known here.
    pub fn columns(&self) -> Result<Option<StructType>, SparkError> {
        Ok(self.schema.as_deref().map(andiron_plan::types::schema_from_json).transpose()?)
    }
}

/// Database and table of a name, lower case.
pub fn parts(session: &ResolverSession, name: &[String]) -> Result<(String, String), SparkError> {
    let own = match name {
        [catalog, rest @ ..] if rest.len() > 1 && catalog.eq_ignore_ascii_case(CATALOG) => rest,
        all => all,
    };
    match own {
        [table] => Ok((session.catalog().database(), table.to_lowercase())),
        [database, table] => Ok((database.to_lowercase(), table.to_lowercase())),
        _ => Err(not_found(session, name)),
    }
}

pub(crate) fn warehouse(session: &ResolverSession) -> PathBuf {
    PathBuf::from(session.table_path(""))
}

/// The place of a table that was given none: Spark's, `warehouse/table` or `warehouse/database.db/table`.
pub fn managed_path(session: &ResolverSession, name: &[String]) -> Result<String, SparkError> {
    let (database, table) = parts(session, name)?;
    let folder = warehouse(session);
    let folder = if database == DEFAULT_DATABASE { folder } else { folder.join(format!("{database}.db")) };
    let path = folder.join(&table);
    // Names come from users: none may lead out of the warehouse.
    if table.is_empty() || [&database, &table].iter().any(|part| part.contains('/') || part.starts_with('.')) {
        return Err(SparkError::analysis(
            "INVALID_SCHEMA_OR_RELATION_NAME",
            "42602",
            format!("`{}` is not a valid name for tables/schemas.", name.join(".")),
        ));
    }
    Ok(path.to_string_lossy().into_owned())
}

pub(crate) fn known_file(session: &ResolverSession, name: &[String]) -> Result<PathBuf, SparkError> {
    let (database, table) = parts(session, name)?;
    Ok(warehouse(session).join(KNOWN).join(format!("{}.{}.json", escaped(&database), escaped(&table))))
}

/// The provider of the table with a transaction log in a directory, if there is one.
fn provider_at(session: &ResolverSession, directory: &Path) -> Option<&'static str> {
    let is_table = |format: &dyn TableFormat| format.is_table(directory);
    let found = session.connectors().iter().find(|connector| connector.table_format().is_some_and(is_table));
    found.map(Connector::name)
}

/// The table of a name, if there is one.
pub fn find(session: &ResolverSession, name: &[String]) -> Result<Option<TableEntry>, SparkError> {
    match std::fs::read(known_file(session, name)?) {
        Ok(text) => {
            let entry = serde_json::from_slice(&text).map_err(|error| {
                SparkError::internal(format!("what is known of the table {} is damaged: {error}", name.join(".")))
            })?;
            return Ok(Some(entry));
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(error.into()),
    }
    let path = managed_path(session, name)?;
    Ok(provider_at(session, Path::new(&path)).map(|provider| TableEntry::new(provider, path, false)))
}

/// The table of a name, or Spark's error.
pub fn get(session: &ResolverSession, name: &[String]) -> Result<TableEntry, SparkError> {
    find(session, name)?.ok_or_else(|| not_found(session, name))
}

/// Spark's error for a table that does not exist.
pub fn not_found(session: &ResolverSession, name: &[String]) -> SparkError {
    let error = SparkError::table_not_found(&name.join("."));
    match bare_name_note(session, name) {
        Some(note) => error.with_note(&note),
        None => error,
    }
}

/// Versions without databases stored a Delta table under the last part of its name. Says so if such a table may be
/// meant.
fn bare_name_note(session: &ResolverSession, name: &[String]) -> Option<String> {
    let (table, database) = name.split_last()?;
    let bare = managed_path(session, &[DEFAULT_DATABASE.to_owned(), table.clone()]).ok()?;
    let is_meant = !database.is_empty()
        && provider_at(session, Path::new(&bare)).is_some()
        && databases::get(session, database).is_err();
    is_meant.then(|| {
        format!(
            "There is no database `{}`, but the database `default` has a table `{table}`. If a version of Andiron without \
             databases stored it as `{}`, use its bare name `{table}`.",
            database.join("."),
            name.join(".")
        )
    })
}

/// Checks the database of a new table. One that does not exist is created with the table, unless the name may mean an
/// old table.
pub fn check_database(session: &ResolverSession, name: &[String]) -> Result<(), SparkError> {
    let (database, _) = parts(session, name)?;
    match bare_name_note(session, name) {
        Some(note) => Err(databases::not_found(&database).with_note(&note)),
        None if database == crate::catalog::GLOBAL_DATABASE => Err(databases::not_found(&database)),
        None => Ok(()),
    }
}

/// Makes a table known under its name. A managed table with a transaction log needs no entry.
pub fn remember(session: &ResolverSession, name: &[String], entry: &TableEntry) -> Result<(), SparkError> {
    let file = known_file(session, name)?;
    if entry.format(session).is_some() && !entry.external {
        return forget(session, name);
    }
    store(&file, entry)
}

/// Writes a file of JSON atomically and durably.
pub(crate) fn store(file: &Path, entry: &impl Serialize) -> Result<(), SparkError> {
    let text = serde_json::to_vec_pretty(entry).map_err(|e| SparkError::internal(format!("a table's entry: {e}")))?;
    durable::replace(file, &text)
}

/// Forgets what is known of a name; the table's folder stays.
pub fn forget(session: &ResolverSession, name: &[String]) -> Result<(), SparkError> {
    durable::remove_file(&known_file(session, name)?)
}

/// The tables of a database by name.
pub fn names(session: &ResolverSession, database: &str) -> Vec<String> {
    let database = database.to_lowercase();
    let folder = warehouse(session);
    let own = if database == DEFAULT_DATABASE { folder.clone() } else { folder.join(format!("{database}.db")) };
    let entries = |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().flatten().collect::<Vec<_>>();
    let mut names: Vec<String> = entries(&own)
        .iter()
        .filter(|entry| provider_at(session, &entry.path()).is_some())
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    names.extend(known_names(session, &database, ".json"));
    names.sort();
    names.dedup();
    names
}

/// The names in a database that have a file with this suffix.
pub(crate) fn known_names(session: &ResolverSession, database: &str, suffix: &str) -> Vec<String> {
    let prefix = format!("{}.", escaped(database));
    let files = std::fs::read_dir(warehouse(session).join(KNOWN)).into_iter().flatten().flatten();
    files
        .filter_map(|file| file.file_name().to_str()?.strip_prefix(&prefix)?.strip_suffix(suffix).map(unescaped))
        .collect()
}

/// What Spark answers to a second table of one name.
pub fn exists(name: &[String]) -> SparkError {
    let shown = andiron_values::error::quote_name(&name.join("."));
    SparkError::new(
        Exception::Analysis,
        "TABLE_OR_VIEW_ALREADY_EXISTS",
        "42P07",
        format!(
            "Cannot create table or view {shown} because it already exists.\n\
             Choose a different name, drop or replace the existing object, or add the IF NOT EXISTS clause to tolerate \
             pre-existing objects."
        ),
    )
    .with("relationName", shown)
}
