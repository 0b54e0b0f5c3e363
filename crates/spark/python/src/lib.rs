//! The user's Python. A foreachBatch query has a worker process of its own, spoken to over a socket as PySpark's own
//! workers are; functions of columns share some. They are pickled by the client's Python, so the workers should be the
//! same minor version: `PYSPARK_PYTHON`, else `python3`.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests prepare and inspect files"))]

mod scalar;
mod user_code;
mod wire;
mod worker;

pub use scalar::{PythonFunction, PythonSpec};
pub use user_code::UserCode;
pub use worker::{BatchWorker, WorkerSetup};

#[cfg(test)]
mod tests;
