//! Reads the partitions that a source has planned.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use andiron_operators::table_scan::{Planned, table_scan};
use andiron_python::{AsyncTask, Event, Request};
use andiron_values::SparkError;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result as DataFusionResult;
use datafusion::datasource::TableType;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::{Value, json};

use super::filters::described;
use super::{Class, Instance};

/// A batch read. As in Spark, each scan creates a reader and asks for its partitions.
#[derive(Debug)]
pub(super) struct Table(pub(super) Instance);

impl Table {
    fn planned<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let mut request = self.0.request("plan");
            request["filters"] =
                json!(self.0.pushes_filters.then(|| Vec::from_iter(filters.iter().filter_map(described))));
            let plan = self.0.class.ask(request, "initialize", "reader").await.map_err(SparkError::into_datafusion)?;
            let table = table_of(&self.0, plan, Arc::default()).map_err(SparkError::into_datafusion)?;
            table.scan(state, projection, filters, limit).await
        })
    }
}

impl TableProvider for Table {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.0.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    /// The filters are applied to the rows again, whatever the reader says that it does.
    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DataFusionResult<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    table_scan!(planned);
}

/// The table of a plan, which has a `reader` and its `partitions`. Its scans add their rows to `count`.
pub(super) fn table_of(source: &Instance, plan: Value, count: Arc<AtomicI64>) -> Result<StreamingTable, SparkError> {
    let partitions = plan["partitions"].as_array().map_or(0, Vec::len);
    let (plan, streams) = (Arc::new(plan), partitions.min(source.parallelism).max(1));
    let stream = |index: usize| {
        Arc::new(Partitions {
            class: Arc::clone(&source.class),
            schema: Arc::clone(&source.schema),
            plan: Arc::clone(&plan),
            numbers: index * partitions / streams..(index + 1) * partitions / streams,
            count: Arc::clone(&count),
        }) as Arc<dyn PartitionStream>
    };
    Ok(StreamingTable::try_new(Arc::clone(&source.schema), (0..streams).map(stream).collect())?)
}

/// Adjacent partitions are read one after another, which bounds the number of processes.
#[derive(Debug, Clone)]
struct Partitions {
    class: Arc<Class>,
    schema: SchemaRef,
    plan: Arc<Value>,
    numbers: std::ops::Range<usize>,
    count: Arc<AtomicI64>,
}

impl PartitionStream for Partitions {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let Self { class, schema, plan, numbers, count } = self.clone();
        let batches = futures::stream::iter(numbers).flat_map(move |number| {
            let task = class.task(number);
            let read = json!({"action": "read", "reader": plan["reader"], "partition": plan["partitions"][number]});
            let request = task.start(read, vec![Arc::clone(&schema)]);
            futures::stream::try_unfold((request, task), next_batch)
        });
        let counted = batches.inspect_ok(move |batch| _ = count.fetch_add(batch.num_rows() as i64, Ordering::Relaxed));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), counted.map_err(SparkError::into_datafusion)))
    }
}

type Reading = (Request, AsyncTask);

async fn next_batch(mut reading: Reading) -> Result<Option<(RecordBatch, Reading)>, SparkError> {
    Ok(match reading.0.next().await? {
        Event::Output(_, batch) => Some((batch, reading)),
        Event::NeedsInput(_) | Event::Done(_) => None,
    })
}
