//! The names in a plan's node that may be those of functions in SQL or of variables.

use andiron_plan::spec::{Expr, FrameBound, GroupKind, JoinCriteria, Relation, RelationNode as Node, walk};

#[derive(Default)]
pub struct References<'a> {
    /// The name of each call, and whether it is that of a table function.
    pub calls: Vec<(&'a str, bool)>,
    pub attributes: Vec<&'a [String]>,
}

impl<'a> References<'a> {
    /// Those of expressions, without their subqueries.
    pub fn of(mut pending: Vec<&'a Expr>) -> Self {
        let mut found = Self::default();
        while let Some(expr) = pending.pop() {
            match expr {
                Expr::Function(call) => found.calls.push((&call.name, false)),
                Expr::Attribute { name, plan_id: None, .. } | Expr::Star { target: name, .. } => {
                    found.attributes.push(name);
                }
                Expr::Window(window) => {
                    let bounds = window.frame.iter().flat_map(|frame| [&frame.lower, &frame.upper]);
                    pending.extend(
                        bounds.filter_map(|it| if let FrameBound::Value(size) = it { Some(size) } else { None }),
                    );
                }
                _ => {}
            }
            pending.extend(walk::parts(expr));
        }
        found
    }

    /// Those of a node, without its inputs and subqueries.
    pub fn of_node(node: &'a Node) -> Self {
        let mut found = Self::of([node.expressions(), other_expressions(node)].concat());
        if let Node::TableFunction { name, .. } = node {
            found.calls.push((name, true));
        }
        found
    }
}

/// The expressions that [`Node::expressions`] leaves out.
fn other_expressions(node: &Node) -> Vec<&Expr> {
    match node {
        Node::Limit { limit: count, .. } | Node::Offset { offset: count, .. } => vec![count],
        Node::Values { rows } => rows.iter().flatten().collect(),
        Node::TableFunction { arguments: exprs, .. } | Node::CollectMetrics { metrics: exprs, .. } => {
            exprs.iter().collect()
        }
        Node::Unpivot { ids, values, .. } => ids.iter().chain(values.iter().flatten()).collect(),
        Node::AsOfJoin(of) => {
            let condition = if let JoinCriteria::On(condition) = &of.join.criteria { Some(condition) } else { None };
            [&of.left, &of.right].into_iter().chain(&of.tolerance).chain(condition).collect()
        }
        Node::NearestByJoin { ranking, .. } => vec![&ranking.child],
        Node::CoGroupMap { sides, .. } => sides.iter().flat_map(|(_, grouping)| grouping).collect(),
        Node::Aggregate(aggregate) => match &aggregate.kind {
            GroupKind::Pivot { column, values } => values.iter().chain([column]).collect(),
            _ => Vec::new(),
        },
        Node::Join(join) => {
            let condition = if let JoinCriteria::On(condition) = &join.criteria { Some(condition) } else { None };
            condition.into_iter().chain(lateral_arguments(&join.right).iter().filter(|_| join.is_lateral)).collect()
        }
        _ => Vec::new(),
    }
}

/// A lateral join resolves the arguments of a generator itself.
fn lateral_arguments(right: &Relation) -> &[Expr] {
    match &right.node {
        Node::SubqueryAlias { input, .. } => lateral_arguments(input),
        Node::TableFunction { arguments, .. } => arguments,
        _ => &[],
    }
}
