//! A task: the calls of Python functions for one partition. It has a worker for each batch that is evaluated at
//! the same time, and a worker unpickles each function once.
//!
//! A run of a function begins with these frames: the task, the call, the pickled function and the schema of each output.
//! From then on only one side speaks at a time, so neither buffers more than a batch: the worker asks for each batch of
//! input and sends its output in between. It ends with a result in JSON. `andiron_worker/channel.py` is the other side.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use andiron_plan::spec::DataType as SparkType;
use andiron_plan::types::{struct_from_text, to_json};
use andiron_values::limits::WORKER_KILL_SECONDS;
use andiron_values::nulls::masked_for_python;
use andiron_values::{Exception, SparkError, types};
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::PythonFunction;
use super::pool::{Process, Worker};

const NEEDS_INPUT: u8 = b'N';
/// The kind of a frame with rows is the digit of their output.
const FIRST_OUTPUT: u8 = b'0';
const PARSE_SCHEMA: u8 = b'S';
const PROFILE: u8 = b'P';
const DONE: u8 = b'D';
const FAILED: u8 = b'F';

/// In Spark the JVM raises this for a result of an unknown class.
const PICKLE_EXCEPTION: &str = "net.razorvine.pickle.PickleException";

static LAST_ID: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static CURRENT: RefCell<Option<Arc<Task>>> = const { RefCell::new(None) };
}

pub struct Task {
    id: u64,
    partition: usize,
    /// The workers between two runs, each with the keys of the functions that it has unpickled.
    idle: Mutex<Vec<(Worker, Vec<String>)>>,
    status: Arc<Mutex<Status>>,
}

#[derive(Default)]
struct Status {
    is_cancelled: bool,
    /// The processes of the current runs.
    running: Vec<Arc<Process>>,
}

/// Cancels a task when it is dropped. A function that then does not return soon is killed.
pub struct CancelGuard(Arc<Mutex<Status>>);

impl Drop for CancelGuard {
    fn drop(&mut self) {
        let mut status = self.0.lock();
        status.is_cancelled = true;
        if !status.running.is_empty() {
            let status = Arc::clone(&self.0);
            std::thread::spawn(move || {
                std::thread::sleep(Duration::from_secs(WORKER_KILL_SECONDS));
                for process in &status.lock().running {
                    process.kill();
                }
            });
        }
    }
}

/// The error of a task whose result is no longer wanted.
pub fn cancelled() -> SparkError {
    SparkError::plain(Exception::Spark, "the task of the Python function was cancelled")
}

impl Task {
    pub fn new(partition: usize) -> (Arc<Self>, CancelGuard) {
        let task = Self::unguarded(partition);
        let guard = CancelGuard(Arc::clone(&task.status));
        (task, guard)
    }

    pub(crate) fn unguarded(partition: usize) -> Arc<Self> {
        let id = LAST_ID.fetch_add(1, Ordering::Relaxed);
        Arc::new(Self { id, partition, idle: Mutex::default(), status: Arc::default() })
    }

    /// Makes this the task of the expressions that `work` evaluates. DataFusion passes no context to a function.
    pub fn enter<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        struct Restore(Option<Arc<Task>>);
        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }

        let _restore = Restore(CURRENT.replace(Some(Arc::clone(self))));
        work()
    }

    /// The task that this thread has entered.
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Streams batches through a function, and blocks until it has returned. The output has the columns of `schema`.
    pub fn run(
        &self,
        function: &PythonFunction,
        schema: &SchemaRef,
        input: impl FnMut() -> Result<Option<RecordBatch>, SparkError>,
        mut output: impl FnMut(RecordBatch) -> Result<(), SparkError>,
    ) -> Result<(), SparkError> {
        self.request(function, &Value::Null, std::slice::from_ref(schema), input, |_, batch| output(batch)).map(drop)
    }

    /// [`Self::run`] with parameters, a result, and an output for each schema.
    pub(crate) fn request(
        &self,
        function: &PythonFunction,
        parameters: &Value,
        schemas: &[SchemaRef],
        input: impl FnMut() -> Result<Option<RecordBatch>, SparkError>,
        output: impl FnMut(usize, RecordBatch) -> Result<(), SparkError>,
    ) -> Result<Value, SparkError> {
        let (environment, idle) = (function.environment(), self.idle.lock().pop());
        let (mut worker, mut known) = match idle.filter(|(worker, _)| worker.environment == environment) {
            Some(idle) => idle,
            None => (Worker::acquire(environment)?, Vec::new()),
        };

        let is_known = known.contains(&function.key);
        let outcome = self.begin(&mut worker, function, is_known, parameters, schemas);
        let outcome = outcome.and_then(|()| exchange(&mut worker, function, schemas, input, output));
        self.status.lock().running.retain(|process| !Arc::ptr_eq(process, &worker.process));

        // After any other error than the function's own, the worker is in the middle of a run. Dropping it ends it.
        let result = outcome.map_err(|error| function.spec.with_crash_hint(error))?;
        if !is_known && result.is_ok() {
            known.push(function.key.clone());
        }
        self.idle.lock().push((worker, known));
        result.map_err(|traceback| {
            let exception = if traceback.starts_with(PICKLE_EXCEPTION) { Exception::Spark } else { Exception::Python };
            SparkError::plain(exception, traceback)
        })
    }

    fn begin(
        &self,
        worker: &mut Worker,
        function: &PythonFunction,
        is_known: bool,
        parameters: &Value,
        schemas: &[SchemaRef],
    ) -> Result<(), SparkError> {
        match &mut *self.status.lock() {
            Status { is_cancelled: true, .. } => return Err(cancelled()),
            status => status.running.push(Arc::clone(&worker.process)),
        }

        worker.set_idle_timeout(function.spec.idle_timeout)?;
        let task = json!({
            "id": self.id,
            "partition": self.partition,
            "files": worker.environment.files,
            "function": function.key,
            "parameters": parameters,
            "outputs": schemas.len(),
        })
        .to_string();
        let (call, command): (&[u8], &[u8]) =
            if is_known { (&[], &[]) } else { (&function.description, &function.spec.command) };
        let schemas = schemas.iter().map(|schema| encode_schema(schema, &function.spec.call.zone));
        let schemas = schemas.collect::<Result<Vec<_>, _>>()?;
        let frames = [task.as_bytes(), call, command].into_iter().chain(schemas.iter().map(Vec::as_slice));
        worker.send(&frames.collect::<Vec<_>>())
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        for (worker, _) in self.idle.get_mut().drain(..) {
            worker.release();
        }
    }
}

/// Answers the worker until the run ends. The inner error is the traceback of an exception in the function.
fn exchange(
    worker: &mut Worker,
    function: &PythonFunction,
    schemas: &[SchemaRef],
    mut input: impl FnMut() -> Result<Option<RecordBatch>, SparkError>,
    mut output: impl FnMut(usize, RecordBatch) -> Result<(), SparkError>,
) -> Result<Result<Value, String>, SparkError> {
    let zone = &function.spec.call.zone;
    loop {
        match worker.receive()? {
            (NEEDS_INPUT, _) => {
                let encoded = input()?.map(|batch| encode(&batch, zone)).transpose()?;
                worker.send(&[&encoded.unwrap_or_default()])?;
            }
            (PARSE_SCHEMA, text) => {
                let parsed = struct_from_text(&String::from_utf8_lossy(&text))?;
                let schema = encode_schema(&*types::arrow_schema(&parsed)?, zone)?;
                worker.send(&[to_json(&SparkType::Struct(parsed)).as_bytes(), &schema])?;
            }
            (PROFILE, profile) => function.user_code.add_profile(profile),
            (DONE, result) => return serde_json::from_slice(&result).map(Ok).map_err(SparkError::internal),
            (FAILED, traceback) => return Ok(Err(String::from_utf8_lossy(&traceback).into_owned())),
            (kind, content) => {
                let index = usize::from(kind.wrapping_sub(FIRST_OUTPUT));
                let schema = schemas.get(index);
                let schema = schema.ok_or_else(|| SparkError::internal(format!("frame {kind} of a Python worker")))?;
                for batch in StreamReader::try_new(content.as_slice(), None)? {
                    output(index, types::to_client(&batch?, schema)?)?;
                }
            }
        }
    }
}

fn encode_schema(schema: &Schema, zone: &str) -> Result<Vec<u8>, SparkError> {
    Ok(StreamWriter::try_new(Vec::new(), &types::client_schema(schema, zone))?.into_inner()?)
}

fn encode(batch: &RecordBatch, zone: &str) -> Result<Vec<u8>, SparkError> {
    let schema = types::client_schema(&batch.schema(), zone);
    let mut writer = StreamWriter::try_new(Vec::new(), &schema)?;
    writer.write(&types::to_client(&masked_for_python(batch)?, &schema)?)?;
    Ok(writer.into_inner()?)
}
