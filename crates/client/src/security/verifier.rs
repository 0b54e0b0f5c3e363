//! Server certificate verification: the checks of Java's trust manager, as a rustls verifier.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme};

use super::x509::Certificate;

/// The refusal of a certificate, in Java's words.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Refusal(pub(super) String);

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

#[derive(Debug)]
pub(super) struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
    /// `ssl.endpoint.identification.algorithm=https`.
    check_host: bool,
}

impl Verifier {
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
        check_host: bool,
    ) -> Self {
        let mut roots = RootCertStore::empty();
        // A certificate that is no authority's is compared as a whole below.
        let (_, passed_over) = roots.add_parsable_certificates(trusted.iter().cloned());
        if passed_over > 0 {
            tracing::debug!("{passed_over} of {} trusted certificates issue no others", trusted.len());
        }
        Verifier { trusted, roots, algorithms, check_host }
    }

    fn verify_chain(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        // The certificate itself may be in the trust store, as it is where each broker signed its own. Java then asks no more.
        if self.trusted.iter().any(|trusted| trusted == own) {
            return Ok(());
        }
        match ParsedCertificate::try_from(own) {
            Ok(parsed) => rustls::client::verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                others,
                now,
                self.algorithms.all,
            ),
            Err(error) => match Certificate::parse(own) {
                Ok(certificate) if certificate.version == 0 => self.verify_version_one(&certificate, now),
                _ => Err(error),
            },
        }
    }

    /// A certificate of version 1, as `openssl x509 -req` made them for long. It must be signed by a trusted one.
    fn verify_version_one(&self, certificate: &Certificate<'_>, now: UnixTime) -> Result<(), Error> {
        let issuers = self.trusted.iter().filter_map(|der| Certificate::parse(der).ok());
        let mut issuers = issuers.filter(|issuer| issuer.subject == certificate.issuer);
        let signed_by = |issuer: Certificate<'_>| {
            self.algorithms.all.iter().any(|algorithm| {
                *algorithm.signature_alg_id() == *certificate.signature_algorithm
                    && *algorithm.public_key_alg_id() == *issuer.key_algorithm
                    && algorithm.verify_signature(issuer.key, certificate.signed, certificate.signature).is_ok()
            })
        };
        if !issuers.any(signed_by) {
            return Err(CertificateError::UnknownIssuer.into());
        }
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        match certificate.valid {
            (from, _) if now < from => Err(CertificateError::NotValidYet.into()),
            (_, until) if now > until => Err(CertificateError::Expired.into()),
            _ => Ok(()),
        }
    }

    /// The signature of a handshake by TLS 1.2 where rustls cannot read the certificate.
    fn verify_leniently(
        &self,
        message: &[u8],
        certificate: &Certificate<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let fits = |algorithm: &&'static dyn SignatureVerificationAlgorithm| {
            *algorithm.public_key_alg_id() == *certificate.key_algorithm
                && algorithm.verify_signature(certificate.key, message, signed.signature()).is_ok()
        };
        if of_scheme.flat_map(|(_, algorithms)| algorithms.iter()).any(fits) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<Certificate<'a>, Error> {
    Certificate::parse(certificate).map_err(|_| CertificateError::BadEncoding.into())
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
        self.verify_chain(own, others, now)?;
        if self.check_host {
            parse(own)?.check_host(&server.to_str()).map_err(Refusal)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(own).is_err() {
            return self.verify_leniently(message, &parse(own)?, signed);
        }
        verify_tls12_signature(message, own, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(own).is_err() {
            let key = SubjectPublicKeyInfoDer::from(parse(own)?.key_info);
            return verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms);
        }
        verify_tls13_signature(message, own, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
