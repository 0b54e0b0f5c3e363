//! Gives the columns of DataFrames their identities, by which `expressions::frames` resolves `frame.column`.

use std::sync::Arc;

use andiron_plan::spec::{Expr, Join, JoinKind, Relation, RelationNode as Node, SetOperationKind};
use andiron_planner::Resolved;
use andiron_values::{SparkError, settings};

use super::scope::is_visible;
use super::walk::parts;
use super::{Resolver, pretty, zip};
use crate::expressions::frames::{UNSENT_ID, not_in_frame};
use crate::kept::FrameOutput;

/// Whether Spark Connect finds a DataFrame below a node. It does not look into a union, and `zip` dissolves projections.
fn has_frame(node: &Node, id: i64) -> bool {
    let mut inputs: Vec<&Relation> = node.inputs();
    match node {
        Node::SetOperation { kind: SetOperationKind::Union, .. } => return false,
        Node::Zip { left, .. } => inputs = Vec::from_iter(zip::projections(left).pop()),
        _ => {}
    }
    inputs.iter().any(|input| input.plan_id == Some(id) || has_frame(&input.node, id))
}

/// Whether a node may read a temporary view, in which Spark finds DataFrames too.
fn reads_by_name(node: &Node) -> bool {
    matches!(node, Node::ReadTable { .. }) || node.inputs().iter().any(|input| reads_by_name(&input.node))
}

/// The inputs whose columns a node can pass on.
fn passed_inputs(node: &Node) -> Vec<&Relation> {
    match node {
        Node::SetOperation { left, .. } => vec![left],
        Node::Join(Join { left, kind: JoinKind::LeftSemi | JoinKind::LeftAnti, .. }) => vec![left],
        other => other.inputs(),
    }
}

/// Notes that the DataFrame with a plan id has these columns.
pub(super) fn add_plan_id(rows: &mut Resolved, id: Option<i64>) {
    let Some(id) = id else { return };
    for (position, column) in rows.columns.iter_mut().enumerate() {
        column.identity.enter(id, position);
    }
}

/// The plan id by which the client refers to the columns of a relation.
pub(super) fn own_plan_id(relation: &Relation) -> Option<i64> {
    match &relation.node {
        Node::CollectMetrics { input, .. } if input.plan_id == relation.plan_id => {
            relation.plan_id.and(Some(UNSENT_ID))
        }
        _ => relation.plan_id,
    }
}

impl Resolver<'_> {
    /// Notes the columns of a relation that is a DataFrame, and returns them.
    pub(super) fn note_frame(&self, rows: &Resolved, relation: &Relation) -> Option<Arc<FrameOutput>> {
        let plan_id = relation.plan_id?;
        let mut frames = self.frames.lock();

        let mut inputs = Vec::new();
        let mut pending = passed_inputs(&relation.node);
        while let Some(input) = pending.pop() {
            match input.plan_id {
                Some(id) => inputs.extend(frames.get(&id).cloned()),
                None => pending.extend(passed_inputs(&input.node)),
            }
        }

        let visible = rows.columns.iter().filter(|column| is_visible(column));
        let columns = visible.map(|column| (column.name.clone(), column.identity.origin())).collect();
        let output = Arc::new(FrameOutput { plan_id, columns, inputs });
        frames.insert(plan_id, Arc::clone(&output));
        Some(output)
    }

    /// Spark Connect also rejects references that a local Spark resolves. A client gets that by setting
    /// [`settings::STRICT_COLUMN_RESOLUTION`] to any value.
    pub(super) fn check_frame_columns(&self, node: &Node, input: &Resolved) -> Result<(), SparkError> {
        if self.session.conf().given(settings::STRICT_COLUMN_RESOLUTION).is_none() || matches!(node, Node::Drop { .. })
        {
            return Ok(());
        }

        let scope = self.scope(input);
        let mut pending = node.expressions();
        while let Some(expr) = pending.pop() {
            pending.extend(parts(expr));
            if let Expr::Attribute { name, plan_id: Some(id), .. } = expr
                && !scope.is_local_frame(*id)
                && let Ok((_, Some(_))) = scope.attribute(name, Some(*id))
                && !has_frame(node, *id)
                && !reads_by_name(node)
            {
                return Err(not_in_frame(&pretty(expr)));
            }
        }
        Ok(())
    }
}
