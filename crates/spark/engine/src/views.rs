//! Views. One made from a DataFrame keeps its resolved plan. One made by SQL keeps its query, whose names are bound
//! whenever the view is read.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use andiron_plan::spec::{DataType, Relation, RelationNode, Statement, StructType, ViewScope};
use andiron_plan::types::{schema_from_json, to_json};
use serde::{Deserialize, Serialize};

use crate::catalog::view_exists;
use crate::conf::Settings;
use crate::error::quote_name;
use crate::store::durable;
use crate::tables::{self, CATALOG};
use crate::{Exception, Resolved, Session, SparkError, databases, resolve};

/// The database of the temporary views that all sessions see.
pub(crate) const GLOBAL_DATABASE: &str = "global_temp";

/// A view of a session, or of all sessions.
#[derive(Debug, Clone)]
pub struct TemporaryView {
    /// The plan at the view's creation.
    pub(crate) rows: Resolved,
    /// None for the view of a DataFrame.
    pub(crate) definition: Option<Arc<Definition>>,
}

/// A view in SQL, with the context of its creation.
#[derive(Debug)]
pub(crate) struct Definition {
    /// The view's full name in lower case.
    pub(crate) name: String,
    pub(crate) query: Relation,
    /// The names that CREATE VIEW gives the columns, if it does.
    pub(crate) aliases: Vec<String>,
    /// The columns of the query; unknown for a new view and for one that an older version stored.
    pub(crate) columns: Option<StructType>,
    /// The database of unqualified names.
    pub(crate) database: String,
    pub(crate) settings: Option<Settings>,
    /// The temporary views of the session that the query can refer to; none for a permanent view.
    pub(crate) temporary_views: Option<BTreeSet<String>>,
}

/// A permanent view in the warehouse.
#[derive(Serialize, Deserialize)]
struct StoredView {
    /// The current database when it was created.
    database: String,
    statement: String,
    /// The columns of its query as Spark's JSON.
    #[serde(default)]
    columns: Option<String>,
    #[serde(default)]
    settings: Option<Settings>,
}

/// The temporary view of a name.
pub(crate) fn temporary(session: &Session, name: &[String]) -> Option<TemporaryView> {
    match name {
        [view] => session.catalog().temporary_view(view),
        [database, view] if database.eq_ignore_ascii_case(GLOBAL_DATABASE) => {
            session.engine().global_views().read().get(&view.to_lowercase()).cloned()
        }
        _ => None,
    }
}

fn add_temporary(
    session: &Session,
    name: &str,
    view: TemporaryView,
    is_global: bool,
    replace: bool,
) -> Result<(), SparkError> {
    if !is_global {
        return session.catalog().add_view(name, view, replace);
    }
    let mut views = session.engine().global_views().write();
    if !replace && views.contains_key(&name.to_lowercase()) {
        return Err(view_exists(name));
    }
    views.insert(name.to_lowercase(), view);
    Ok(())
}

/// `createTempView` and its likes.
pub(crate) async fn create_from_dataframe(
    session: &Session,
    input: &Relation,
    name: &str,
    is_global: bool,
    replace: bool,
) -> Result<(), SparkError> {
    let view = TemporaryView { rows: resolve::stored(session, input).await?, definition: None };
    add_temporary(session, name, view, is_global, replace)
}

/// CREATE VIEW.
pub(crate) async fn create(session: &Session, statement: &Statement) -> Result<(), SparkError> {
    let Statement::CreateView { name, columns, query, replace, if_not_exists, temporary: scope, text } = statement
    else {
        return Err(not_a_definition());
    };
    let full_name = match (scope, name.as_slice()) {
        (ViewScope::Permanent, _) => full_name(session, name)?,
        (ViewScope::Session, [own]) => vec![own.clone()],
        (ViewScope::Global, [own]) => vec![GLOBAL_DATABASE.to_owned(), own.clone()],
        _ => {
            let shown = quote_name(&name.join("."));
            let message = format!(
                "CREATE TEMPORARY VIEW or the corresponding Dataset APIs only accept single-part view names, but got: {shown}."
            );
            return Err(SparkError::new(Exception::Parse, "TEMP_VIEW_NAME_TOO_MANY_NAME_PARTS", "428EK", message));
        }
    };

    let is_permanent = *scope == ViewScope::Permanent;
    if is_permanent {
        databases::get(session, &[tables::parts(session, name)?.0])?;
        if tables::find(session, name)?.is_some() || is_stored(session, name) && !replace {
            return if *if_not_exists { Ok(()) } else { Err(tables::exists(name)) };
        }
    } else if *if_not_exists && temporary(session, &full_name).is_some() {
        return Ok(());
    }

    let mut definition = Definition {
        name: full_name.join(".").to_lowercase(),
        // A permanent view is read from its text, which has no parameters.
        query: if is_permanent { parse(text)?.0 } else { (**query).clone() },
        aliases: columns.clone(),
        columns: None,
        database: session.catalog().database(),
        settings: Some(session.conf().settings()),
        temporary_views: (!is_permanent).then(|| session.catalog().view_names().into_iter().collect()),
    };
    let rows = resolve::new_view(session, &definition).await?;
    definition.columns = Some(rows.schema()?);
    let rows = match columns.is_empty() {
        true => rows,
        false => {
            let renamed = |input| RelationNode::ToDf { input: Box::new(input), columns: columns.clone() }.into();
            session.resolved_over(rows, renamed).await?
        }
    };

    if is_permanent {
        let Definition { database, settings, columns, .. } = definition;
        let columns = columns.map(|columns| to_json(&DataType::Struct(columns)));
        return tables::store(
            &file(session, name)?,
            &StoredView { database, statement: text.clone(), columns, settings },
        );
    }
    let view = TemporaryView { rows, definition: Some(Arc::new(definition)) };
    add_temporary(session, &name.concat(), view, *scope == ViewScope::Global, *replace)
}

fn not_a_definition() -> SparkError {
    SparkError::internal("the definition of a view is not a CREATE VIEW statement")
}

/// The query and the column names of CREATE VIEW.
fn parse(statement: &str) -> Result<(Relation, Vec<String>), SparkError> {
    match andiron_plan::sql::statement(statement, &Default::default())? {
        Statement::CreateView { query, columns, .. } => Ok((*query, columns)),
        _ => Err(not_a_definition()),
    }
}

fn full_name(session: &Session, name: &[String]) -> Result<Vec<String>, SparkError> {
    let (database, own) = tables::parts(session, name)?;
    Ok(vec![CATALOG.to_owned(), database, own])
}

fn file(session: &Session, name: &[String]) -> Result<PathBuf, SparkError> {
    Ok(tables::known_file(session, name)?.with_extension("view"))
}

/// The permanent views of a database.
pub(crate) fn stored_names(session: &Session, database: &str) -> Vec<String> {
    tables::known_names(session, database, ".view")
}

/// Whether a name is that of a permanent view.
pub(crate) fn is_stored(session: &Session, name: &[String]) -> bool {
    file(session, name).is_ok_and(|file| file.is_file())
}

/// The permanent view of a name.
pub(crate) fn stored(session: &Session, name: &[String]) -> Result<Option<Definition>, SparkError> {
    if !is_stored(session, name) {
        return Ok(None);
    }
    let stored: StoredView = serde_json::from_slice(&std::fs::read(file(session, name)?)?)
        .map_err(|error| SparkError::internal(format!("the stored view {} is damaged: {error}", name.join("."))))?;
    let (query, aliases) = parse(&stored.statement)?;
    Ok(Some(Definition {
        name: full_name(session, name)?.join("."),
        query,
        aliases,
        columns: stored.columns.as_deref().map(schema_from_json).transpose()?,
        database: stored.database,
        settings: stored.settings,
        temporary_views: None,
    }))
}

/// Drops a temporary view; false if there is none.
pub(crate) fn drop_temporary(session: &Session, name: &[String]) -> bool {
    match name {
        [view] => session.catalog().drop_view(view),
        [database, view] if database.eq_ignore_ascii_case(GLOBAL_DATABASE) => {
            session.engine().global_views().write().remove(&view.to_lowercase()).is_some()
        }
        _ => false,
    }
}

/// Drops a permanent view; false if there is none.
pub(crate) fn drop_stored(session: &Session, name: &[String]) -> Result<bool, SparkError> {
    if !is_stored(session, name) {
        return Ok(false);
    }
    durable::remove_file(&file(session, name)?).map(|()| true)
}

/// DROP VIEW.
pub(crate) fn drop(session: &Session, name: &[String], if_exists: bool) -> Result<(), SparkError> {
    if drop_temporary(session, name) || drop_stored(session, name)? {
        return Ok(());
    }
    match tables::find(session, name)? {
        Some(table) => {
            let found = if table.external { "EXTERNAL" } else { "MANAGED" };
            Err(wrong_command(name, ("DROP VIEW", "VIEW"), ("DROP TABLE", found)))
        }
        None if if_exists => Ok(()),
        None => Err(SparkError::table_not_found(&name.join("."))),
    }
}

/// The error of a command for another type of object. Each pair is a command and the type that it is for.
pub(crate) fn wrong_command(
    name: &[String],
    (used, required): (&str, &str),
    (right, found): (&str, &str),
) -> SparkError {
    let name = name.join(".");
    let message = format!("The operation {used} requires a {required}. But {name} is a {found}. Use {right} instead.");
    SparkError::analysis("WRONG_COMMAND_FOR_OBJECT_TYPE", "42809", message)
}

/// The error of an operation that writes to a view.
pub(crate) fn not_a_table(name: &[String], operation: &str) -> SparkError {
    let shown = quote_name(&name.join("."));
    let message = format!("'{operation}' expects a table but {shown} is a view.");
    SparkError::analysis("EXPECT_TABLE_NOT_VIEW.NO_ALTERNATIVE", "42809", message)
        .with("viewName", shown)
        .with("operation", operation)
}
