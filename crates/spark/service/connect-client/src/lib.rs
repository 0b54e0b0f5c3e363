//! The engine as other processes see it: a client of Spark Connect and of our own gRPC service, which lists the streaming
//! queries of all sessions, and the messages between a server and its engine process.

pub mod mirror;
mod remote;
mod session;
pub mod summary;
mod tls;

use std::time::Duration;

use andiron_jobs::api::{Answer, Request as JobsRequest};
use futures::future::BoxFuture;
use tokio::net::TcpStream;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

pub use andiron_plan::proto;
use andiron_security::secret::SPARK_CONNECT_TOKEN_VARIABLE as TOKEN_VARIABLE;
use remote::Remote;
pub use remote::redact_url;
pub use session::{Column, Rows, SparkSession};

/// The messages, as `build.rs` makes them.
#[allow(clippy::all)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/andiron.queries.v1.rs"));
}

/// The messages between a server and its engine process.
#[allow(clippy::all)]
pub mod messages {
    include!(concat!(env!("OUT_DIR"), "/andiron.queries.messages.rs"));
}

/// A call that is under way. It is boxed, so that its code is compiled here and not in each caller.
pub type Pending<'a, T> = BoxFuture<'a, Result<T, QueriesError>>;

/// The service's name on the wire.
pub const SERVICE: &str = "andiron.queries.v1.StreamingQueries";

const CONNECT_MAX: Duration = Duration::from_secs(3);

/// Why a server does not tell of its queries. The URLs have no token.
#[derive(Debug, thiserror::Error)]
pub enum QueriesError {
    /// The address is none.
    #[error("{url} is no address of Spark Connect: expected sc://host:port")]
    Url {
        /// The address as given.
        url: String,
    },
    /// The TLS handshake failed.
    #[error("cannot connect to {url} by TLS: {reason}")]
    Tls {
        /// The address as given.
        url: String,
        /// What failed.
        reason: String,
    },
    /// No server is there.
    #[error("no Spark Connect server answers at {url}")]
    Unreachable {
        /// The address as given.
        url: String,
    },
    /// Another server, such as Apache Spark.
    #[error("the server at {url} does not list streaming queries: it is no Andiron, or needs /;use_ssl=true")]
    Unsupported {
        /// The address as given.
        url: String,
    },
    /// The query is not there any more.
    #[error("the query has ended, and its session with it")]
    NotFound,
    /// A statement or a command failed.
    #[error("{message}")]
    Failed {
        /// Spark's error class, if the error has one.
        class: Option<String>,
        /// Spark's error.
        message: String,
    },
    /// Anything else that the server said.
    #[error("the server at {url} refused: {reason}")]
    Refused {
        /// The address as given.
        url: String,
        /// In its own words.
        reason: String,
    },
}

/// A connection to a server's list of queries.
#[derive(Clone)]
pub struct QueriesClient {
    url: String,
    token: Option<AsciiMetadataValue>,
    grpc: tonic::client::Grpc<Channel>,
}

impl QueriesClient {
    /// Connects by a URL as PySpark takes it: `sc://host:port/;token=...`.
    ///
    /// # Errors
    /// When the URL is none, or no server is there.
    pub fn connect(url: &str) -> Pending<'_, QueriesClient> {
        Box::pin(async move {
            let remote = Remote::parse(url, std::env::var(TOKEN_VARIABLE).ok());
            let url = redact_url(url);
            let wrong = || QueriesError::Url { url: url.clone() };
            let unreachable = || QueriesError::Unreachable { url: url.clone() };

            let remote = remote.ok_or_else(wrong)?;
            let token = remote.authorization.as_deref().map(str::parse).transpose().map_err(|_| wrong())?;
            let address = format!("{}:{}", remote.host, remote.port);
            let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| wrong())?;

            let connect = async {
                if !remote.uses_tls {
                    return endpoint.connect().await.map_err(|_| unreachable());
                }
                let stream = TcpStream::connect(address).await.map_err(|_| unreachable())?;
                let channel = tls::channel(endpoint, remote.host.trim_matches(['[', ']']), stream).await;
                channel.map_err(|reason| QueriesError::Tls { url: url.clone(), reason })
            };
            let channel = tokio::time::timeout(CONNECT_MAX, connect).await.map_err(|_| unreachable())??;
            // One row or one job can be larger than gRPC's default limit.
            Ok(QueriesClient {
                url,
                token,
                grpc: tonic::client::Grpc::new(channel).max_decoding_message_size(usize::MAX),
            })
        })
    }

    /// The queries of all sessions.
    ///
    /// # Errors
    /// When the server cannot tell, or is gone.
    pub fn list(&mut self) -> Pending<'_, Vec<v1::Query>> {
        Box::pin(async move {
            let answer: v1::ListResponse = self.call("List", v1::ListRequest {}).await?;
            Ok(answer.queries)
        })
    }

    /// The workers of the server's queries, which it contacts first.
    ///
    /// # Errors
    /// When the server cannot tell, or is gone.
    pub fn workers(&mut self) -> Pending<'_, Vec<v1::Worker>> {
        Box::pin(async move {
            let answer: v1::ListWorkersResponse = self.call("ListWorkers", v1::ListWorkersRequest {}).await?;
            Ok(answer.workers)
        })
    }

    /// The plan and the recent progress of a run.
    pub fn describe<'a>(&'a mut self, run_id: &'a str) -> Pending<'a, v1::DescribeResponse> {
        Box::pin(async move { self.call("Describe", v1::DescribeRequest { run_id: run_id.to_owned() }).await })
    }

    /// Stops a run of a query and waits for its end.
    ///
    /// # Errors
    /// When there is no such run, or the server is gone.
    pub fn stop<'a>(&'a mut self, run_id: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            let _: v1::StopResponse = self.call("Stop", v1::StopRequest { run_id: run_id.to_owned() }).await?;
            Ok(())
        })
    }

    /// Sends a request about jobs.
    pub fn jobs<'a>(&'a mut self, request: &'a JobsRequest) -> Pending<'a, Answer> {
        Box::pin(async move {
            let invalid = |error: serde_json::Error| QueriesError::Failed { class: None, message: error.to_string() };
            let request = v1::JobsMessage { json: serde_json::to_string(request).map_err(invalid)? };
            let answer: v1::JobsMessage = self.call("Jobs", request).await?;
            serde_json::from_str(&answer.json).map_err(invalid)
        })
    }

    async fn call<In, Out>(&mut self, method: &str, message: In) -> Result<Out, QueriesError>
    where
        In: prost::Message + Send + Sync + 'static,
        Out: prost::Message + Default + Send + Sync + 'static,
    {
        let (request, path) = self.prepare(SERVICE, method, message).await?;
        let answer = self.grpc.unary(request, path, tonic_prost::ProstCodec::default()).await;
        answer.map(tonic::Response::into_inner).map_err(|status| self.failure(&status))
    }

    /// Adds the token to a message, and waits until the connection can take it.
    async fn prepare<In>(
        &mut self,
        service: &str,
        method: &str,
        message: In,
    ) -> Result<(Request<In>, PathAndQuery), QueriesError> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("authorization", token.clone());
        }
        let path = format!("/{service}/{method}").parse::<PathAndQuery>();
        let path = path.map_err(|error| self.failure(&Status::internal(error.to_string())))?;
        let ready = self.grpc.ready().await;
        ready.map_err(|_| QueriesError::Unreachable { url: self.url.clone() })?;
        Ok((request, path))
    }

    fn failure(&self, status: &Status) -> QueriesError {
        let url = self.url.clone();
        match status.code() {
            Code::Unavailable => QueriesError::Unreachable { url },
            Code::Unimplemented | Code::Unknown => QueriesError::Unsupported { url },
            // An error of the transport: the server answered in another protocol.
            _ if std::error::Error::source(status).is_some() => QueriesError::Unsupported { url },
            Code::Unauthenticated => {
                QueriesError::Refused { url, reason: format!("{} ({TOKEN_VARIABLE})", status.message()) }
            }
            Code::NotFound => QueriesError::NotFound,
            _ => QueriesError::Refused { url, reason: status.message().to_owned() },
        }
    }
}
