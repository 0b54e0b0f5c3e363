//! Views. One made from a DataFrame keeps its resolved plan. One made by SQL keeps its query, whose names are bound
//! whenever the view is read.

use std::sync::Arc;

use andiron_plan::spec::{DataType, View};
use andiron_plan::types::{quoted, schema_from_json, to_json};
use andiron_store::{Location, catalog};
use andiron_values::conf::Settings;
use andiron_values::error::quote_name;
use andiron_values::{Exception, SparkError, settings};
use serde::{Deserialize, Serialize};

use super::{catalogs, ddl, external, plugins, tables};
use crate::session::CatalogSession;
use crate::temporary::{Definition, GLOBAL_DATABASE, TemporaryView};

/// The file name suffix of a view's entry.
const SUFFIX: &str = ".view";

/// A permanent view in the warehouse.
#[derive(Serialize, Deserialize)]
struct StoredView {
    /// The current database when it was created.
    database: String,
    /// CREATE VIEW with all clauses. The name in it is not used.
    statement: String,
    /// The schema of the query in Spark's JSON form.
    #[serde(default)]
    columns: Option<String>,
    #[serde(default)]
    settings: Option<Settings>,
    #[serde(default)]
    created_ms: Option<i64>,
    /// Whether the statement means columns without an alias by Spark's names. Earlier releases do not store this.
    #[serde(default)]
    has_spark_names: bool,
}

/// Looks up a temporary view, local or global.
pub fn temporary(session: &CatalogSession, name: &[String]) -> Option<TemporaryView> {
    match name {
        [view] => session.catalog().temporary_view(view),
        [database, view] if database.eq_ignore_ascii_case(GLOBAL_DATABASE) => session.global_view(&view.to_lowercase()),
        _ => None,
    }
}

pub fn add_temporary(
    session: &CatalogSession,
    name: &str,
    view: TemporaryView,
    is_global: bool,
    replace: bool,
) -> Result<(), SparkError> {
    if !is_global {
        return session.catalog().add_view(name, view, replace);
    }
    session.catalog().add_to(session.global_views(), name, view, replace)
}

/// A view as it is read from its stored text, which has no parameters.
pub fn as_stored(session: &CatalogSession, name: &[String], view: &View) -> Result<View, SparkError> {
    Ok(andiron_plan::sql::stored_view(&ddl::create_view(name, view, quoted), session.conf().dialect())?)
}

pub fn full_name(session: &CatalogSession, name: &[String]) -> Result<Vec<String>, SparkError> {
    Ok(catalogs::table_name(session, name)?.parts())
}

async fn file(session: &CatalogSession, name: &[String]) -> Result<Location, SparkError> {
    tables::entry_file(session, name, SUFFIX).await
}

/// The permanent views of a database.
pub async fn stored_names(session: &CatalogSession, database: &str) -> Result<Vec<String>, SparkError> {
    if external::is_named(session) {
        return Ok(Vec::new());
    }
    tables::entry_names(session, database, SUFFIX).await
}

/// Whether a permanent view of this name exists.
pub async fn is_stored(session: &CatalogSession, name: &[String]) -> Result<bool, SparkError> {
    // A path used as a name must work without access to the warehouse.
    if tables::parts(session, name).map_or(true, |(_, view)| view.contains('/'))
        || plugins::table(session, name)?.is_some()
        || external::is_named(session)
    {
        return Ok(false);
    }
    catalog::is_file(&file(session, name).await?).await
}

/// Looks up a permanent view.
pub async fn stored(session: &CatalogSession, name: &[String]) -> Result<Option<Definition>, SparkError> {
    if !is_stored(session, name).await? {
        return Ok(None);
    }

    let Some(text) = catalog::read(&file(session, name).await?).await? else { return Ok(None) };
    let stored: StoredView = serde_json::from_slice(&text)
        .map_err(|error| SparkError::internal(format!("the stored view {} is damaged: {error}", name.join("."))))?;
    let own = stored.settings.as_ref().filter(|_| !session.conf().value(settings::CURRENT_SETTINGS_FOR_VIEWS));
    let dialect = own.map_or_else(|| session.conf().dialect(), |own| session.conf().with_settings(own).dialect());
    Ok(Some(Definition {
        name: full_name(session, name)?.join("."),
        view: andiron_plan::sql::stored_view(&stored.statement, dialect)?,
        created_ms: stored.created_ms,
        has_earlier_names: !stored.has_spark_names,
        columns: stored.columns.as_deref().map(schema_from_json).transpose()?,
        database: stored.database,
        settings: stored.settings,
        temporary_views: None,
    }))
}

/// Drops a temporary view; false if there is none.
pub fn drop_temporary(session: &CatalogSession, name: &[String]) -> bool {
    match name {
        [view] => session.catalog().drop_view(view),
        [database, view] if database.eq_ignore_ascii_case(GLOBAL_DATABASE) => {
            session.catalog().drop_from(session.global_views(), view)
        }
        _ => false,
    }
}

/// Drops a permanent view; false if there is none.
pub async fn drop_stored(session: &CatalogSession, name: &[String]) -> Result<bool, SparkError> {
    if !is_stored(session, name).await? {
        return Ok(false);
    }
    catalog::remove_file(&file(session, name).await?).await.map(|()| true)
}

/// DROP VIEW.
pub async fn drop(session: &CatalogSession, name: &[String], if_exists: bool) -> Result<(), SparkError> {
    if drop_temporary(session, name) || drop_stored(session, name).await? {
        return Ok(());
    }
    match tables::find(session, name).await? {
        Some(table) => {
            let found = if table.external { "EXTERNAL" } else { "MANAGED" };
            Err(wrong_command(name, ("DROP VIEW", "VIEW"), ("DROP TABLE", found)))
        }
        None if if_exists => Ok(()),
        None => Err(SparkError::table_not_found(&name.join("."))),
    }
}

/// The error for a command applied to the wrong type of object. Each pair is a command and the type that it applies to.
pub fn wrong_command(name: &[String], (used, required): (&str, &str), (right, found): (&str, &str)) -> SparkError {
    let name = name.join(".");
    let message = format!("The operation {used} requires a {required}. But {name} is a {found}. Use {right} instead.");
    SparkError::analysis("WRONG_COMMAND_FOR_OBJECT_TYPE", "42809", message)
}

/// The error of an operation that writes to a view.
pub fn not_a_table(name: &[String], operation: &str) -> SparkError {
    let quoted = quote_name(&name.join("."));
    let message = format!("'{operation}' expects a table but {quoted} is a view.");
    SparkError::analysis("EXPECT_TABLE_NOT_VIEW.NO_ALTERNATIVE", "42809", message)
        .with("viewName", quoted)
        .with("operation", operation)
}

/// Writes a permanent view to the warehouse.
pub async fn store(session: &CatalogSession, name: &[String], definition: Definition) -> Result<(), SparkError> {
    let Definition { view, database, settings, columns, created_ms, has_earlier_names, .. } = definition;
    let statement = ddl::create_view(name, &view, quoted);
    let columns = columns.map(|columns| to_json(&DataType::Struct(columns)));
    let stored = StoredView { database, statement, columns, settings, created_ms, has_spark_names: !has_earlier_names };
    tables::store(&file(session, name).await?, &stored).await
}

/// Renames a temporary or permanent view. It stays in its database.
pub async fn rename(session: &CatalogSession, from: &[String], to: &[String]) -> Result<(), SparkError> {
    let (Some(mut view), Some((old, database)), Some((new, given))) =
        (temporary(session, from), from.split_last(), to.split_last())
    else {
        return tables::rename_entry(session, from, to, SUFFIX).await;
    };
    if !given.is_empty() && !given.concat().eq_ignore_ascii_case(&database.concat()) {
        let message =
            format!("The temporary view {} cannot be moved to the database {}.", from.join("."), given.join("."));
        return Err(SparkError::plain(Exception::Analysis, message));
    }

    if let Some(definition) = &mut view.definition {
        Arc::make_mut(definition).name = [database, std::slice::from_ref(new)].concat().join(".").to_lowercase();
    }
    let all = if database.is_empty() { &session.catalog().views } else { session.global_views() };
    let mut all = all.write();
    if all.contains_key(&new.to_lowercase()) {
        return Err(tables::exists(to));
    }
    all.remove(&old.to_lowercase());
    all.insert(new.to_lowercase(), Arc::new(view));
    Ok(())
}
