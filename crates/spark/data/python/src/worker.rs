//! The worker process of a foreachBatch query. That of a streaming listener starts in the same way.

mod listener;

use std::ffi::OsString;
use std::io::Write as _;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use andiron_values::limits::{WORKER_START_SECONDS_MAX, WORKER_STDERR_BYTES_MAX};
use andiron_values::{Exception, SparkError};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

use super::wire::{Response, read_response, read_text, write_bytes, write_text};
pub use listener::ListenerWorker;

/// Runs PySpark's worker with its own `print` calls silenced; the output of the user's function is kept. An uncaught
/// exception is written after a NUL byte, so that it can be reported as the query's error and is not forwarded.
const LAUNCH: &str = "import runpy, sys, traceback
sys.excepthook = lambda *error: sys.stderr.write('\\0' + ''.join(traceback.format_exception(*error)))
module = 'pyspark.sql.connect.streaming.worker.' + sys.argv.pop()
runpy.run_module(module, {'print': lambda *text, **options: None}, '__main__', True)";

/// Prints the installed PySpark's version and folder without the cost of importing it.
const PROBE: &str = "import importlib.util,os,re,sys
spec=importlib.util.find_spec('pyspark')
if spec is None: sys.exit('No module named pyspark')
p=list(spec.submodule_search_locations)[0]
print(re.search(r'__version__[^=]*=\\s*[\"\\']([^\"\\']+)',open(os.path.join(p,'version.py')).read()).group(1))
print(p)";

#[derive(Clone)]
pub struct WorkerSetup {
    /// This server's Spark Connect listener, such as `sc://localhost:15002`. Its parameters may hold the token.
    pub connect_url: String,
    /// The owner of the session.
    pub user: String,
    /// The client's session, which the pickled function may refer to.
    pub session_id: String,
    /// The client's Python version, such as `3.11`.
    pub python_version: String,
    /// The pickled function.
    pub command: Bytes,
    pub launcher: Launcher,
}

/// How the Python processes of a session are started on its node.
#[derive(Clone, Debug)]
pub struct Launcher {
    pub python: OsString,
    /// Additions to their environment.
    pub variables: Vec<(String, String)>,
}

impl Default for Launcher {
    fn default() -> Self {
        Self { python: python(), variables: Vec::new() }
    }
}

impl WorkerSetup {
    fn user_url(&self) -> String {
        let separator = if self.connect_url.contains("/;") { ";" } else { "/;" };
        format!("{}{separator}user_id={}", self.connect_url, self.user)
    }
}

/// A running foreachBatch worker.
pub struct BatchWorker {
    child: Child,
    socket: BufStream<TcpStream>,
    pid: i32,
    needs_session_copy: bool,
    stderr: Arc<Mutex<Tail>>,
}

/// The last bytes of a process's output.
#[derive(Default)]
pub(super) struct Tail(Vec<u8>);

impl Tail {
    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
        if let Some(excess) = self.0.len().checked_sub(WORKER_STDERR_BYTES_MAX) {
            self.0.drain(..excess);
        }
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.0).replace('\0', "").trim().to_owned()
    }
}

/// The interpreter for workers.
pub fn python() -> OsString {
    std::env::var_os("PYSPARK_PYTHON").filter(|p| !p.is_empty()).unwrap_or_else(|| "python3".into())
}

fn start_error(reason: impl std::fmt::Display) -> SparkError {
    SparkError::plain(
        Exception::StreamingRunner,
        format!("Streaming Runner initialization failed, returned error: {reason}"),
    )
}

/// Returns the version and folder of the interpreter's PySpark.
async fn probe(python: &OsString) -> Result<(String, String), SparkError> {
    let output = Command::new(python).arg("-c").arg(PROBE).stdin(Stdio::null()).output().await.map_err(|e| {
        start_error(format!("cannot run {} (set PYSPARK_PYTHON to a Python that has pyspark): {e}", python.display()))
    })?;
    let printed = String::from_utf8_lossy(&output.stdout);
    match (output.status.success(), printed.lines().next(), printed.lines().nth(1)) {
        (true, Some(version), Some(folder)) => Ok((version.to_owned(), folder.to_owned())),
        _ => {
            let reason = String::from_utf8_lossy(&output.stderr);
            Err(start_error(format!(
                "{} (set PYSPARK_PYTHON to a Python that has pyspark): {}",
                python.display(),
                reason.trim()
            )))
        }
    }
}

/// Since PySpark 4.3, every batch request includes the id of the session in which the function runs.
fn needs_session_copy(version: &str) -> bool {
    let mut numbers = version.split('.').map(|n| n.chars().take_while(char::is_ascii_digit).collect::<String>());
    let mut next = || numbers.next().and_then(|n| n.parse::<u32>().ok()).unwrap_or(0);
    (next(), next()) >= (4, 3)
}

impl BatchWorker {
    /// Starts the process, sends it the function and waits until it is ready.
    pub async fn start(setup: WorkerSetup) -> Result<Self, SparkError> {
        Self::start_with(setup.launcher.python.clone(), setup).await
    }

    pub(super) async fn start_with(python: OsString, setup: WorkerSetup) -> Result<Self, SparkError> {
        Self::start_module(python, "foreach_batch_worker", setup).await
    }

    async fn start_module(python: OsString, module: &str, setup: WorkerSetup) -> Result<Self, SparkError> {
        let (version, folder) = probe(&python).await?;
        let limit = Duration::from_secs(WORKER_START_SECONDS_MAX);
        tokio::time::timeout(limit, Self::launch(python, module, &version, &folder, setup))
            .await
            .map_err(|_| start_error(format!("the Python worker is not ready after {WORKER_START_SECONDS_MAX} s")))?
    }

    async fn launch(
        python: OsString,
        module: &str,
        version: &str,
        folder: &str,
        setup: WorkerSetup,
    ) -> Result<Self, SparkError> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let port = listener.local_addr()?.port();
        let secret = format!("{}{}", uuid::Uuid::new_v4().simple(), uuid::Uuid::new_v4().simple());

        let mut command = Command::new(&python);
        command
            .args(["-c", LAUNCH, module])
            .env("PYTHON_WORKER_FACTORY_PORT", port.to_string())
            .env("PYTHON_WORKER_FACTORY_SECRET", &secret)
            .env_remove("PYTHON_WORKER_FACTORY_SOCK_PATH")
            .env("SPARK_CONNECT_LOCAL_URL", setup.user_url())
            .env("SPARK_AUTH_SOCKET_TIMEOUT", "15")
            .env("SPARK_BUFFER_SIZE", "65536")
            .env("SPARK_LOCAL_DIRS", std::env::temp_dir())
            .env("SPARK_PYTHON_RUNTIME", "PYTHON_WORKER")
            .env("PYTHONUNBUFFERED", "YES")
            .env("PYTHONHASHSEED", "0")
            .envs(setup.launcher.variables.iter().cloned())
            // The worker must use the client's session through SPARK_CONNECT_LOCAL_URL, not a remote from the server's
            // environment.
            .env_remove("SPARK_REMOTE")
            .stdin(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        if std::env::var_os("SPARK_HOME").is_none() {
            command.env("SPARK_HOME", folder);
        }

        let mut child = command.spawn().map_err(|e| start_error(format!("{}: {e}", python.display())))?;
        let stderr = Arc::new(Mutex::new(Tail::default()));
        if let Some(pipe) = child.stderr.take() {
            tokio::spawn(forward_stderr(pipe, Arc::clone(&stderr)));
        }

        let socket = tokio::select! {
            socket = accept(&listener, &secret) => socket.map_err(start_error)?,
            status = child.wait() => {
                wait_for_stderr().await;
                let status = status.map(|s| s.to_string()).unwrap_or_default();
                return Err(start_error(format!("the Python worker ended ({status}): {}", tail(&stderr))));
            }
        };

        let mut worker = Self { child, socket, pid: 0, needs_session_copy: needs_session_copy(version), stderr };
        match worker.handshake(&setup).await {
            Ok(Response::Done) => Ok(worker),
            Ok(Response::Failed(traceback)) => Err(start_error(traceback)),
            Err(error) => {
                wait_for_stderr().await;
                Err(start_error(format!("{error}: {}", tail(&worker.stderr))))
            }
        }
    }

    async fn handshake(&mut self, setup: &WorkerSetup) -> std::io::Result<Response> {
        self.pid = self.socket.read_i32().await?;
        write_text(&mut self.socket, &setup.python_version).await?;
        write_text(&mut self.socket, &setup.session_id).await?;
        write_bytes(&mut self.socket, &setup.command).await?;
        self.socket.flush().await?;
        read_response(&mut self.socket).await
    }

    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// Whether the worker needs a copy of the session for its batches (PySpark 4.3 and later).
    pub fn wants_session_copy(&self) -> bool {
        self.needs_session_copy
    }

    /// Runs the function on a DataFrame and waits for it to return.
    pub async fn call(&mut self, frame: &str, batch: i64, session_copy: Option<&str>) -> Result<(), SparkError> {
        let response = async {
            write_text(&mut self.socket, frame).await?;
            self.socket.write_i64(batch).await?;
            if let Some(session) = session_copy {
                write_text(&mut self.socket, session).await?;
            }
            self.socket.flush().await?;
            read_response(&mut self.socket).await
        };
        match response.await {
            Ok(Response::Done) => Ok(()),
            Ok(Response::Failed(traceback)) => Err(function_error(&traceback)),
            Err(error) => Err(self.crash_error(&error).await),
        }
    }

    /// PySpark 3.5 reports an exception by exiting with the traceback on stderr.
    async fn crash_error(&mut self, error: &std::io::Error) -> SparkError {
        let waited = tokio::time::timeout(Duration::from_secs(2), self.child.wait()).await;
        wait_for_stderr().await;
        let output = tail(&self.stderr);
        if let Some(at) = output.rfind("Traceback (most recent call last)") {
            return function_error(&output[at..]);
        }
        let status = waited.ok().and_then(Result::ok).map_or_else(|| error.to_string(), |s| s.to_string());
        SparkError::plain(
            Exception::Spark,
            format!("Python worker exited unexpectedly (crashed): {status}\n{output}").trim_end().to_owned(),
        )
    }

    pub async fn kill(&mut self) {
        // An error means that the process has already exited.
        let _ = self.child.kill().await;
    }
}

fn function_error(traceback: &str) -> SparkError {
    SparkError::plain(
        Exception::Python,
        format!("Found error inside foreachBatch Python process: {}", traceback.trim_end()),
    )
}

/// Lets the stderr task read the last bytes of a process that has exited.
async fn wait_for_stderr() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}

fn tail(stderr: &Mutex<Tail>) -> String {
    stderr.lock().text()
}

/// Captures the tail of the worker's stderr and forwards the output to ours, except for a final uncaught exception.
async fn forward_stderr(mut pipe: impl AsyncRead + Unpin, captured: Arc<Mutex<Tail>>) {
    let mut buffer = vec![0; 8192];
    let mut has_ended = false;
    while let Ok(count) = pipe.read(&mut buffer).await {
        if count == 0 {
            return;
        }
        captured.lock().add(&buffer[..count]);
        let read = &buffer[..count];
        let end = read.iter().position(|byte| *byte == 0);
        if !has_ended {
            let _ = std::io::stderr().write_all(&read[..end.unwrap_or(count)]);
        }
        has_ended |= end.is_some();
    }
}

/// Waits for the worker to connect. Connections without the secret are closed.
async fn accept(listener: &TcpListener, secret: &str) -> std::io::Result<BufStream<TcpStream>> {
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        let mut socket = BufStream::new(socket);
        let received = tokio::time::timeout(Duration::from_secs(15), read_text(&mut socket)).await;
        if received.is_ok_and(|received| received.is_ok_and(|received| received == secret)) {
            write_text(&mut socket, "ok").await?;
            socket.flush().await?;
            return Ok(socket);
        }
    }
}
