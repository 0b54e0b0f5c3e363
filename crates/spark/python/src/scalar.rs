//! Scalar Python functions (`udf` and `pandas_udf`). Arguments and results are exchanged with a worker process as Arrow
//! streams. Idle workers are pooled; each serves one partition at a time.

use std::collections::HashSet;
use std::ffi::OsString;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use andiron_codecs::kernel::BoundKernel;
use andiron_plan::spec::PythonUdf;
use andiron_values::limits::{WORKER_FUNCTIONS_MAX, WORKER_RESPONSE_BYTES_MAX, WORKERS_IDLE_MAX, WORKERS_IDLE_SECONDS};
use andiron_values::{Exception, SparkError, types};
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tempfile::TempDir;

use super::UserCode;
use super::worker::{Tail, python};

const WORKER_SCRIPT: &str = include_str!("functions.py");

/// PySpark's `PythonEvalType` values for scalar functions of rows, pandas series and Arrow arrays.
const SCALAR_EVAL_TYPES: [i32; 6] = [100, 101, 200, 204, 250, 251];

/// A call of a Python function as the client defined it.
#[derive(Clone, Serialize, Deserialize)]
pub struct PythonSpec {
    name: String,
    deterministic: bool,
    /// PySpark's `PythonEvalType`.
    eval_type: i32,
    /// The pickled function.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    command: Bytes,
    python_version: String,
    additional_includes: Vec<String>,
    returns: DataType,
    /// The keyword of each argument; `None` for positional arguments.
    names: Vec<Option<String>>,
    zone: String,
}

impl PythonSpec {
    pub fn new(udf: &PythonUdf, names: Vec<Option<String>>, zone: String) -> Result<Self, SparkError> {
        if !SCALAR_EVAL_TYPES.contains(&udf.eval_type) && !udf.is_table_function() {
            return Err(SparkError::unsupported(format!(
                "the Python function {} of the kind {} in a select list: only functions of rows, series and arrays are",
                udf.name, udf.eval_type
            )));
        }
        let Some(output) = &udf.output_type else {
            return Err(SparkError::internal(format!("the Python function {} has no type", udf.name)));
        };

        Ok(Self {
            name: udf.name.clone(),
            deterministic: udf.deterministic,
            eval_type: udf.eval_type,
            command: udf.command.clone(),
            python_version: udf.python_version.clone(),
            additional_includes: udf.additional_includes.clone(),
            returns: types::to_arrow(output)?,
            names,
            zone,
        })
    }
}

fn to_base64<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    BASE64_STANDARD.decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(serde::de::Error::custom)
}

/// The kernel of one Python function call.
pub struct PythonFunction {
    spec: PythonSpec,
    /// An Arrow stream without batches, whose schema gives the result type.
    result_schema: Vec<u8>,
    files: Option<Arc<TempDir>>,
    /// Identifies the pickled function in the workers' caches.
    function_id: String,
    key: String,
}

impl PythonFunction {
    pub fn new(spec: PythonSpec, user_code: &UserCode) -> Result<Self, SparkError> {
        let PythonSpec { name, deterministic, eval_type, command, returns, names, zone, .. } = &spec;
        let schema = client_schema(vec![Field::new("result", returns.clone(), true)], zone);

        let mut hasher = DefaultHasher::new();
        (command, &spec.additional_includes).hash(&mut hasher);
        let function_id = format!("{:x}-{}", hasher.finish(), command.len());
        let key = format!("{name} {function_id} {names:?} {zone} {returns} {eval_type} {deterministic}");
        Ok(Self { result_schema: to_ipc_stream(&schema, None)?, spec, files: user_code.folder(), function_id, key })
    }

    pub fn returns(&self) -> &DataType {
        &self.spec.returns
    }

    fn call(&self, python: OsString, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SparkError> {
        let fields =
            args.iter().enumerate().map(|(index, arg)| Field::new(index.to_string(), arg.data_type().clone(), true));
        let fields: Vec<Field> = fields.collect();
        let schema = client_schema(fields.clone(), &self.spec.zone);
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), args.to_vec(), &options)?;
        let arguments = to_ipc_stream(&schema, Some(&types::to_client(&batch, &schema)?))?;

        let environment = Environment { python, files: self.files.as_ref().map(|files| files.path().to_owned()) };
        let mut worker = Worker::acquire(environment)?;
        let response = worker.evaluate(self, rows, &arguments)?;
        // A worker that did not respond has exited; one that did is ready for the next call.
        worker.release();
        let response = response.map_err(|traceback| SparkError::plain(Exception::Python, traceback))?;

        let mut batches = StreamReader::try_new(response.as_slice(), None)?;
        let column = match batches.next() {
            Some(batch) => Arc::clone(batch?.column(0)),
            None => return Err(SparkError::internal("the Python worker's response has no column")),
        };
        types::conform(&column, &Field::new("result", self.spec.returns.clone(), true))
    }
}

fn client_schema(fields: Vec<Field>, zone: &str) -> SchemaRef {
    types::client_schema(&Schema::new(fields), zone)
}

fn to_ipc_stream(schema: &SchemaRef, batch: Option<&RecordBatch>) -> Result<Vec<u8>, SparkError> {
    let mut writer = StreamWriter::try_new(Vec::new(), schema)?;
    if let Some(batch) = batch {
        writer.write(batch)?;
    }
    Ok(writer.into_inner()?)
}

impl BoundKernel for PythonFunction {
    fn name(&self) -> &'static str {
        "python_function"
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn run(&self, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SparkError> {
        // The function may block for a long time, so let other threads take over this thread's tasks.
        let flavor = tokio::runtime::Handle::try_current().map(|handle| handle.runtime_flavor());
        if matches!(flavor, Ok(tokio::runtime::RuntimeFlavor::MultiThread)) {
            return tokio::task::block_in_place(|| self.call(python(), args, rows));
        }
        self.call(python(), args, rows)
    }

    fn is_per_row(&self) -> bool {
        true
    }

    fn is_deterministic(&self) -> bool {
        self.spec.deterministic
    }
}

/// Workers with the same environment are interchangeable.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Environment {
    python: OsString,
    files: Option<PathBuf>,
}

struct Worker {
    environment: Environment,
    child: Child,
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
    /// The ids of the functions that the worker has already received.
    cached_functions: HashSet<String>,
    stderr: Arc<Mutex<Tail>>,
}

#[derive(Default)]
struct IdlePool {
    /// The most recently used worker is last.
    workers: Vec<(Worker, Instant)>,
    /// Whether the eviction thread is running.
    is_watched: bool,
}

static IDLE: LazyLock<Mutex<IdlePool>> = LazyLock::new(Mutex::default);

impl Drop for Worker {
    fn drop(&mut self) {
        // An error means that the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Worker {
    fn acquire(environment: Environment) -> Result<Self, SparkError> {
        let mut idle = IDLE.lock();
        if let Some(index) = idle.workers.iter().rposition(|(worker, _)| worker.environment == environment) {
            return Ok(idle.workers.remove(index).0);
        }
        drop(idle);
        Self::start(environment)
    }

    fn release(self) {
        let mut idle = IDLE.lock();
        if !std::mem::replace(&mut idle.is_watched, true) {
            std::thread::spawn(evict_idle_workers);
        }
        idle.workers.push((self, Instant::now()));
        let oldest = (idle.workers.len() > WORKERS_IDLE_MAX).then(|| idle.workers.remove(0));
        drop(idle);
        drop(oldest);
    }

    fn start(environment: Environment) -> Result<Self, SparkError> {
        let failed = |reason: String| {
            SparkError::plain(
                Exception::Spark,
                format!(
                    "cannot run {} (set PYSPARK_PYTHON to a Python that has pyspark): {reason}",
                    environment.python.display()
                ),
            )
        };

        let mut command = Command::new(&environment.python);
        if let Some(files) = &environment.files {
            command.current_dir(files.join("files"));
        }
        let mut child = command
            .args(["-c", WORKER_SCRIPT])
            .env("PYTHONHASHSEED", "0")
            .env("SPARK_PYTHON_RUNTIME", "PYTHON_WORKER")
            .env_remove("SPARK_REMOTE")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| failed(error.to_string()))?;

        let stderr = Arc::new(Mutex::new(Tail::default()));
        let (Some(requests), Some(responses), Some(mut errors)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(SparkError::internal("the Python worker has no pipes"));
        };
        let tail = Arc::clone(&stderr);
        std::thread::spawn(move || {
            let mut buffer = vec![0; 8192];
            while let Ok(count @ 1..) = errors.read(&mut buffer) {
                tail.lock().add(&buffer[..count]);
                // Forward the function's printed output.
                let _ = std::io::stderr().write_all(&buffer[..count]);
            }
        });

        let responses = BufReader::new(responses);
        Ok(Self { environment, child, requests, responses, cached_functions: HashSet::new(), stderr })
    }

    /// Returns the results as an Arrow stream, or the traceback if the function raised an exception.
    fn evaluate(
        &mut self,
        function: &PythonFunction,
        rows: usize,
        arguments: &[u8],
    ) -> Result<Result<Vec<u8>, String>, SparkError> {
        let is_full = self.cached_functions.len() >= WORKER_FUNCTIONS_MAX;
        if is_full {
            self.cached_functions.clear();
        }
        let is_new = self.cached_functions.insert(function.function_id.clone());

        match self.exchange(function, is_new, is_full, rows, arguments) {
            Ok(response) => {
                if response.is_err() {
                    // Unpickling may have failed, so send the function again next time.
                    self.cached_functions.remove(&function.function_id);
                }
                Ok(response)
            }
            Err(error) => Err(self.crash_error(&error)),
        }
    }

    fn exchange(
        &mut self,
        function: &PythonFunction,
        is_new: bool,
        clears_cache: bool,
        rows: usize,
        arguments: &[u8],
    ) -> std::io::Result<Result<Vec<u8>, String>> {
        let command: &[u8] = if is_new { &function.spec.command } else { &[] };
        let request = serde_json::json!({
            "key": function.function_id,
            "forget": clears_cache,
            "python": function.spec.python_version,
            "includes": function.spec.additional_includes,
            "files": self.environment.files,
            "kind": function.spec.eval_type,
            "rows": rows,
            "zone": function.spec.zone,
            "names": function.spec.names,
            "lengths": [command.len(), arguments.len(), function.result_schema.len()],
        });

        writeln!(self.requests, "{request}")?;
        self.requests.write_all(command)?;
        self.requests.write_all(arguments)?;
        self.requests.write_all(&function.result_schema)?;
        self.requests.flush()?;

        let (mut status, mut length) = ([0; 4], [0; 8]);
        self.responses.read_exact(&mut status)?;
        self.responses.read_exact(&mut length)?;
        let length = u64::from_be_bytes(length);
        if length > WORKER_RESPONSE_BYTES_MAX {
            let reason = format!("{length} bytes from the worker for one batch");
            return Err(std::io::Error::new(std::io::ErrorKind::InvalidData, reason));
        }

        let mut content = Vec::new();
        let read = (&mut self.responses).take(length).read_to_end(&mut content)?;
        if u64::try_from(read) != Ok(length) {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        Ok(match i32::from_be_bytes(status) {
            0 => Ok(content),
            _ => Err(String::from_utf8_lossy(&content).into_owned()),
        })
    }

    fn crash_error(&mut self, error: &std::io::Error) -> SparkError {
        // Sleep once more after the exit, so that the stderr thread can read the last bytes.
        let mut status = None;
        for _ in 0..40 {
            status = self.child.try_wait().ok().flatten();
            std::thread::sleep(Duration::from_millis(50));
            if status.is_some() {
                break;
            }
        }

        let status = status.map_or_else(|| error.to_string(), |status| status.to_string());
        let output = self.stderr.lock().text();
        let hint = if output.contains("ImportError") || output.contains("ModuleNotFoundError") {
            "\nSet PYSPARK_PYTHON to a Python that has pyspark and pyarrow."
        } else {
            ""
        };
        SparkError::plain(
            Exception::Spark,
            format!("Python worker exited unexpectedly (crashed): {status}\n{output}{hint}").trim_end().to_owned(),
        )
    }
}

/// Stops workers that have been idle for too long. Returns when the pool is empty.
fn evict_idle_workers() {
    let limit = Duration::from_secs(WORKERS_IDLE_SECONDS);
    loop {
        std::thread::sleep(limit / 4);

        let mut idle = IDLE.lock();
        let all = std::mem::take(&mut idle.workers);
        let (old, kept): (Vec<_>, Vec<_>) = all.into_iter().partition(|(_, since)| since.elapsed() > limit);
        let is_done = kept.is_empty();
        idle.workers = kept;
        idle.is_watched = !is_done;
        drop(idle);
        drop(old);
        if is_done {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use arrow::array::{AsArray, Int32Array};
    use arrow::datatypes::Int32Type;

    use super::*;

    /// Implements the worker protocol without any Python packages. The "pickled function" selects the response.
    const STAND_IN: &str = r#"
import json, struct, sys
requests, responses = sys.stdin.buffer, sys.stdout.buffer
known = {}
for line in iter(requests.readline, b""):
    request = json.loads(line)
    command, arguments, result = map(requests.read, request["lengths"])
    if command:
        known[request["key"]] = command
    command = known[request["key"]]
    if command == b"die":
        sys.exit("out of ideas")
    status, content = (-2, b"Traceback: no") if command == b"fail" else (0, arguments)
    responses.write(struct.pack("!iQ", status, len(content)) + content)
    responses.flush()
"#;

    fn function(command: &'static str) -> PythonFunction {
        let udf = PythonUdf {
            name: "f".to_owned(),
            deterministic: true,
            arguments: Vec::new(),
            output_type: Some(andiron_plan::spec::DataType::Integer),
            eval_type: 100,
            command: command.as_bytes().into(),
            python_version: "3.11".to_owned(),
            additional_includes: Vec::new(),
            is_distinct: false,
        };
        PythonFunction::new(PythonSpec::new(&udf, vec![None], "UTC".to_owned()).unwrap(), &UserCode::default()).unwrap()
    }

    #[test]
    fn a_worker_returns_its_result_or_the_reason_of_its_failure() {
        let folder = tempfile::tempdir().unwrap();
        let python = folder.path().join("python");
        std::fs::write(folder.path().join("stand_in.py"), STAND_IN).unwrap();
        let script = format!("#!/bin/sh\nexec python3 {}/stand_in.py\n", folder.path().display());
        std::fs::write(&python, script).unwrap();
        std::fs::set_permissions(&python, std::fs::Permissions::from_mode(0o755)).unwrap();
        let python = OsString::from(python);

        let column: ArrayRef = Arc::new(Int32Array::from(vec![Some(1), None, Some(3)]));
        let evaluate = |command| function(command).call(python.clone(), &[Arc::clone(&column)], 3);
        for _ in 0..2 {
            let values = evaluate("return").unwrap();
            assert_eq!(values.as_primitive::<Int32Type>().iter().collect::<Vec<_>>(), [Some(1), None, Some(3)]);
        }

        let failed = evaluate("fail").unwrap_err();
        assert_eq!((failed.exception(), failed.message()), (Exception::Python, "Traceback: no"));
        let crashed = evaluate("die").unwrap_err().to_string();
        assert!(
            crashed.starts_with("Python worker exited unexpectedly (crashed)") && crashed.contains("out of ideas"),
            "{crashed}"
        );
        let missing = function("return").call("/no/python".into(), &[column], 3).unwrap_err().to_string();
        assert!(missing.contains("PYSPARK_PYTHON"), "{missing}");
    }
}
