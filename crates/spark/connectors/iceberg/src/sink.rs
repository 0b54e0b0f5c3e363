//! The streaming sink.

use andiron_connectors::connector::ConnectorSession;
use andiron_connectors::connector::MicroBatchSink;
use andiron_connectors::connector::StreamWrite;
use andiron_values::SparkError;

/// OWNER: write. The sink of one query; `request.path` is the reference.
pub(crate) async fn open(
    session: &dyn ConnectorSession,
    request: StreamWrite<'_>,
) -> Result<Box<dyn MicroBatchSink>, SparkError> {
    Err(SparkError::unsupported("sink"))
}
