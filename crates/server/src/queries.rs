//! The streaming queries of all sessions of a server, from outside: the messages of our own gRPC service and its client.

use std::time::Duration;

use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

/// The messages, as `build.rs` makes them.
#[allow(clippy::all)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/andiron.queries.v1.rs"));
}

/// The service's name on the wire.
pub(crate) const SERVICE: &str = "andiron.queries.v1.StreamingQueries";

const CONNECT_MAX: Duration = Duration::from_secs(3);
/// The port of a URL without one, as Spark's clients have it.
const PORT: u16 = 15002;

/// Why a server does not tell of its queries.
#[derive(Debug, thiserror::Error)]
pub enum QueriesError {
    /// The address is none.
    #[error("{url} is no address of Spark Connect: expected sc://host:port")]
    Url {
        /// The address as given.
        url: String,
    },
    /// It asks for TLS.
    #[error("{url}: use_ssl=true is not supported by this command")]
    Tls {
        /// The address as given.
        url: String,
    },
    /// No server is there.
    #[error("no Spark Connect server answers at {url}")]
    Unreachable {
        /// The address as given.
        url: String,
    },
    /// Apache Spark, or an older Andiron.
    #[error("the server at {url} does not list streaming queries: it is no Andiron, or an older one")]
    Unsupported {
        /// The address as given.
        url: String,
    },
    /// The query is not there any more.
    #[error("the query has ended, and its session with it")]
    NotFound,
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
    pub async fn connect(url: &str) -> Result<QueriesClient, QueriesError> {
        let wrong = || QueriesError::Url { url: url.to_owned() };
        let (address, parameters) = parts(url).ok_or_else(wrong)?;
        let parameter = |name: &str| parameters.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
        if parameter("use_ssl") == Some("true") {
            return Err(QueriesError::Tls { url: url.to_owned() });
        }
        let token =
            parameter("token").map(|token| format!("Bearer {token}").parse()).transpose().map_err(|_| wrong())?;
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| wrong())?;
        let channel = endpoint.connect_timeout(CONNECT_MAX).connect().await;
        let channel = channel.map_err(|_| QueriesError::Unreachable { url: url.to_owned() })?;
        Ok(QueriesClient { url: url.to_owned(), token, grpc: tonic::client::Grpc::new(channel) })
    }

    /// The queries of all sessions.
    ///
    /// # Errors
    /// When the server cannot tell, or is gone.
    pub async fn list(&mut self) -> Result<Vec<v1::Query>, QueriesError> {
        let answer: v1::ListResponse = self.call("List", v1::ListRequest {}).await?;
        Ok(answer.queries)
    }

    /// Stops a run of a query and waits for its end.
    ///
    /// # Errors
    /// When there is no such run, or the server is gone.
    pub async fn stop(&mut self, run_id: &str) -> Result<(), QueriesError> {
        let _: v1::StopResponse = self.call("Stop", v1::StopRequest { run_id: run_id.to_owned() }).await?;
        Ok(())
    }

    async fn call<In, Out>(&mut self, method: &str, message: In) -> Result<Out, QueriesError>
    where
        In: prost::Message + Send + Sync + 'static,
        Out: prost::Message + Default + Send + Sync + 'static,
    {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("authorization", token.clone());
        }
        let path = format!("/{SERVICE}/{method}").parse::<PathAndQuery>();
        let path = path.map_err(|error| self.failure(&Status::internal(error.to_string())))?;
        let ready = self.grpc.ready().await;
        ready.map_err(|_| QueriesError::Unreachable { url: self.url.clone() })?;
        let answer = self.grpc.unary(request, path, tonic_prost::ProstCodec::default()).await;
        answer.map(tonic::Response::into_inner).map_err(|status| self.failure(&status))
    }

    fn failure(&self, status: &Status) -> QueriesError {
        let url = self.url.clone();
        match status.code() {
            // Unknown is what tonic makes of an answer in another protocol.
            Code::Unimplemented | Code::Unknown => QueriesError::Unsupported { url },
            Code::Unavailable => QueriesError::Unreachable { url },
            Code::NotFound => QueriesError::NotFound,
            _ => QueriesError::Refused { url, reason: status.message().to_owned() },
        }
    }
}

type Parameters<'a> = Vec<(&'a str, &'a str)>;

/// `host:port` and the parameters of `sc://host:port/;name=value;...`.
fn parts(url: &str) -> Option<(String, Parameters<'_>)> {
    let rest = url.strip_prefix("sc://")?;
    let (address, parameters) = rest.split_once('/').unwrap_or((rest, ""));
    let parameters = parameters.split(';').filter_map(|pair| pair.split_once('=')).collect();
    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let host = if has_port { address.rsplit_once(':')?.0 } else { address };
    if host.is_empty() || (host.contains(':') && !host.starts_with('[')) {
        return None;
    }
    Some((if has_port { address.to_owned() } else { format!("{address}:{PORT}") }, parameters))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_pyspark_reads_them() {
        let address = |url: &str| parts(url).map(|(address, _)| address);
        assert_eq!(address("sc://localhost"), Some("localhost:15002".to_owned()));
        assert_eq!(address("sc://h:1/;user_id=a;token=b"), Some("h:1".to_owned()));
        assert_eq!(parts("sc://h:1/;user_id=a;token=b").unwrap().1, [("user_id", "a"), ("token", "b")]);
        assert_eq!(address("sc://[::1]:15002"), Some("[::1]:15002".to_owned()));
        assert_eq!(address("sc://[::1]"), Some("[::1]:15002".to_owned()));
        for wrong in ["localhost:15002", "http://localhost", "sc://", "sc://:1", "sc://h:port"] {
            assert_eq!(address(wrong), None, "{wrong}");
        }
    }
}
