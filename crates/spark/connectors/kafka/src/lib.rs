//! The connector `kafka`.

mod batch_log;
mod create;
pub mod dead_letters;
pub mod decode;
mod errors;
mod group;
pub mod rewind;
pub mod scan;
mod sink;
mod source;
pub mod table;
mod tail;
mod worker;

use std::sync::Arc;

use andiron_connector_api::connector::{
    Capability, Connector, ConnectorSession, MicroBatchSink, MicroBatchSource, Namespace, Pending, SinkWrite,
    SourceRead, StreamWrite, StreamingSource, WriteCodec,
};
use andiron_operators::codec::Codec;
use andiron_planner::Resolved;
use arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;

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

    fn stream_schema<'a>(&'a self, _session: &'a dyn ConnectorSession, read: &'a SourceRead) -> Pending<'a, SchemaRef> {
        Box::pin(async move { source::stream_schema(read) })
    }

    fn micro_batch_source<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        StreamingSource { read, .. }: &'a StreamingSource,
    ) -> Pending<'a, Box<dyn MicroBatchSource>> {
        Box::pin(async move { source::stream(session, read) })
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
