//! The limits of this crate.

/// The features of a vector for which a column's metadata has a name each.
pub(crate) const ATTRIBUTES_MAX: usize = 1 << 22;

/// The categories of a feature that a tree tests. Each split holds a bit for each.
pub(crate) const CATEGORIES_MAX: usize = 1 << 20;

/// Spark trains no deeper tree.
pub(crate) const TREE_DEPTH_MAX: usize = 30;

/// The memory that a model counts for each byte of its decoded data: one copy to score with, and one that programs read.
pub(crate) const MEMORY_PER_DATA_BYTE: usize = 3;
