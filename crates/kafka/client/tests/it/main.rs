//! The client against the real broker at ANDIRON_TEST_BOOTSTRAP. `cargo xtask compat` runs these cases against Andiron
//! and against Apache Kafka (tests/compat/kafka/test_our_client.py); without a broker there is nothing to run.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod consuming;
mod interop;
mod kip848;
mod producing;
mod reading;
mod support;
mod transactions;
