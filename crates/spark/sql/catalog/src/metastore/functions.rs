//! Functions in SQL. A permanent one is a file in the warehouse with the statement that created it.

use std::sync::Arc;

use andiron_plan::spec::{RoutineStatement, SqlFunction, Statement};
use andiron_plan::types::{from_json, to_json};
use andiron_store::{Location, catalog};
use andiron_values::SparkError;
use andiron_values::conf::Settings;
use serde::{Deserialize, Serialize};

use super::{catalogs, external, tables};
use crate::routines::{Function, temporary_name};
use crate::session::CatalogSession;

/// The file name suffix of a function's entry.
const SUFFIX: &str = ".function";

/// The version of [`StoredFunction`].
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct StoredFunction {
    version: u32,
    /// The current database when it was created.
    database: String,
    statement: String,
    /// The result type in Spark's JSON form.
    returns: Option<String>,
    is_deterministic: Option<bool>,
    reads_data: Option<bool>,
    settings: Settings,
    created_ms: i64,
    /// Whether the statement means columns without an alias by Spark's names. Earlier releases do not store this.
    #[serde(default)]
    has_spark_names: bool,
}

#[derive(Deserialize)]
struct Version {
    version: u32,
}

async fn file(session: &CatalogSession, name: &[String]) -> Result<Location, SparkError> {
    tables::entry_file(session, name, SUFFIX).await
}

/// Looks up a temporary function.
pub fn temporary(session: &CatalogSession, name: &[String]) -> Option<Arc<Function>> {
    session.catalog().functions.get(&temporary_name(name)?.to_lowercase())
}

/// Looks up a temporary function, or else a permanent one.
pub async fn find(session: &CatalogSession, name: &[String]) -> Result<Option<Arc<Function>>, SparkError> {
    match temporary(session, name) {
        None => stored(session, name).await,
        found => Ok(found),
    }
}

/// The permanent functions of a database.
pub async fn stored_names(session: &CatalogSession, database: &str) -> Result<Vec<String>, SparkError> {
    if external::is_named(session) {
        return Ok(Vec::new());
    }
    tables::entry_names(session, database, SUFFIX).await
}

pub async fn is_stored(session: &CatalogSession, name: &[String]) -> Result<bool, SparkError> {
    catalog::is_file(&file(session, name).await?).await
}

/// Looks up a permanent function.
pub async fn stored(session: &CatalogSession, name: &[String]) -> Result<Option<Arc<Function>>, SparkError> {
    if external::is_named(session) {
        return Ok(None);
    }
    let Ok(name) = catalogs::table_name(session, name).map(|name| name.parts()) else { return Ok(None) };
    let Some(text) = catalog::read(&file(session, &name).await?).await? else { return Ok(None) };
    let what = format!("the stored function {}", name.join("."));
    let damaged = |error| SparkError::internal(format!("{what} is damaged: {error}"));
    let Version { version } = serde_json::from_slice(&text).map_err(damaged)?;
    if version > VERSION {
        return Err(SparkError::unsupported(format!(
            "the format {version} of {what}, from a later version of Andiron"
        )));
    }

    let stored: StoredFunction = serde_json::from_slice(&text).map_err(damaged)?;
    let has_earlier_names = !stored.has_spark_names;
    let StoredFunction { database, statement, returns, is_deterministic, reads_data, settings, created_ms, .. } =
        stored;
    let returns = returns.as_deref().map(from_json).transpose()?;
    let parsed = parse(&session.with_settings(&settings), &statement)?;
    let definition = SqlFunction { returns, is_deterministic, reads_data, ..parsed };
    let temporary_views = None;
    Ok(Some(Arc::new(Function {
        name,
        definition,
        database,
        settings,
        temporary_views,
        created_ms,
        has_earlier_names,
    })))
}

/// Parses the text of a permanent function, which has no values for parameter markers.
pub fn parse(session: &CatalogSession, statement: &str) -> Result<SqlFunction, SparkError> {
    match andiron_plan::sql::stored_statement(statement, session.conf().dialect())? {
        Statement::Routine(RoutineStatement::CreateFunction { function, .. }) => Ok(*function),
        _ => Err(SparkError::internal("the definition of a function is not a CREATE FUNCTION statement")),
    }
}

/// Writes a permanent function to the warehouse.
pub async fn store(session: &CatalogSession, function: Function) -> Result<(), SparkError> {
    let Function { name, definition, database, settings, created_ms, has_earlier_names, .. } = function;
    let SqlFunction { text: statement, returns, is_deterministic, reads_data, .. } = definition;
    let (version, returns) = (VERSION, returns.as_ref().map(to_json));
    let stored = StoredFunction {
        version,
        database,
        statement,
        returns,
        is_deterministic,
        reads_data,
        settings,
        created_ms,
        has_spark_names: !has_earlier_names,
    };
    tables::store(&file(session, &name).await?, &stored).await
}

/// Drops a permanent function; false if there is none.
pub async fn drop_stored(session: &CatalogSession, name: &[String]) -> Result<bool, SparkError> {
    if !is_stored(session, name).await? {
        return Ok(false);
    }
    catalog::remove_file(&file(session, name).await?).await.map(|()| true)
}
