//! The server's side of TLS, and the checks of a renewed key store.

use std::io;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, ClientConnection, Connection, Error, ServerConfig, ServerConnection};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::{Keys, Tls, TlsSettings};
use crate::verifier::{ClientVerifier, Verifier};
use crate::x509::Certificate;

/// Whether a server asks its clients for certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    /// A client may have none, but one that it shows must be valid.
    Requested,
    Required,
}

/// Accepts connections by TLS.
#[derive(Clone)]
pub struct ServerTls {
    config: Arc<ServerConfig>,
    keys: Arc<Keys>,
}

impl std::fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServerTls").finish_non_exhaustive()
    }
}

impl ServerTls {
    /// Reads the stores; the error says which setting is wrong.
    pub fn new(settings: &TlsSettings, client_auth: ClientAuth) -> Result<ServerTls, String> {
        let provider = Arc::new(settings.provider()?);
        let keys = Arc::new(settings.certified_keys(&provider)?);
        if keys.0.is_empty() {
            return Err("TLS needs a key and a certificate (ssl.keystore.location)".to_owned());
        }

        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&settings.versions()?)
            .map_err(|error| format!("{error} (ssl.enabled.protocols, ssl.cipher.suites)"))?;
        let builder = if client_auth == ClientAuth::None {
            builder.with_no_client_auth()
        } else {
            let verifier = ClientVerifier::new(settings.trusted()?, &provider, client_auth == ClientAuth::Required)?;
            builder.with_client_cert_verifier(Arc::new(verifier))
        };

        // A resumed session would outlive the client's certificate.
        let mut config = builder.with_cert_resolver(keys.clone());
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(ServerTls { config: Arc::new(config), keys })
    }

    /// Offers application protocols, such as `h2`.
    pub fn with_alpn(mut self, protocols: &[&[u8]]) -> ServerTls {
        Arc::make_mut(&mut self.config).alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        self
    }

    /// Runs the handshake of an accepted connection. The caller limits its time.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> io::Result<TlsStream<S>> {
        TlsAcceptor::from(Arc::clone(&self.config)).accept(stream).await
    }

    fn certificates(&self) -> impl Iterator<Item = Certificate<'_>> {
        self.keys.0.iter().filter_map(|key| own_certificate(key))
    }

    /// Checks that the certificates have the subjects of those that they replace.
    pub fn check_subjects(&self, old: &ServerTls) -> Result<(), String> {
        let [old, new] = [old, self].map(|tls| {
            let mut subjects: Vec<_> = tls.certificates().map(|own| own.subject.to_string()).collect();
            subjects.sort();
            subjects.join("; ")
        });
        if old.eq_ignore_ascii_case(&new) {
            return Ok(());
        }
        Err(format!("Keystore DistinguishedName does not match: existing={{DN={old}}}, new={{DN={new}}}"))
    }

    /// Checks that the certificates have all alternative names of those that they replace.
    pub fn check_alternative_names(&self, old: &ServerTls) -> Result<(), String> {
        let [old, new]: [Vec<_>; 2] =
            [old, self].map(|tls| tls.certificates().flat_map(|own| own.extensions.alternative_names).collect());
        if old.iter().all(|name| new.contains(name)) {
            return Ok(());
        }
        Err("Keystore SubjectAltNames do not match: the new certificate lacks a name of the existing one".to_owned())
    }

    /// Checks by a handshake in memory that this server and a client trust each other, whatever the host's name.
    pub fn check_handshake(&self, client: &Tls) -> Result<(), String> {
        let mut config = Arc::unwrap_or_clone(client.client_config());
        config.dangerous().set_certificate_verifier(Arc::new(Verifier::clone(&client.verifier).for_any_host()));

        let handshake = || -> io::Result<()> {
            let host = ServerName::from(std::net::IpAddr::from([127, 0, 0, 1]));
            let mut sender = Connection::from(ClientConnection::new(Arc::new(config), host).map_err(io::Error::other)?);
            let mut receiver =
                Connection::from(ServerConnection::new(Arc::clone(&self.config)).map_err(io::Error::other)?);
            while sender.wants_write() {
                let mut flight = Vec::new();
                while sender.wants_write() {
                    sender.write_tls(&mut flight)?;
                }
                let mut unread = &flight[..];
                while !unread.is_empty() && receiver.read_tls(&mut unread)? > 0 {
                    receiver.process_new_packets().map_err(io::Error::other)?;
                }
                std::mem::swap(&mut sender, &mut receiver);
            }
            Ok(())
        };
        handshake().map_err(|error| client.refusal(&error).unwrap_or_else(|| error.to_string()))
    }
}

/// Why a client's handshake has failed, with the setting to look at.
pub fn describe_refusal(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::InvalidMessage(_)) => "the client does not speak TLS (security.protocol)".to_owned(),
        Some(Error::NoCertificatesPresented) => {
            "the client has no certificate of a trusted issuer (ssl.client.auth)".to_owned()
        }
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "the issuer of the client's certificate is not trusted (ssl.truststore.location)".to_owned()
        }
        // It may repeat a name from the certificate.
        Some(Error::InvalidCertificate(CertificateError::Other(reason))) => {
            reason.to_string().escape_debug().to_string()
        }
        _ => error.to_string(),
    }
}

fn own_certificate(key: &CertifiedKey) -> Option<Certificate<'_>> {
    Certificate::parse(key.cert.first()?).ok()
}

/// Among several keys, one for the host that the client names is preferred.
impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let usable = || self.0.iter().filter(|key| key.key.choose_scheme(hello.signature_schemes()).is_some());
        let host = hello.server_name().filter(|_| self.0.len() > 1);
        let of_host = |host| usable().find(|key| own_certificate(key).is_some_and(|own| own.check_host(host).is_ok()));
        host.and_then(of_host).or_else(|| usable().next()).cloned()
    }
}
