//! Finds the leaves of decision trees. Many rows descend one tree together, level by level and without a branch, so that the
//! processor overlaps their steps.

use std::sync::Arc;

use andiron_function_def::result_limit::check_result_size;
use andiron_plan::spec::DataType;
use andiron_values::SparkError;
use andiron_values::linalg::{Vector, VectorBuilder, Vectors, vector_type};
use arrow::array::{ArrayRef, Float64Array};
use serde::{Deserialize, Serialize};

use crate::function::{Function, failure, null_input};

/// The rows that descend together.
const BLOCK_ROWS: usize = 32;
/// The limit of a node whose mask is the position of its set in [`Forest::sets`].
const IN_SETS: u64 = u64::MAX;

/// The test of an inner node.
#[derive(Clone)]
pub(crate) enum Split {
    /// Values up to this one go left.
    Threshold(f64),
    /// These of so many categories go left.
    Categories(Vec<f64>, usize),
}

/// How the value of a feature becomes the key that nodes test.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
enum Encoding {
    /// Keys are in the order of their values, with NaN last.
    Ordered,
    /// The category among so many, or their number for any other value.
    Category(usize),
    /// The same as a single bit.
    Bit(usize),
}

#[inline]
fn category(value: f64, count: usize) -> u64 {
    if f64::from(value as u32) == value { u64::from(value as u32).min(count as u64) } else { count as u64 }
}

impl Encoding {
    #[inline]
    fn key(&self, value: f64) -> u64 {
        match self {
            Self::Ordered if value.is_nan() => u64::MAX,
            // Adding 0 turns -0.0 into 0.0.
            Self::Ordered => match (value + 0.0).to_bits() {
                bits if value < 0.0 => !bits,
                bits => bits | (1 << 63),
            },
            Self::Category(count) => category(value, *count),
            Self::Bit(count) => 1 << category(value, *count),
        }
    }
}

/// A row goes on to `left`, or to the node after that if its key, under the mask, is above the limit. A leaf leads to itself.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Node {
    mask: u64,
    limit: u64,
    slot: u32,
    left: u32,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Forest {
    nodes: Vec<Node>,
    /// The root and the depth of each tree.
    trees: Vec<(u32, usize)>,
    /// The feature and the encoding of each key of a row.
    slots: Vec<(usize, Encoding)>,
    /// For each feature up to the last that is tested, its slots.
    slots_by_feature: Vec<Vec<u32>>,
    /// For the splits of 64 or more categories, a bit for each that goes right.
    sets: Vec<u64>,
}

impl Forest {
    #[inline]
    fn next(&self, node: &Node, key: u64) -> u32 {
        let goes_right = match node.limit {
            IN_SETS => (self.sets[(node.mask + key / 64) as usize] >> (key % 64)) & 1 == 1,
            limit => key & node.mask > limit,
        };
        node.left + u32::from(goes_right)
    }

    /// Adds nodes, which are leaves until they are split. Returns the number of the first.
    fn add_leaves(&mut self, count: u32) -> u32 {
        let first = self.nodes.len() as u32;
        self.nodes.extend((first..first + count).map(|left| Node { left, ..Node::default() }));
        first
    }

    /// Returns its root.
    pub fn add_tree(&mut self, depth: usize) -> u32 {
        let root = self.add_leaves(1);
        self.trees.push((root, depth));
        root
    }

    /// Splits a leaf, and returns its left child. The right one follows that.
    pub fn split(&mut self, node: u32, feature: usize, split: &Split) -> u32 {
        let (encoding, mask, limit) = match split {
            Split::Threshold(threshold) => (Encoding::Ordered, u64::MAX, Encoding::Ordered.key(*threshold)),
            Split::Categories(left, count) => {
                // Spark keeps the smaller side as a set, so a value that is no category goes to the larger one.
                let (mut right, other) = (vec![u64::MAX; count / 64 + 1], (left.len() > count / 2).then_some(*count));
                left.iter().map(|it| *it as usize).chain(other).for_each(|it| right[it / 64] &= !(1 << (it % 64)));
                if let [mask] = right[..] {
                    (Encoding::Bit(*count), mask, 0)
                } else {
                    self.sets.extend(&right);
                    (Encoding::Category(*count), (self.sets.len() - right.len()) as u64, IN_SETS)
                }
            }
        };
        self.slots_by_feature.resize(self.slots_by_feature.len().max(feature + 1), Vec::new());
        let known =
            self.slots_by_feature[feature].iter().copied().find(|slot| self.slots[*slot as usize].1 == encoding);
        let slot = known.unwrap_or_else(|| {
            self.slots_by_feature[feature].push(self.slots.len() as u32);
            self.slots.push((feature, encoding));
            self.slots.len() as u32 - 1
        });
        let left = self.add_leaves(2);
        self.nodes[node as usize] = Node { mask, limit, slot, left };
        left
    }

    /// Sets the keys of a row for its stored values, or for zeros in their places.
    #[inline]
    fn set_keys(&self, vector: Vector<'_>, row: usize, keys: &mut [[u64; BLOCK_ROWS]], are_zeros: bool) {
        for (feature, value) in vector.entries() {
            for slot in self.slots_by_feature.get(feature).into_iter().flatten().map(|slot| *slot as usize) {
                keys[slot][row] = self.slots[slot].1.key(if are_zeros { 0.0 } else { value });
            }
        }
    }

    /// Fails if a tree tests a feature beyond the end of a row's vector.
    fn check_short(&self, size: usize, row: usize, keys: &[[u64; BLOCK_ROWS]]) -> Result<(), SparkError> {
        for (mut at, _) in self.trees.iter().copied() {
            while let node = self.nodes[at as usize]
                && node.left != at
            {
                if let (feature, _) = self.slots[node.slot as usize]
                    && feature >= size
                {
                    return Err(failure(format!(
                        "A tree tests the feature {feature}, but a vector has the size {size}."
                    )));
                }
                at = self.next(&node, keys[node.slot as usize][row]);
            }
        }
        Ok(())
    }

    /// Calls `visit` with the first row of each block, each tree, and the leaves of the block's rows.
    fn descend(&self, column: &ArrayRef, mut visit: impl FnMut(usize, usize, &[u32])) -> Result<(), SparkError> {
        let (vectors, mut block) = (Vectors::new(column)?, Vec::new());
        let mut keys = Vec::from_iter(self.slots.iter().map(|(_, encoding)| [encoding.key(0.0); BLOCK_ROWS]));
        for first in (0..column.len()).step_by(BLOCK_ROWS) {
            let earlier: Vec<Vector<'_>> = std::mem::take(&mut block);
            for row in 0..BLOCK_ROWS.min(column.len() - first) {
                let vector = vectors.get(first + row)?.ok_or_else(null_input)?;
                if let Some(before) =
                    earlier.get(row).filter(|_| vector.indices.is_some() || vector.size < self.slots_by_feature.len())
                {
                    self.set_keys(*before, row, &mut keys, true);
                }
                self.set_keys(vector, row, &mut keys, false);
                if vector.size < self.slots_by_feature.len() {
                    self.check_short(vector.size, row, &keys)?;
                }
                block.push(vector);
            }

            for (tree, (root, depth)) in self.trees.iter().enumerate() {
                let mut places = [*root; BLOCK_ROWS];
                let places = &mut places[..block.len()];
                for _ in 0..*depth {
                    for (row, at) in places.iter_mut().enumerate() {
                        let node = &self.nodes[*at as usize];
                        *at = self.next(node, keys[node.slot as usize][row]);
                    }
                }
                visit(first, tree, places);
            }
        }
        Ok(())
    }
}

/// What a row gets from the values of its leaves.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Combine {
    /// Their sum, divided by this.
    Number(f64),
    /// Their sum as the margin of the second of two classes.
    Margins,
    /// The sum of their vectors of this size.
    Vector(usize),
    /// A vector with the value of each tree.
    Each,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Leaves {
    pub forest: Arc<Forest>,
    /// For each node one, or a vector.
    pub values: Vec<f64>,
    pub combine: Combine,
}

impl Function for Leaves {
    const NAME: &'static str = "TreeModel";

    fn returns(&self) -> DataType {
        if matches!(self.combine, Combine::Number(_)) { DataType::Double } else { vector_type() }
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let (column, values) = (&arguments[0], &self.values);
        let width = match self.combine {
            Combine::Number(_) | Combine::Margins => 1,
            Combine::Vector(size) => size,
            Combine::Each => self.forest.trees.len(),
        };
        check_result_size(column.len() * width * size_of::<f64>())?;
        let mut sums = vec![0.0; column.len() * width];
        self.forest.descend(column, |first, tree, leaves| {
            let (sums, leaves) = (&mut sums[first * width..], leaves.iter().map(|leaf| *leaf as usize));
            match self.combine {
                Combine::Each => sums.chunks_mut(width).zip(leaves).for_each(|(row, leaf)| row[tree] = values[leaf]),
                Combine::Vector(2) => add::<2>(sums, values, leaves),
                Combine::Vector(3) => add::<3>(sums, values, leaves),
                Combine::Vector(_) => sums.chunks_mut(width).zip(leaves).for_each(|(row, leaf)| {
                    row.iter_mut().zip(&values[leaf * width..]).for_each(|(sum, value)| *sum += value);
                }),
                Combine::Number(_) | Combine::Margins => add::<1>(sums, values, leaves),
            }
        })?;

        if let Combine::Number(divisor) = self.combine {
            return Ok(Arc::new(Float64Array::from_iter_values(sums.into_iter().map(|sum| sum / divisor))));
        }
        let mut out = VectorBuilder::new(column.len());
        for row in sums.chunks(width) {
            out.values.extend(matches!(self.combine, Combine::Margins).then(|| -row[0]));
            out.values.extend_from_slice(row);
            out.end_dense();
        }
        out.finish()
    }
}

#[inline]
fn add<const WIDTH: usize>(sums: &mut [f64], values: &[f64], leaves: impl Iterator<Item = usize>) {
    let values = values.as_chunks::<WIDTH>().0;
    for (row, leaf) in sums.as_chunks_mut::<WIDTH>().0.iter_mut().zip(leaves) {
        row.iter_mut().zip(values[leaf]).for_each(|(sum, value)| *sum += value);
    }
}
