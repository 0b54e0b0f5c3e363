//! What a join computes, apart from its inputs. The left side is the build side.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::SchemaRef;
use datafusion_common::utils::normalize_float_zero;
use datafusion_common::{JoinType, NullEquality, Result};
use datafusion_physical_expr::{LexOrdering, PhysicalExpr};
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::joins::utils::{ColumnIndex, JoinFilter, build_join_schema};
use datafusion_physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};

use super::inequalities::Inequalities;

pub(super) type Expression = Arc<dyn PhysicalExpr>;

#[derive(Clone)]
pub(super) struct Join {
    pub(super) kind: JoinType,
    pub(super) build_keys: Vec<Expression>,
    pub(super) probe_keys: Vec<Expression>,
    pub(super) null_equality: NullEquality,
    pub(super) filter: Option<JoinFilter>,
    pub(super) inequalities: Option<Inequalities>,
    pub(super) build_schema: SchemaRef,
    pub(super) probe_schema: SchemaRef,
    pub(super) schema: SchemaRef,
    /// The source of each column of `schema`.
    pub(super) columns: Vec<ColumnIndex>,
    /// The order of the result on which other operators rely.
    pub(super) ordering: Option<LexOrdering>,
}

impl Join {
    pub(super) fn with_keys(join: &HashJoinExec) -> Self {
        let (build_keys, probe_keys) = join.on.iter().cloned().unzip();
        let rest = Self::new(join, join.join_type, join.filter(), join.projection.as_deref());
        Self { build_keys, probe_keys, null_equality: join.null_equality, ..rest }
    }

    pub(super) fn without_keys(join: &NestedLoopJoinExec) -> Self {
        Self::new(join, *join.join_type(), join.filter(), join.projection().as_deref())
    }

    pub(super) fn cross(join: &CrossJoinExec) -> Self {
        Self::new(join, JoinType::Inner, None, None)
    }

    fn new(join: &dyn ExecutionPlan, kind: JoinType, filter: Option<&JoinFilter>, kept: Option<&[usize]>) -> Self {
        let [build_schema, probe_schema] = [0, 1].map(|side| join.children()[side].schema());
        let (_, all) = build_join_schema(&build_schema, &probe_schema, &kind);
        Self {
            kind,
            build_keys: Vec::new(),
            probe_keys: Vec::new(),
            null_equality: NullEquality::NullEqualsNothing,
            filter: filter.cloned(),
            inequalities: filter.and_then(Inequalities::of),
            build_schema,
            probe_schema,
            schema: join.schema(),
            columns: kept.map_or_else(|| all.clone(), |kept| kept.iter().map(|index| all[*index].clone()).collect()),
            ordering: None,
        }
    }

    pub(super) fn is_cross(&self) -> bool {
        self.kind == JoinType::Inner && self.build_keys.is_empty() && self.filter.is_none()
    }

    /// Whether the result depends on which rows of the build side have a match.
    pub(super) fn tracks_build_rows(&self) -> bool {
        tracks_build_rows(self.kind)
    }

    pub(super) fn tracks_probe_rows(&self) -> bool {
        use JoinType::{Full, Right, RightAnti, RightMark, RightSemi};
        matches!(self.kind, Right | Full | RightSemi | RightAnti | RightMark)
    }
}

/// Whether a join is a semi, anti or mark join, for which one match of a row is enough.
pub(super) fn tests_existence(kind: JoinType) -> bool {
    kind != JoinType::Inner && !kind.is_outer()
}

/// The values of a key or an operand. As in DataFusion's comparisons, -0.0 is 0.0.
pub(super) fn compared(value: &Expression, rows: &RecordBatch) -> Result<ArrayRef> {
    Ok(normalize_float_zero(&value.evaluate(rows)?.into_array(rows.num_rows())?))
}

pub(super) fn tracks_build_rows(kind: JoinType) -> bool {
    use JoinType::{Full, Left, LeftAnti, LeftMark, LeftSemi};
    matches!(kind, Left | Full | LeftSemi | LeftAnti | LeftMark)
}
