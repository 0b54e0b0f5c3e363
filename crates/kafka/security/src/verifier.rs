//! Certificate verification: the checks of Java's trust manager, as rustls verifiers of servers and of clients.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
};

use crate::x509::Certificate;

/// The refusal of a certificate, in Java's words.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Refusal(pub(crate) String);

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// Verifies a server's certificate chain and the signature of its handshake.
#[derive(Debug, Clone)]
pub struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
    /// `ssl.endpoint.identification.algorithm=https`.
    check_host: bool,
}

impl Verifier {
    /// `trusted` may have authorities and servers' own certificates.
    pub fn new(trusted: Vec<CertificateDer<'static>>, algorithms: WebPkiSupportedAlgorithms, check_host: bool) -> Self {
        let mut roots = RootCertStore::empty();
        // A certificate that is no authority's is compared as a whole below.
        let (_, passed_over) = roots.add_parsable_certificates(trusted.iter().cloned());
        if passed_over > 0 {
            tracing::debug!("{passed_over} of {} trusted certificates issue no others", trusted.len());
        }
        Verifier { trusted, roots, algorithms, check_host }
    }

    pub(crate) fn for_any_host(self) -> Self {
        Verifier { check_host: false, ..self }
    }

    /// `by_webpki` checks the chain of a certificate of version 3, for the purpose of a server or of a client.
    fn verify_chain(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        by_webpki: impl FnOnce(&ParsedCertificate<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let certificate = Certificate::parse(own);
        let verified = match (ParsedCertificate::try_from(own), &certificate) {
            // The certificate itself may be in the trust store, as it is where each broker signed its own. Java then asks no more.
            _ if self.trusted.contains(own) => Ok(()),
            (Ok(parsed), _) => by_webpki(&parsed),
            (_, Ok(certificate)) if certificate.is_version_one() => self.verify_version_one(certificate, now),
            (Err(error), _) => Err(error),
        };
        verified.map_err(|error| self.explain(error, own, others))?;

        // The signature of the handshake would fail without a reason.
        certificate.map_or(Ok(()), |certificate| check_key(&certificate))
    }

    /// Replaces the error of a chain by its cause, where webpki refuses what Java accepts or reports a consequence.
    fn explain(&self, error: Error, own: &CertificateDer<'_>, others: &[CertificateDer<'_>]) -> Error {
        let Ok(leaf) = Certificate::parse(own) else { return error };
        let mut chain = vec![leaf];
        chain.extend(others.iter().filter_map(|der| Certificate::parse(der).ok()));
        let trusted = self.trusted.iter().filter_map(|der| Certificate::parse(der).ok());
        let roots: Vec<_> =
            trusted.filter(|root| chain.iter().any(|issued| issued.issuer() == root.subject())).collect();
        if roots.is_empty() {
            return CertificateError::UnknownIssuer.into();
        }

        // The type of webpki's own errors is not exported by rustls.
        if format!("{error:?}").contains("CaUsedAsEndEntity") {
            return unsupported(&chain[0], "is that of an authority (CA:TRUE)", "issue it with CA:FALSE");
        }
        for certificate in chain.iter().filter(|certificate| certificate.issuer() != certificate.subject()) {
            if let Some(hash) = certificate.weak_hash() {
                return unsupported(certificate, &format!("is signed with {hash}"), "issue it with SHA-256");
            }
        }
        chain.iter().chain(&roots).find_map(|certificate| check_key(certificate).err()).unwrap_or(error)
    }

    /// A certificate of version 1, as `openssl x509 -req` made them for long. It must be signed by a trusted one.
    fn verify_version_one(&self, certificate: &Certificate<'_>, now: UnixTime) -> Result<(), Error> {
        let issuers = self.trusted.iter().filter_map(|der| Certificate::parse(der).ok());
        let mut issuers = issuers.filter(|issuer| issuer.subject() == certificate.issuer());
        let signed_by = |issuer: Certificate<'_>| {
            self.algorithms.all.iter().any(|algorithm| certificate.is_signed_by(&issuer, *algorithm))
        };
        if !issuers.any(signed_by) {
            return Err(CertificateError::UnknownIssuer.into());
        }

        match now.as_secs() {
            now if now < *certificate.validity().start() => Err(CertificateError::NotValidYet.into()),
            now if now > *certificate.validity().end() => Err(CertificateError::Expired.into()),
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
            certificate.verifies(*algorithm, message, signed.signature())
        };
        if of_scheme.flat_map(|(_, algorithms)| algorithms.iter()).any(fits) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }
}

fn unsupported(certificate: &Certificate<'_>, fact: &str, remedy: &str) -> Error {
    let name = certificate.common_name().unwrap_or_default();
    Refusal(format!("the certificate CN={name} {fact}, which Andiron does not accept; {remedy}")).into()
}

fn check_key(certificate: &Certificate<'_>) -> Result<(), Error> {
    match certificate.unsupported_key() {
        Some(key) => Err(unsupported(
            certificate,
            &format!("has {key}"),
            "use RSA of 2048 bits or more, P-256, P-384 or Ed25519",
        )),
        None => Ok(()),
    }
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
        self.verify_chain(own, others, now, |parsed| {
            rustls::client::verify_server_cert_signed_by_trust_anchor(
                parsed,
                &self.roots,
                others,
                now,
                self.algorithms.all,
            )
        })?;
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
            let key = SubjectPublicKeyInfoDer::from(parse(own)?.key_info());
            return verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms);
        }
        verify_tls13_signature(message, own, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Verifies a client's certificate by the same rules.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    verifier: Verifier,
    webpki: Arc<dyn ClientCertVerifier>,
    is_required: bool,
}

impl ClientVerifier {
    pub(crate) fn new(
        trusted: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
        is_required: bool,
    ) -> Result<Self, String> {
        let verifier = Verifier::new(trusted, provider.signature_verification_algorithms, false);
        let webpki = WebPkiClientVerifier::builder_with_provider(Arc::new(verifier.roots.clone()), provider).build();
        Ok(Self {
            verifier,
            webpki: webpki.map_err(|error| format!("{error} (ssl.truststore.location)"))?,
            is_required,
        })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verifier.verify_chain(own, others, now, |_| self.webpki.verify_client_cert(own, others, now).map(drop))?;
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
