//! The read-only databases of connectors, such as `kafka`. They are not listed, and a user's database of the same name
//! hides one, so that a program written for Spark does not meet them.

use andiron_connector_api::connector::Namespace;
use andiron_values::SparkError;

use super::{databases, external, plugins, tables};
use crate::session::CatalogSession;

/// The namespace that the name of a database refers to.
pub async fn find(session: &CatalogSession, database: &[String]) -> Result<Option<&'static dyn Namespace>, SparkError> {
    let name = databases::normalized_name(session, database);
    let connector = session.connectors().iter().find(|connector| connector.name() == name);
    let Some(namespace) = connector.and_then(|connector| connector.namespace()) else { return Ok(None) };
    let is_hidden = external::metastore(session).is_ok() && databases::exists(session, database).await?;
    Ok((!is_hidden).then_some(namespace))
}

/// Explains why a table was not found, if its database is one that hides a namespace.
pub async fn hidden_note(session: &CatalogSession, name: &[String]) -> Option<String> {
    let (database, _) = tables::parts(session, name).ok()?;
    session.connectors().iter().find(|connector| connector.name() == database)?.namespace()?;
    let is_hidden = find(session, std::slice::from_ref(&database)).await.ok()?.is_none();
    is_hidden.then(|| {
        format!("Your database `{database}` hides the topics. Drop it, or read them with format(\"{database}\").")
    })
}

/// The namespace that the name of a table refers to, whether or not it has that table.
pub async fn of_table(session: &CatalogSession, name: &[String]) -> Result<Option<&'static dyn Namespace>, SparkError> {
    let Ok((database, _)) = tables::parts(session, name) else { return Ok(None) };
    let Some(namespace) = find(session, &[database]).await? else { return Ok(None) };
    // While another catalog is the current one, `kafka.orders` is a topic unless that catalog has such a table.
    let is_hidden = match plugins::table(session, name)? {
        Some(table) => table.levels() != name || name.len() != 2 || table.is_table(session).await?,
        None => false,
    };
    Ok((!is_hidden).then_some(namespace))
}
