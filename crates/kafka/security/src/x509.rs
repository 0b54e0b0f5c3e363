//! Certificates, with Java's check of the host name. The rustls verifier rejects version 1 certificates and those
//! without alternative names, which older Kafka scripts produce.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use rustls::pki_types::SignatureVerificationAlgorithm;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::asn1::{BmpString, ObjectIdentifier};
use x509_cert::der::oid::db::{rfc4519, rfc5912};
use x509_cert::der::{Decode as _, Encode as _, SliceReader};
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::Name;
use x509_cert::spki::AlgorithmIdentifierOwned;

use crate::der::{DerError, INTEGER, Reader, SEQUENCE};

const ECDSA_WITH_SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.1");

#[derive(Debug)]
pub(crate) struct Certificate<'a> {
    /// `Raw` accepts serial numbers that are longer than RFC 5280 allows, as Java does.
    parsed: CertificateInner<Raw>,
    /// The bytes that the issuer has signed.
    signed: &'a [u8],
}

impl From<x509_cert::der::Error> for DerError {
    fn from(_: x509_cert::der::Error) -> Self {
        DerError
    }
}

impl<'a> Certificate<'a> {
    /// Ignores trailing bytes, such as the trust settings of OpenSSL's `TRUSTED CERTIFICATE`.
    pub(crate) fn parse(der: &'a [u8]) -> Result<Self, DerError> {
        Ok(Certificate {
            parsed: CertificateInner::decode(&mut SliceReader::new(der)?)?,
            signed: Reader::new(der).enter(SEQUENCE)?.value(SEQUENCE)?.whole,
        })
    }

    pub(crate) fn is_version_one(&self) -> bool {
        self.parsed.tbs_certificate.version == x509_cert::Version::V1
    }

    pub(crate) fn subject(&self) -> &Name {
        &self.parsed.tbs_certificate.subject
    }

    pub(crate) fn issuer(&self) -> &Name {
        &self.parsed.tbs_certificate.issuer
    }

    /// Whether the issuer is one of these names in DER.
    pub(crate) fn has_issuer_among(&self, names: &[&[u8]]) -> bool {
        self.issuer().to_der().is_ok_and(|issuer| names.contains(&issuer.as_slice()))
    }

    /// The period of validity, in seconds since 1970.
    pub(crate) fn validity(&self) -> RangeInclusive<u64> {
        let validity = self.parsed.tbs_certificate.validity;
        validity.not_before.to_unix_duration().as_secs()..=validity.not_after.to_unix_duration().as_secs()
    }

    /// `SubjectPublicKeyInfo` in DER.
    pub(crate) fn key_info(&self) -> Vec<u8> {
        self.parsed.tbs_certificate.subject_public_key_info.to_der().unwrap_or_default()
    }

    pub(crate) fn key(&self) -> &[u8] {
        self.parsed.tbs_certificate.subject_public_key_info.subject_public_key.raw_bytes()
    }

    fn key_algorithm(&self) -> &AlgorithmIdentifierOwned {
        &self.parsed.tbs_certificate.subject_public_key_info.algorithm
    }

    /// Whether the certificate's key made the signature.
    pub(crate) fn verifies(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        is_algorithm(self.key_algorithm(), &algorithm.public_key_alg_id())
            && algorithm.verify_signature(self.key(), message, signature).is_ok()
    }

    pub(crate) fn is_signed_by(
        &self,
        issuer: &Certificate<'_>,
        algorithm: &dyn SignatureVerificationAlgorithm,
    ) -> bool {
        let signature = self.parsed.signature.as_bytes();
        is_algorithm(&self.parsed.signature_algorithm, &algorithm.signature_alg_id())
            && signature.is_some_and(|signature| issuer.verifies(algorithm, self.signed, signature))
    }

    /// The hash of the signature, if it is one that webpki no longer verifies.
    pub(crate) fn weak_hash(&self) -> Option<&'static str> {
        match self.parsed.signature_algorithm.oid {
            rfc5912::MD_5_WITH_RSA_ENCRYPTION => Some("MD5"),
            rfc5912::SHA_1_WITH_RSA_ENCRYPTION | ECDSA_WITH_SHA_1 => Some("SHA-1"),
            _ => None,
        }
    }

    /// Describes the public key, if its signatures cannot be verified.
    pub(crate) fn unsupported_key(&self) -> Option<String> {
        let algorithm = self.key_algorithm();
        match algorithm.oid {
            rfc5912::RSA_ENCRYPTION | rfc5912::ID_RSASSA_PSS => {
                let modulus = Reader::new(self.key()).enter(SEQUENCE).ok()?.value(INTEGER).ok()?.content;
                let bits = modulus.strip_prefix(&[0]).unwrap_or(modulus).len() * 8;
                (bits < 2048).then(|| format!("an RSA key of {bits} bits"))
            }
            rfc5912::ID_EC_PUBLIC_KEY => match algorithm.parameters.as_ref().and_then(|curve| curve.decode_as().ok()) {
                Some(rfc5912::SECP_256_R_1 | rfc5912::SECP_384_R_1) => None,
                _ => Some("a key on a curve other than P-256 and P-384".to_owned()),
            },
            rfc5912::ID_DSA => Some("a DSA key".to_owned()),
            _ => None,
        }
    }

    /// The subject's last common name, which is the most specific one.
    pub(crate) fn common_name(&self) -> Option<String> {
        let attributes = self.subject().0.iter().flat_map(|part| part.0.iter());
        let name = &attributes.rev().find(|attribute| attribute.oid == rfc4519::CN)?.value;
        Some(match name.decode_as::<BmpString>() {
            Ok(utf16) => utf16.to_string(),
            Err(_) => String::from_utf8_lossy(name.value()).into_owned(),
        })
    }

    pub(crate) fn alternative_names(&self) -> Result<Vec<GeneralName>, String> {
        let extension = self.parsed.tbs_certificate.get::<SubjectAltName>();
        let extension = extension.map_err(|error| format!("Invalid subject alternative names: {error}"))?;
        Ok(extension.map(|(_, names)| names.0).unwrap_or_default())
    }

    /// Checks that the certificate is for this host, by RFC 2818 and with the messages of Java's `HostnameChecker`.
    pub(crate) fn check_host(&self, host: &str) -> Result<(), String> {
        let names = self.alternative_names()?;
        let (mut dns_names, mut addresses) = (Vec::new(), Vec::new());
        for name in &names {
            match name {
                GeneralName::DnsName(name) => dns_names.push(name.as_str()),
                GeneralName::IpAddress(address) => addresses.push(address.as_bytes()),
                _ => {}
            }
        }

        if let Ok(address) = host.parse::<IpAddr>() {
            let is_listed = match address {
                IpAddr::V4(address) => addresses.contains(&address.octets().as_slice()),
                IpAddr::V6(address) => addresses.contains(&address.octets().as_slice()),
            };
            if is_listed {
                return Ok(());
            }
            return Err(if dns_names.is_empty() && addresses.is_empty() {
                "No subject alternative names present".to_owned()
            } else {
                format!("No subject alternative names matching IP address {host} found")
            });
        }

        let host = host.trim_end_matches('.');
        if !dns_names.is_empty() {
            let found = dns_names.iter().any(|name| matches(host, name));
            return if found { Ok(()) } else { Err(format!("No subject alternative DNS name matching {host} found.")) };
        }
        match self.common_name() {
            Some(name) if matches(host, &name) => Ok(()),
            _ => Err(format!("No name matching {host} found")),
        }
    }
}

/// rustls identifies an algorithm by the DER of its identifier, without the outer tag and length.
fn is_algorithm(algorithm: &AlgorithmIdentifierOwned, expected: &[u8]) -> bool {
    algorithm.to_der().is_ok_and(|der| Reader::new(&der).any().is_ok_and(|value| value.content == expected))
}

/// Whether a name of a certificate, whose first label may hold a `*`, is that of the host.
fn matches(host: &str, name: &str) -> bool {
    let (host, name) = (host.to_ascii_lowercase(), name.to_ascii_lowercase());
    let Some((before, after)) = name.split_once('*') else { return host == name };
    let Some((label_end, domain)) = after.split_once('.') else { return false };
    let Some((label, host_domain)) = host.split_once('.') else { return false };
    // A wildcard needs at least two labels after it.
    !before.contains('.')
        && !label_end.contains('*')
        && domain.contains('.')
        && domain == host_domain
        && label.len() > before.len() + label_end.len()
        && label.starts_with(before)
        && label.ends_with(label_end)
}

/// Extends a chain by the issuers that are among `others`.
pub(crate) fn complete_chain<'a>(chain: &mut Vec<Vec<u8>>, others: impl Iterator<Item = &'a Vec<u8>> + Clone) {
    while let Some(last) = chain.last() {
        let Ok(last) = Certificate::parse(last) else { return };
        let is_issuer = |der: &&Vec<u8>| Certificate::parse(der).is_ok_and(|other| other.subject() == last.issuer());
        match others.clone().filter(|der| !chain.contains(der)).find(is_issuer) {
            Some(issuer) if last.issuer() != last.subject() => {
                let issuer = issuer.clone();
                chain.push(issuer);
            }
            _ => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_as_in_java() {
        for (host, name) in [
            ("kafka.example.com", "KAFKA.example.com"),
            ("b1.kafka.example.com", "*.kafka.example.com"),
            ("broker-1.example.com", "broker-*.example.com"),
        ] {
            assert!(matches(host, name), "{host} {name}");
        }
        for (host, name) in [
            ("kafka.example.com", "example.com"),
            ("a.b.example.com", "*.example.com"),
            ("example.com", "*.example.com"),
            ("example.com", "*.com"),
            ("localhost", "*"),
            ("b.example.com", "b.*.com"),
        ] {
            assert!(!matches(host, name), "{host} {name}");
        }
    }
}
