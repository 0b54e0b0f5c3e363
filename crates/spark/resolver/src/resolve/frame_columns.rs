//! Spark Connect's rules for `df.column`, which a session gets by setting [`STRICT`]. They refuse references that a local
//! Spark resolves, so by default any column of that name will do.

use andiron_plan::spec::{Expr, Relation, RelationNode as Node, SetOperationKind};
use andiron_planner::Resolved;
use andiron_values::{SparkError, settings};

use super::walk::parts;
use super::{Resolver, pretty, zip};

/// Whether Spark finds a DataFrame below a node. It does not look into a union, and `zip` dissolves projections.
fn has_frame(node: &Node, id: i64) -> bool {
    let mut inputs: Vec<&Relation> = node.inputs();
    match node {
        Node::SetOperation { kind: SetOperationKind::Union, .. } => return false,
        Node::Zip { left, .. } => inputs = Vec::from_iter(zip::projections(left).pop()),
        _ => {}
    }
    inputs.iter().any(|input| input.plan_id == Some(id) || has_frame(&input.node, id))
}

/// Whether a node may read a temporary view. Spark finds a DataFrame inside a view, whose plan has no ids here.
fn reads_by_name(node: &Node) -> bool {
    matches!(node, Node::ReadTable { .. }) || node.inputs().iter().any(|input| reads_by_name(&input.node))
}

impl Resolver<'_> {
    pub(super) fn check_frame_columns(&self, node: &Node, input: &Resolved) -> Result<(), SparkError> {
        let is_strict = self.session.conf().given(settings::STRICT_COLUMN_RESOLUTION);
        let Some(is_strict) = is_strict.filter(|_| !matches!(node, Node::Drop { .. })) else { return Ok(()) };

        let (scope, mut pending) = (self.scope(input), node.expressions());
        while let Some(expr) = pending.pop() {
            pending.extend(parts(expr));
            if let Expr::Attribute { name, plan_id: Some(id), .. } = expr
                && let Ok((_, Some(found))) = scope.attribute(name, Some(*id))
                && if has_frame(node, *id) { is_strict && !found.plan_ids.contains(id) } else { !reads_by_name(node) }
            {
                let name = format!("\"{}\"", pretty(expr));
                let message = format!("Cannot resolve dataframe column {name}: it is not a column of this DataFrame.");
                return Err(
                    SparkError::analysis("CANNOT_RESOLVE_DATAFRAME_COLUMN", "42704", message).with("name", name)
                );
            }
        }
        Ok(())
    }
}
