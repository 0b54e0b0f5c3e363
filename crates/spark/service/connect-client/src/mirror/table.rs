//! The table of a mirror, and the place of its checkpoint.

use andiron_jobs::definition::{Format, Mirror};
use andiron_plan::sql::name_parts;
use andiron_plan::types::{quote_if_needed, quoted};
use anyhow::{Context as _, bail};

use crate::{Column, QueriesError, SparkSession, proto};

/// The name of a topic's table in the catalog that each session has, and that the server offers over REST.
pub fn default_name(topic: &str) -> String {
    format!("iceberg.kafka.{}", quote_if_needed(topic))
}

/// Whether the table is given by its name in a catalog. As in Iceberg, a path has a slash.
pub fn is_name(format: Format, table: &str) -> bool {
    format == Format::Iceberg && !table.contains('/')
}

/// The quoted namespace with its catalog, and the name within it.
pub fn split_name(table: &str) -> anyhow::Result<(String, String)> {
    match name_parts(table).as_deref() {
        Ok([namespace @ .., name]) if namespace.len() > 1 => {
            Ok((Vec::from_iter(namespace.iter().map(|part| quoted(part))).join("."), name.clone()))
        }
        _ => bail!("{table} is not a name of the form CATALOG.NAMESPACE.TABLE; for a directory, write ./{table}"),
    }
}

pub(super) struct Table {
    /// Empty if the table does not exist yet.
    pub columns: Vec<Column>,
    pub checkpoint: String,
}

impl Table {
    /// Creates the namespace of a name. Fails at a table that the mirror cannot continue.
    pub async fn find(mirror: &Mirror, session: &SparkSession) -> anyhow::Result<Self> {
        let Mirror { topic, path, format, .. } = mirror;
        let directory =
            if is_name(*format, path) { directory_of_name(session, path).await? } else { Some(path.clone()) };
        // VACUUM and the removal of orphans skip names that begin with an underscore.
        let checkpoint = mirror.checkpoint.clone().or_else(|| Some(format!("{}/_checkpoint/{topic}", directory?)));
        let checkpoint =
            checkpoint.with_context(|| format!("the namespace of {path} has no location; give --checkpoint"))?;

        let columns = existing_columns(session, format.name(), path).await?;
        let metadata = without_patterns(&format!("{checkpoint}/metadata"));
        if !columns.is_empty() && existing_columns(session, "text", &metadata).await?.is_empty() {
            bail!(
                "{path} has a table that is not a mirror of {topic}, or has lost its checkpoint; choose another path. \
                 If its checkpoint is not at {checkpoint}, give --checkpoint"
            );
        }
        let other = if *format == Format::Delta { Format::Iceberg } else { Format::Delta }.name();
        if columns.is_empty()
            && !is_name(*format, path)
            && existing_columns(session, other, path).await.is_ok_and(|columns| !columns.is_empty())
        {
            bail!("{path} has a table of another format; give --format {other}, or choose another path");
        }
        Ok(Self { columns, checkpoint })
    }
}

/// Where a catalog puts a new table. None if it does not tell.
async fn directory_of_name(session: &SparkSession, table: &str) -> anyhow::Result<Option<String>> {
    let (namespace, name) = split_name(table)?;
    let created = session.sql(&format!("CREATE NAMESPACE IF NOT EXISTS {namespace}"), None).await;
    created.with_context(|| {
        format!("cannot use the namespace of {table}; check the setting spark.sql.catalog.NAME of its catalog")
    })?;
    let mut rows = session.sql(&format!("DESCRIBE NAMESPACE {namespace}"), None).await?;
    while let Some(rows) = rows.next_text().await? {
        for row in rows {
            if let [Some(key), Some(location)] = &row[..]
                && key == "Location"
                && !location.is_empty()
            {
                return Ok(Some(format!("{}/{name}", location.trim_end_matches('/'))));
            }
        }
    }
    Ok(None)
}

/// A reader of files takes its path for a glob.
fn without_patterns(path: &str) -> String {
    path.chars().flat_map(|c| r"\*?[]{}".contains(c).then_some('\\').into_iter().chain([c])).collect()
}

/// Empty if there is no such table or file.
async fn existing_columns(session: &SparkSession, format: &str, path: &str) -> Result<Vec<Column>, QueriesError> {
    const MISSING: [&str; 4] =
        ["PATH_NOT_FOUND", "DELTA_MISSING_DELTA_TABLE", "DELTA_PATH_DOES_NOT_EXIST", "TABLE_OR_VIEW_NOT_FOUND"];
    let columns = if format == Format::Iceberg.name() {
        let source = proto::read::DataSource {
            format: Some(format.to_owned()),
            paths: vec![path.to_owned()],
            ..Default::default()
        };
        let read = proto::Read { is_streaming: false, read_type: Some(proto::read::ReadType::DataSource(source)) };
        session.columns(proto::Relation { common: None, rel_type: Some(proto::relation::RelType::Read(read)) }).await
    } else {
        session.sql(&format!("SELECT * FROM {format}.{}", quoted(path)), Some(0)).await.map(|rows| rows.columns)
    };
    match columns {
        Err(QueriesError::Failed { class: Some(class), .. }) if MISSING.contains(&class.as_str()) => Ok(Vec::new()),
        columns => columns,
    }
}
