//! `joinWith` of the JVM client: a join whose result has the row of each side as one column, `_1` and `_2`.

use crate::{
    PlanError,
    proto::join::JoinDataType,
    spec::{Expr, Join, JoinKind, Relation, RelationNode},
};

/// Each side gets its row as a struct before the join, so that a row without a match is paired with null.
pub(super) fn paired(join: Join, types: JoinDataType) -> Result<RelationNode, PlanError> {
    if matches!(join.kind, JoinKind::LeftSemi | JoinKind::LeftAnti) {
        return Err(PlanError::invalid("a semi or anti join in joinWith"));
    }
    let (left, left_row) = with_row(join.left, "__left_row", types.is_left_struct);
    let (right, right_row) = with_row(join.right, "__right_row", types.is_right_struct);
    let input = Box::new(RelationNode::Join(Join { left, right, ..join }).into());
    let pairs = RelationNode::Project { input, expressions: vec![left_row, right_row] };
    Ok(RelationNode::ToDf { input: Box::new(pairs.into()), columns: vec!["_1".to_owned(), "_2".to_owned()] })
}

/// Adds the column `name` with the whole row, and returns the expression that selects it. A row that the client does not
/// take for a struct has one field.
fn with_row(input: Box<Relation>, name: &str, is_struct: bool) -> (Box<Relation>, Expr) {
    let star = |target| Expr::Star { target, plan_id: None, except: Vec::new() };
    let expressions = vec![star(Vec::new()), Expr::function("struct", vec![star(Vec::new())]).alias(name)];
    let selected = if is_struct { Expr::attribute([name]) } else { star(vec![name.to_owned()]) };
    (Box::new(RelationNode::Project { input, expressions }.into()), selected)
}
