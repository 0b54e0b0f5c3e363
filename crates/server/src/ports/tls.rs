//! TLS from Kafka's settings `ssl.*` behind a prefix.

use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use andiron_broker::config::BrokerConfig;
use andiron_security::tls::{ClientAuth, ServerTls, TlsSettings};

use super::Reloading;
use crate::StartError;
use crate::limits::PORT_HANDSHAKE_MAX;

#[derive(Clone)]
pub(crate) struct PortTls(Arc<Reloading<ServerTls>>);

impl PortTls {
    /// Reads the stores that `{prefix}ssl.*` name. The settings of Kafka's listeners are no fallback.
    pub(crate) fn new(
        config: &BrokerConfig,
        prefix: &str,
        client_auth: ClientAuth,
        alpn: &'static [&'static [u8]],
    ) -> Result<PortTls, StartError> {
        let given = |name: &str| config.settings.given(&format!("{prefix}{name}")).map(|value| value.trim().to_owned());
        let invalid = |reason: String| StartError::Protection(format!("invalid settings {prefix}ssl.*: {reason}"));
        let settings = TlsSettings::read(given).map_err(invalid)?;

        let files = ["ssl.keystore.location", "ssl.truststore.location"].into_iter().filter_map(given).collect();
        let load = move || Ok(ServerTls::new(&settings, client_auth)?.with_alpn(alpn));
        Ok(PortTls(Arc::new(Reloading::new(files, load).map_err(invalid)?)))
    }

    /// Performs the handshake. A failure is logged.
    pub(crate) async fn accept(&self, stream: TcpStream) -> Option<TlsStream<TcpStream>> {
        let (tls, peer, port) = (self.0.get(), stream.peer_addr().ok()?, stream.local_addr().ok()?.port());
        let secured = tokio::time::timeout(PORT_HANDSHAKE_MAX, tls.accept(stream)).await;
        match secured.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(stream) => return Some(stream),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::info!(port, %peer, %error, "TLS handshake failed");
            }
            Err(error) => tracing::debug!(port, %peer, %error, "connection ended during the TLS handshake"),
        }
        None
    }
}
