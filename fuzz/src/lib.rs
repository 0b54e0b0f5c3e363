//! What is fuzzed, and what must hold of it: one module a target. See docs/development/fuzzing.md.

pub mod batches;
pub mod compaction;
pub mod frame;
pub mod groups;
pub mod login;
mod memory;
pub mod records;
pub mod recovery;
pub mod schemas;
pub mod security;
pub mod sql;
pub mod stored;
pub mod telemetry;
pub mod transactions;

#[cfg(test)]
mod corpus;

// Scenario generators shared with the crates' property tests.
#[path = "../../crates/kafka/coordinator/tests/it/arbitrary.rs"]
mod arbitrary;
#[path = "../../simulator/tests/it/arbitrary_cleaning.rs"]
mod arbitrary_cleaning;
#[path = "../../crates/kafka/coordinator/tests/it/arbitrary_transactions.rs"]
mod arbitrary_transactions;
#[path = "../../simulator/tests/it/cleaning.rs"]
#[allow(dead_code)]
mod cleaning;
#[path = "../../crates/kafka/coordinator/tests/it/consumer_words.rs"]
mod consumer_words;
#[path = "../../crates/kafka/coordinator/tests/it/share_words.rs"]
mod share_words;
#[path = "../../crates/kafka/coordinator/tests/it/stage.rs"]
#[allow(dead_code)]
mod stage;
#[path = "../../crates/kafka/coordinator/tests/it/state.rs"]
mod state;
#[path = "../../simulator/tests/it/stop.rs"]
#[allow(dead_code)]
mod stop;
#[path = "../../crates/kafka/coordinator/tests/it/streams_words.rs"]
mod streams_words;
#[path = "../../crates/kafka/coordinator/tests/it/transaction_stage.rs"]
#[allow(dead_code)]
mod transaction_stage;
