//! The stages that prepare numbers and categories.

pub(crate) mod assembler;
pub(crate) mod buckets;
pub(crate) mod imputer;
pub(crate) mod labels;
pub(crate) mod one_hot;
pub(crate) mod scalers;
pub(crate) mod vector_indexer;
