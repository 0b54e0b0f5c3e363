//! What drivers and workers tell each other inside the library's messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_operators::codec::{Plan, external};
use andiron_operators::operator::{Exec, Operator};
use arrow::datatypes::Schema;
use bytes::Bytes;
use datafusion::common::{Result, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::Partitioning;
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use prost::Message;
use serde::{Deserialize, Serialize};

/// The label of the metric in which a task sends its report.
pub(crate) const REPORT_LABEL: &str = "andiron_report";

/// A worker's answer to a probe. Every later version must keep the field `version`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct WorkerInfo {
    pub(crate) version: String,
    pub(crate) cores: usize,
    pub(crate) broker: Option<String>,
}

/// How the rows of a stage are read.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Output {
    /// Each partition once, while it is computed.
    Streamed,
    /// Each partition any number of times.
    Stored,
    /// In other partitions, by the hash of some columns.
    Shuffled { keys: Vec<usize>, partitions: usize },
}

pub(crate) fn by_hash(keys: &[usize], schema: &Schema, partitions: usize) -> Partitioning {
    let columns = keys.iter().map(|key| Arc::new(Column::new(schema.field(*key).name(), *key)) as _);
    Partitioning::Hash(columns.collect(), partitions)
}

#[derive(Serialize, Deserialize)]
pub(crate) struct TaskSpec {
    /// The query, the stage and the task, as the library numbers them.
    pub(crate) key: (u128, usize, usize),
    /// The address of its worker, as the driver knows it.
    pub(crate) worker: String,
    /// The partitions of the stage that this task runs.
    pub(crate) partitions: Vec<usize>,
    pub(crate) output: Output,
    pub(crate) batch_rows: usize,
    /// Set for a job.
    pub(crate) secrets: Option<Vec<String>>,
}

/// The plan that the library sends. It would encode the functions of a real one by their names alone.
#[derive(Message)]
#[prost(skip_debug)]
pub(crate) struct Envelope {
    /// A [`TaskSpec`] as JSON.
    #[prost(string, tag = "1")]
    pub(crate) task: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) plan: Bytes,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) files_hash: Vec<u8>,
    /// The session's files, unless the worker has got them before.
    #[prost(btree_map = "string, bytes", tag = "4")]
    pub(crate) files: BTreeMap<String, Vec<u8>>,
}

impl Operator for Envelope {
    const NAME: &'static str = "EnvelopeExec";

    fn execute(_: &Exec<Self>, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        internal_err!("an encoded plan is executed")
    }
}

/// Has the function with which a worker makes a task of an envelope.
#[derive(Debug)]
pub(crate) struct EnvelopeCodec(pub(crate) fn(Envelope, &TaskContext) -> Result<Plan>);

impl PhysicalExtensionCodec for EnvelopeCodec {
    fn try_encode(&self, node: Plan, bytes: &mut Vec<u8>, _: &dyn PhysicalProtoConverterExtension) -> Result<()> {
        let Some(envelope) = node.downcast_ref::<Exec<Envelope>>() else {
            return internal_err!("a plan has no envelope");
        };
        envelope.encode(bytes).map_err(external)
    }

    fn try_decode(
        &self,
        bytes: &[u8],
        _: &[Plan],
        context: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Plan> {
        self.0(Envelope::decode(bytes).map_err(external)?, context)
    }
}
