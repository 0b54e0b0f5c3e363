//! The Spark Connect server. It receives plans over gRPC, passes them to the engine, and streams the results back. It
//! runs in the engine process on its own runtime. DataFusion is not initialized until a client sends the first plan.

mod access;
mod analyze;
mod artifacts;
mod authentication;
mod codec;
mod config;
mod errors;
mod execute;
mod jobs;
pub mod jvm_errors;
mod limits;
mod queries;
mod service;
mod service_state;
mod session;
mod tokens;

use std::{io, mem::ManuallyDrop, sync::Arc};

use andiron_engine::Engine;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::service::InterceptorLayer;
use tonic::transport::server::Server;

use andiron_connect_client::messages::Session;
use andiron_connect_client::v1::ListResponse;
use authentication::Authenticator;
pub use jobs::UserSessions;
pub use queries::cluster_report;
pub use service_state::JobsHandler;
use service_state::{ServiceState, expire_sessions};
pub use session::recovery::Reporter;
pub use tokens::Tokens;

type Incoming = BoxStream<'static, io::Result<TcpStream>>;

/// A running Spark Connect server. It stops accepting connections when it is dropped.
pub struct ConnectServer {
    closing: watch::Sender<bool>,
    serving: JoinHandle<()>,
    /// The threads on which queries run. They last until the process ends.
    pub threads: Handle,
    service_state: Arc<ServiceState>,
}

/// Starts a server within this process, for tests, and returns at once.
///
/// # Errors
/// If the threads cannot be started or the socket cannot be used.
pub fn serve(listener: std::net::TcpListener, engine: Arc<Engine>) -> io::Result<ConnectServer> {
    engine.set_connect_url(format!("sc://localhost:{}", listener.local_addr()?.port()));
    listener.set_nonblocking(true)?;
    let incoming = || Ok(TcpListenerStream::new(tokio::net::TcpListener::from_std(listener)?).boxed());
    ConnectServer::start(ServiceState::new(engine, Box::new(|_, _| {})), None, Box::new(incoming))
}

/// Starts the server of an engine process and restores the sessions of the previous one. `exit` describes how that
/// ended.
pub fn serve_passed(
    connections: mpsc::Receiver<std::net::TcpStream>,
    tokens: Option<Tokens>,
    engine: Arc<Engine>,
    reporter: Reporter,
    sessions: Vec<Session>,
    exit: &str,
) -> io::Result<ConnectServer> {
    let service_state = ServiceState::new(engine, reporter);
    for session in sessions {
        service_state.sessions.restore(&service_state.engine, &service_state.reporter, session, exit);
    }
    ConnectServer::start(
        service_state,
        tokens,
        Box::new(|| Ok(ReceiverStream::new(connections).map(TcpStream::from_std).boxed())),
    )
}

impl ConnectServer {
    fn start(
        service_state: ServiceState,
        tokens: Option<Tokens>,
        incoming: Box<dyn FnOnce() -> io::Result<Incoming>>,
    ) -> io::Result<Self> {
        // Queries also run on these threads, and recursion over plans needs large stacks.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(service_state.engine.options().partitions.max(limits::THREADS_MIN))
            .thread_name("andiron-spark")
            .thread_stack_size(andiron_engine::QUERY_STACK_BYTES)
            .enable_all()
            .build()?;
        // Reads of Delta's log and stateful tasks block a thread on futures of this runtime, and outlive a query that is
        // stopped. Their timers would panic if the runtime was shut down.
        let runtime = ManuallyDrop::new(runtime);
        let authenticator = Authenticator::new(tokens, Arc::clone(&service_state.engine));
        let incoming = {
            let _inside = runtime.enter();
            let authenticator = authenticator.clone();
            incoming()?.inspect_ok(move |socket| {
                let _ = socket.set_nodelay(true);
                authenticator.expect_token(socket);
            })
        };

        let service_state = Arc::new(service_state);
        let (closing, mut closed) = watch::channel(false);
        runtime.spawn(expire_sessions(Arc::clone(&service_state), closed.clone()));
        let service = service::ConnectService::new(Arc::clone(&service_state));
        let queries = queries::QueriesService::new(Arc::clone(&service_state));
        let serving = runtime.spawn(async move {
            let until = async move {
                let _ = closed.wait_for(|closing| *closing).await;
            };
            let router =
                Server::builder().layer(InterceptorLayer::new(authenticator)).add_service(service).add_service(queries);
            if let Err(error) = router.serve_with_incoming_shutdown(incoming, until).await {
                tracing::error!(target: "andiron_connect::service", %error, "the Spark Connect server stopped");
            }
        });
        Ok(Self { closing, serving, threads: runtime.handle().clone(), service_state })
    }

    /// Returns a function that lists the queries of all sessions.
    pub fn query_lister(&self) -> impl Fn() -> ListResponse + use<> {
        let service_state = Arc::clone(&self.service_state);
        move || service_state.queries()
    }

    pub fn user_sessions(&self) -> UserSessions {
        UserSessions(Arc::clone(&self.service_state))
    }

    /// Without a handler, requests about jobs are refused.
    pub fn serve_jobs(&self, handler: JobsHandler) {
        self.service_state.jobs.get_or_init(|| handler);
    }

    /// Stops all queries and then the server, and waits briefly for each.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let service_state = Arc::clone(&self.service_state);
            let stopped = self.threads.spawn(async move { service_state.stop_all().await });
            let _ = tokio::time::timeout(limits::SHUTDOWN_MAX, stopped).await;
            if let Some(node) = self.service_state.engine.node() {
                node.stop().await;
            }
            let _ = self.closing.send(true);
            let _ = tokio::time::timeout(limits::SHUTDOWN_MAX, self.serving).await;
        })
    }
}
