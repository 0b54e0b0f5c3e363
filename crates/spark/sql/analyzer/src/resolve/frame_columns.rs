//! References to the columns of a DataFrame. A session gets Spark Connect's rules for `df.column` by setting [`STRICT`].
//! They refuse references that a local Spark resolves, so by default any column of that name will do.

use andiron_plan::spec::{Expr, Relation, RelationNode as Node, SetOperationKind};
use andiron_planner::Resolved;
use andiron_values::{SparkError, settings};

use super::scope::{is_visible, not_in_frame};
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

/// Tags the columns with the plan id of their relation, by which the client can refer to them.
pub(super) fn add_plan_id(rows: &mut Resolved, id: Option<i64>) {
    let Some(id) = id else { return };
    for column in rows.columns.iter_mut().filter(|column| !column.plan_ids.contains(&id)) {
        column.plan_ids.push(id);
    }
}

impl Resolver<'_> {
    /// Notes the names of a DataFrame's columns for `df["*"]`.
    pub(super) fn note_frame(&self, rows: &Resolved, id: Option<i64>) {
        let names = || rows.columns.iter().filter(|c| is_visible(c)).map(|c| c.name.clone()).collect();
        self.frames.lock().extend(id.map(|id| (id, names())));
    }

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
                return Err(not_in_frame(&pretty(expr)));
            }
        }
        Ok(())
    }
}
