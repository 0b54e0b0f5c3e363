//! The connector `memory`: batches are kept and shown as a temporary view under the query's name. In complete mode
//! only the last batch is kept.

use std::sync::Arc;

use andiron_connector_api::connector::{
    Batch, Capability, Connector, ConnectorSession, Endpoint, MicroBatchSink, OutputMode, Pending, StreamWrite,
};
use andiron_operators::table_scan::{Planned, table_scan};
use andiron_operators::{MemoryTable, compact};
use andiron_values::limits::MEMORY_SINK_BYTES_MAX;
use andiron_values::types::conformed;
use andiron_values::{Exception, SparkError};
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session as DataFusionSession, TableProvider};
use datafusion::datasource::TableType;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::Expr;
use futures::StreamExt;
use parking_lot::RwLock;

#[derive(Debug)]
pub(crate) struct Memory;

impl Connector for Memory {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::StreamWrite, Capability::TemporaryCheckpoint, Capability::Volatile, Capability::Collations]
    }

    fn micro_batch_sink<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(async move { Ok(Box::new(MemorySink::new(session, &request)?) as _) })
    }
}

/// The rows of a memory sink. A scan sees the batches that were complete when it began.
#[derive(Debug)]
struct SinkTable {
    schema: SchemaRef,
    batches: RwLock<Vec<(i64, Vec<RecordBatch>)>>,
    /// The rows count towards the memory pool of queries as long as the view exists.
    reservation: MemoryReservation,
}

impl TableProvider for SinkTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    table_scan!(planned);
}

impl SinkTable {
    fn planned<'a>(
        &'a self,
        _state: &'a dyn DataFusionSession,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let batches: Vec<RecordBatch> = self.batches.read().iter().flat_map(|(_, b)| b.iter().cloned()).collect();
            MemoryTable::new(Arc::clone(&self.schema), vec![batches]).plan(projection)
        })
    }
}

struct MemorySink {
    table: Arc<SinkTable>,
    mode: OutputMode,
}

impl MemorySink {
    fn new(session: &dyn ConnectorSession, request: &StreamWrite) -> Result<Self, SparkError> {
        let StreamWrite { start, rows, mode, .. } = *request;
        if start.query_name.is_empty() {
            return Err(SparkError::analysis(
                "_LEGACY_ERROR_TEMP_1288",
                "42601",
                "queryName must be specified for memory sink",
            ));
        }

        let names: Vec<String> = rows.columns.iter().map(|c| c.name.clone()).collect();
        // A table cannot have duplicate column names, so the columns are numbered and the view restores their names.
        let fields = rows
            .arrow_schema()
            .fields()
            .iter()
            .enumerate()
            .map(|(i, f)| f.as_ref().clone().with_name(format!("c{i}")))
            .collect::<Vec<_>>();

        let runtime = session.context().runtime_env();
        let consumer = MemoryConsumer::new(format!("the memory sink {}", start.query_name));
        let reservation = consumer.register(&runtime.memory_pool);
        let sink_table =
            Arc::new(SinkTable { schema: Arc::new(Schema::new(fields)), batches: RwLock::default(), reservation });
        let mut view = session.table(Arc::clone(&sink_table) as Arc<dyn TableProvider>, &names)?;
        for (column, original) in view.columns.iter_mut().zip(&rows.columns) {
            column.udt.clone_from(&original.udt);
        }
        session.replace_view(&start.query_name, view)?;
        Ok(Self { table: sink_table, mode })
    }
}

impl MicroBatchSink for MemorySink {
    fn description(&self) -> String {
        "MemorySink".to_owned()
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Other
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let reservation = &self.table.reservation;
            let replaced_bytes = if self.mode == OutputMode::Complete { reservation.size() } else { 0 };

            let mut stream = batch.run().await?;
            let mut kept = Vec::new();
            let mut rows = 0;
            while let Some(batch) = stream.next().await {
                let batch = batch?;
                rows += batch.num_rows() as i64;
                // String views would keep whole fetches alive for the few rows that passed a filter.
                let batch = conformed(&compact(&batch)?, &self.table.schema)?;
                let bytes = batch.get_array_memory_size();
                if reservation.size() - replaced_bytes + bytes > MEMORY_SINK_BYTES_MAX {
                    return Err(SparkError::plain(
                        Exception::Spark,
                        format!("the memory sink holds at most {MEMORY_SINK_BYTES_MAX} bytes; use it for tests only"),
                    ));
                }
                if batch.num_rows() > 0 {
                    reservation.try_grow(bytes)?;
                    kept.push(batch);
                }
            }

            let mut batches = self.table.batches.write();
            if batches.last().is_none_or(|(id, _)| *id < batch.id) {
                if self.mode == OutputMode::Complete {
                    batches.clear();
                    reservation.shrink(replaced_bytes);
                }
                batches.push((batch.id, kept));
            }
            Ok(Some(rows))
        })
    }
}
