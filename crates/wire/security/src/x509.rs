//! Certificates, read and validated by Java's rules. Those of the web's libraries differ in both directions: they
//! refuse version 1 and rare encodings, and take any trusted certificate for an authority.

mod constraints;
mod extensions;
mod hosts;
mod name;
mod path;
mod policies;

use std::ops::RangeInclusive;
use std::sync::Arc;

use rustls::pki_types::SignatureVerificationAlgorithm;
use rustls::{CertificateError, Error, OtherError};

use self::extensions::Extensions;
use self::name::Name;
pub(crate) use self::path::{Purpose, Validation};
use crate::der::{DerError, INTEGER, Reader, SEQUENCE, context, dotted, primitive};

const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// The refusal of a certificate, in Java's words where Java refuses it too.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Refusal(pub(crate) String);

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

#[derive(Debug)]
pub(crate) struct Certificate<'a> {
    /// The bytes that the issuer has signed.
    signed: &'a [u8],
    /// Algorithms are kept as rustls identifies them: in DER, without the outer tag and length.
    signature_algorithm: &'a [u8],
    signature: &'a [u8],
    /// Versions 1 and 2 have no extensions, so they cannot say whether they are an authority's.
    is_version_three: bool,
    serial: &'a [u8],
    pub(crate) issuer: Name<'a>,
    /// In seconds since 1970.
    pub(crate) validity: RangeInclusive<i64>,
    pub(crate) subject: Name<'a>,
    /// `SubjectPublicKeyInfo` in DER.
    pub(crate) key_info: &'a [u8],
    key_algorithm: &'a [u8],
    pub(crate) key: &'a [u8],
    pub(crate) extensions: Extensions<'a>,
}

impl<'a> Certificate<'a> {
    /// Ignores trailing bytes, such as the trust settings of OpenSSL's `TRUSTED CERTIFICATE`.
    pub(crate) fn parse(der: &'a [u8]) -> Result<Self, DerError> {
        let mut outer = Reader::new(der).enter(SEQUENCE)?;
        let (signed, signature_algorithm) = (outer.value(SEQUENCE)?, outer.value(SEQUENCE)?.content);
        let signature = outer.bits()?;

        let mut body = Reader::new(signed.content);
        let version = body.optional(context(0))?.map_or(Ok(0), |version| Reader::new(version.content).number())?;
        let serial = body.value(INTEGER)?.content;
        let signed_algorithm = body.value(SEQUENCE)?.content;
        let issuer = Name::read(&mut body)?;
        let mut period = body.enter(SEQUENCE)?;
        let validity = read_time(&mut period)?..=read_time(&mut period)?;
        let subject = Name::read(&mut body)?;
        let key_info = body.value(SEQUENCE)?;
        let mut key = Reader::new(key_info.content);
        let (key_algorithm, key) = (key.value(SEQUENCE)?.content, key.bits()?);
        if version > 0 {
            let _unique_ids = (body.optional(primitive(1))?, body.optional(primitive(2))?);
        }
        let extensions = if version == 2 { body.optional(context(3))? } else { None };
        let extensions = extensions.map(|list| Extensions::parse(list.content)).transpose()?.unwrap_or_default();

        let is_named = !issuer.is_empty() && (!subject.is_empty() || extensions.replaces_subject());
        let same_algorithm = without_null(signed_algorithm) == without_null(signature_algorithm);
        if version > 2 || !is_named || !same_algorithm || !body.is_empty() || !outer.is_empty() {
            return Err(DerError);
        }
        Ok(Certificate {
            signed: signed.whole,
            signature_algorithm,
            signature,
            is_version_three: version == 2,
            serial,
            issuer,
            validity,
            subject,
            key_info: key_info.whole,
            key_algorithm,
            key,
            extensions,
        })
    }

    fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether the certificate's key made the signature.
    pub(crate) fn verifies(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        self.key_algorithm == &*algorithm.public_key_alg_id()
            && algorithm.verify_signature(self.key, message, signature).is_ok()
    }

    fn is_signed_by(&self, issuer: &Certificate<'_>, algorithms: &[&dyn SignatureVerificationAlgorithm]) -> bool {
        algorithms.iter().any(|algorithm| {
            self.signature_algorithm == &*algorithm.signature_alg_id()
                && issuer.verifies(*algorithm, self.signed, self.signature)
        })
    }

    /// Refuses a signature whose hash is broken.
    fn check_hash(&self) -> Result<(), Refusal> {
        let hash = match Reader::new(self.signature_algorithm).object_id().map(dotted).as_deref() {
            Ok("1.2.840.113549.1.1.4") => "MD5",
            Ok("1.2.840.113549.1.1.5" | "1.2.840.10045.4.1") => "SHA-1",
            _ => return Ok(()),
        };
        Err(self.unsupported(&format!("is signed with {hash}"), "issue it with SHA-256"))
    }

    /// Refuses a key whose signatures cannot be verified.
    fn check_key(&self) -> Result<(), Refusal> {
        let Some(key) = self.unsupported_key() else { return Ok(()) };
        Err(self.unsupported(&format!("has {key}"), "use RSA of 2048 bits or more, P-256, P-384 or Ed25519"))
    }

    fn unsupported_key(&self) -> Option<String> {
        let mut algorithm = Reader::new(self.key_algorithm);
        match dotted(algorithm.object_id().ok()?).as_str() {
            "1.2.840.113549.1.1.1" | "1.2.840.113549.1.1.10" => {
                let modulus = Reader::new(self.key).enter(SEQUENCE).ok()?.value(INTEGER).ok()?.content;
                let bits = modulus.strip_prefix(&[0]).unwrap_or(modulus).len() * 8;
                (bits < 2048).then(|| format!("an RSA key of {bits} bits"))
            }
            "1.2.840.10045.2.1" => match algorithm.object_id().map(dotted).as_deref() {
                Ok("1.2.840.10045.3.1.7" | "1.3.132.0.34") => None,
                _ => Some("a key on a curve other than P-256 and P-384".to_owned()),
            },
            "1.2.840.10040.4.1" => Some("a DSA key".to_owned()),
            _ => None,
        }
    }

    fn unsupported(&self, fact: &str, remedy: &str) -> Refusal {
        Refusal(format!("the certificate {} {fact}, which Andiron does not accept; {remedy}", self.subject))
    }
}

/// An algorithm without parameters may be written with a null for them.
fn without_null(algorithm: &[u8]) -> &[u8] {
    algorithm.strip_suffix(&[5, 0]).unwrap_or(algorithm)
}

/// Seconds since 1970, from the two forms that RFC 5280 allows.
fn read_time(reader: &mut Reader<'_>) -> Result<i64, DerError> {
    let value = reader.any()?;
    let digits = value.content.strip_suffix(b"Z").filter(|digits| digits.iter().all(u8::is_ascii_digit));
    let Some((pairs, [])) = digits.map(<[u8]>::as_chunks) else { return Err(DerError) };
    let numbers: Vec<_> = pairs.iter().map(|[tens, ones]| i64::from(10 * (tens - b'0') + ones - b'0')).collect();
    let (year, rest) = match (value.tag, &numbers[..]) {
        (UTC_TIME, [year, rest @ ..]) => (year + if *year < 50 { 2000 } else { 1900 }, rest),
        (GENERALIZED_TIME, [century, year, rest @ ..]) => (100 * century + year, rest),
        _ => return Err(DerError),
    };
    let [month @ 1..=12, day @ 1..=31, hour @ 0..24, minute @ 0..60, second @ 0..60] = *rest else {
        return Err(DerError);
    };

    // The year begins in March here, so that a leap day is its last.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    let days = 365 * year + leap_days + (153 * month + 2) / 5 + day - 719_469;
    Ok(((days * 24 + hour) * 60 + minute) * 60 + second)
}

/// Extends a chain by the issuers that are among `others`.
pub(crate) fn complete_chain<'a>(chain: &mut Vec<Vec<u8>>, others: impl Iterator<Item = &'a Vec<u8>> + Clone) {
    while let Some(last) = chain.last() {
        let Ok(last) = Certificate::parse(last) else { return };
        let is_issuer = |der: &&Vec<u8>| Certificate::parse(der).is_ok_and(|other| other.subject == last.issuer);
        match others.clone().filter(|der| !chain.contains(der)).find(is_issuer) {
            Some(issuer) if !last.is_self_issued() => chain.push(issuer.clone()),
            _ => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_counted_from_1970() {
        let read = |tag: u8, text: &str| read_time(&mut Reader::new(&crate::der::wrap(tag, text.as_bytes())));
        assert_eq!(read(UTC_TIME, "691231235959Z"), Ok(-1));
        assert_eq!(read(UTC_TIME, "261218181500Z"), Ok(1_797_617_700));
        assert_eq!(read(GENERALIZED_TIME, "20000229235959Z"), Ok(951_868_799));
        assert_eq!(read(GENERALIZED_TIME, "99991231235959Z"), Ok(253_402_300_799));
        for text in ["2612181815Z", "261318181500Z", "261218181500", "26121818150Z"] {
            assert_eq!(read(UTC_TIME, text), Err(DerError), "{text}");
        }
    }
}
