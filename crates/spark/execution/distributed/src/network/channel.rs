//! Wraps the library's client: plans go in envelopes, errors name their worker, and each partition is its own request.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use datafusion::common::{DataFusionError, Result, internal_err};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse,
    SetPlanRequest, WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use hyper::HeaderMap;
use url::Url;

use super::{Network, VERSION_HEADER};
use crate::failure;

/// What a worker sends to the driver about a task, until the query has ended.
pub(crate) type Messages = BoxStream<'static, Result<WorkerToCoordinatorMsg>>;

/// The driver's part in sending a task.
pub(crate) trait TaskSender: Send + Sync {
    fn send(self: Arc<Self>, task: SetPlanRequest, send: Box<dyn FnOnce(SetPlanRequest) -> Messages>) -> Messages;
}

#[derive(Clone)]
pub(super) struct Resolver {
    pub(super) network: Arc<Network>,
    pub(super) sender: Option<Arc<dyn TaskSender>>,
}

#[async_trait]
impl ChannelResolver for Resolver {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>> {
        Ok(Box::new(Channel { resolver: self.clone(), worker: Arc::new(url.clone()) }))
    }
}

#[derive(Clone)]
struct Channel {
    resolver: Resolver,
    worker: Arc<Url>,
}

impl Channel {
    /// A request that is sent when its response is first polled.
    fn request<T: 'static, F>(
        &self,
        send: impl FnOnce(Box<dyn WorkerChannel>) -> F + Send + 'static,
    ) -> BoxStream<'static, Result<T>>
    where
        F: Future<Output = Result<BoxStream<'static, Result<T>>>> + Send + 'static,
    {
        let (own, other) = (self.clone(), self.clone());
        let response = async move { send(own.resolver.network.client(&own.worker)?).await };
        response.try_flatten_stream().map_err(move |error| other.failed(&error)).boxed()
    }

    fn failed(&self, error: &DataFusionError) -> DataFusionError {
        if failure::sent(error).is_none() {
            self.resolver.network.disconnect(&self.worker);
        }
        failure::received(&self.worker, error).into_datafusion()
    }
}

#[async_trait]
impl WorkerChannel for Channel {
    async fn coordinator_channel(
        &mut self,
        mut headers: HeaderMap,
        task: SetPlanRequest,
        messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<Messages> {
        let Some(sender) = self.resolver.sender.clone() else { return internal_err!("a worker sends a task") };
        headers.insert(VERSION_HEADER, self.resolver.network.version.clone());
        let (own, context) = (self.clone(), Arc::clone(context));
        let send = move |task| {
            own.request(|mut client| async move {
                client.coordinator_channel(headers, task, messages, metrics, &context).await
            })
        };
        Ok(sender.send(task, Box::new(send)))
    }

    /// In one request no partition would end before all others. A reader that takes them in order would wait forever.
    async fn execute_task(
        &mut self,
        _headers: HeaderMap,
        all: ExecuteTaskRequest,
        _metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        let partition = |number: usize| {
            let one = ExecuteTaskRequest {
                task_key: all.task_key,
                target_partition_start: number,
                target_partition_end: number + 1,
                producer_head: all.producer_head.clone(),
            };
            let context = Arc::clone(context);
            self.request(|mut client| async move {
                let rows = client.execute_task(HeaderMap::new(), one, ExecutionPlanMetricsSet::new(), &context).await?;
                Ok(stream::select_all(rows).boxed())
            })
        };
        Ok((all.target_partition_start..all.target_partition_end).map(partition).collect())
    }

    async fn get_worker_info(&mut self, request: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        self.resolver.network.client(&self.worker)?.get_worker_info(request).await
    }
}
