//! Encodes rows for a Spark Connect client. Each message is a complete Arrow IPC stream with the schema and one batch,
//! small enough for any client's limits.

use std::sync::Arc;
use std::task::Poll;

use andiron_connector_api::connector::Pending;
use andiron_values::SparkError;
use andiron_values::limits::{CLIENT_CHUNK_BYTES, CLIENT_CHUNK_ROWS_MAX};
use andiron_values::nulls::masked_for_python;
use arrow::datatypes::{DataType, FieldRef, Fields, Schema, SchemaRef};
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream as _, StreamExt as _, TryStreamExt as _};

use crate::Execution;

/// Some rows as an Arrow IPC stream.
#[derive(Debug, Clone)]
pub struct Chunk {
    pub rows: usize,
    pub data: Bytes,
}

impl Execution {
    /// Splits the rows into chunks. An empty result has one empty chunk, from which the client takes the schema.
    pub fn into_chunks(self) -> BoxStream<'static, Result<Chunk, SparkError>> {
        let schema =
            Arc::new(Schema::new(self.arrow_schema.fields().iter().map(with_unique_names).collect::<Fields>()));
        let of_chunks = Arc::clone(&schema);
        let rows = self.batches.map_ok(|batch| stream::iter(slices(&batch).into_iter().map(Ok))).try_flatten();
        let chunks = rows.and_then(move |batch| std::future::ready(encode(&of_chunks, &[batch])));
        let empty = move || encode(&schema, &[]);

        let mut has_chunks = false;
        let mut chunks = Box::pin(chunks);
        let mut ended = false;
        stream::poll_fn(move |context| {
            if ended {
                return Poll::Ready(None);
            }
            match chunks.as_mut().poll_next(context) {
                Poll::Ready(None) => {
                    ended = true;
                    Poll::Ready((!has_chunks).then(&empty))
                }
                Poll::Ready(Some(chunk)) => {
                    has_chunks = true;
                    Poll::Ready(Some(chunk))
                }
                Poll::Pending => Poll::Pending,
            }
        })
        .boxed()
    }

    /// All rows as one Arrow IPC stream: for small results that become part of a plan.
    ///
    /// # Errors
    /// When the rows cannot be computed.
    pub fn into_one_stream(self) -> Pending<'static, Bytes> {
        Box::pin(async move {
            let schema = self.arrow_schema;
            let batches: Vec<RecordBatch> = self.batches.try_collect().await?;
            Ok(encode(&schema, &batches)?.data)
        })
    }
}

/// Numbers the fields of a struct that have the same name: `a_0`, `a_1`. PySpark expects that, and restores the names.
fn with_unique_names(field: &FieldRef) -> FieldRef {
    let data_type = match field.data_type() {
        DataType::List(element) => DataType::List(with_unique_names(element)),
        DataType::Map(entries, is_sorted) => DataType::Map(with_unique_names(entries), *is_sorted),
        DataType::Struct(fields) => {
            let numbered = fields.iter().enumerate().map(|(index, field)| {
                let count = |fields: &[FieldRef]| fields.iter().filter(|other| other.name() == field.name()).count();
                let suffix = if count(fields) > 1 { format!("_{}", count(&fields[..index])) } else { String::new() };
                Arc::unwrap_or_clone(with_unique_names(field)).with_name(field.name().clone() + &suffix)
            });
            DataType::Struct(numbered.collect())
        }
        _ => return Arc::clone(field),
    };
    Arc::new(field.as_ref().clone().with_data_type(data_type))
}

/// Splits a batch into non-empty slices of bounded size.
fn slices(batch: &RecordBatch) -> Vec<RecordBatch> {
    let rows = batch.num_rows();
    if rows == 0 {
        return Vec::new();
    }
    let row_bytes = (batch.get_array_memory_size() / rows).max(1);
    let step = (CLIENT_CHUNK_BYTES / row_bytes).clamp(1, CLIENT_CHUNK_ROWS_MAX);
    (0..rows).step_by(step).map(|offset| batch.slice(offset, step.min(rows - offset))).collect()
}

fn encode(schema: &SchemaRef, batches: &[RecordBatch]) -> Result<Chunk, SparkError> {
    let internal = |error: arrow::error::ArrowError| SparkError::internal(error);
    let mut writer = StreamWriter::try_new(Vec::new(), schema).map_err(internal)?;
    let mut rows = 0;
    for batch in batches {
        rows += batch.num_rows();
        writer.write(&masked_for_python(batch)?).map_err(internal)?;
    }
    if batches.is_empty() {
        writer.write(&RecordBatch::new_empty(schema.clone())).map_err(internal)?;
    }
    Ok(Chunk { rows, data: writer.into_inner().map_err(internal)?.into() })
}
