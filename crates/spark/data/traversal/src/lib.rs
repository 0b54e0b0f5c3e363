//! DataFusion's traversals of expressions and plans, compiled once.
//!
//! DataFusion's methods are generic over their closure, so each call copies the code that takes apart every kind of
//! expression or plan. The methods here do the same through a `dyn` closure. `clippy.toml` refuses the originals.
#![expect(clippy::disallowed_methods, reason = "these are the only calls of the originals")]

use std::sync::Arc;

use datafusion_common::Result;
use datafusion_common::tree_node::{DynTreeNode, Transformed, TreeNode, TreeNodeRecursion};
use datafusion_expr::{Expr, LogicalPlan};

type Visited = Result<TreeNodeRecursion>;
type Changed<T> = Result<Transformed<T>>;

/// The nodes that [`Traverse::visit`] reaches.
pub enum Reach {
    Children,
    /// The node itself, and then all below it.
    All,
}

/// The nodes that [`Traverse::change`] reaches, and their order.
pub enum Order {
    Children,
    Up,
    Down,
}

/// The methods of [`TreeNode`], under the same names.
pub trait Traverse: Sized {
    fn visit<'n>(&'n self, reach: Reach, visit: &mut dyn FnMut(&'n Self) -> Visited) -> Visited;

    fn change(self, order: Order, change: &mut dyn FnMut(Self) -> Changed<Self>) -> Changed<Self>;

    fn apply<'n>(&'n self, mut visit: impl FnMut(&'n Self) -> Visited) -> Visited {
        self.visit(Reach::All, &mut visit)
    }

    fn apply_children<'n>(&'n self, mut visit: impl FnMut(&'n Self) -> Visited) -> Visited {
        self.visit(Reach::Children, &mut visit)
    }

    fn exists(&self, mut test: impl FnMut(&Self) -> Result<bool>) -> Result<bool> {
        let end =
            self.apply(|node| Ok(if test(node)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }))?;
        Ok(end == TreeNodeRecursion::Stop)
    }

    fn map_children(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        self.change(Order::Children, &mut change)
    }

    fn transform_up(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        self.change(Order::Up, &mut change)
    }

    fn transform_down(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        self.change(Order::Down, &mut change)
    }
}

/// A blanket implementation would be compiled again in each crate that uses it.
macro_rules! by_tree_node {
    () => {
        fn visit<'n>(&'n self, reach: Reach, visit: &mut dyn FnMut(&'n Self) -> Visited) -> Visited {
            match reach {
                Reach::Children => TreeNode::apply_children(self, visit),
                Reach::All => TreeNode::apply(self, visit),
            }
        }

        fn change(self, order: Order, change: &mut dyn FnMut(Self) -> Changed<Self>) -> Changed<Self> {
            match order {
                Order::Children => TreeNode::map_children(self, change),
                Order::Up => TreeNode::transform_up(self, change),
                Order::Down => TreeNode::transform_down(self, change),
            }
        }
    };
}

impl Traverse for Expr {
    by_tree_node!();
}

impl Traverse for LogicalPlan {
    by_tree_node!();
}

/// Physical plans and expressions, whose traversals are small.
impl<T: DynTreeNode + ?Sized> Traverse for Arc<T> {
    by_tree_node!();
}

/// The traversals that only logical plans have. DataFusion calls them `*_expressions` and `*_with_subqueries`.
pub trait TraversePlan: Sized {
    fn apply_exprs(&self, visit: impl FnMut(&Expr) -> Visited) -> Visited;

    fn map_exprs(self, change: impl FnMut(Expr) -> Changed<Expr>) -> Changed<Self>;

    fn apply_into_subqueries(&self, visit: impl FnMut(&Self) -> Visited) -> Visited;

    fn transform_up_into_subqueries(self, change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self>;

    fn transform_down_into_subqueries(self, change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self>;
}

impl TraversePlan for LogicalPlan {
    fn apply_exprs(&self, mut visit: impl FnMut(&Expr) -> Visited) -> Visited {
        apply_exprs(self, &mut visit)
    }

    fn map_exprs(self, mut change: impl FnMut(Expr) -> Changed<Expr>) -> Changed<Self> {
        map_exprs(self, &mut change)
    }

    fn apply_into_subqueries(&self, mut visit: impl FnMut(&Self) -> Visited) -> Visited {
        apply_into_subqueries(self, &mut visit)
    }

    fn transform_up_into_subqueries(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        transform_up_into_subqueries(self, &mut change)
    }

    fn transform_down_into_subqueries(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        transform_down_into_subqueries(self, &mut change)
    }
}

type ChangePlan<'a> = &'a mut dyn FnMut(LogicalPlan) -> Changed<LogicalPlan>;

fn apply_exprs(plan: &LogicalPlan, visit: &mut dyn FnMut(&Expr) -> Visited) -> Visited {
    plan.apply_expressions(visit)
}

fn map_exprs(plan: LogicalPlan, change: &mut dyn FnMut(Expr) -> Changed<Expr>) -> Changed<LogicalPlan> {
    plan.map_expressions(change)
}

fn apply_into_subqueries(plan: &LogicalPlan, visit: &mut dyn FnMut(&LogicalPlan) -> Visited) -> Visited {
    plan.apply_with_subqueries(visit)
}

fn transform_up_into_subqueries(plan: LogicalPlan, change: ChangePlan<'_>) -> Changed<LogicalPlan> {
    plan.transform_up_with_subqueries(change)
}

fn transform_down_into_subqueries(plan: LogicalPlan, change: ChangePlan<'_>) -> Changed<LogicalPlan> {
    plan.transform_down_with_subqueries(change)
}
