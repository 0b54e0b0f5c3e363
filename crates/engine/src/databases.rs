//! Databases, which are the folders `NAME.db` of the warehouse, and permanent views, which are stored as their SQL.

use std::path::PathBuf;

use andiron_plan::spec::{Relation, RelationNode, Statement};
use serde::{Deserialize, Serialize};

use crate::tables::{self, CATALOG, DEFAULT_DATABASE};
use crate::{Exception, Session, SparkError};

/// The name of a database without its catalog, in lower case.
fn own_name(name: &[String]) -> String {
    match name {
        [catalog, own] if catalog.eq_ignore_ascii_case(CATALOG) => own.to_lowercase(),
        other => other.join(".").to_lowercase(),
    }
}

pub(crate) fn folder(session: &Session, name: &str) -> PathBuf {
    let warehouse = tables::warehouse(session);
    if name == DEFAULT_DATABASE { warehouse } else { warehouse.join(format!("{name}.db")) }
}

pub(crate) fn names(session: &Session) -> Vec<String> {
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
pub(crate) fn get(session: &Session, name: &[String]) -> Result<String, SparkError> {
    let name = own_name(name);
    if names(session).contains(&name) || !tables::names(session, &name).is_empty() && is_valid(&name) {
        return Ok(name);
    }
    let message = format!(
        "The schema `{CATALOG}`.`{name}` cannot be found. Verify the spelling and correctness of the schema and catalog."
    );
    Err(SparkError::analysis("SCHEMA_NOT_FOUND", "42704", message))
}

fn is_valid(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// USE. A name that is no database has no effect, so that a program written for another catalog runs in the default database.
pub(crate) fn set_current(session: &Session, name: &[String]) {
    match get(session, name) {
        Ok(name) => session.catalog().set_database(name),
        Err(_) => tracing::warn!(database = name.join("."), "USE has no effect: there is no such database"),
    }
}

pub(crate) fn create(session: &Session, name: &[String], if_not_exists: bool) -> Result<(), SparkError> {
    let own = own_name(name);
    if !is_valid(&own) {
        let message = format!(
            "`{own}` is not a valid name for tables/schemas. Valid names only contain alphabet characters, numbers and _."
        );
        return Err(SparkError::analysis("INVALID_SCHEMA_OR_RELATION_NAME", "42602", message));
    }
    if get(session, name).is_ok() && !if_not_exists {
        return Err(SparkError::analysis(
            "SCHEMA_ALREADY_EXISTS",
            "42P06",
            format!("Cannot create schema `{own}` because it already exists."),
        ));
    }
    Ok(std::fs::create_dir_all(folder(session, &own))?)
}

pub(crate) async fn remove(
    session: &Session,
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
        ([tables::names(session, &name), view_names(session, &name)].concat(), folder(session, &name));
    // Files that the catalog does not know count as contents too.
    if !cascade && (!contents.is_empty() || std::fs::read_dir(&folder)?.next().is_some()) {
        let message = format!(
            "Cannot drop a schema `{name}` because it contains objects.\nUse DROP SCHEMA ... CASCADE to drop the schema and all its objects."
        );
        return Err(SparkError::analysis("SCHEMA_NOT_EMPTY", "2BP01", message));
    }
    for own in contents {
        let own = [name.clone(), own];
        drop_view(session, &own)?;
        tables::forget(session, &own)?;
    }
    if folder.exists() {
        tokio::fs::remove_dir_all(folder).await?;
    }
    if session.catalog().database() == name {
        session.catalog().set_database(DEFAULT_DATABASE.to_owned());
    }
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct StoredView {
    /// The current database when it was created.
    database: String,
    statement: String,
}

fn view_file(session: &Session, name: &[String]) -> Result<PathBuf, SparkError> {
    Ok(tables::known_file(session, name)?.with_extension("view"))
}

pub(crate) fn view_names(session: &Session, database: &str) -> Vec<String> {
    tables::known_names(session, database, ".view")
}

pub(crate) fn is_view(session: &Session, name: &[String]) -> bool {
    view_file(session, name).is_ok_and(|file| file.is_file())
}

/// The query of CREATE VIEW under the view's column names.
pub(crate) fn named_query(query: &Relation, columns: &[String]) -> Relation {
    match columns {
        [] => query.clone(),
        _ => RelationNode::ToDf { input: Box::new(query.clone()), columns: columns.to_vec() }.into(),
    }
}

fn parsed(statement: &str) -> Result<Relation, SparkError> {
    match andiron_plan::sql::statement(statement, &Default::default())? {
        Statement::CreateView { query, columns, .. } => Ok(named_query(&query, &columns)),
        _ => Err(SparkError::internal("a stored view is not a CREATE VIEW statement")),
    }
}

/// A permanent view: the database of its unqualified names, and its query.
pub(crate) fn view(session: &Session, name: &[String]) -> Result<Option<(String, Relation)>, SparkError> {
    if !is_view(session, name) {
        return Ok(None);
    }
    let stored: StoredView = serde_json::from_slice(&std::fs::read(view_file(session, name)?)?)
        .map_err(|error| SparkError::internal(format!("the stored view {} is damaged: {error}", name.join("."))))?;
    Ok(Some((stored.database, parsed(&stored.statement)?)))
}

pub(crate) async fn create_view(
    session: &Session,
    name: &[String],
    statement: &str,
    replace: bool,
    if_not_exists: bool,
) -> Result<(), SparkError> {
    get(session, &[tables::parts(session, name)?.0])?;
    if tables::find(session, name)?.is_some() || is_view(session, name) && !replace {
        return if if_not_exists { Ok(()) } else { Err(tables::exists(name)) };
    }
    crate::resolve::permanent_view(session, &parsed(statement)?).await?;
    tables::store(
        &view_file(session, name)?,
        &StoredView { database: session.catalog().database(), statement: statement.to_owned() },
    )
}

/// Drops a view of any kind; false if there is none.
pub(crate) fn drop_view(session: &Session, name: &[String]) -> Result<bool, SparkError> {
    Ok(match name {
        [view] if session.catalog().drop_view(view) => true,
        [database, view] if database.eq_ignore_ascii_case("global_temp") => {
            session.engine().global_views().write().remove(&view.to_lowercase()).is_some()
        }
        _ if is_view(session, name) => std::fs::remove_file(view_file(session, name)?).map(|()| true)?,
        _ => false,
    })
}
