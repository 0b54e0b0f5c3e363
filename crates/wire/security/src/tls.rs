//! `ssl.*`: builds TLS connections from the properties, and reports failures with Java's message and the responsible
//! setting.

mod server;

use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{AlertDescription, CertificateError, Error, SignatureScheme, SupportedProtocolVersion};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::secret::Secret;
use crate::store::{self, KeyPair, StoreSettings};
use crate::verifier::Verifier;
use crate::x509::{Certificate, Refusal};

pub use server::{ClientAuth, ServerTls, describe_refusal};

/// The unvalidated properties `ssl.*`.
#[derive(Debug, Clone)]
pub struct TlsSettings {
    protocol: String,
    enabled_protocols: Option<String>,
    cipher_suites: Option<String>,
    keystore: StoreSettings,
    keystore_key: Option<Secret>,
    keystore_chain: Option<Secret>,
    key_password: Option<Secret>,
    truststore: StoreSettings,
    truststore_certificates: Option<Secret>,
    endpoint_identification: String,
}

/// Connects by TLS.
#[derive(Clone)]
pub struct Tls {
    connector: TlsConnector,
    verifier: Arc<Verifier>,
    has_truststore: bool,
    has_key: bool,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls").field("has_truststore", &self.has_truststore).finish_non_exhaustive()
    }
}

/// Why a TLS handshake failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TlsFailure {
    /// One side refused the other; a retry would fail too.
    Refused(String),
    /// The connection was closed during the handshake.
    Ended(String),
}

impl TlsSettings {
    /// Reads the properties by their names; an empty one counts as not set, as for Java's client.
    pub fn read(mut property: impl FnMut(&'static str) -> Option<String>) -> Result<TlsSettings, String> {
        if let Some(class) = property("ssl.engine.factory.class")
            && !matches!(class.trim().rsplit('.').next(), Some("" | "DefaultSslEngineFactory"))
        {
            return Err(format!(
                "Invalid value {class} for configuration ssl.engine.factory.class: Class {class} could not be found."
            ));
        }
        for name in ["ssl.keymanager.algorithm", "ssl.trustmanager.algorithm"] {
            // The algorithms of the JVM all do what this client does. Another one would choose or trust other
            // certificates.
            let known = ["", "PKIX", "SUNPKIX", "SUNX509", "NEWSUNX509", "X509", "X.509", "IBMX509"];
            if let Some(other) = property(name).filter(|own| !known.contains(&own.trim().to_ascii_uppercase().as_str()))
            {
                return Err(format!(
                    "Invalid value {other} for configuration {name}: This client supports PKIX and SunX509"
                ));
            }
        }
        let endpoint_identification =
            property("ssl.endpoint.identification.algorithm").unwrap_or_else(|| "https".to_owned());
        let mut given = |name: &'static str| property(name).filter(|value| !value.is_empty());
        let mut secret = |name: &'static str| given(name).map(|value| Secret::new(&value));
        let (keystore_password, truststore_password) =
            (secret("ssl.keystore.password"), secret("ssl.truststore.password"));
        let (keystore_key, keystore_chain) = (secret("ssl.keystore.key"), secret("ssl.keystore.certificate.chain"));
        let (key_password, truststore_certificates) =
            (secret("ssl.key.password"), secret("ssl.truststore.certificates"));
        let mut store = |kind: &'static str, location: &'static str, password: Option<Secret>| StoreSettings {
            kind: given(kind).unwrap_or_else(|| "JKS".to_owned()),
            location: given(location),
            password,
        };
        Ok(TlsSettings {
            keystore: store("ssl.keystore.type", "ssl.keystore.location", keystore_password),
            truststore: store("ssl.truststore.type", "ssl.truststore.location", truststore_password),
            protocol: given("ssl.protocol").unwrap_or_else(|| "TLSv1.3".to_owned()),
            enabled_protocols: given("ssl.enabled.protocols"),
            cipher_suites: given("ssl.cipher.suites"),
            keystore_key,
            keystore_chain,
            key_password,
            truststore_certificates,
            endpoint_identification,
        })
    }

    fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
        let newest = match self.protocol.as_str() {
            "TLSv1.3" | "TLS" => &TLS13,
            "TLSv1.2" => &TLS12,
            "TLSv1" | "TLSv1.1" | "SSL" | "SSLv2" | "SSLv3" => {
                return Err(format!("ssl.protocol={}: only TLSv1.2 and TLSv1.3 are supported", self.protocol));
            }
            other => return Err(format!("{other} SSLContext not available (ssl.protocol)")),
        };
        let Some(enabled) = &self.enabled_protocols else {
            return Ok(if newest == &TLS13 { vec![&TLS13, &TLS12] } else { vec![&TLS12] });
        };
        let mut versions: Vec<&'static SupportedProtocolVersion> = Vec::new();
        for name in enabled.split(',').map(str::trim) {
            match name {
                "TLSv1.3" => versions.push(&TLS13),
                "TLSv1.2" => versions.push(&TLS12),
                "" | "TLSv1" | "TLSv1.1" | "SSLv2Hello" | "SSLv3" => {}
                other => return Err(format!("Unsupported protocol {other} (ssl.enabled.protocols)")),
            }
        }
        if versions.is_empty() {
            return Err(format!("ssl.enabled.protocols={enabled}: only TLSv1.2 and TLSv1.3 are supported"));
        }
        Ok(versions)
    }

    fn provider(&self) -> Result<CryptoProvider, String> {
        let mut provider = default_provider();
        if let Some(wanted) = &self.cipher_suites {
            let wanted: Vec<&str> = wanted.split(',').map(str::trim).collect();
            // rustls marks the suites of TLS 1.3 in their names, which Java does not.
            provider.cipher_suites.retain(|suite| {
                wanted.contains(&format!("{:?}", suite.suite()).replacen("TLS13_", "TLS_", 1).as_str())
            });
            if provider.cipher_suites.is_empty() {
                return Err(format!("Unsupported CipherSuite: {} (ssl.cipher.suites)", wanted.join(", ")));
            }
        }
        Ok(provider)
    }

    /// The certificates of the trust store, or else the system's.
    pub fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let TlsSettings { truststore, truststore_certificates, .. } = self;
        let password_with_pem = || "SSL trust store password cannot be specified for PEM format.".to_owned();
        let certificates = match (truststore_certificates, &truststore.location) {
            (Some(_), _) if !truststore.is_pem() => {
                let kind = &truststore.kind;
                return Err(format!(
                    "SSL trust store certs can be specified only for PEM, but trust store type is {kind}."
                ));
            }
            (Some(_), Some(_)) => {
                return Err("Both SSL trust store location and separate trust certificates are specified.".to_owned());
            }
            (Some(_), None) if truststore.password.is_some() => return Err(password_with_pem()),
            (Some(certificates), None) => store::pem_certificates(certificates, "ssl.truststore.certificates")?,
            (None, Some(_)) if truststore.is_pem() && truststore.password.is_some() => return Err(password_with_pem()),
            (None, Some(location)) if truststore.is_pem() => {
                store::pem_certificates(&store::read_pem(location, "ssl.truststore.location")?, location)?
            }
            (None, Some(location)) => truststore.trusted(location)?,
            (None, None) if truststore.password.is_some() => {
                return Err("SSL trust store is not specified, but trust store password is specified.".to_owned());
            }
            (None, None) => return system_certificates(),
        };
        Ok(certificates.into_iter().map(CertificateDer::from).collect())
    }

    /// Whether a trust store replaces the system's certificates.
    pub fn has_truststore(&self) -> bool {
        self.truststore.location.is_some() || self.truststore_certificates.is_some()
    }

    fn certified_keys(&self, provider: &CryptoProvider) -> Result<Keys, String> {
        self.keys()?.into_iter().map(|pair| certified(pair, provider)).collect::<Result<_, _>>().map(Keys)
    }

    /// The own keys with their certificate chains.
    fn keys(&self) -> Result<Vec<KeyPair>, String> {
        let TlsSettings { keystore, keystore_key, keystore_chain, key_password, .. } = self;
        let pem = |key: &Secret, chain: &Secret, source: &str| -> Result<Vec<KeyPair>, String> {
            let key = store::pem_key(key, key_password.as_ref(), source, "ssl.key.password")?;
            Ok(vec![KeyPair { key, chain: store::pem_certificates(chain, source)? }])
        };
        match (keystore_key, keystore_chain, &keystore.location) {
            (Some(_), _, _) if !keystore.is_pem() => {
                Err(format!("SSL private key can be specified only for PEM, but key store type is {}.", keystore.kind))
            }
            (Some(_), None, _) => {
                Err("SSL private key is specified, but certificate chain is not specified.".to_owned())
            }
            (Some(_), _, Some(_)) => {
                Err("Both SSL key store location and separate private key are specified.".to_owned())
            }
            (None, Some(_), _) => {
                Err("SSL certificate chain is specified, but private key is not specified".to_owned())
            }
            (Some(_), _, _) | (None, None, Some(_)) if keystore.is_pem() && keystore.password.is_some() => {
                Err("SSL key store password cannot be specified with PEM format, only key password may be specified."
                    .to_owned())
            }
            (Some(key), Some(chain), None) => pem(key, chain, "ssl.keystore.key, ssl.keystore.certificate.chain"),
            (None, None, Some(location)) if keystore.is_pem() => {
                let text = store::read_pem(location, "ssl.keystore.location")?;
                pem(&text, &text, location)
            }
            (None, None, Some(_)) if keystore.password.is_none() => {
                Err("SSL key store is specified, but key store password is not specified.".to_owned())
            }
            (None, None, Some(location)) => keystore.keys(location, key_password.as_ref()),
            (None, None, None) if keystore.password.is_some() => {
                Err("SSL key store is not specified, but key store password is specified.".to_owned())
            }
            (None, None, None) => Ok(Vec::new()),
        }
    }
}

/// The cryptography of all our TLS connections.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but the engine's HTTP clients use it too")]
pub fn default_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn system_certificates() -> Result<Vec<CertificateDer<'static>>, String> {
    let found = rustls_native_certs::load_native_certs();
    if found.certs.is_empty() {
        let reason = found.errors.first().map(|error| format!(" ({error})")).unwrap_or_default();
        return Err(format!("the system has no trusted certificates{reason}; ssl.truststore.location can name others"));
    }
    Ok(found.certs)
}

impl Tls {
    /// Reads the stores; the error says which setting is wrong.
    pub fn new(settings: &TlsSettings) -> Result<Tls, String> {
        let check_host = match settings.endpoint_identification.trim() {
            "" => false,
            https if https.eq_ignore_ascii_case("https") => true,
            other => {
                return Err(format!(
                    "Unknown identification algorithm: {other} (ssl.endpoint.identification.algorithm)"
                ));
            }
        };
        let provider = Arc::new(settings.provider()?);
        let verifier =
            Arc::new(Verifier::new(settings.trusted()?, provider.signature_verification_algorithms, check_host));
        let keys = settings.certified_keys(&provider)?;
        let has_key = keys.has_certs();
        let builder = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&settings.versions()?)
            .map_err(|error| format!("{error} (ssl.enabled.protocols, ssl.cipher.suites)"))?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone());
        let config =
            if has_key { builder.with_client_cert_resolver(Arc::new(keys)) } else { builder.with_no_client_auth() };
        let has_truststore = settings.has_truststore();
        Ok(Tls { connector: TlsConnector::from(Arc::new(config)), verifier, has_truststore, has_key })
    }

    /// For a driver that opens its own connections.
    pub fn client_config(&self) -> Arc<rustls::ClientConfig> {
        Arc::clone(self.connector.config())
    }

    /// Secures an open connection to a host.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        stream: S,
    ) -> Result<TlsStream<S>, TlsFailure> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| TlsFailure::Refused(format!("{host} is no name that a certificate can have")))?;
        self.connector
            .connect(name, stream)
            .await
            .map_err(|error| self.refusal(&error).map_or_else(|| TlsFailure::Ended(ended(&error)), TlsFailure::Refused))
    }

    /// Describes a TLS error or an alert of the peer; `None` for errors of the network.
    pub fn refusal(&self, error: &std::io::Error) -> Option<String> {
        let error = error.get_ref()?.downcast_ref::<Error>()?;
        Some(match error {
            Error::InvalidCertificate(reason) => self.distrust(reason),
            Error::AlertReceived(alert) => self.alert(*alert),
            Error::InvalidMessage(_) => {
                "Unsupported or unrecognized SSL message: the port does not speak TLS (security.protocol)".to_owned()
            }
            Error::PeerIncompatible(_) => format!("{error} (ssl.enabled.protocols, ssl.cipher.suites)"),
            other => other.to_string(),
        })
    }

    fn distrust(&self, reason: &CertificateError) -> String {
        match reason {
            CertificateError::UnknownIssuer => {
                let place = if self.has_truststore {
                    "the certificate's issuer is not in the trust store (ssl.truststore.location)"
                } else {
                    "the system does not know the certificate's issuer, which ssl.truststore.location can name"
                };
                format!(
                    "PKIX path building failed: unable to find valid certification path to requested target: {place}"
                )
            }
            CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. } => {
                format!("PKIX path validation failed: validity check failed: the broker's {reason}")
            }
            CertificateError::Other(other) if other.0.is::<Refusal>() => other.to_string(),
            _ => format!("PKIX path validation failed: the broker's certificate: {reason}"),
        }
    }

    fn alert(&self, alert: AlertDescription) -> String {
        use AlertDescription as Alert;
        let hint = match alert {
            Alert::CertificateRequired | Alert::BadCertificate | Alert::HandshakeFailure if !self.has_key => {
                ": the broker may ask for a client's certificate (ssl.keystore.location)"
            }
            Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateExpired
            | Alert::CertificateUnknown
            | Alert::CertificateRequired
            | Alert::UnknownCA => ": the broker does not trust the client's certificate (ssl.keystore.location)",
            Alert::ProtocolVersion => " (ssl.enabled.protocols)",
            _ => "",
        };
        format!("Received fatal alert: {}{hint}", snake_case(&format!("{alert:?}")))
    }
}

/// The name of an alert as Java writes it.
fn snake_case(name: &str) -> String {
    let mut text = String::new();
    let mut before = 'A';
    for c in name.chars() {
        if c.is_ascii_uppercase() && !before.is_ascii_uppercase() {
            text.push('_');
        }
        text.push(c.to_ascii_lowercase());
        before = c;
    }
    text
}

fn ended(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::UnexpectedEof | std::io::ErrorKind::ConnectionReset => {
            "the broker closed the connection during the TLS handshake, as a port without TLS does (security.protocol)"
                .to_owned()
        }
        _ => error.to_string(),
    }
}

fn certified(pair: KeyPair, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, String> {
    let invalid =
        |what: String| format!("the private key of the key store cannot be used: {what} (ssl.keystore.location)");
    let key = PrivateKeyDer::try_from(pair.key).map_err(|error| invalid(error.to_owned()))?;
    let key = provider.key_provider.load_private_key(key).map_err(|error| invalid(error.to_string()))?;
    let own = pair.chain.first().and_then(|own| Certificate::parse(own).ok());
    let own = own.ok_or_else(|| invalid("its certificate is damaged".to_owned()))?;
    if key.public_key().is_some_and(|public| *public != *own.key_info) {
        return Err(invalid("its certificate is that of another key".to_owned()));
    }
    Ok(Arc::new(CertifiedKey::new(pair.chain.into_iter().map(CertificateDer::from).collect(), key)))
}

/// The keys of a store. A broker may name the issuers that it accepts.
#[derive(Debug)]
struct Keys(Vec<Arc<CertifiedKey>>);

impl ResolvesClientCert for Keys {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let usable = || self.0.iter().filter(|key| key.key.choose_scheme(schemes).is_some());
        let is_named = |key: &&Arc<CertifiedKey>| {
            let mut chain = key.cert.iter().filter_map(|der| Certificate::parse(der).ok());
            chain.any(|certificate| issuers.contains(&certificate.issuer.der))
        };
        // If none fits, send the first, so that the broker's alert gives the reason.
        usable().find(is_named).or_else(|| usable().next()).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}
