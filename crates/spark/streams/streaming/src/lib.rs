//! The Structured Streaming logic that needs no I/O or clock: the micro-batch state machine, checkpoint formats,
//! recovery, triggers, Kafka offset planning, progress and events.
//!
//! Plans, record batches, Kafka connections and files belong to the engine. `engine::query` drives a
//! [`machine::MicroBatch`] by executing its actions and reporting their outcomes.

pub mod checkpoint;
pub mod events;
pub mod kafka;
pub mod limits;
pub mod machine;
mod output_mode;
pub mod progress;
pub mod recovery;
pub mod time;
pub mod trigger;
pub mod watermark;

pub use machine::{Action, MicroBatch, Outcome, Step};
pub use output_mode::OutputMode;
