//! The `socket` source: lines of UTF-8 text from a TCP connection. As in Spark, it cannot read a line again after a restart.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use andiron_operators::MemoryTable;
use andiron_streaming::machine::OffsetText;
use andiron_values::datetime::now_ms;
use andiron_values::limits::{SOCKET_LINE_BYTES_MAX, SOCKET_LINES_BUFFERED_MAX};
use andiron_values::options::OptionalText;
use andiron_values::{Exception, SparkError, option_table, types};
use arrow::array::{ArrayRef, RecordBatch, StringViewArray, TimestampMicrosecondArray};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use async_trait::async_trait;
use datafusion::common::runtime::SpawnedTask;
use tokio::io::{AsyncRead, AsyncReadExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use crate::checkpoint::{CheckpointStore, unreadable};
use crate::connector::{
    BoundedRows, Capability, Connector, ConnectorSession, Endpoint, MicroBatchSource, Pending, SourceRead,
    StreamingSource, linger, refuse_schema,
};

option_table! {
    mod socket_options {
        "host" as HOST: Text;
        "port" as PORT: Text;
        "includeTimestamp" as INCLUDE_TIMESTAMP: Flag(false);
    }
}

/// The connector `socket`, for streaming reads only.
#[derive(Debug)]
pub struct Socket;

impl Connector for Socket {
    fn name(&self) -> &'static str {
        "socket"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Read]
    }

    fn stream_schema<'a>(&'a self, _session: &'a dyn ConnectorSession, read: &'a SourceRead) -> Pending<'a, SchemaRef> {
        Box::pin(async move { Ok(Source::new(read)?.schema) })
    }

    fn micro_batch_source<'a>(
        &'a self,
        _session: &'a dyn ConnectorSession,
        stream: &'a StreamingSource,
    ) -> Pending<'a, Box<dyn MicroBatchSource>> {
        Box::pin(async move { Ok(Box::new(Source::new(&stream.read)?) as _) })
    }
}

/// A line, and when it arrived in milliseconds.
type Line = (String, i64);

struct Source {
    host: String,
    port: u16,
    schema: SchemaRef,
    /// Dropping the task closes the connection.
    connection: Option<(SpawnedTask<()>, mpsc::Receiver<io::Result<Line>>)>,
    /// The line that has ended a wait.
    first: Option<io::Result<Line>>,
    /// The lines of the planned batch, and the number of its last line.
    planned: Vec<Line>,
    latest: Option<i64>,
}

impl Source {
    fn new(read: &SourceRead) -> Result<Self, SparkError> {
        refuse_schema(read)?;
        let required = |option: OptionalText| {
            let message = format!("Set a {option} to read from with option(\"{option}\", ...).");
            read.options.value(option).ok_or_else(|| SparkError::plain(Exception::Analysis, message))
        };
        let host = required(socket_options::HOST)?.to_owned();
        let port = required(socket_options::PORT)?;
        let invalid =
            |_| SparkError::illegal_argument(format!("Invalid value '{port}' for option 'port', must be 0 to 65535"));

        let mut fields = vec![Field::new("value", DataType::Utf8View, true)];
        if read.options.value(socket_options::INCLUDE_TIMESTAMP)? {
            fields.push(Field::new(
                "timestamp",
                DataType::Timestamp(TimeUnit::Microsecond, Some(types::UTC.into())),
                true,
            ));
        }
        let port = port.parse().map_err(invalid)?;
        let schema = Arc::new(Schema::new(fields));
        Ok(Self { host, port, schema, connection: None, first: None, planned: Vec::new(), latest: None })
    }

    fn failed(&self, error: &io::Error) -> SparkError {
        let kind =
            if error.kind() == io::ErrorKind::ConnectionRefused { "net.ConnectException" } else { "io.IOException" };
        SparkError::plain(Exception::Spark, format!("java.{kind}: cannot read {}:{}: {error}", self.host, self.port))
    }
}

/// Sends lines until the stream ends or fails. A line ends with LF, CR or both.
async fn read_lines(stream: impl AsyncRead + Unpin, lines: mpsc::Sender<io::Result<Line>>) {
    let mut stream = BufReader::new(stream);
    let mut line = Vec::new();
    let mut previous = 0;
    let complete = |line: &mut Vec<u8>| Ok((String::from_utf8_lossy(&std::mem::take(line)).into_owned(), now_ms()));
    while let Ok(byte) = stream.read_u8().await {
        match (std::mem::replace(&mut previous, byte), byte) {
            (b'\r', b'\n') => {}
            (_, b'\r' | b'\n') => _ = lines.send(complete(&mut line)).await,
            _ if line.len() < SOCKET_LINE_BYTES_MAX => line.push(byte),
            _ => {
                let error = io::Error::other(format!("a line is longer than {SOCKET_LINE_BYTES_MAX} bytes"));
                _ = lines.send(Err(error)).await;
                return;
            }
        }
    }
    if !line.is_empty() {
        _ = lines.send(complete(&mut line)).await;
    }
    tracing::warn!("the connection of a socket source was closed");
}

#[async_trait]
impl MicroBatchSource for Source {
    fn description(&self) -> String {
        format!("TextSocketV2[host: {}, port: {}]", self.host, self.port)
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Other
    }

    async fn initialize(&mut self, _checkpoint: &CheckpointStore, _index: usize) -> Result<(), SparkError> {
        let stream = TcpStream::connect((&*self.host, self.port)).await.map_err(|error| self.failed(&error))?;
        let (sender, receiver) = mpsc::channel(SOCKET_LINES_BUFFERED_MAX);
        self.connection = Some((SpawnedTask::spawn(read_lines(stream, sender)), receiver));
        Ok(())
    }

    async fn prepare_available_now(&mut self) -> Result<(), SparkError> {
        // Nothing has been read yet.
        self.connection = None;
        Ok(())
    }

    fn ignore_limits(&mut self) {}

    async fn latest(&mut self, from: Option<&str>, _now: i64) -> Result<OffsetText, SparkError> {
        let mut received = Vec::from_iter(self.first.take());
        // As in Spark, the first batch is empty.
        if let Some((_, lines)) = self.connection.as_mut()
            && from.is_some()
        {
            received.extend(std::iter::from_fn(|| lines.try_recv().ok()).take(SOCKET_LINES_BUFFERED_MAX));
        }
        self.planned = received.into_iter().collect::<io::Result<_>>().map_err(|error| self.failed(&error))?;

        let last: i64 =
            from.map_or(Ok(-1), str::parse).map_err(|_| unreadable(&"the offset is none of a socket source"))?;
        self.latest = Some(last.saturating_add(self.planned.len() as i64));
        Ok(self.reported_latest())
    }

    async fn wait_for_data(&mut self, polling_delay: Duration) {
        if let (None, Some((_, lines))) = (&self.first, &mut self.connection) {
            self.first = lines.recv().await;
        }
        if self.first.is_none() {
            // The connection is closed.
            std::future::pending().await
        }
        linger(polling_delay).await;
    }

    fn reported_latest(&self) -> Option<String> {
        self.latest.map(|latest| latest.to_string())
    }

    async fn rows(
        &mut self,
        _session: &dyn ConnectorSession,
        _start: Option<&str>,
        _end: &str,
    ) -> Result<BoundedRows, SparkError> {
        let lines = std::mem::take(&mut self.planned);
        let texts = StringViewArray::from_iter_values(lines.iter().map(|(text, _)| text));
        let times = TimestampMicrosecondArray::from_iter_values(lines.iter().map(|(_, ms)| ms * 1000));
        let mut columns: Vec<ArrayRef> = vec![Arc::new(texts), Arc::new(times.with_timezone(types::UTC))];
        columns.truncate(self.schema.fields().len());

        let batch = RecordBatch::try_new(Arc::clone(&self.schema), columns)?;
        BoundedRows::of_tables(vec![Arc::new(MemoryTable::new(batch.schema(), vec![vec![batch]]))], &self.schema)
    }

    async fn close(&mut self) {
        self.connection = None;
    }
}
