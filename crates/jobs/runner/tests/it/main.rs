//! Pipelines and rewinds in an engine without a server. `tests/compat/jobs` has those with a coordinator and topics.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod auto_cdc;
mod dropped_tables;
mod job;
mod materialized_views;
mod memory;
mod pipeline_histories;
mod pipelines;
mod rewind_iceberg;
mod rewind_inputs;
mod rewind_readers;
mod rewinds;
mod secrets;
mod toy_format;
