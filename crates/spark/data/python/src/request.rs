//! Runs of a function for asynchronous callers.

use std::sync::Arc;

use andiron_values::SparkError;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use super::PythonFunction;
use super::task::{CancelGuard, Task, cancelled};

/// A task with one function. Its requests run one after another on the same copy of the function. Dropping it cancels
/// them.
pub struct AsyncTask {
    task: Arc<Mutex<Arc<Task>>>,
    function: Arc<PythonFunction>,
    _guard: CancelGuard,
}

/// A run of a function, on a thread of its own.
pub struct Request(mpsc::Receiver<Result<Event, SparkError>>);

pub enum Event {
    /// The function waits for a batch, or for `None` at the end of its input.
    NeedsInput(oneshot::Sender<Option<RecordBatch>>),
    /// Rows of the output with this index.
    Output(usize, RecordBatch),
    /// The result, and the last event.
    Done(Value),
}

impl AsyncTask {
    pub fn new(function: Arc<PythonFunction>, partition: usize) -> Self {
        let (task, _guard) = Task::new(partition);
        Self { task: Arc::new(Mutex::new(task)), function, _guard }
    }

    /// Starts a run that has an output for each schema.
    pub fn start(&self, parameters: Value, schemas: Vec<SchemaRef>) -> Request {
        let (task, function) = (Arc::clone(&self.task), Arc::clone(&self.function));
        let (events, received) = mpsc::channel(1);
        tokio::task::spawn_blocking(move || {
            let send = |event| events.blocking_send(event).map_err(|_| cancelled());
            let input = || {
                let (sender, batch) = oneshot::channel();
                send(Ok(Event::NeedsInput(sender)))?;
                batch.blocking_recv().map_err(|_| cancelled())
            };
            let output = |index, batch| send(Ok(Event::Output(index, batch)));
            let result = task.lock().request(&function, &parameters, &schemas, input, output);
            drop(task);
            send(result.map(Event::Done))
        });
        Request(received)
    }

    /// Makes a request without input, and returns its result and all rows.
    pub async fn ask(
        &self,
        parameters: Value,
        schemas: Vec<SchemaRef>,
    ) -> Result<(Value, Vec<RecordBatch>), SparkError> {
        let (mut request, mut batches) = (self.start(parameters, schemas), Vec::new());
        loop {
            match request.next().await? {
                Event::NeedsInput(sender) => drop(sender.send(None)),
                Event::Output(_, batch) => batches.push(batch),
                Event::Done(result) => return Ok((result, batches)),
            }
        }
    }
}

impl Request {
    pub async fn next(&mut self) -> Result<Event, SparkError> {
        self.0.recv().await.ok_or_else(cancelled)?
    }
}
