//! The connectors `mongodb` and `mongo`: writes with the options of the MongoDB Spark Connector 10 and 3.0.

mod connection;
mod deployment;
mod encode;
mod extended_json;
mod options;
mod retry;
mod uri;
mod write;

use andiron_connector_api::connector::{
    Capability, Connector, ConnectorSession, MicroBatchSink, Pending, SinkWrite, StreamWrite,
};
use andiron_planner::Resolved;
use andiron_values::{Exception, SparkError};

use self::options::Output;
use crate::destination;

/// The versions of the original differ in their names, options and treatment of nulls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MongoDb {
    V3,
    V10,
}

impl Connector for MongoDb {
    fn name(&self) -> &'static str {
        match self {
            Self::V3 => "mongo",
            Self::V10 => "mongodb",
        }
    }

    fn aliases(&self) -> &'static [&'static str] {
        match self {
            Self::V3 => &["com.mongodb.spark.sql", "com.mongodb.spark.sql.defaultsource"],
            Self::V10 => &["com.mongodb.spark.sql.connector.mongotableprovider"],
        }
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
            if *self == Self::V10 {
                destination::require_append_or_overwrite(request)?;
            }
            let output = Output::new(*self, session.conf(), &request.options, &rows.schema()?)?;
            destination::write_batch(output, session, rows, request).await
        })
    }

    fn micro_batch_sink<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(async move {
            if *self == Self::V3 {
                let message =
                    format!("Data source {} does not support streamed writing. Use mongodb.", request.start.format);
                return Err(SparkError::plain(Exception::Unsupported, message));
            }
            destination::sink(Output::new(*self, session.conf(), &request.options, &request.rows.schema()?)?, &request)
        })
    }
}
