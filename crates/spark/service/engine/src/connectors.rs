//! The list of connectors. Everything else finds them by name and calls them through
//! [`andiron_connector_api::connector::Connector`].

mod console;
pub(crate) mod memory;
mod state;

use andiron_connector_api::connector::{Capability, Connector, Connectors};
use andiron_connector_api::formats::{noop, rate, socket};
use andiron_delta as delta;
use andiron_files::{self as files, Files};
use andiron_nosql as nosql;
use andiron_operators::codec::Codec;
use andiron_plan::spec::StructType;
use andiron_planner::Resolved;
use andiron_values::conf::Conf;
use andiron_values::{SparkError, collation};

pub(crate) const ALL: Connectors = Connectors::new(&[
    &console::Console,
    &delta::Delta,
    &Files(&files::Avro),
    &Files(&files::BinaryFile),
    &Files(&files::Xml),
    &Files(&files::Csv),
    &Files(&files::Json),
    &Files(&files::Parquet),
    &Files(&files::Text),
    &andiron_iceberg::Iceberg,
    &andiron_jdbc::Jdbc,
    &andiron_kafka_connector::Kafka,
    &memory::Memory,
    &noop::Noop,
    &nosql::Cassandra,
    &nosql::Elasticsearch,
    &nosql::MongoDb::V3,
    &nosql::MongoDb::V10,
    &rate::Rate,
    &rate::RateMicroBatch,
    &socket::Socket,
    &state::StateMetadata,
    &state::StateRows,
]);

/// The provider of a table that is created without one.
pub(crate) const DEFAULT_PROVIDER: &str = delta::NAME;

/// The format of Delta's own statements that get no Delta table: CONVERT TO DELTA and `isDeltaTable`.
pub(crate) const DELTA: &delta::Delta = &delta::Delta;

/// The operators of connectors and of streams that can run on workers.
pub(crate) const CODECS: &[&[Codec]] = &[
    andiron_connector_api::connector::CODECS,
    andiron_jdbc::CODECS,
    delta::CODECS,
    files::CODECS,
    andiron_iceberg::CODECS,
    andiron_kafka_connector::CODECS,
    rate::CODECS,
    andiron_stateful::CODECS,
];

/// Rejects a collated column that would be new in a table with a log, which would then compare it by bytes. A column
/// that the table at `path` has already keeps its type.
pub(crate) async fn check_new_collations(
    sink: &dyn Connector,
    rows: &Resolved,
    path: Option<&str>,
    conf: &Conf,
) -> Result<(), SparkError> {
    let columns = rows.columns.iter().zip(rows.plan.schema().fields());
    let collated = Vec::from_iter(columns.filter(|(_, field)| collation::occurs_in(field.data_type())));
    // The tables of a format with catalogs need not have a path.
    let Some(format) = sink.table_format().filter(|format| !collated.is_empty() && format.catalogs().is_none()) else {
        return Ok(());
    };
    let held = match path {
        Some(path) => format.schema(path, conf).await?.unwrap_or_default(),
        None => StructType::default(),
    };
    for (column, field) in collated {
        if !held.fields.iter().any(|held| held.name.eq_ignore_ascii_case(&column.name)) {
            let operation = format!("the new column `{}` of this table format", column.name);
            collation::refuse(&operation, [field.data_type()])?;
        }
    }
    Ok(())
}

/// The rows as a sink takes them: with the text of collated strings, unless it knows collations.
pub(crate) fn writable(sink: &dyn Connector, rows: Resolved) -> Result<Resolved, SparkError> {
    if sink.has(Capability::Collations) {
        Ok(rows)
    } else if sink.has(Capability::ListsFiles) {
        andiron_analyzer::strings::tables::for_files(rows)
    } else {
        andiron_analyzer::strings::tables::without_collations(rows)
    }
}
