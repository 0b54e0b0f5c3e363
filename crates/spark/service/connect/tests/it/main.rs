//! Tests of the Spark Connect server, in one program.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod client;
mod jvm_errors;
mod service;
