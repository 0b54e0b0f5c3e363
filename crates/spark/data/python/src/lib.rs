//! Worker processes that run the user's Python code. A foreachBatch query has a worker of its own, which uses PySpark's
//! socket protocol; all other functions share a pool of workers that run the package `andiron_worker`.
//! The client pickles the functions, so the workers' interpreter (`PYSPARK_PYTHON`,
//! else `python3`) should have the client's minor version.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests prepare and inspect files"))]

mod function;
mod kernel;
mod pool;
mod request;
mod spec;
mod task;
mod user_code;
mod wire;
mod worker;

pub use function::PythonFunction;
pub use request::{AsyncTask, Event, Request};
pub use spec::{Argument, Grouping, Mode, PythonSpec, TimeMode};
pub use task::{CancelGuard, Task, cancelled};
pub use user_code::UserCode;
pub use worker::{BatchWorker, Launcher, ListenerWorker, WorkerSetup, python as interpreter};

#[cfg(test)]
mod tests;
