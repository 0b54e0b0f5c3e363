//! The tests that need a session of the engine: its commands, its connectors or its streaming queries. They are one program,
//! because each links DataFusion.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::disallowed_methods)]

mod buckets;
mod catalog;
mod delta;
mod fake_kafka;
mod files;
mod golden;
mod iceberg;
mod optimizer;
mod power_loss;
mod query;
mod session;
mod show;

use andiron_plan::spec::{Relation, Statement};
use andiron_plan::sql::{Parameters, statement};

/// Parses a SQL query.
fn query(text: &str) -> Relation {
    match statement(text, &Parameters::default()).unwrap() {
        Statement::Query(relation) => *relation,
        other => panic!("{other:?}"),
    }
}
