//! Worker processes that run the user's Python code. A foreachBatch query has a worker of its own, which uses PySpark's
//! socket protocol; UDFs share a pool. The client pickles the functions, so the workers' interpreter (`PYSPARK_PYTHON`,
//! else `python3`) should have the client's minor version.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests prepare and inspect files"))]

mod scalar;
mod user_code;
mod wire;
mod worker;

pub use scalar::{PythonFunction, PythonSpec};
pub use user_code::UserCode;
pub use worker::{BatchWorker, ListenerWorker, WorkerSetup};

#[cfg(test)]
mod tests;
