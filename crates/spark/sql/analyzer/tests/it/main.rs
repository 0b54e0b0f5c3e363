//! Tests that resolve queries and run them, without the engine and its connectors.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod growth;
mod interval_fields;
mod physical;
mod products;
mod resolution;
mod session;
mod subqueries;
