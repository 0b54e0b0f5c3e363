//! pgJDBC's properties `ssl`, `sslmode`, `sslfactory`, `sslrootcert`, `sslcert` and `sslkey`.

use std::sync::Arc;

use andiron_security::verifier::Verifier;
use andiron_values::SparkError;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::driver::trusted_certificates;
use crate::option_tables::pgjdbc;
use crate::url::Url;

/// What is checked of the server's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Check {
    Nothing,
    Issuer,
    IssuerAndHost,
}

/// The mode of the first attempt to log in, and that of a second one.
type Attempts = (SslMode, Option<SslMode>);

const PREFER: (Attempts, Check) = ((SslMode::Prefer, Some(SslMode::Disable)), Check::Nothing);
const VERIFY_FULL: (Attempts, Check) = ((SslMode::Require, None), Check::IssuerAndHost);

const MODES: [(&str, (Attempts, Check)); 6] = [
    ("disable", ((SslMode::Disable, None), Check::Nothing)),
    ("allow", ((SslMode::Disable, Some(SslMode::Require)), Check::Nothing)),
    ("prefer", PREFER),
    ("require", ((SslMode::Require, None), Check::Nothing)),
    ("verify-ca", ((SslMode::Require, None), Check::Issuer)),
    ("verify-full", VERIFY_FULL),
];

#[derive(Clone, Copy)]
enum Factory {
    LibPq,
    NonValidating,
    /// Checks the issuer against the system's certificates in every mode.
    DefaultJava,
}

const FACTORIES: [(&str, Factory); 3] = [
    ("org.postgresql.ssl.LibPQFactory", Factory::LibPq),
    ("org.postgresql.ssl.NonValidatingFactory", Factory::NonValidating),
    ("org.postgresql.ssl.DefaultJavaSSLFactory", Factory::DefaultJava),
];

pub(super) fn connector(url: &Url) -> Result<(Attempts, MakeRustlsConnect), SparkError> {
    let properties = &url.properties;
    let (attempts, check) = match url.optional_choice(pgjdbc::SSL_MODE, &MODES)? {
        Some(chosen) => chosen,
        None if properties.get(pgjdbc::SSL.key) == Some("") || properties.value(pgjdbc::SSL)? => VERIFY_FULL,
        None => PREFER,
    };

    let default_root = format!("{}/.postgresql/root.crt", std::env::home_dir().unwrap_or_default().display());
    let root = Some(properties.value(pgjdbc::SSL_ROOT_CERT).unwrap_or(&default_root)).filter(|root| *root != "system");
    let (check, root) = match url.choice(pgjdbc::SSL_FACTORY, &FACTORIES)? {
        Factory::LibPq => (check, root),
        Factory::NonValidating => (Check::Nothing, None),
        Factory::DefaultJava => (check.max(Check::Issuer), None),
    };
    let trusted = match check {
        Check::Nothing => Vec::new(),
        _ => trusted_certificates(pgjdbc::SSL_ROOT_CERT.key, root, Some("PEM"), None)?,
    };
    let provider = Arc::new(andiron_security::tls::default_provider());
    let verifier = Verifier::new(trusted, provider.signature_verification_algorithms, false);
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(SparkError::internal)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ModeVerifier { verifier, check }));

    let config = match (properties.value(pgjdbc::SSL_CERT), properties.value(pgjdbc::SSL_KEY)) {
        (Some(chain), Some(key)) => {
            let chain = trusted_certificates(pgjdbc::SSL_CERT.key, Some(chain), Some("PEM"), None)?;
            builder.with_client_auth_cert(chain, private_key(key)?).map_err(invalid_key)?
        }
        (None, None) => builder.with_no_client_auth(),
        _ => return Err(SparkError::illegal_argument("sslcert and sslkey must be given together")),
    };
    Ok((attempts, MakeRustlsConnect::new(config)))
}

#[expect(clippy::disallowed_methods, reason = "a key is not user data")]
fn private_key(path: &str) -> Result<PrivateKeyDer<'static>, SparkError> {
    let bytes = std::fs::read(path).map_err(invalid_key)?;
    PrivateKeyDer::from_pem_slice(&bytes).or_else(|_| PrivateKeyDer::try_from(bytes)).map_err(invalid_key)
}

fn invalid_key(reason: impl std::fmt::Display) -> SparkError {
    SparkError::illegal_argument(format!("sslkey must be the unencrypted key of sslcert, in DER or PEM: {reason}"))
}

#[derive(Debug)]
struct ModeVerifier {
    verifier: Verifier,
    check: Check,
}

impl ServerCertVerifier for ModeVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        server: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.check != Check::Nothing {
            self.verifier.verify_server_cert(own, others, server, ocsp_response, now)?;
        }
        if self.check == Check::IssuerAndHost {
            andiron_security::verifier::verify_host(own, server, "sslmode=verify-ca")?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, own, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, own, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
