//! The connector `kafka`.

mod batch_log;
mod create;
mod dead_letters;
pub mod decode;
mod decoded;
mod errors;
mod group;
mod lookup;
mod rewind;
pub mod scan;
mod sink;
mod source;
pub mod table;
mod tail;
mod worker;

use std::sync::Arc;

use andiron_connector_api::connector::rewind::RewindableSource;
use andiron_connector_api::connector::{
    Capability, Connector, ConnectorSession, MicroBatchSink, MicroBatchSource, Namespace, Pending, SinkWrite,
    SourceRead, StreamWrite, StreamingSource, WriteCodec,
};
use andiron_operators::codec::Codec;
use andiron_planner::Resolved;
use andiron_values::{Options, SparkError};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;

pub use self::dead_letters::read_dead_letters;

pub const CODECS: &[Codec] = &[Codec::of::<scan::KafkaScan>(), Codec::of::<WriteCodec<sink::KafkaWriter>>()];

/// Reads and writes topics, in batches and as streams.
#[derive(Debug)]
pub struct Kafka;

impl Connector for Kafka {
    fn name(&self) -> &'static str {
        "kafka"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Read, Capability::Write, Capability::StreamWrite]
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        read: &'a SourceRead,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move { Ok(Arc::new(source::table(session, read).await?) as _) })
    }

    fn namespace(&self) -> Option<&dyn Namespace> {
        Some(&table::TopicTables)
    }

    fn rewindable_source(&self) -> Option<&dyn RewindableSource> {
        Some(self)
    }

    fn stream_schema<'a>(&'a self, _session: &'a dyn ConnectorSession, read: &'a SourceRead) -> Pending<'a, SchemaRef> {
        Box::pin(async move { source::stream_schema(read) })
    }

    fn check_foreign_writer(&self, options: &Options) -> Result<(), SparkError> {
        if options.get(dead_letters::OPTION).is_none() {
            return Ok(());
        }
        Err(SparkError::illegal_argument(
            "`deadLetterTopic` is an option of readStream, from_json, from_avro and from_protobuf, not of the writer",
        ))
    }

    fn push_into_sources(&self, rows: Resolved) -> Result<Resolved, SparkError> {
        dead_letters::Check::push_into_sources(rows)
    }

    fn micro_batch_source<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        leaf: &'a StreamingSource,
    ) -> Pending<'a, Box<dyn MicroBatchSource>> {
        Box::pin(async move { Ok(Box::new(decoded::DecodedSource::open(session, leaf).await?) as _) })
    }

    fn write<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rows: &'a Resolved,
        request: &'a SinkWrite,
    ) -> Pending<'a, ()> {
        Box::pin(sink::write_batch(session, rows, request))
    }

    fn micro_batch_sink<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(async move { sink::stream(session, &request) })
    }
}
