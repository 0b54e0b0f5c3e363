//! CSV records as Spark reads and writes them.

pub mod columns;
pub mod infer;
pub mod number;
pub mod options;
pub mod record;
pub mod texts;
mod write;

pub use write::{CsvWriteOptions, CsvWriter};
