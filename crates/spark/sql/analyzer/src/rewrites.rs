//! Adds to a logical plan the operators that resolved expressions need: joins for subqueries, windows, and projections.

pub mod as_of;
pub mod columns;
pub mod decorrelate;
pub mod equivalence;
pub mod grouping_sets;
pub mod shared_calls;
pub mod ties;
pub mod windows;
