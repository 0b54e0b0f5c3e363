//! The models that predict.

pub(crate) mod als;
pub(crate) mod bayes;
pub(crate) mod forest;
pub(crate) mod kmeans;
pub(crate) mod linear;
pub(crate) mod outputs;
mod tree;
pub(crate) mod trees;
