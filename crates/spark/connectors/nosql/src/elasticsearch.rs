//! The connector `es`: writes through the bulk API of Elasticsearch 7 and later and of OpenSearch, with the options of
//! Elasticsearch for Apache Hadoop.

mod action;
mod client;
mod document;
mod failures;
mod options;
mod write;

use andiron_connector_api::connector::{
    Capability, Connector, ConnectorSession, MicroBatchSink, OutputMode, Pending, SinkWrite, StreamWrite,
};
use andiron_plan::spec::StreamTarget;
use andiron_planner::Resolved;
use andiron_values::SparkError;
use andiron_values::options::location;

use self::options::es;
use self::write::Output;
use crate::destination;

#[derive(Debug)]
pub struct Elasticsearch;

impl Connector for Elasticsearch {
    fn name(&self) -> &'static str {
        "es"
    }

    fn aliases(&self) -> &'static [&'static str] {
        &["org.elasticsearch.spark.sql", "org.elasticsearch.spark.sql.defaultsource"]
    }

    /// With `Read`, a read is refused as unsupported instead of unknown.
    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Read, Capability::Write, Capability::StreamWrite, Capability::Database]
    }

    fn write<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rows: &'a Resolved,
        request: &'a SinkWrite,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let output = Output::new(&options::merged(session.conf(), &request.options)?)?;
            destination::write_batch(output, session, rows, request).await
        })
    }

    fn micro_batch_sink<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        mut request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(async move {
            if let StreamTarget::Path(path) = &request.start.target
                && !path.is_empty()
            {
                request.options.set(location::PATH.key, path);
            }
            let mut settings = options::merged(session.conf(), &request.options)?;
            match (request.mode, settings.get(es::WRITE_OPERATION.key)) {
                (OutputMode::Append, _) => {}
                (OutputMode::Update, None | Some("upsert")) => settings.set(es::WRITE_OPERATION.key, "upsert"),
                (OutputMode::Update, _) => {
                    let message =
                        "Output mode update is only supported if es.write.operation is unset or set to upsert";
                    return Err(SparkError::illegal_argument(message));
                }
                (OutputMode::Complete, _) => {
                    let message = "Append and update are the only supported OutputModes for Elasticsearch. Cannot continue with [Complete].";
                    return Err(SparkError::illegal_argument(message));
                }
            }
            destination::sink(Output::new(&settings)?, &request)
        })
    }
}
