//! Runs the queries of a read, in the driver or on workers.

use std::slice::Chunks;
use std::sync::Arc;

use andiron_connector_api::connector::spec::{decode_values, encode_values};
use andiron_operators::codec::{Blob, Decoder, Encoder, NodeCodec, Plan};
use andiron_operators::operator::{Exec, Operator, properties};
use andiron_values::{Options, SparkError};
use arrow::array::ArrayRef;
use arrow::datatypes::SchemaRef;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use futures::TryFutureExt as _;
use serde::{Deserialize, Serialize};

use crate::decode::RowSink;
use crate::driver::{Driver, Mapping, Queries};
use crate::option_tables::jdbc;
use crate::options;

/// The connections of one scan. Beyond them, adjacent partitions are read one after another.
const CONNECTIONS_MAX: usize = 16;

/// The size of a table is unknown, but users partition the reads of large ones.
const ASSUMED_PARTITION_BYTES: u64 = 16 << 20;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Statements {
    pub options: Options,
    pub mapping: Mapping,
    /// One for each partition of the read.
    pub queries: Vec<String>,
    pub is_limited: bool,
}

pub(crate) struct JdbcScan {
    pub driver: Arc<dyn Driver>,
    pub statements: Statements,
    /// The same for all queries.
    pub parameters: Vec<ArrayRef>,
}

impl JdbcScan {
    pub fn plan(self, schema: SchemaRef) -> Plan {
        let properties = properties(schema, self.connections().len());
        self.into_plan(Vec::new(), properties)
    }

    /// The queries of each connection.
    fn connections(&self) -> Chunks<'_, String> {
        let queries = &self.statements.queries;
        queries.chunks(queries.len().div_ceil(CONNECTIONS_MAX))
    }
}

impl Operator for JdbcScan {
    const NAME: &'static str = "JdbcScan";

    fn execute(node: &Exec<Self>, partition: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut batches = RecordBatchReceiverStreamBuilder::new(node.schema(), 1);
        let scan = Arc::clone(&node.operator);
        let schema = node.schema();
        let sender = batches.tx();
        let read = async move {
            let mut sink = RowSink::new(schema, scan.driver.zones(), sender)?;
            let mut connection = scan.driver.connect().await?;
            let queries = Queries {
                init: scan.statements.options.value(jdbc::SESSION_INIT_STATEMENT),
                statements: scan.connections().nth(partition).unwrap_or_default(),
                parameters: &scan.parameters,
            };
            connection.query(queries, &mut sink).await?;
            connection.close().await;
            sink.flush().await
        };
        batches.spawn(read.map_err(SparkError::into_datafusion));
        Ok(batches.build())
    }
}

impl NodeCodec for JdbcScan {
    type Node = Exec<Self>;
    type Spec = (Statements, Vec<Blob>, Blob);

    fn input_bytes(node: &Exec<Self>) -> u64 {
        let Statements { queries, is_limited, .. } = &node.statements;
        if *is_limited || queries.len() == 1 { 0 } else { queries.len() as u64 * ASSUMED_PARTITION_BYTES }
    }

    fn encode(node: &Exec<Self>, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        let values: Result<Vec<_>> =
            node.parameters.iter().map(|value| ScalarValue::try_from_array(value, 0)).collect();
        Ok((node.statements.clone(), encode_values(&values?, encoder)?, encoder.schema(&node.schema())?))
    }

    fn decode((statements, parameters, schema): Self::Spec, _: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan> {
        let driver = options::url(&statements.options).and_then(|url| options::driver(&url, statements.mapping));
        let driver = driver.map_err(SparkError::into_datafusion)?;
        let parameters =
            decode_values(&parameters, decoder)?.iter().map(ScalarValue::to_array).collect::<Result<_>>()?;
        Ok(Self { driver, statements, parameters }.plan(decoder.schema(schema)?))
    }
}
