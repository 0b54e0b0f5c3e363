//! Databases, which are the folders `NAME.db` of the warehouse.

use std::path::PathBuf;

use andiron_store::durable;
use andiron_values::{Exception, SparkError};

use crate::catalog::DEFAULT_DATABASE;
use crate::metastore::tables::{self, CATALOG};
use crate::metastore::views;
use crate::session::ResolverSession;

/// The name of a database without its catalog, in lower case.
fn own_name(name: &[String]) -> String {
    match name {
        [catalog, own] if catalog.eq_ignore_ascii_case(CATALOG) => own.to_lowercase(),
        other => other.join(".").to_lowercase(),
    }
}

pub fn folder(session: &ResolverSession, name: &str) -> PathBuf {
    let warehouse = tables::warehouse(session);
    if name == DEFAULT_DATABASE { warehouse } else { warehouse.join(format!("{name}.db")) }
}

pub fn names(session: &ResolverSession) -> Vec<String> {
    let folders = std::fs::read_dir(tables::warehouse(session))
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| entry.path().is_dir());
    let named = folders.filter_map(|entry| entry.file_name().to_str()?.strip_suffix(".db").map(str::to_owned));
    let mut names: Vec<_> = named.chain([DEFAULT_DATABASE.to_owned()]).collect();
    names.sort();
    names
}

/// The name of a database that exists.
pub fn get(session: &ResolverSession, name: &[String]) -> Result<String, SparkError> {
    let name = own_name(name);
    if names(session).contains(&name) || !tables::names(session, &name).is_empty() && is_valid(&name) {
        return Ok(name);
    }
    Err(not_found(&name))
}

pub fn not_found(name: &str) -> SparkError {
    let message = format!(
        "The schema `{CATALOG}`.`{name}` cannot be found. Verify the spelling and correctness of the schema and catalog."
    );
    SparkError::analysis("SCHEMA_NOT_FOUND", "42704", message)
}

fn is_valid(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// USE. The name of the catalog alone changes nothing.
pub fn set_current(session: &ResolverSession, name: &[String]) -> Result<(), SparkError> {
    if !matches!(name, [catalog] if catalog.eq_ignore_ascii_case(CATALOG)) {
        session.catalog().set_database(get(session, name)?);
    }
    Ok(())
}

pub fn create(session: &ResolverSession, name: &[String], if_not_exists: bool) -> Result<(), SparkError> {
    let own = own_name(name);
    if !is_valid(&own) {
        let message = format!(
            "`{own}` is not a valid name for tables/schemas. Valid names only contain alphabet characters, numbers and _."
        );
        return Err(SparkError::analysis("INVALID_SCHEMA_OR_RELATION_NAME", "42602", message));
    }
    if own == crate::catalog::GLOBAL_DATABASE {
        let message = format!("{own} is a system preserved database, you cannot create a database with this name.");
        return Err(SparkError::plain(Exception::Analysis, message));
    }
    if get(session, name).is_ok() && !if_not_exists {
        return Err(SparkError::analysis(
            "SCHEMA_ALREADY_EXISTS",
            "42P06",
            format!("Cannot create schema `{own}` because it already exists."),
        ));
    }
    durable::create_directory(&folder(session, &own))
}

pub async fn remove(
    session: &ResolverSession,
    name: &[String],
    if_exists: bool,
    cascade: bool,
) -> Result<(), SparkError> {
    let name = match get(session, name) {
        Err(_) if if_exists => return Ok(()),
        found => found?,
    };
    if name == DEFAULT_DATABASE {
        let message = "The feature is not supported: Drop the default database `default`.";
        return Err(SparkError::new(Exception::Analysis, "UNSUPPORTED_FEATURE.DROP_DATABASE", "0A000", message));
    }
    let (contents, folder) =
        ([tables::names(session, &name), views::stored_names(session, &name)].concat(), folder(session, &name));
    // Files that the catalog does not know count as contents too.
    if !cascade && (!contents.is_empty() || std::fs::read_dir(&folder)?.next().is_some()) {
        let message = format!(
            "Cannot drop a schema `{name}` because it contains objects.\nUse DROP SCHEMA ... CASCADE to drop the schema and all its objects."
        );
        return Err(SparkError::analysis("SCHEMA_NOT_EMPTY", "2BP01", message));
    }
    for own in contents {
        let own = [name.clone(), own];
        views::drop_stored(session, &own)?;
        tables::forget(session, &own)?;
    }
    if folder.exists() {
        tokio::fs::remove_dir_all(&folder).await?;
        durable::sync_name(&folder).await?;
    }
    // As in Spark it stays the current database, so that bare names do not begin to mean the tables of another.
    Ok(())
}
