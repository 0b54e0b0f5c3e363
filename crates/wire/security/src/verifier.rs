//! The checks of Java's trust manager, as rustls verifiers of servers and of clients.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::x509::{Certificate, Purpose, Refusal, Validation};

/// Verifies a server's certificate chain and the signature of its handshake.
#[derive(Debug, Clone)]
pub struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
    /// `ssl.endpoint.identification.algorithm=https`.
    check_host: bool,
}

impl Verifier {
    /// `trusted` may have authorities and servers' own certificates.
    pub fn new(trusted: Vec<CertificateDer<'static>>, algorithms: WebPkiSupportedAlgorithms, check_host: bool) -> Self {
        Verifier { trusted, algorithms, check_host }
    }

    pub(crate) fn for_any_host(self) -> Self {
        Verifier { check_host: false, ..self }
    }

    /// Leaves out what cannot be read, so that one such certificate does not spoil the system's store.
    fn trusted(&self) -> Vec<Certificate<'_>> {
        self.trusted.iter().filter_map(|der| Certificate::parse(der).ok()).collect()
    }

    fn verify_chain(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        purpose: Purpose,
    ) -> Result<(), Error> {
        let (own, others) = (parse(own)?, others.iter().map(parse).collect::<Result<Vec<_>, _>>()?);
        Validation { trusted: &self.trusted(), algorithms: self.algorithms.all, now }.check(&own, &others, purpose)
    }
}

/// Whether a trusted certificate may issue others. It is for drivers that verify with a store of roots of their own.
pub fn can_issue(der: &[u8]) -> bool {
    Certificate::parse(der).is_ok_and(|certificate| certificate.check_anchor().is_ok())
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<Certificate<'a>, Error> {
    Certificate::parse(certificate).map_err(|_| CertificateError::BadEncoding.into())
}

/// Checks that a certificate names the server. The error suggests `setting` as the way to skip the check.
pub fn verify_host(own: &CertificateDer<'_>, server: &ServerName<'_>, setting: &str) -> Result<(), Error> {
    let refusal = |reason| Refusal(format!("{reason} ({setting} turns the check of the name off)"));
    Ok(parse(own)?.check_host(&server.to_str()).map_err(refusal)?)
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        server: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_chain(own, others, now, Purpose::SERVER)?;
        if self.check_host {
            verify_host(own, server, "an empty ssl.endpoint.identification.algorithm")?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let own = parse(own)?;
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| algorithms.iter());
        if algorithms.any(|algorithm| own.verifies(*algorithm, message, signed.signature())) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &parse(own)?.key_info.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Verifies a client's certificate by the same rules.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    verifier: Verifier,
    subjects: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    pub(crate) fn new(
        trusted: Vec<CertificateDer<'static>>,
        provider: &CryptoProvider,
        is_required: bool,
    ) -> Result<Self, String> {
        let verifier = Verifier::new(trusted, provider.signature_verification_algorithms, false);
        let subjects: Vec<_> = verifier.trusted().iter().map(|trusted| trusted.subject.der.to_vec().into()).collect();
        if subjects.is_empty() {
            return Err("the trust store has no certificate that can be read (ssl.truststore.location)".to_owned());
        }
        Ok(Self { verifier, subjects, is_required })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verifier.verify_chain(own, others, now, Purpose::CLIENT)?;
        Ok(ClientCertVerified::assertion())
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
