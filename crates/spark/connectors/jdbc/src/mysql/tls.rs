//! The TLS of MySQL. The client library verifies with webpki, which takes each of its roots for an issuer.

use std::io;
use std::sync::Arc;

use andiron_security::can_issue;
use andiron_security::verifier::{Verifier, verify_host};
use mysql_async::SslOpts;
use mysql_async::consts::CapabilityFlags;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The length of a packet in three bytes, and its sequence number.
const HEADER_BYTES: usize = 4;

const SSL_REQUEST_BYTES: usize = 32;

pub(super) enum Tls {
    Disabled,
    /// A server without TLS is used without it.
    Preferred,
    Required,
    Verified {
        authorities: Vec<CertificateDer<'static>>,
        /// The other trusted certificates, which stand only for themselves.
        servers: Vec<CertificateDer<'static>>,
    },
}

impl Tls {
    pub fn verified(trusted: Vec<CertificateDer<'static>>) -> Self {
        let (authorities, servers) = trusted.into_iter().partition(|certificate| can_issue(certificate));
        Self::Verified { authorities, servers }
    }

    pub async fn options(&self, host: &str, port: u16) -> io::Result<Option<SslOpts>> {
        // The client library uses the process's provider, and panics without one. An error means that one is installed.
        let _ = andiron_security::tls::default_provider().install_default();
        let (mut roots, servers) = match self {
            Self::Disabled => return Ok(None),
            Self::Preferred | Self::Required => {
                return Ok(Some(SslOpts::default().with_danger_accept_invalid_certs(true)));
            }
            Self::Verified { authorities, servers } => (authorities.clone(), servers),
        };

        // A self-signed certificate must be a root to be accepted. It becomes one only if it is for this host, whose
        // place the holder of its key can take anyway, and only if the server does not present one that it issued.
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let own = Vec::from_iter(servers.iter().filter(|own| verify_host(own, &name, "sslMode").is_ok()).cloned());
        if !own.is_empty() {
            roots.extend(own);
            verify_server(roots.clone(), name, port).await?;
        }
        if roots.is_empty() {
            return Err(io::Error::other(format!("no trusted certificate is that of an authority or of {host}")));
        }
        let roots = roots.iter().map(|certificate| certificate.to_vec().into()).collect();
        Ok(Some(SslOpts::default().with_disable_built_in_roots(true).with_root_certs(roots)))
    }
}

/// Checks the server's certificate as Java does, on a connection that ends after the handshake of TLS.
async fn verify_server(trusted: Vec<CertificateDer<'static>>, name: ServerName<'static>, port: u16) -> io::Result<()> {
    let mut stream = TcpStream::connect((&*name.to_str(), port)).await?;
    let greeting_bytes = u64::from(stream.read_u32_le().await? & 0xff_ffff);
    tokio::io::copy(&mut (&mut stream).take(greeting_bytes), &mut tokio::io::sink()).await?;

    let capabilities = CapabilityFlags::CLIENT_PROTOCOL_41 | CapabilityFlags::CLIENT_SSL;
    let mut request = [[SSL_REQUEST_BYTES as u8, 0, 0, 1], capabilities.bits().to_le_bytes()].concat();
    request.resize(HEADER_BYTES + SSL_REQUEST_BYTES, 0);
    stream.write_all(&request).await?;

    let provider = Arc::new(andiron_security::tls::default_provider());
    let verifier = Arc::new(Verifier::new(trusted, provider.signature_verification_algorithms, true));
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?;
    let config = builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
    let handshake = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
    handshake.map(drop).map_err(|error| io::Error::other(format!("the handshake of TLS failed: {error}")))
}
