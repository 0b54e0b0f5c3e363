//! The operators of DataFusion that may run on workers, and their protobuf form with our functions in it.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Schema};
use arrow::record_batch::RecordBatch;
use datafusion_common::{JoinType, Result, ScalarValue, internal_datafusion_err, internal_err};
use datafusion_datasource::file_scan_config::FileScanConfig;
use datafusion_datasource::memory::MemorySourceConfig;
use datafusion_datasource::source::DataSourceExec;
use datafusion_execution::TaskContext;
use datafusion_expr::{AggregateUDF, ColumnarValue, ScalarUDF};
use datafusion_functions_table::generate_series::GenericSeriesState;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::lit;
use datafusion_physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion_physical_plan::aggregates::AggregateExec;
use datafusion_physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, PartitionMode};
use datafusion_physical_plan::memory::LazyMemoryExec;
use datafusion_physical_plan::projection::ProjectionExec;
use datafusion_proto::logical_plan::LogicalExtensionCodec;
use datafusion_proto::physical_plan::to_proto::serialize_physical_expr_with_converter;
use datafusion_proto::physical_plan::{
    PhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalProtoConverterExtension,
};
use datafusion_proto::protobuf::physical_plan_node::PhysicalPlanType;
use datafusion_proto::protobuf::{PhysicalExprNode, PhysicalExtensionNode, PhysicalPlanNode};

use crate::{CallCodec, Dependency, Plan, stays};

/// Whether each process may join some probe rows with its own copy of the build side. The other types return rows of
/// the build side by whether any probe row has matched them.
fn can_replicate_build_side(join_type: JoinType) -> bool {
    use JoinType::{Inner, Right, RightAnti, RightMark, RightSemi};
    matches!(join_type, Inner | Right | RightSemi | RightAnti | RightMark)
}

impl Dependency {
    pub fn of_join(join: &HashJoinExec) -> Self {
        match join.mode {
            _ if join.null_aware => Self::Wide,
            PartitionMode::Partitioned => Self::Narrow,
            _ => Self::of_broadcast(join.join_type),
        }
    }

    fn of_broadcast(join_type: JoinType) -> Self {
        if can_replicate_build_side(join_type) { Self::Broadcast } else { Self::Wide }
    }
}

pub(super) fn dependency(node: &Plan) -> Option<Dependency> {
    Some(match node.name() {
        "HashJoinExec" => Dependency::of_join(node.downcast_ref()?),
        "NestedLoopJoinExec" => Dependency::of_broadcast(*node.downcast_ref::<NestedLoopJoinExec>()?.join_type()),
        "CrossJoinExec" => Dependency::Broadcast,
        "RepartitionExec" => Dependency::Wide,
        // The protobuf form of a file scan lacks its store and its adapter.
        "DataSourceExec" if node.downcast_ref::<DataSourceExec>()?.data_source().is::<MemorySourceConfig>() => {
            Dependency::Narrow
        }
        // It would lose grouping sets that have no keys at all.
        "AggregateExec"
            if node
                .downcast_ref()
                .map(AggregateExec::group_expr)
                .is_some_and(|keys| keys.is_empty() && !keys.is_single()) =>
        {
            return None;
        }
        "AggregateExec"
        | "CoalescePartitionsExec"
        | "CooperativeExec"
        | "EmptyExec"
        | "FilterExec"
        | "GlobalLimitExec"
        | "InterleaveExec"
        | "LazyMemoryExec"
        | "LocalLimitExec"
        | "PlaceholderRowExec"
        | "ProjectionExec"
        | "SortExec"
        | "SortExec(TopK)"
        | "SortPreservingMergeExec"
        | "UnionExec"
        | "UnnestExec" => Dependency::Narrow,
        _ => return None,
    })
}

/// The protobuf form of a range drops its projection, so that becomes an operator.
pub(super) fn expanded(node: Plan) -> Result<Plan> {
    let Some(range) = node.downcast_ref::<LazyMemoryExec>().filter(|_| node.schema().fields().is_empty()) else {
        return Ok(node);
    };
    let schema = Arc::new(Schema::new(vec![Field::new("value", DataType::Int64, false)]));
    let numbers = Arc::new(LazyMemoryExec::try_new(schema, range.generators().to_vec())?);
    Ok(Arc::new(ProjectionExec::try_new(Vec::<(Arc<dyn PhysicalExpr>, String)>::new(), numbers)?))
}

pub(super) fn input_bytes(node: &Plan) -> u64 {
    node.downcast_ref().map(file_bytes).or_else(|| range_bytes(node.downcast_ref()?)).unwrap_or(0)
}

/// The size of the files that a scan reads. A scan with a limit counts as empty.
pub fn file_bytes(scan: &DataSourceExec) -> u64 {
    let scan = scan.data_source().downcast_ref::<FileScanConfig>().filter(|scan| scan.limit.is_none());
    scan.iter()
        .flat_map(|scan| &scan.file_groups)
        .flat_map(|group| group.iter())
        .map(|file| file.effective_size())
        .sum()
}

fn range_bytes(scan: &LazyMemoryExec) -> Option<u64> {
    let generator = scan.generators().first()?.read();
    let range = generator.as_any().downcast_ref::<GenericSeriesState<i64>>()?;
    Some(range.end().abs_diff(*range.start()).checked_div(range.step().unsigned_abs())?.saturating_mul(8))
}

/// Converts one operator. Its inputs are written as their indexes.
pub(super) struct Converter<'a> {
    pub(super) inputs: &'a [Plan],
    /// Whether the result is discarded.
    pub(super) is_trial: bool,
}

impl PhysicalProtoConverterExtension for Converter<'_> {
    fn execution_plan_to_proto(&self, plan: &Plan, _: &dyn PhysicalExtensionCodec) -> Result<PhysicalPlanNode> {
        let index = self.inputs.iter().position(|input| Arc::ptr_eq(input, plan));
        let index = index.ok_or_else(|| stays(format!("{} is a hidden input", plan.name())))?;
        let input = PhysicalExtensionNode { node: index.to_le_bytes().into(), inputs: Vec::new() };
        Ok(PhysicalPlanNode { physical_plan_type: Some(PhysicalPlanType::Extension(input)) })
    }

    fn proto_to_execution_plan(
        &self,
        node: &PhysicalPlanNode,
        context: &PhysicalPlanDecodeContext<'_>,
    ) -> Result<Plan> {
        let Some(PhysicalPlanType::Extension(input)) = &node.physical_plan_type else {
            return self.default_proto_to_execution_plan(node, context);
        };
        let input = input.node.first_chunk().and_then(|index| self.inputs.get(usize::from_le_bytes(*index)));
        input.cloned().ok_or_else(|| internal_datafusion_err!("an encoded operator lacks an input"))
    }

    fn physical_expr_to_proto(
        &self,
        expr: &Arc<dyn PhysicalExpr>,
        codec: &dyn PhysicalExtensionCodec,
    ) -> Result<PhysicalExprNode> {
        if !expr.is::<ScalarSubqueryExpr>() {
            return serialize_physical_expr_with_converter(expr, codec, self);
        }
        // The driver runs subqueries first. Until then, a plan is encoded only to see whether it can be.
        let no_rows = RecordBatch::new_empty(Arc::new(Schema::empty()));
        let value = match expr.evaluate(&no_rows) {
            Ok(ColumnarValue::Scalar(value)) => value,
            _ if self.is_trial => ScalarValue::try_new_null(&expr.data_type(no_rows.schema_ref())?)?,
            _ => return internal_err!("a plan is sent before its subquery has run"),
        };
        serialize_physical_expr_with_converter(&lit(value), codec, self)
    }

    fn proto_to_physical_expr(
        &self,
        expr: &PhysicalExprNode,
        schema: &Schema,
        context: &PhysicalPlanDecodeContext<'_>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        self.default_proto_to_physical_expr(expr, schema, context)
    }
}

/// Encodes the functions of physical expressions.
#[derive(Debug)]
pub(super) struct Functions(pub(super) Arc<CallCodec>);

impl PhysicalExtensionCodec for Functions {
    fn try_encode(&self, node: Plan, _: &mut Vec<u8>, _: &dyn PhysicalProtoConverterExtension) -> Result<()> {
        internal_err!("{} has no protobuf form", node.name())
    }

    fn try_decode(
        &self,
        _: &[u8],
        _: &[Plan],
        _: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Plan> {
        internal_err!("an operator has no protobuf form")
    }

    fn try_encode_udf(&self, function: &ScalarUDF, bytes: &mut Vec<u8>) -> Result<()> {
        self.0.try_encode_udf(function, bytes)
    }

    fn try_decode_udf(&self, name: &str, bytes: &[u8]) -> Result<Arc<ScalarUDF>> {
        self.0.try_decode_udf(name, bytes)
    }

    fn try_encode_udaf(&self, function: &AggregateUDF, bytes: &mut Vec<u8>) -> Result<()> {
        self.0.try_encode_udaf(function, bytes)
    }

    fn try_decode_udaf(&self, name: &str, bytes: &[u8]) -> Result<Arc<AggregateUDF>> {
        self.0.try_decode_udaf(name, bytes)
    }
}
