//! A gRPC channel over TLS, which trusts the same certificates as PySpark.

use std::future::{Ready, ready};
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::codegen::Service;
use tonic::transport::{Channel, Endpoint, Uri};

use andiron_security::tls::{Tls, TlsSettings};

/// Names a PEM file that replaces the system's certificates.
const ROOTS_VARIABLE: &str = "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH";

pub(super) async fn channel(endpoint: Endpoint, host: &str, stream: TcpStream) -> Result<Channel, String> {
    let settings = TlsSettings::read(|name| match name {
        "ssl.truststore.type" => Some("PEM".to_owned()),
        "ssl.truststore.location" => std::env::var(ROOTS_VARIABLE).ok(),
        _ => None,
    })?;
    let in_grpc_terms = |reason: String| {
        reason.replace("ssl.truststore.location", ROOTS_VARIABLE).replace("security.protocol", "use_ssl, token")
    };
    let tls = Tls::new(&settings).map_err(in_grpc_terms)?;
    let mut config = Arc::unwrap_or_clone(tls.client_config());
    config.alpn_protocols = vec![b"h2".to_vec()];

    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
    let stream = stream.map_err(|error| tls.refusal(&error).map_or_else(|| error.to_string(), in_grpc_terms))?;
    endpoint.connect_with_connector(Connected(Some(stream))).await.map_err(|error| error.to_string())
}

/// A connector that returns one open connection.
struct Connected(Option<TlsStream<TcpStream>>);

impl Service<Uri> for Connected {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = io::Error;
    type Future = Ready<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        ready(self.0.take().map(TokioIo::new).ok_or_else(|| io::ErrorKind::NotConnected.into()))
    }
}
