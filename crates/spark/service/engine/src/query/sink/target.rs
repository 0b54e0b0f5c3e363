//! Resolves the directory that a sink writes to, from `start(path)` or `toTable(name)`.

use andiron_analyzer::ResolverSession;
use andiron_catalog::plugins;
use andiron_connector_api::connector::StreamWrite;
use andiron_plan::spec::{CreateTable, SaveMode, StreamTarget, WriteStreamStart};
use andiron_plan::sql::clustering_property;
use andiron_values::options::location::PATH;
use andiron_values::{Exception, Options, SparkError};

use crate::command::{plugged, table_command};

/// The sink's format in lower case. An existing table is written in its own format: its readers would not see other
/// files.
pub(super) async fn format(session: &ResolverSession, start: &WriteStreamStart) -> Result<String, SparkError> {
    let format = start.format.to_ascii_lowercase();
    if let StreamTarget::Table(name) = &start.target
        && let Some(table) =
            plugged::write::destination(session, name, Some(&*format).filter(|it| !it.is_empty())).await?
    {
        return Ok(table.provider.to_ascii_lowercase());
    }
    if let StreamTarget::Table(name) = &start.target
        && let Some(table) = table_command::find(session, name).await?
    {
        let provider = table.provider.to_ascii_lowercase();
        if !format.is_empty() && format != provider {
            let name = name.join(".");
            let message = format!(
                "The input source({format}) is different from the table {name}'s data source provider({provider})."
            );
            return Err(SparkError::plain(Exception::Analysis, message));
        }
        return Ok(provider);
    }
    Ok(if format.is_empty() { session.conf().default_format().to_ascii_lowercase() } else { format })
}

/// Sets the path of a write, and the options and partition columns of its table. Creates the table if it does not
/// exist, so that it can be read as soon as the query has started.
pub(super) async fn resolve(session: &ResolverSession, request: &mut StreamWrite<'_>) -> Result<(), SparkError> {
    let location = request.options.value(PATH).map(str::to_owned);
    let name = match &request.start.target {
        StreamTarget::Table(name) => name,
        target => {
            request.path = match target {
                StreamTarget::Path(path) if !path.is_empty() => Some(path.clone()),
                _ => location,
            };
            let format = format(session, request.start).await?;
            if plugins::is_format(session, &format) {
                plugins::complete_options(session, &format, &mut request.options)?;
                request.path = request.path.as_ref().map(|path| plugins::completed(session, path)).transpose()?;
            }
            return Ok(());
        }
    };
    if andiron_catalog::views::is_stored(session, name).await? {
        return Err(andiron_catalog::views::not_a_table(name, "toTable"));
    }

    if table_command::find(session, name).await?.is_none() {
        let create = CreateTable {
            provider: Some(format(session, request.start).await?),
            schema: Some(andiron_values::types::nullable_schema(&request.rows.schema()?)),
            partitioning: request.partition_by.clone(),
            location,
            properties: Vec::from_iter(clustering_property(&request.start.clustering_columns)?),
            ..CreateTable::new(name.clone(), SaveMode::Ignore)
        };
        crate::command::create_table::create_table(session, &create).await?;
    }

    let table = table_command::get(session, name).await?;
    if andiron_catalog::partitions::read_option(session, &table)?.is_some() {
        return Err(SparkError::unsupported("toTable with partitions that are not their directories"));
    }
    let stored = table.options.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    request.options = Options::new(stored.chain(request.options.iter()));
    if table.format(session).is_none() {
        request.partition_by = table.partition_by;
    }
    request.path = Some(table.location);
    Ok(())
}
