//! Tests of the lower layers that need a session, and what the tests of streaming queries share with them.

pub(crate) mod buckets;
mod catalog;
mod delta;
pub(crate) mod fake_kafka;
mod files;
mod optimizer;
mod physical;
pub(crate) mod power_loss;
mod resolver;
mod show;

use andiron_plan::spec::{Relation, Statement};
use andiron_plan::sql::{Parameters, statement};

/// Parses a SQL query.
pub(crate) fn query(text: &str) -> Relation {
    match statement(text, &Parameters::default()).unwrap() {
        Statement::Query(relation) => *relation,
        other => panic!("{other:?}"),
    }
}
