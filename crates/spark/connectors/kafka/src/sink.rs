//! The Kafka sink for `write` and `writeStream`. The columns `value`, `key`, `topic`, `headers` and `partition` form
//! one record for each row. Delivery is at least once: a batch ends when every record is acknowledged, and a rerun
//! sends it again, unless the sink is [`transactional`].

mod history;
mod transactional;

use std::sync::Arc;

use andiron_client::{Header, MetadataError, ProduceError, Producer, ProducerRecord, SendError};
use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{
    Batch, ConnectorSession, DataWriter, Endpoint, MicroBatchSink, Pending, RealTimeWriter, RepeatableWriter,
    SinkWrite, StreamWrite, WriteInput, WriteTask,
};
use andiron_connector_api::kafka_access::NetworkClient;
use andiron_operators::codec::{Decoder, Encoder, stays};
use andiron_plan::spec::SaveMode;
use andiron_planner::Resolved;
use andiron_planner::resolved::BatchStream;
use andiron_streaming::kafka::options::{kafka_sink, sink_client_options};
use andiron_values::types::{is_bytes, is_text};
use andiron_values::{Exception, Options, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, Int32Array, ListArray, RecordBatch, StringViewArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int32Type, SchemaRef};
use datafusion::common::Result as DataFusionResult;
use futures::StreamExt;
use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use self::history::CheckpointAtStart;
use self::transactional::{TransactionalSink, TransactionalWriter};
use crate::errors::{NO_BROKER_AFTER, client_failed, timed_out};
use crate::worker::{ClientSpec, WorkerClient};

const DESCRIPTION: &str = "org.apache.spark.sql.kafka010.KafkaSourceProvider$KafkaTable";

/// The indices of the columns that form a record.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ColumnIndices {
    /// The option `topic`, which overrides the column.
    fixed_topic: Option<String>,
    topic: Option<usize>,
    key: Option<usize>,
    value: usize,
    headers: Option<usize>,
    partition: Option<usize>,
}

fn is_headers(data_type: &DataType) -> bool {
    let (DataType::List(element) | DataType::LargeList(element) | DataType::ListView(element)) = data_type else {
        return false;
    };
    match element.data_type() {
        DataType::Struct(fields) => {
            fields.len() == 2
                && fields[0].name() == "key"
                && is_text(fields[0].data_type())
                && fields[1].name() == "value"
                && is_bytes(fields[1].data_type())
        }
        _ => false,
    }
}

fn wrong_type(name: &str, data_type: &DataType, expected: &str) -> SparkError {
    let data_type = andiron_values::types::from_arrow_type(data_type)
        .map_or_else(|_| data_type.to_string(), |data_type| andiron_plan::types::simple_string(&data_type));
    SparkError::plain(
        Exception::Analysis,
        format!("{name} attribute unsupported type {data_type}. {name} must be a(n) {expected}"),
    )
}

impl ColumnIndices {
    /// Finds the columns by their exact names; reports Spark's errors, in Spark's order.
    fn of(schema: &SchemaRef, topic_option: Option<&str>) -> Result<Self, SparkError> {
        let find =
            |name: &str, expected: &str, is_supported: fn(&DataType) -> bool| -> Result<Option<usize>, SparkError> {
                let Some(index) = schema.fields().iter().position(|f| f.name() == name) else { return Ok(None) };
                let data_type = schema.field(index).data_type();
                // `lit(None)` has no type of its own.
                if is_supported(data_type) || matches!(data_type, DataType::Null) {
                    Ok(Some(index))
                } else {
                    Err(wrong_type(name, data_type, expected))
                }
            };

        let topic = if topic_option.is_some() { None } else { find("topic", "string", is_text)? };
        if topic_option.is_none() && topic.is_none() {
            return Err(SparkError::plain(
                Exception::Analysis,
                "topic option required when no 'topic' attribute is present. Use the topic option for setting a topic.",
            ));
        }

        let text_or_bytes = |data_type: &DataType| is_text(data_type) || is_bytes(data_type);
        let key = find("key", "string or binary", text_or_bytes)?;
        let value = find("value", "string or binary", text_or_bytes)?
            .ok_or_else(|| SparkError::plain(Exception::Analysis, "Required attribute 'value' not found"))?;
        let headers = find("headers", "array<struct<key:string,value:binary>>", is_headers)?;
        let partition = find("partition", "int", |data_type| *data_type == DataType::Int32)?;

        Ok(Self { fixed_topic: topic_option.map(str::to_owned), topic, key, value, headers, partition })
    }
}

/// The columns of one batch, cast to the types from which records are built.
struct RecordColumns {
    topic: Option<StringViewArray>,
    key: Option<BinaryViewArray>,
    value: BinaryViewArray,
    headers: Option<(ListArray, StringViewArray, BinaryViewArray)>,
    partition: Option<Int32Array>,
}

fn bytes_column(column: &ArrayRef) -> Result<BinaryViewArray, SparkError> {
    let column = if is_text(column.data_type()) { cast(column, &DataType::Utf8View)? } else { Arc::clone(column) };
    Ok(cast(&column, &DataType::BinaryView)?.as_binary_view().clone())
}

impl RecordColumns {
    fn of(batch: &RecordBatch, columns: &ColumnIndices) -> Result<Self, SparkError> {
        let headers = match columns.headers {
            Some(index) if !matches!(batch.column(index).data_type(), DataType::Null) => {
                let element = match batch.column(index).data_type() {
                    DataType::List(f) | DataType::LargeList(f) | DataType::ListView(f) => Arc::clone(f),
                    other => return Err(wrong_type("headers", other, "array<struct<key:string,value:binary>>")),
                };
                let list = cast(batch.column(index), &DataType::List(element))?.as_list::<i32>().clone();
                let entries = list.values().as_struct();
                let keys = cast(entries.column(0), &DataType::Utf8View)?.as_string_view().clone();
                let values = bytes_column(entries.column(1))?;
                Some((list, keys, values))
            }
            _ => None,
        };

        Ok(Self {
            topic: columns
                .topic
                .map(|index| {
                    Ok::<_, SparkError>(cast(batch.column(index), &DataType::Utf8View)?.as_string_view().clone())
                })
                .transpose()?,
            key: columns.key.map(|index| bytes_column(batch.column(index))).transpose()?,
            value: bytes_column(batch.column(columns.value))?,
            headers,
            partition: columns
                .partition
                .map(|index| {
                    Ok::<_, SparkError>(
                        cast(batch.column(index), &DataType::Int32)?.as_primitive::<Int32Type>().clone(),
                    )
                })
                .transpose()?,
        })
    }
}

fn value_at(array: &BinaryViewArray, row: usize) -> Option<&[u8]> {
    array.is_valid(row).then(|| array.value(row))
}

async fn send(batch: &RecordBatch, columns: &ColumnIndices, producer: &Producer) -> Result<(), SparkError> {
    let arrays = RecordColumns::of(batch, columns)?;
    let mut headers: Vec<Header<'_>> = Vec::new();
    for row in 0..batch.num_rows() {
        let topic = match (&columns.fixed_topic, &arrays.topic) {
            (Some(topic), _) => topic.as_str(),
            (None, Some(topics)) if topics.is_valid(row) => topics.value(row),
            _ => {
                return Err(SparkError::new(
                    Exception::Spark,
                    "KAFKA_NULL_TOPIC_IN_DATA",
                    "XXKST",
                    "null topic present in the data. Use the topic option for setting a default topic.",
                ));
            }
        };

        headers.clear();
        if let Some((list, keys, values)) = &arrays.headers
            && list.is_valid(row)
        {
            let from = list.value_offsets()[row] as usize;
            let to = list.value_offsets()[row + 1] as usize;
            let key = |i| if keys.is_valid(i) { keys.value(i) } else { "" };
            headers.extend((from..to).map(|i| Header { key: key(i), value: value_at(values, i) }));
        }

        let record = ProducerRecord {
            topic,
            partition: arrays.partition.as_ref().filter(|p| p.is_valid(row)).map(|p| p.value(row)),
            timestamp: None,
            key: arrays.key.as_ref().and_then(|k| value_at(k, row)),
            value: value_at(&arrays.value, row),
            headers: &headers,
        };
        match producer.try_send(&record) {
            Some(sent) => sent.map(drop),
            None => producer.send(&record).await.map(drop),
        }
        .map_err(|e| send_failed(producer, &e))?;
    }
    Ok(())
}

fn send_failed(producer: &Producer, error: &SendError) -> SparkError {
    if let SendError::Metadata(MetadataError::Authentication(error)) = error {
        return SparkError::plain(Exception::Spark, format!("{}: {error}", error.class()));
    }
    let class = match error {
        SendError::LargerThanRequest { .. } | SendError::LargerThanMemory { .. } => "RecordTooLargeException",
        SendError::TopicMissing { .. } if producer.client().cached_cluster().is_none() => {
            return timed_out(producer.client(), error);
        }
        SendError::TopicMissing { .. } | SendError::PartitionMissing { .. } | SendError::MemoryExhausted { .. } => {
            "TimeoutException"
        }
        _ => "KafkaException",
    };
    client_failed(&format!("org.apache.kafka.common.errors.{class}"), error)
}

fn produce_failed(error: &ProduceError) -> SparkError {
    client_failed("org.apache.kafka.common.KafkaException", error)
}

pub(crate) struct KafkaWriter {
    columns: ColumnIndices,
    producer: Producer,
    /// None keeps the writer in the driver.
    network: Option<NetworkClient>,
}

impl DataWriter for KafkaWriter {
    /// The number of records.
    type Message = i64;

    fn write(&self, _: WriteTask, mut rows: BatchStream) -> Pending<'_, i64> {
        Box::pin(async move {
            let mut sent = 0;
            while let Some(batch) = rows.next().await {
                let batch = batch?;
                send(&batch, &self.columns, &self.producer).await?;
                sent += batch.num_rows() as i64;
            }
            Ok(sent)
        })
    }
}

impl RepeatableWriter for KafkaWriter {
    type Spec = (ColumnIndices, ClientSpec);
    type OnWorker = WorkerWriter;

    fn encode(&self, _: &Encoder<'_>) -> DataFusionResult<Self::Spec> {
        let network = self.network.as_ref().ok_or_else(|| stays("a Kafka transaction has one producer"))?;
        Ok((self.columns.clone(), ClientSpec::of(Some(network))?))
    }

    fn decode((columns, client): Self::Spec, decoder: &Decoder<'_>) -> Result<WorkerWriter, SparkError> {
        Ok(WorkerWriter { columns, client: client.decode(decoder)? })
    }
}

/// Ends each partition when its records are acknowledged.
pub(crate) struct WorkerWriter {
    columns: ColumnIndices,
    client: WorkerClient,
}

impl DataWriter for WorkerWriter {
    type Message = i64;

    fn write(&self, task: WriteTask, rows: BatchStream) -> Pending<'_, i64> {
        Box::pin(async move {
            self.client.check_cluster().await?;
            let writer =
                KafkaWriter { columns: self.columns.clone(), producer: self.client.take_producer()?, network: None };
            let sent = writer.write(task, rows).await?;
            writer.flush().await?;
            self.client.keep_producer(writer.producer);
            Ok(sent)
        })
    }
}

impl RealTimeWriter for KafkaWriter {
    fn send<'a>(&'a self, rows: &'a RecordBatch) -> Pending<'a, ()> {
        Box::pin(send(rows, &self.columns, &self.producer))
    }

    fn flush(&self) -> Pending<'_, ()> {
        Box::pin(async move { self.producer.flush().await.map_err(|e| produce_failed(&e)) })
    }
}

impl KafkaWriter {
    fn new(
        session: &dyn ConnectorSession,
        columns: ColumnIndices,
        properties: &Properties,
    ) -> Result<Arc<Self>, SparkError> {
        let kafka = session.kafka();
        Ok(Arc::new(Self { columns, producer: kafka.producer(properties)?, network: kafka.network_client(properties) }))
    }

    /// Sends the rows; returns when they and all earlier ones are acknowledged.
    async fn write_all(self: Arc<Self>, rows: WriteInput) -> Result<i64, SparkError> {
        if let Some(network) = self.network.as_ref()
            && rows.is_distributed()
        {
            // Workers need the cluster's id. Without it the driver's producer sends the rows, or reports the error.
            let _ = network.client.reach(NO_BROKER_AFTER).await;
        }
        let sent = rows.write(Arc::clone(&self)).await?;
        self.flush().await?;
        Ok(sent.into_iter().sum())
    }
}

type Properties = IndexMap<String, String>;

fn producer_properties(options: &Options) -> Result<Properties, SparkError> {
    sink_client_options(options.iter()).map_err(|e| SparkError::illegal_argument(e.to_string()))
}

/// `df.writeStream`.
pub(crate) fn stream(
    session: &dyn ConnectorSession,
    request: &StreamWrite<'_>,
) -> Result<Box<dyn MicroBatchSink>, SparkError> {
    let properties = producer_properties(&request.options)?;
    let columns = ColumnIndices::of(&request.rows.arrow_schema(), request.options.value(kafka_sink::TOPIC))?;
    Ok(match TransactionalWriter::new(session, &columns, &properties)? {
        Some(writer) => Box::new(TransactionalSink::new(writer, request.query_id)),
        None => Box::new(KafkaSink { columns, properties, writer: None }),
    })
}

struct KafkaSink {
    columns: ColumnIndices,
    properties: Properties,
    writer: Option<Arc<KafkaWriter>>,
}

impl KafkaSink {
    fn writer(&mut self, session: &dyn ConnectorSession) -> Result<Arc<KafkaWriter>, SparkError> {
        Ok(Arc::clone(match &mut self.writer {
            Some(writer) => writer,
            none => none.insert(KafkaWriter::new(session, self.columns.clone(), &self.properties)?),
        }))
    }
}

impl MicroBatchSink for KafkaSink {
    fn description(&self) -> String {
        DESCRIPTION.to_owned()
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::topic(self.columns.fixed_topic.as_deref())
    }

    fn open<'a>(&'a mut self, checkpoint: &'a CheckpointStore) -> Pending<'a, ()> {
        Box::pin(async move {
            let history = CheckpointAtStart::read(checkpoint).await?;
            history.append(checkpoint, history.claim_without_id()).await
        })
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move { self.writer(batch.session)?.write_all(batch.input().await?).await.map(Some) })
    }

    fn real_time_writer(
        &mut self,
        session: &dyn ConnectorSession,
    ) -> Result<Option<Arc<dyn RealTimeWriter>>, SparkError> {
        self.properties.entry("linger.ms".to_owned()).or_insert_with(|| "0".to_owned());
        Ok(Some(self.writer(session)?))
    }
}

/// `df.write`.
pub(crate) async fn write_batch(
    session: &dyn ConnectorSession,
    rows: &Resolved,
    request: &SinkWrite,
) -> Result<(), SparkError> {
    let refused = match request.mode {
        SaveMode::Append | SaveMode::ErrorIfExists => None,
        SaveMode::Overwrite => Some("Overwrite"),
        SaveMode::Ignore => Some("Ignore"),
    };
    if let Some(mode) = refused {
        let message = format!(
            "Save mode {mode} not allowed for Kafka. Allowed save modes are Append and ErrorIfExists (default)."
        );
        return Err(SparkError::plain(Exception::Analysis, message));
    }

    let columns = ColumnIndices::of(&rows.arrow_schema(), request.options.value(kafka_sink::TOPIC))?;
    let properties = producer_properties(&request.options)?;
    if let Some(writer) = TransactionalWriter::new(session, &columns, &properties)? {
        return writer.write_batch(WriteInput::new(session, rows).await?).await;
    }
    let writer = KafkaWriter::new(session, columns, &properties)?;
    writer.write_all(WriteInput::new(session, rows).await?).await.map(drop)
}
