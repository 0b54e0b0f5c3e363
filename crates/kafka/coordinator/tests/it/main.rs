//! The group coordinator as its callers see it: scenarios told in directives, bytes captured from Apache Kafka, and the
//! rule that a log replayed is the machine that wrote it.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod arbitrary;
mod arbitrary_transactions;
mod captured;
mod consumer_words;
mod limits;
mod replay;
mod scenarios;
mod share_coverage;
mod share_partition;
mod share_state;
mod share_words;
mod stage;
mod state;
mod streams_model;
mod streams_words;
mod transaction_stage;
mod transactions;
