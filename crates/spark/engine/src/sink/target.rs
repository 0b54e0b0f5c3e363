//! The folder that a sink writes to: that of `start(path)`, or that of the table of `toTable(name)`.

use andiron_plan::spec::{CreateTable, SaveMode, StreamTarget, WriteStreamStart};

use crate::{Exception, Options, Resolved, Session, SparkError, table_command};

/// A folder, with the options and partition columns of the query and of the table.
pub(super) struct Target {
    pub(super) path: String,
    pub(super) options: Options,
    pub(super) partition_by: Vec<String>,
}

/// The sink's format in lower case. An existing table is written in its own format: its readers would not see other files.
pub(super) fn format(session: &Session, start: &WriteStreamStart) -> Result<String, SparkError> {
    let format = start.format.to_ascii_lowercase();
    if let StreamTarget::Table(name) = &start.target
        && let Some(table) = table_command::find(session, name)?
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

impl Target {
    /// Creates the table if it does not exist, so that it can be read as soon as the query has started.
    pub(super) async fn of(
        session: &Session,
        start: &WriteStreamStart,
        options: Options,
        rows: &Resolved,
    ) -> Result<Self, SparkError> {
        let partition_by = start.partitioning_columns.clone();
        let location = options.get("path").map(str::to_owned);
        let name = match &start.target {
            StreamTarget::Table(name) => name,
            StreamTarget::Path(path) if !path.is_empty() => {
                return Ok(Self { path: path.clone(), options, partition_by });
            }
            StreamTarget::Path(_) | StreamTarget::None => {
                let path = location.ok_or_else(|| SparkError::illegal_argument("'path' is not specified"))?;
                return Ok(Self { path, options, partition_by });
            }
        };
        if crate::views::is_stored(session, name) {
            return Err(crate::views::not_a_table(name, "toTable"));
        }
        if table_command::find(session, name)?.is_none() {
            let create = CreateTable {
                name: name.clone(),
                mode: SaveMode::Ignore,
                provider: Some(format(session, start)?),
                schema: Some(crate::types::nullable_schema(&rows.schema()?)),
                partitioning: partition_by.clone(),
                location,
                options: Vec::new(),
                properties: Vec::new(),
                comment: None,
                query: None,
            };
            table_command::create_table(session, &create).await?;
        }
        let table = table_command::get(session, name)?;
        Ok(Self {
            partition_by: if table.is_delta() { partition_by } else { table.partition_by },
            options: Options::new(
                table.options.iter().map(|(key, value)| (key.as_str(), value.as_str())).chain(options.iter()),
            ),
            path: table.location,
        })
    }
}
