//! Decodes the plan of a stage on a worker.

use std::cell::RefCell;
use std::sync::Arc;

use andiron_python::UserCode;
use arrow::datatypes::{Schema, SchemaRef};
use arrow::ipc::reader::StreamReader;
use arrow::record_batch::RecordBatch;
use datafusion_catalog::Session;
use datafusion_common::{DataFusionError, Result, internal_datafusion_err};
use datafusion_execution::TaskContext;
use datafusion_expr::Expr;
use datafusion_physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion_proto::logical_plan::from_proto::parse_expr;
use datafusion_proto::physical_plan::from_proto::parse_physical_sort_exprs;
use datafusion_proto::physical_plan::{PhysicalPlanDecodeContext, PhysicalProtoConverterExtension};
use datafusion_proto::protobuf::{self, PhysicalSortExprNodeCollection};
use prost::Message;
use serde::Serialize;

use crate::built_in::{Converter, Functions};
use crate::{Blob, CallCodec, Codecs, NodeMessage, Plan, PlanMessage, ReportId, Reports, Singletons, external};

type Reporter = (usize, Box<dyn Fn() -> serde_json::Result<String> + Send + Sync>);

const NO_INPUTS: Converter<'static> = Converter { inputs: &[], is_trial: false };

/// Decodes the parts of an operator.
pub struct Decoder<'a> {
    /// The worker's own, with its memory pool.
    pub session: &'a dyn Session,
    /// What outlives a task, such as clients and caches.
    pub worker: &'a Singletons,
    /// What the operators of this task share.
    pub task: Singletons,
    functions: Functions,
    blobs: Vec<Vec<u8>>,
    reporters: RefCell<Vec<Reporter>>,
}

/// The functions that compute what a task reports.
pub struct Reporters(Vec<Reporter>);

impl Reporters {
    pub fn report(&self) -> Result<String> {
        let values = self.0.iter().map(|(id, report)| Ok((*id, report()?)));
        values.collect::<Result<Reports, _>>().and_then(|values| serde_json::to_string(&values)).map_err(external)
    }
}

fn malformed() -> DataFusionError {
    internal_datafusion_err!("an encoded plan is malformed")
}

impl<'a> Decoder<'a> {
    pub fn new(session: &'a dyn Session, worker: &'a Singletons, calls: Arc<CallCodec>) -> Self {
        let (task, blobs, reporters) = Default::default();
        Self { session, worker, task, functions: Functions(calls), blobs, reporters }
    }

    pub fn decode(mut self, codecs: &Codecs, bytes: &[u8]) -> Result<(Plan, Reporters)> {
        let PlanMessage { nodes, blobs } = Message::decode(bytes).map_err(external)?;
        self.blobs = blobs;
        let mut stack = Vec::new();
        for NodeMessage { codec, spec, inputs } in nodes {
            let inputs = stack.split_off(stack.len().checked_sub(inputs as usize).ok_or_else(malformed)?);
            stack.push(match codec {
                Some(index) => (codecs.0.get(index as usize).ok_or_else(malformed)?.decode)(&spec, inputs, &self)?,
                None => self.protobuf(&spec, &inputs)?,
            });
        }
        Ok((stack.pop().ok_or_else(malformed)?, Reporters(self.reporters.into_inner())))
    }

    /// That of [`Self::session`], which is costly to make.
    pub fn task_context(&self) -> &Arc<TaskContext> {
        self.functions.0.context()
    }

    /// Has the files that the driver's session has uploaded.
    pub fn user_code(&self) -> &UserCode {
        self.functions.0.user_code()
    }

    fn context(&self) -> PhysicalPlanDecodeContext<'_> {
        PhysicalPlanDecodeContext::new(self.task_context(), &self.functions)
    }

    fn protobuf(&self, bytes: &[u8], inputs: &[Plan]) -> Result<Plan> {
        let node = Message::decode(bytes).map_err(external)?;
        Converter { inputs, ..NO_INPUTS }.proto_to_execution_plan(&node, &self.context())
    }

    fn message<M: Message + Default>(&self, blob: Blob) -> Result<M> {
        M::decode(self.bytes(blob)?).map_err(external)
    }

    pub fn bytes(&self, blob: Blob) -> Result<&[u8]> {
        self.blobs.get(blob.0).map(Vec::as_slice).ok_or_else(malformed)
    }

    pub fn built_in(&self, blob: Blob, inputs: &[Plan]) -> Result<Plan> {
        self.protobuf(self.bytes(blob)?, inputs)
    }

    pub fn expr(&self, blob: Blob, input: &Schema) -> Result<Arc<dyn PhysicalExpr>> {
        NO_INPUTS.proto_to_physical_expr(&self.message(blob)?, input, &self.context())
    }

    pub fn exprs(&self, blobs: &[Blob], input: &Schema) -> Result<Vec<Arc<dyn PhysicalExpr>>> {
        blobs.iter().map(|blob| self.expr(*blob, input)).collect()
    }

    pub fn logical_expr(&self, blob: Blob) -> Result<Expr> {
        Ok(parse_expr(&self.message(blob)?, self.task_context(), &*self.functions.0)?)
    }

    pub fn order(&self, blob: Blob, input: &Schema) -> Result<Vec<PhysicalSortExpr>> {
        let order: PhysicalSortExprNodeCollection = self.message(blob)?;
        parse_physical_sort_exprs(&order.physical_sort_expr_nodes, &self.context(), input, &NO_INPUTS)
    }

    pub fn schema(&self, blob: Blob) -> Result<SchemaRef> {
        Ok(Arc::new(Schema::try_from(&self.message::<protobuf::Schema>(blob)?)?))
    }

    pub fn batches(&self, blob: Blob) -> Result<Vec<RecordBatch>> {
        Ok(StreamReader::try_new(self.bytes(blob)?, None)?.collect::<Result<_, _>>()?)
    }

    /// Answers [`crate::Encoder::receive`]. `report` is called when the query has ended, if a partition of the task ran.
    pub fn report<T: Serialize>(&self, id: ReportId, report: impl Fn() -> T + Send + Sync + 'static) {
        self.reporters.borrow_mut().push((id.0, Box::new(move || serde_json::to_string(&report()))));
    }
}
