//! What all families of functions share: the form of their definitions, and helpers for their kernels.

pub mod modes;
pub mod murmur;
pub mod partition_state;
pub mod prepared;
pub mod properties;
pub mod restrictions;
pub mod result_limit;
pub mod summary;
pub mod table;
