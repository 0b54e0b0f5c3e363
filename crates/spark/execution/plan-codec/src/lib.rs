//! The serialised form of physical plans, in which they are sent to workers.
//!
//! Every worker of a stage gets the same plan with all its partitions, and executes only some of them. So partition
//! numbers are global, and `execute` must do no work for other partitions. After the loss of a worker the plan is encoded
//! and run again, while tasks of the earlier attempt may still run.
//!
//! Only this crate encodes and decodes DataFusion's protobuf messages: each crate that does gets a copy of that code.

mod built_in;
mod calls;
mod decoder;
mod encoder;
mod windows;

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

use datafusion_common::{DataFusionError, Result};
use datafusion_physical_plan::ExecutionPlan;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use built_in::file_bytes;
pub use calls::CallCodec;
pub use decoder::{Decoder, Reporters};
pub use encoder::{Encoded, Encoder, Receivers, is_shared};
pub use windows::{
    WindowCodec, call_flags, encodable_window, window_aggregate, window_calls, window_filter, window_function,
};

pub type Plan = Arc<dyn ExecutionPlan>;

/// The limit for rows that are part of a plan. Every worker of the stage gets them all.
pub const SENT_BYTES_MAX: usize = 32 << 20;

/// Sends one kind of operator to workers. The implementing type is usually the operator itself.
pub trait NodeCodec {
    type Node: ExecutionPlan;
    /// The operator without its inputs. Only the same build reads it, so its form may change at any time.
    type Spec: Serialize + DeserializeOwned;

    /// Whether this codec is for the operator, if several share its type.
    fn accepts(_node: &Self::Node) -> bool {
        true
    }

    /// A plan that replaces the operator before stages are cut, such as one that shows a hidden input.
    fn expand(_node: &Self::Node) -> Result<Option<Plan>> {
        Ok(None)
    }

    /// The estimated bytes that the operator itself reads.
    fn input_bytes(_node: &Self::Node) -> u64 {
        0
    }

    fn dependency(_node: &Self::Node) -> Dependency {
        Dependency::Narrow
    }

    fn locality(_node: &Self::Node) -> Locality {
        Locality::Any
    }

    /// An error keeps the operator in the driver; see [`stays`]. It is also called only to find that out.
    fn encode(node: &Self::Node, encoder: &Encoder<'_>) -> Result<Self::Spec>;

    /// Must not block. The result has the partitions and column types of the original.
    fn decode(spec: Self::Spec, inputs: Vec<Plan>, decoder: &Decoder<'_>) -> Result<Plan>;
}

/// Which input partitions a partition of an operator needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dependency {
    /// That with its number in each input, or adjacent ones if the input has more.
    Narrow,
    /// All of the first input, and that with its number in the second.
    Broadcast,
    /// The partitions share state, so one process must run them all.
    Wide,
}

/// Where the partitions of an operator run best. No worker gets more than its share of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Locality {
    Any,
    /// For each partition the broker that has its records, as `<cluster id>/<node id>`.
    Brokers(Vec<Option<String>>),
    /// Where the partition of the last operator with this key ran, as far as the workers are the same.
    Cached(u64),
}

/// The error that keeps an operator in the driver. `explain` shows the reason, so it must have no secret.
pub fn stays(reason: impl Into<String>) -> DataFusionError {
    DataFusionError::NotImplemented(reason.into())
}

/// Refers to bytes that are sent beside a spec.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Blob(usize);

/// Identifies a value that workers send back; see [`Encoder::receive`].
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ReportId(usize);

/// A [`NodeCodec`] without its types. Each function but `decode` returns none for other operators.
#[derive(Clone, Copy)]
pub struct Codec {
    dependency: fn(&Plan) -> Option<Dependency>,
    expand: fn(&Plan) -> Option<Result<Plan>>,
    input_bytes: fn(&Plan) -> Option<u64>,
    locality: fn(&Plan) -> Option<Locality>,
    encode: fn(&Plan, &Encoder<'_>) -> Option<Result<Vec<u8>>>,
    decode: fn(&[u8], Vec<Plan>, &Decoder<'_>) -> Result<Plan>,
}

impl Codec {
    pub const fn of<C: NodeCodec>() -> Self {
        fn node<C: NodeCodec>(plan: &Plan) -> Option<&C::Node> {
            plan.downcast_ref().filter(|node| C::accepts(node))
        }
        Self {
            dependency: |plan| node::<C>(plan).map(C::dependency),
            expand: |plan| C::expand(node::<C>(plan)?).transpose(),
            input_bytes: |plan| node::<C>(plan).map(C::input_bytes),
            locality: |plan| node::<C>(plan).map(C::locality),
            encode: |plan, encoder| {
                Some(C::encode(node::<C>(plan)?, encoder).and_then(|spec| serde_json::to_vec(&spec).map_err(external)))
            },
            decode: |spec, inputs, decoder| C::decode(serde_json::from_slice(spec).map_err(external)?, inputs, decoder),
        }
    }
}

/// The codecs of all our operators, in the same order on every node.
pub struct Codecs(pub Vec<Codec>);

impl Codecs {
    /// None if the operator cannot be encoded.
    pub fn dependency(&self, node: &Plan) -> Option<Dependency> {
        self.0.iter().find_map(|codec| (codec.dependency)(node)).or_else(|| built_in::dependency(node))
    }

    pub fn expanded(&self, node: Plan) -> Result<Plan> {
        self.0.iter().find_map(|codec| (codec.expand)(&node)).unwrap_or_else(|| built_in::expanded(node))
    }

    pub fn input_bytes(&self, node: &Plan) -> u64 {
        self.0.iter().find_map(|codec| (codec.input_bytes)(node)).unwrap_or_else(|| built_in::input_bytes(node))
    }

    pub fn locality(&self, node: &Plan) -> Locality {
        self.0.iter().find_map(|codec| (codec.locality)(node)).unwrap_or(Locality::Any)
    }
}

/// One value of each type, created at its first use.
#[derive(Default)]
pub struct Singletons(Mutex<HashMap<std::any::TypeId, Arc<dyn Any + Send + Sync>>>);

impl Singletons {
    pub fn get<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let mut values = self.0.lock();
        let value = values.entry(std::any::TypeId::of::<T>()).or_insert_with(|| Arc::new(T::default()));
        Arc::clone(value).downcast().unwrap_or_default()
    }
}

/// The values that one task reports, each with its [`ReportId`].
type Reports = Vec<(usize, String)>;

#[derive(prost::Message)]
struct PlanMessage {
    /// Each after its inputs.
    #[prost(message, repeated, tag = "1")]
    nodes: Vec<NodeMessage>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    blobs: Vec<Vec<u8>>,
}

#[derive(prost::Message)]
struct NodeMessage {
    /// An index into the [`Codecs`]; none for an operator of DataFusion.
    #[prost(uint32, optional, tag = "1")]
    codec: Option<u32>,
    #[prost(bytes = "vec", tag = "2")]
    spec: Vec<u8>,
    #[prost(uint32, tag = "3")]
    inputs: u32,
}

pub fn external(error: impl std::error::Error + Send + Sync + 'static) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}
