//! Tests of tiered storage without I/O: overlapping segments, retention, and the decisions of a partition's task.

mod lineages;
