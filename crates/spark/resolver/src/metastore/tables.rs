//! Tables by name. A Delta table in the warehouse tells all about itself; of any other table a file beside them says where it
//! is and what its columns are, so that it is there after a restart too.

use andiron_connectors::connector::TableFormat;
use andiron_connectors::formats::files::partitions::{escaped, unescaped};
use andiron_plan::spec::StructType;
use andiron_store::{Location, catalog};
use andiron_values::{Exception, SparkError};
use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};

use crate::catalog::DEFAULT_DATABASE;
use crate::metastore::databases;
use crate::session::ResolverSession;

/// The folder of a warehouse that holds what is known of tables; listings of tables leave out names that begin like this.
const KNOWN: &str = "_andiron_tables";
/// The end of the name of a table's entry.
const SUFFIX: &str = ".json";
/// Directories that are checked for a table at the same time.
const CHECKS_AT_ONCE: usize = 16;
/// The prefixes of Hadoop's settings for object stores, which include credentials.
const STORE_SETTINGS: [&str; 4] = ["fs.s3", "fs.azure.", "fs.gs.", "google.cloud.auth."];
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

    /// The parsed location, with the session's credentials.
    pub fn folder(&self, session: &ResolverSession) -> Result<Location, SparkError> {
        Location::parse_catalog(&self.location, session.conf())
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
        _ => Err(SparkError::table_not_found(&name.join("."))),
    }
}

/// The place of a table that was given none: Spark's, `warehouse/table` or `warehouse/database.db/table`.
pub fn managed_location(session: &ResolverSession, name: &[String]) -> Result<Location, SparkError> {
    let (database, table) = parts(session, name)?;
    // Names come from users: none may lead out of the warehouse.
    if table.is_empty() || [&database, &table].iter().any(|part| part.contains('/') || part.starts_with('.')) {
        return Err(SparkError::analysis(
            "INVALID_SCHEMA_OR_RELATION_NAME",
            "42602",
            format!("`{}` is not a valid name for tables/schemas.", name.join(".")),
        ));
    }
    Ok(databases::folder(session, &database)?.join(&table))
}

/// The file of a table or view; `suffix` tells which.
pub(crate) fn known_file(session: &ResolverSession, name: &[String], suffix: &str) -> Result<Location, SparkError> {
    let (database, table) = parts(session, name)?;
    Ok(session.warehouse()?.join(KNOWN).join(format!("{}.{}{suffix}", escaped(&database), escaped(&table))))
}

/// The provider of the table with a transaction log in a directory, if there is one.
async fn provider_at(session: &ResolverSession, directory: &Location) -> Result<Option<&'static str>, SparkError> {
    for connector in session.connectors().iter() {
        if let Some(format) = connector.table_format()
            && format.is_table(directory).await?
        {
            return Ok(Some(connector.name()));
        }
    }
    Ok(None)
}

/// The table of a name, if there is one.
pub async fn find(session: &ResolverSession, name: &[String]) -> Result<Option<TableEntry>, SparkError> {
    if let Some(text) = catalog::read(&known_file(session, name, SUFFIX)?).await? {
        return serde_json::from_slice(&text).map(Some).map_err(|error| {
            SparkError::internal(format!("what is known of the table {} is damaged: {error}", name.join(".")))
        });
    }
    let location = managed_location(session, name)?;
    Ok(provider_at(session, &location).await?.map(|provider| TableEntry::new(provider, location.plain(), false)))
}

/// The table of a name, or Spark's error.
pub async fn get(session: &ResolverSession, name: &[String]) -> Result<TableEntry, SparkError> {
    match find(session, name).await? {
        Some(table) => Ok(table),
        None => Err(not_found(session, name).await),
    }
}

/// Spark's error for a table that does not exist.
pub async fn not_found(session: &ResolverSession, name: &[String]) -> SparkError {
    let error = SparkError::table_not_found(&name.join("."));
    match bare_name_note(session, name).await {
        Some(note) => error.with_note(&note),
        None => error,
    }
}

/// Versions without databases stored a Delta table under the last part of its name. Says so if such a table may be
/// meant.
async fn bare_name_note(session: &ResolverSession, name: &[String]) -> Option<String> {
    let (table, database) = name.split_last()?;
    let bare = managed_location(session, &[DEFAULT_DATABASE.to_owned(), table.clone()]).ok()?;
    let is_meant = !database.is_empty()
        && provider_at(session, &bare).await.ok()?.is_some()
        && !databases::exists(session, database).await.ok()?;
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
pub async fn check_database(session: &ResolverSession, name: &[String]) -> Result<(), SparkError> {
    let (database, _) = parts(session, name)?;
    match bare_name_note(session, name).await {
        Some(note) => Err(databases::not_found(&database).with_note(&note)),
        None if database == crate::catalog::GLOBAL_DATABASE => Err(databases::not_found(&database)),
        None => Ok(()),
    }
}

/// Makes a table known under its name. A managed table with a transaction log needs no entry.
pub async fn remember(session: &ResolverSession, name: &[String], mut entry: TableEntry) -> Result<(), SparkError> {
    let file = known_file(session, name, SUFFIX)?;
    if entry.format(session).is_some() && !entry.external {
        return forget(session, name).await;
    }

    // Credentials come from the session, so a table has no use for them.
    entry.options.retain(|(key, _)| !is_store_setting(key));
    entry.properties.retain(|(key, _)| !is_store_setting(key));
    store(&file, &entry).await
}

fn is_store_setting(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    STORE_SETTINGS.iter().any(|prefix| key.trim_start_matches("spark.hadoop.").starts_with(prefix))
}

/// Writes a file of JSON atomically and durably.
pub(crate) async fn store(file: &Location, entry: &(impl Serialize + Sync)) -> Result<(), SparkError> {
    let text = serde_json::to_vec_pretty(entry).map_err(|e| SparkError::internal(format!("a table's entry: {e}")))?;
    catalog::replace(file, text).await
}

/// Forgets what is known of a name; the table's folder stays.
pub async fn forget(session: &ResolverSession, name: &[String]) -> Result<(), SparkError> {
    catalog::remove_file(&known_file(session, name, SUFFIX)?).await
}

/// The tables of a database by name.
pub async fn names(session: &ResolverSession, database: &str) -> Result<Vec<String>, SparkError> {
    let database = database.to_lowercase();
    let folder = &databases::folder(session, &database)?;
    let if_table =
        |name: String| async move { provider_at(session, &folder.join(&name)).await.map(|found| found.map(|_| name)) };
    let checks = futures::stream::iter(catalog::names(folder).await?).map(if_table);
    let with_log: Vec<_> = checks.buffered(CHECKS_AT_ONCE).try_collect().await?;

    let mut names = known_names(session, &database, SUFFIX).await?;
    names.extend(with_log.into_iter().flatten());
    names.sort();
    names.dedup();
    Ok(names)
}

/// The names in a database that have a file with this suffix.
pub(crate) async fn known_names(
    session: &ResolverSession,
    database: &str,
    suffix: &str,
) -> Result<Vec<String>, SparkError> {
    let prefix = format!("{}.", escaped(database));
    let files = catalog::names(&session.warehouse()?.join(KNOWN)).await?;
    Ok(files.iter().filter_map(|file| file.strip_prefix(&prefix)?.strip_suffix(suffix).map(unescaped)).collect())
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
