//! The HTTP/2 connections between nodes. They have their own threads, so that a busy node still answers pings.

mod channel;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use datafusion::common::Result;
use datafusion::prelude::SessionConfig;
use datafusion_distributed::grpc::{BoxCloneSyncChannel, create_worker_client};
use datafusion_distributed::{DistributedConfig, DistributedExt, WorkerChannel};
use futures::future::BoxFuture;
use hyper::Uri;
use hyper::header::HeaderValue;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::{Handle, Runtime};
use tonic::codegen::Service;
use tonic::transport::{Channel, Endpoint};
use url::Url;

pub(crate) use channel::{Messages, TaskSender};

/// Has the version of the driver that sends a plan.
pub(crate) const VERSION_HEADER: &str = "andiron-version";
/// What may be in flight for one stream of rows, and as much again in the reader's buffer.
const STREAM_BYTES: u32 = 1 << 20;
/// The most that HTTP/2 allows. Streams that are not read yet must leave some of it to the others.
const CONNECTION_BYTES: u32 = i32::MAX.unsigned_abs();
/// Errors are sent in headers, and may quote a record or a traceback.
const HEADER_BYTES_MAX: u32 = 16 << 20;
const CORES_PER_THREAD: usize = 4;

/// The bytes between two nodes.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// Secures the connections of the worker port.
pub trait Transport: Send + Sync {
    fn connect<'a>(&'a self, host: &'a str, socket: TcpStream) -> BoxFuture<'a, io::Result<Box<dyn Connection>>>;

    fn accept(&self, socket: TcpStream) -> BoxFuture<'_, io::Result<Box<dyn Connection>>>;
}

pub(crate) struct Network {
    pub(crate) threads: Handle,
    pub(crate) version: HeaderValue,
    connector: Connector,
    channels: Mutex<HashMap<Url, Channel>>,
    runtime: Option<Runtime>,
}

impl Network {
    pub(crate) fn new(transport: Arc<dyn Transport>, version: &str, timeout: Duration) -> io::Result<Arc<Self>> {
        let version = HeaderValue::try_from(version).map_err(io::Error::other)?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(
                std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(CORES_PER_THREAD)),
            )
            .thread_name("andiron-network")
            .thread_stack_size(andiron_values::limits::QUERY_STACK_BYTES)
            .enable_all()
            .build()?;
        let (threads, connector) = (runtime.handle().clone(), Connector { transport, timeout });
        Ok(Arc::new(Self { threads, version, connector, channels: Mutex::default(), runtime: Some(runtime) }))
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.connector.timeout
    }

    /// Lets the library's operators reach workers. Only a driver sends tasks.
    pub(crate) fn configure(
        self: &Arc<Self>,
        config: &mut SessionConfig,
        sender: Option<Arc<dyn TaskSender>>,
    ) -> Result<()> {
        config.set_distributed_channel_resolver(channel::Resolver { network: Arc::clone(self), sender });
        let options = DistributedConfig::from_config_options_mut(config.options_mut())?;
        "none".clone_into(&mut options.compression);
        options.worker_connection_buffer_budget_bytes = STREAM_BYTES as usize;
        Ok(())
    }

    /// The library's client. All requests to a worker share one connection.
    pub(crate) fn client(&self, worker: &Url) -> Result<Box<dyn WorkerChannel>> {
        let mut channels = self.channels.lock();
        if !channels.contains_key(worker) {
            let channel = Endpoint::from_shared(worker.to_string())
                .map_err(andiron_operators::codec::external)?
                .executor(Spawner(self.threads.clone()))
                .http2_keep_alive_interval(self.timeout() / 4)
                .keep_alive_timeout(self.timeout() * 3 / 4)
                .initial_stream_window_size(STREAM_BYTES)
                .initial_connection_window_size(CONNECTION_BYTES)
                .max_frame_size(STREAM_BYTES / 4)
                .http2_max_header_list_size(HEADER_BYTES_MAX)
                .connect_with_connector_lazy(self.connector.clone());
            channels.insert(worker.clone(), channel);
        }
        Ok(create_worker_client(BoxCloneSyncChannel::new(channels[worker].clone())))
    }

    /// The next request opens a new connection.
    pub(crate) fn disconnect(&self, worker: &Url) {
        self.channels.lock().remove(worker);
    }

    pub(crate) async fn accept(&self, socket: std::net::TcpStream) -> io::Result<TokioIo<Box<dyn Connection>>> {
        socket.set_nonblocking(true)?;
        socket.set_nodelay(true)?;
        let secured = self.connector.transport.accept(TcpStream::from_std(socket)?);
        Ok(TokioIo::new(tokio::time::timeout(self.timeout(), secured).await??))
    }

    /// A server whose requests run in the current runtime.
    pub(crate) fn server(&self) -> http2::Builder<Spawner> {
        let mut server = http2::Builder::new(Spawner(Handle::current()));
        server
            .timer(TokioTimer::new())
            .keep_alive_interval(self.timeout() / 4)
            .keep_alive_timeout(self.timeout() * 3 / 4);
        // The stages of a query wait for each other, and a cancelled query resets all its streams at once.
        server
            .max_concurrent_streams(None)
            .max_pending_accept_reset_streams(usize::MAX)
            .max_local_error_reset_streams(None);
        server
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

#[derive(Clone)]
pub(crate) struct Spawner(Handle);

impl<F: Future<Output: Send> + Send + 'static> hyper::rt::Executor<F> for Spawner {
    fn execute(&self, task: F) {
        self.0.spawn(task);
    }
}

#[derive(Clone)]
struct Connector {
    transport: Arc<dyn Transport>,
    timeout: Duration,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Connection>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, worker: Uri) -> Self::Future {
        let Self { transport, timeout } = self.clone();
        let connect = async move {
            let host = worker.host().unwrap_or_default().trim_matches(['[', ']']);
            let socket = TcpStream::connect((host, worker.port_u16().unwrap_or(80))).await?;
            socket.set_nodelay(true)?;
            transport.connect(host, socket).await
        };
        Box::pin(async move { Ok(TokioIo::new(tokio::time::timeout(timeout, connect).await??)) })
    }
}
