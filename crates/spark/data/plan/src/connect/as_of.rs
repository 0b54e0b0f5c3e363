//! Lowers the as-of join of `merge_asof`.

use super::{Lower, required};
use crate::{
    PlanError, proto,
    spec::{AsOf, AsOfDirection, JoinKind, RelationNode},
};

impl Lower<'_> {
    pub(super) fn as_of_join(&mut self, message: &proto::AsOfJoin) -> Result<RelationNode, PlanError> {
        let proto::AsOfJoin {
            left,
            right,
            left_as_of,
            right_as_of,
            join_expr,
            using_columns,
            join_type,
            tolerance,
            allow_exact_matches,
            direction,
        } = message;
        let kind = match join_type.to_lowercase().replace('_', "").as_str() {
            "inner" => JoinKind::Inner,
            "left" | "leftouter" => JoinKind::LeftOuter,
            _ => return Err(PlanError::unsupported(format!("an as-of join of the type {join_type}"))),
        };
        let direction = match direction.to_lowercase().as_str() {
            "backward" => AsOfDirection::Backward,
            "forward" => AsOfDirection::Forward,
            "nearest" => AsOfDirection::Nearest,
            _ => {
                let message = format!(
                    "Invalid as-of join. Unsupported as-of join direction '{direction}'. Supported as-of join direction \
                     include: 'forward', 'backward', 'nearest'."
                );
                let class = "AS_OF_JOIN.UNSUPPORTED_DIRECTION";
                return Err(PlanError::Analysis { class, sql_state: "42604", message });
            }
        };

        Ok(RelationNode::AsOfJoin(Box::new(AsOf {
            join: self.joined(left, right, kind, join_expr.as_ref(), using_columns)?,
            left: self.expression(required(left_as_of.as_ref(), "the left time of an as-of join")?)?,
            right: self.expression(required(right_as_of.as_ref(), "the right time of an as-of join")?)?,
            tolerance: tolerance.as_ref().map(|tolerance| self.expression(tolerance)).transpose()?,
            allows_exact_matches: *allow_exact_matches,
            direction,
        })))
    }
}
