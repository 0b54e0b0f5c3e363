//! One decision tree as it is saved, with its text and the importances of its features.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use andiron_java::number::double;
use andiron_values::SparkError;

use super::forest::{Forest, Split};
use crate::limits::{CATEGORIES_MAX, TREE_DEPTH_MAX};
use crate::saved::Row;

pub(crate) struct TreeNode {
    id: usize,
    pub prediction: f64,
    /// The weight of each class; or the count, the sum and the sum of squares of the labels.
    pub statistics: Vec<f64>,
    gain: f64,
    inner: Option<Inner>,
}

struct Inner {
    feature: usize,
    split: Split,
    children: [usize; 2],
}

/// The numbers that every node of a model must fit.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub features: usize,
    /// `None` for trees that predict numbers.
    pub classes: Option<usize>,
}

impl TreeNode {
    pub fn read(row: &Row, shape: Shape) -> Result<Self, SparkError> {
        let statistics: Vec<f64> = row.get("impurityStats")?;
        row.check(statistics.len() == shape.classes.unwrap_or(3), "`impurityStats` has a wrong size")?;
        let inner = (row.get::<i32>("leftChild")? != -1).then(|| {
            let (test, children) = (row.part("split")?, [row.get("leftChild")?, row.get("rightChild")?]);
            let (feature, values): (usize, Vec<f64>) =
                (test.get("featureIndex")?, test.get("leftCategoriesOrThreshold")?);
            let split = match (usize::try_from(test.get::<i32>("numCategories")?), values.as_slice()) {
                (Err(_), [threshold]) if !threshold.is_nan() => Split::Threshold(*threshold),
                (Ok(count @ ..=CATEGORIES_MAX), _) if values.iter().all(|it| (0.0..count as f64).contains(it)) => {
                    Split::Categories(values, count)
                }
                _ => return Err(row.damaged("a split is invalid")),
            };
            row.check(feature < shape.features, "a split has a feature beyond `numFeatures`")?;
            Ok(Inner { feature, split, children })
        });
        Ok(Self {
            id: row.get("id")?,
            prediction: row.get("prediction")?,
            statistics,
            gain: row.get("gain")?,
            inner: inner.transpose()?,
        })
    }
}

/// The nodes in pre-order.
pub(crate) struct Tree {
    pub nodes: Vec<TreeNode>,
    pub depth: usize,
}

impl Tree {
    /// `None` unless the nodes are one tree.
    pub fn new(mut nodes: Vec<TreeNode>) -> Option<Self> {
        nodes.sort_by_key(|node| node.id);
        let (mut pending, mut depth) = (vec![(0, 0)], 0);
        for (position, node) in nodes.iter().enumerate() {
            let (_, level) = pending.pop().filter(|(id, _)| (*id, node.id) == (position, position))?;
            pending.extend(node.inner.iter().flat_map(|inner| inner.children).rev().map(|child| (child, level + 1)));
            depth = depth.max(level);
        }
        (pending.is_empty() && depth <= TREE_DEPTH_MAX).then_some(Self { nodes, depth })
    }

    pub fn leaves(&self) -> usize {
        self.nodes.len().div_ceil(2)
    }

    /// Adds the tree to a forest. Returns its leaves from left to right, each with its number in the forest.
    pub fn add_to(&self, forest: &mut Forest) -> Vec<(usize, &TreeNode)> {
        let (mut numbers, mut leaves) = (vec![forest.add_tree(self.depth); self.nodes.len()], Vec::new());
        for node in &self.nodes {
            match &node.inner {
                Some(Inner { feature, split, children: [left, right] }) => {
                    numbers[*left] = forest.split(numbers[node.id], *feature, split);
                    numbers[*right] = numbers[*left] + 1;
                }
                None => leaves.push((numbers[node.id] as usize, node)),
            }
        }
        leaves
    }

    /// The gains of each feature's splits, weighted by their rows.
    pub fn gains(&self, shape: Shape) -> BTreeMap<usize, f64> {
        let mut gains = BTreeMap::new();
        for (node, inner) in self.nodes.iter().filter_map(|node| Some((node, node.inner.as_ref()?))) {
            let rows = if shape.classes.is_some() { node.statistics.iter().sum() } else { node.statistics[0] };
            *gains.entry(inner.feature).or_insert(0.0) += node.gain * rows;
        }
        gains
    }

    /// Appends the lines of `toDebugString` for a node and those below it.
    pub fn write(&self, id: usize, indent: usize, out: &mut String) {
        let Some(Inner { feature, split, children }) = &self.nodes[id].inner else {
            let _ = writeln!(out, "{:indent$}Predict: {}", "", double(self.nodes[id].prediction));
            return;
        };
        let (tests, operand) = match split {
            Split::Threshold(threshold) => (["<=", ">"], double(*threshold)),
            Split::Categories(left, _) => {
                (["in", "not in"], format!("{{{}}}", Vec::from_iter(left.iter().copied().map(double)).join(",")))
            }
        };
        for ((word, test), child) in ["If", "Else"].into_iter().zip(tests).zip(children) {
            let _ = writeln!(out, "{:indent$}{word} (feature {feature} {test} {operand})", "");
            self.write(*child, indent + 1, out);
        }
    }
}
