//! A streaming read. One worker keeps the reader that plans the offsets for as long as the query runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use andiron_operators::MemoryTable;
use andiron_python::AsyncTask;
use andiron_streaming::machine::OffsetText;
use andiron_values::SparkError;
use andiron_values::limits::WORKER_KILL_SECONDS;
use async_trait::async_trait;
use serde_json::{Value, json};

use super::{Instance, read};
use crate::checkpoint::CheckpointStore;
use crate::connector::{BoundedRows, ConnectorSession, Endpoint, MicroBatchSource};

pub(super) struct Source {
    instance: Instance,
    planner: AsyncTask,
    has_limits: bool,
    reported: Option<String>,
}

impl Source {
    pub(super) fn new(instance: Instance) -> Self {
        Self { planner: instance.class.task(0), instance, has_limits: true, reported: None }
    }

    async fn ask(&self, parameters: Value) -> Result<Value, SparkError> {
        Ok(self.planner.ask(parameters, Vec::new()).await?.0)
    }
}

#[async_trait]
impl MicroBatchSource for Source {
    fn description(&self) -> String {
        format!("PythonMicroBatchStream[{}]", self.instance.class.pickled.name)
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Other
    }

    async fn initialize(&mut self, _checkpoint: &CheckpointStore, _index: usize) -> Result<(), SparkError> {
        self.ask(self.instance.request("open_stream")).await.map(drop)
    }

    async fn prepare_available_now(&mut self) -> Result<(), SparkError> {
        self.ask(json!({"action": "available_now"})).await.map(drop)
    }

    fn ignore_limits(&mut self) {
        self.has_limits = false;
    }

    async fn latest(&mut self, from: Option<&str>, _now: i64) -> Result<OffsetText, SparkError> {
        let offsets = self.ask(json!({"action": "latest", "start": from, "has_limits": self.has_limits})).await?;
        self.reported = offsets["reported"].as_str().map(str::to_owned);
        Ok(offsets["end"].as_str().map(str::to_owned))
    }

    fn reported_latest(&self) -> Option<String> {
        self.reported.clone()
    }

    async fn rows(
        &mut self,
        _session: &dyn ConnectorSession,
        start: Option<&str>,
        end: &str,
    ) -> Result<BoundedRows, SparkError> {
        let request = json!({"action": "plan_batch", "start": start, "end": end});
        let schema = &self.instance.schema;
        let (plan, prefetched) = self.planner.ask(request, vec![Arc::clone(schema)]).await?;

        let count = Arc::new(AtomicI64::new(prefetched.iter().map(|batch| batch.num_rows() as i64).sum()));
        Ok(BoundedRows {
            table: match plan {
                Value::Null => Arc::new(MemoryTable::new(Arc::clone(schema), vec![prefetched])),
                plan => Arc::new(read::table_of(&self.instance, plan, Arc::clone(&count))?),
            },
            counted: Arc::new(move || count.load(Ordering::Relaxed)),
            rows_max: None,
            phase: None,
        })
    }

    async fn close(&mut self) {
        let stopped = self.ask(json!({"action": "stop"}));
        if let Ok(Err(error)) = tokio::time::timeout(Duration::from_secs(WORKER_KILL_SECONDS), stopped).await {
            tracing::warn!(error = error.to_string(), "a Python data source failed to stop");
        }
    }
}
