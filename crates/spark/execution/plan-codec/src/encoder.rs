//! Encodes the plan of a stage in the driver.

use std::cell::RefCell;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use andiron_traversal::Traverse as _;
use arrow::datatypes::Schema;
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use datafusion_common::tree_node::Transformed;
use datafusion_common::{Result, internal_err};
use datafusion_expr::Expr;
use datafusion_physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion_proto::logical_plan::to_proto::serialize_expr;
use datafusion_proto::physical_plan::to_proto::serialize_physical_sort_exprs;
use datafusion_proto::physical_plan::{PhysicalPlanNodeExt, PhysicalProtoConverterExtension};
use datafusion_proto::protobuf::{self, PhysicalPlanNode, PhysicalSortExprNodeCollection};
use prost::Message;
use serde::de::DeserializeOwned;

use crate::built_in::{self, Converter, Functions};
use crate::{Blob, CallCodec, Codecs, NodeMessage, Plan, PlanMessage, ReportId, Reports, external, stays};

type Receiver = Box<dyn Fn(String) -> Result<()> + Send + Sync>;

/// Encodes the parts of an operator. [`crate::Decoder`] has the inverse of each method.
pub struct Encoder<'a> {
    codecs: &'a Codecs,
    functions: Functions,
    shared_paths: &'a [PathBuf],
    is_trial: bool,
    blobs: RefCell<Vec<Vec<u8>>>,
    receivers: RefCell<Vec<Receiver>>,
}

/// A plan for workers. It has code and credentials, and must never be logged.
pub struct Encoded {
    pub bytes: Bytes,
    pub receivers: Receivers,
}

/// The functions that take what the tasks of a stage report.
pub struct Receivers(Vec<Receiver>);

impl Receivers {
    /// Takes the result of one task's [`crate::Reporters::report`].
    pub fn receive(&self, report: &str) -> Result<()> {
        let values: Reports = serde_json::from_str(report).map_err(external)?;
        values.into_iter().try_for_each(|(id, value)| match self.0.get(id) {
            Some(receive) => receive(value),
            None => internal_err!("a task reports an unknown value"),
        })
    }
}

/// Whether a path is within one of the directories, both as it is written and where its symbolic links lead.
pub fn is_shared(directories: &[PathBuf], path: &Path) -> bool {
    is_within(directories, path)
        && is_within(&Vec::from_iter(directories.iter().map(|it| resolved(it))), &resolved(path))
}

/// The path without the symbolic links in the part of it that exists.
#[expect(clippy::disallowed_methods, reason = "it reads no user data")]
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let of_ancestor = |ancestor: &Path| Some(ancestor.canonicalize().ok()?.join(path.strip_prefix(ancestor).ok()?));
    path.ancestors().find_map(of_ancestor).unwrap_or_else(|| path.clone())
}

fn is_within(directories: &[PathBuf], path: &Path) -> bool {
    let Ok(absolute) = std::path::absolute(path) else { return false };
    let mut path = PathBuf::new();
    for part in absolute.components() {
        match part {
            Component::ParentDir => _ = path.pop(),
            other => path.push(other),
        }
    }
    directories.iter().any(|directory| path.starts_with(directory))
}

impl<'a> Encoder<'a> {
    pub fn new(codecs: &'a Codecs, calls: Arc<CallCodec>, shared_paths: &'a [PathBuf]) -> Self {
        let (blobs, receivers) = Default::default();
        Self { codecs, functions: Functions(calls), shared_paths, is_trial: false, blobs, receivers }
    }

    /// Fails if an operator, apart from its inputs, must stay in the driver.
    pub fn check(self, node: &Plan) -> Result<()> {
        Self { is_trial: true, ..self }.node(node).map(drop)
    }

    pub fn encode(self, plan: &Plan) -> Result<Encoded> {
        let mut nodes = Vec::new();
        Arc::clone(plan).transform_up(|node| {
            nodes.push(self.node(&node)?);
            Ok(Transformed::no(node))
        })?;
        let bytes = PlanMessage { nodes, blobs: self.blobs.into_inner() }.encode_to_vec().into();
        Ok(Encoded { bytes, receivers: Receivers(self.receivers.into_inner()) })
    }

    fn node(&self, node: &Plan) -> Result<NodeMessage> {
        let own = (0..).zip(&self.codecs.0).find_map(|(index, codec)| Some((Some(index), (codec.encode)(node, self)?)));
        let (codec, spec) = match own {
            Some(own) => own,
            None if built_in::dependency(node).is_some() => (None, self.protobuf(node)),
            None => return Err(stays("it has no form that a worker can run")),
        };
        Ok(NodeMessage { codec, spec: spec?, inputs: node.children().len() as u32 })
    }

    fn converter<'p>(&self, inputs: &'p [Plan]) -> Converter<'p> {
        Converter { inputs, is_trial: self.is_trial }
    }

    fn protobuf(&self, node: &Plan) -> Result<Vec<u8>> {
        let inputs: Vec<Plan> = node.children().into_iter().cloned().collect();
        let (node, converter) = (Arc::clone(node), self.converter(&inputs));
        Ok(PhysicalPlanNode::try_from_physical_plan_with_converter(node, &self.functions, &converter)?.encode_to_vec())
    }

    pub fn bytes(&self, bytes: Vec<u8>) -> Blob {
        let mut blobs = self.blobs.borrow_mut();
        blobs.push(bytes);
        Blob(blobs.len() - 1)
    }

    /// An operator of DataFusion, without its inputs.
    pub fn built_in(&self, node: &Plan) -> Result<Blob> {
        Ok(self.bytes(self.protobuf(node)?))
    }

    pub fn expr(&self, expr: &Arc<dyn PhysicalExpr>) -> Result<Blob> {
        Ok(self.bytes(self.converter(&[]).physical_expr_to_proto(expr, &self.functions)?.encode_to_vec()))
    }

    pub fn exprs<'e>(&self, exprs: impl IntoIterator<Item = &'e Arc<dyn PhysicalExpr>>) -> Result<Vec<Blob>> {
        exprs.into_iter().map(|expr| self.expr(expr)).collect()
    }

    pub fn logical_expr(&self, expr: &Expr) -> Result<Blob> {
        Ok(self.bytes(serialize_expr(expr, &*self.functions.0)?.encode_to_vec()))
    }

    pub fn order(&self, order: &[PhysicalSortExpr]) -> Result<Blob> {
        let nodes = serialize_physical_sort_exprs(order.iter().cloned(), &self.functions, &self.converter(&[]))?;
        Ok(self.bytes(PhysicalSortExprNodeCollection { physical_sort_expr_nodes: nodes }.encode_to_vec()))
    }

    pub fn schema(&self, schema: &Schema) -> Result<Blob> {
        Ok(self.bytes(protobuf::Schema::try_from(schema)?.encode_to_vec()))
    }

    pub fn batches(&self, schema: &Schema, batches: &[RecordBatch]) -> Result<Blob> {
        let mut writer = StreamWriter::try_new(Vec::new(), schema)?;
        batches.iter().filter(|_| !self.is_trial).try_for_each(|batch| writer.write(batch))?;
        Ok(self.bytes(writer.into_inner()?))
    }

    /// Keeps the operator in the driver unless all nodes see a local path. Workers have other working directories, so
    /// the spec needs the absolute path.
    pub fn require_shared(&self, path: &Path) -> Result<()> {
        if is_shared(self.shared_paths, path) {
            return Ok(());
        }
        Err(stays(format!("{} is a local path outside andiron.query.shared.paths", path.display())))
    }

    /// Asks for a value from each worker of the stage, such as a count. `receive` is called only for the attempt that
    /// succeeds, and before the driver gets any of its rows.
    pub fn receive<T: DeserializeOwned>(&self, receive: impl Fn(T) + Send + Sync + 'static) -> ReportId {
        let mut receivers = self.receivers.borrow_mut();
        receivers.push(Box::new(move |value| serde_json::from_str(&value).map(&receive).map_err(external)));
        ReportId(receivers.len() - 1)
    }
}
