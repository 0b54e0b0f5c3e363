//! Databases, which are the folders `NAME.db` of the warehouse.

use andiron_store::{Location, catalog};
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

pub fn folder(session: &ResolverSession, name: &str) -> Result<Location, SparkError> {
    let warehouse = session.warehouse()?;
    Ok(if name == DEFAULT_DATABASE { warehouse } else { warehouse.join(format!("{name}.db")) })
}

pub async fn names(session: &ResolverSession) -> Result<Vec<String>, SparkError> {
    let warehouse = session.warehouse()?;
    let mut names = vec![DEFAULT_DATABASE.to_owned()];
    for entry in catalog::names(&warehouse).await? {
        if let Some(name) = entry.strip_suffix(".db")
            && catalog::is_directory(&warehouse.join(&entry)).await?
        {
            names.push(name.to_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Whether a database has a folder or a table.
pub async fn exists(session: &ResolverSession, name: &[String]) -> Result<bool, SparkError> {
    let name = own_name(name);
    Ok(name == DEFAULT_DATABASE
        || names(session).await?.contains(&name)
        || is_valid(&name) && !tables::names(session, &name).await?.is_empty())
}

/// The name of a database that exists.
pub async fn get(session: &ResolverSession, name: &[String]) -> Result<String, SparkError> {
    let own = own_name(name);
    if exists(session, name).await? { Ok(own) } else { Err(not_found(&own)) }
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
pub async fn set_current(session: &ResolverSession, name: &[String]) -> Result<(), SparkError> {
    if !matches!(name, [catalog] if catalog.eq_ignore_ascii_case(CATALOG)) {
        let database = get(session, name).await?;
        session.catalog().set_database(database);
    }
    Ok(())
}

pub async fn create(session: &ResolverSession, name: &[String], if_not_exists: bool) -> Result<(), SparkError> {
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
    if !if_not_exists && exists(session, name).await? {
        return Err(SparkError::analysis(
            "SCHEMA_ALREADY_EXISTS",
            "42P06",
            format!("Cannot create schema `{own}` because it already exists."),
        ));
    }
    catalog::create_directory(&folder(session, &own)?).await
}

pub async fn remove(
    session: &ResolverSession,
    name: &[String],
    if_exists: bool,
    cascade: bool,
) -> Result<(), SparkError> {
    if if_exists && !exists(session, name).await? {
        return Ok(());
    }
    let name = get(session, name).await?;
    if name == DEFAULT_DATABASE {
        let message = "The feature is not supported: Drop the default database `default`.";
        return Err(SparkError::new(Exception::Analysis, "UNSUPPORTED_FEATURE.DROP_DATABASE", "0A000", message));
    }

    let contents = [tables::names(session, &name).await?, views::stored_names(session, &name).await?].concat();
    let folder = folder(session, &name)?;
    // Files that the catalog does not know count as contents too.
    if !cascade && (!contents.is_empty() || !catalog::is_empty(&folder).await?) {
        let message = format!(
            "Cannot drop a schema `{name}` because it contains objects.\nUse DROP SCHEMA ... CASCADE to drop the schema and all its objects."
        );
        return Err(SparkError::analysis("SCHEMA_NOT_EMPTY", "2BP01", message));
    }

    for own in contents {
        let own = [name.clone(), own];
        views::drop_stored(session, &own).await?;
        tables::forget(session, &own).await?;
    }
    if catalog::is_directory(&folder).await? {
        catalog::remove_directory(&folder).await?;
    }
    // As in Spark it stays the current database, so that bare names do not begin to mean the tables of another.
    Ok(())
}
