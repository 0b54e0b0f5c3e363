//! Tests of tiered storage without I/O: overlapping segments, retention, and the decisions of a partition's task.

mod deletion;
mod lineages;
mod local_deletion;
mod log_start;
mod objects;
mod scenario;
mod scheduling;
