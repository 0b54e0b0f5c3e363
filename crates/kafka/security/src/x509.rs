//! Parses certificates as leniently as Java. The rustls verifier rejects version 1 certificates and those without
//! alternative names, which older Kafka scripts produce.

use std::net::IpAddr;

use crate::der::{DerError, INTEGER, Reader, SEQUENCE, SET, context};

const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 17];
/// Prefixes of the object ids of PKCS #1, DSA and elliptic curves.
const PKCS1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1];
const DSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x38, 4];
const ELLIPTIC: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d];
const P_256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
const P_384: &[u8] = &[0x2b, 0x81, 4, 0, 0x22];
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// The parts of a certificate that a client looks at.
#[derive(Debug)]
pub(crate) struct Certificate<'a> {
    /// 0 for version 1.
    pub(crate) version: u32,
    /// What the issuer has signed.
    pub(crate) signed: &'a [u8],
    pub(crate) signature_algorithm: &'a [u8],
    pub(crate) signature: &'a [u8],
    pub(crate) issuer: &'a [u8],
    pub(crate) subject: &'a [u8],
    /// In seconds since 1970, the last one included.
    pub(crate) valid: (i64, i64),
    /// Algorithm and key with the tag of both.
    pub(crate) key_info: &'a [u8],
    pub(crate) key_algorithm: &'a [u8],
    pub(crate) key: &'a [u8],
    dns_names: Vec<String>,
    addresses: Vec<&'a [u8]>,
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Result<Self, DerError> {
        let mut outer = Reader::new(der).enter(SEQUENCE)?;
        let signed = outer.value(SEQUENCE)?;
        let signature_algorithm = outer.value(SEQUENCE)?.content;
        let signature = outer.bits()?;
        let mut body = Reader::new(signed.content);
        let version = match body.optional(context(0))? {
            Some(version) => Reader::new(version.content).number()?,
            None => 0,
        };
        let _serial = body.any()?;
        let _algorithm = body.value(SEQUENCE)?;
        let issuer = body.value(SEQUENCE)?.whole;
        let mut validity = body.enter(SEQUENCE)?;
        let valid = (time(&mut validity)?, time(&mut validity)?);
        let subject = body.value(SEQUENCE)?.whole;
        let key_info = body.value(SEQUENCE)?;
        let mut key = Reader::new(key_info.content);
        let key_algorithm = key.value(SEQUENCE)?.content;
        let key = key.bits()?;
        let mut certificate = Certificate {
            version,
            signed: signed.whole,
            signature_algorithm,
            signature,
            issuer,
            subject,
            valid,
            key_info: key_info.whole,
            key_algorithm,
            key,
            dns_names: Vec::new(),
            addresses: Vec::new(),
        };
        while !body.is_empty() {
            let part = body.any()?;
            if part.tag == context(3) {
                certificate.read_extensions(Reader::new(part.content).enter(SEQUENCE)?)?;
            }
        }
        Ok(certificate)
    }

    fn read_extensions(&mut self, mut extensions: Reader<'a>) -> Result<(), DerError> {
        while !extensions.is_empty() {
            let mut extension = extensions.enter(SEQUENCE)?;
            if extension.object_id()? != ALTERNATIVE_NAMES {
                continue;
            }
            let mut value = extension.any()?;
            if value.tag != crate::der::OCTET_STRING {
                // It was the mark of a critical extension.
                value = extension.value(crate::der::OCTET_STRING)?;
            }
            let mut names = Reader::new(value.content).enter(SEQUENCE)?;
            while !names.is_empty() {
                let name = names.any()?;
                match name.tag {
                    DNS_NAME => self.dns_names.push(String::from_utf8_lossy(name.content).into_owned()),
                    IP_ADDRESS => self.addresses.push(name.content),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// The hash of the signature, if it is one that webpki no longer verifies.
    pub(crate) fn weak_hash(&self) -> Option<&'static str> {
        let id = Reader::new(self.signature_algorithm).object_id().ok()?;
        match (id.strip_prefix(PKCS1), id.strip_prefix(ELLIPTIC)) {
            (Some([4]), _) => Some("MD5"),
            (Some([5]), _) | (_, Some([4, 1])) => Some("SHA-1"),
            _ => None,
        }
    }

    /// Describes the public key, if its signatures cannot be verified.
    pub(crate) fn unsupported_key(&self) -> Option<String> {
        let mut algorithm = Reader::new(self.key_algorithm);
        let id = algorithm.object_id().ok()?;
        if id.starts_with(PKCS1) {
            let modulus = Reader::new(self.key).enter(SEQUENCE).ok()?.value(INTEGER).ok()?.content;
            let bits = modulus.strip_prefix(&[0]).unwrap_or(modulus).len() * 8;
            return (bits < 2048).then(|| format!("an RSA key of {bits} bits"));
        }
        if id.starts_with(ELLIPTIC) && ![P_256, P_384].contains(&algorithm.object_id().unwrap_or_default()) {
            return Some("a key on a curve other than P-256 and P-384".to_owned());
        }
        id.starts_with(DSA).then(|| "a DSA key".to_owned())
    }

    /// Checks that the certificate is for this host: RFC 2818, as `HostnameChecker` of Java has it. The error is in its words.
    pub(crate) fn check_host(&self, host: &str) -> Result<(), String> {
        if let Ok(address) = host.parse::<IpAddr>() {
            let octets = match address {
                IpAddr::V4(address) => address.octets().to_vec(),
                IpAddr::V6(address) => address.octets().to_vec(),
            };
            if self.addresses.iter().any(|known| *known == octets) {
                return Ok(());
            }
            return Err(if self.dns_names.is_empty() && self.addresses.is_empty() {
                "No subject alternative names present".to_owned()
            } else {
                format!("No subject alternative names matching IP address {host} found")
            });
        }
        let host = host.trim_end_matches('.');
        if !self.dns_names.is_empty() {
            let found = self.dns_names.iter().any(|name| matches(host, name));
            return if found { Ok(()) } else { Err(format!("No subject alternative DNS name matching {host} found.")) };
        }
        match common_name(self.subject) {
            Some(name) if matches(host, &name) => Ok(()),
            _ => Err(format!("No name matching {host} found")),
        }
    }
}

/// Whether a name of a certificate, whose first label may hold a `*`, is that of the host.
fn matches(host: &str, name: &str) -> bool {
    let (host, name) = (host.to_ascii_lowercase(), name.to_ascii_lowercase());
    let Some((before, after)) = name.split_once('*') else { return host == name };
    let Some((label_end, domain)) = after.split_once('.') else { return false };
    let Some((label, host_domain)) = host.split_once('.') else { return false };
    // `*.com` would stand for half the world.
    !before.contains('.')
        && !label_end.contains('*')
        && domain.contains('.')
        && domain == host_domain
        && label.len() > before.len() + label_end.len()
        && label.starts_with(before)
        && label.ends_with(label_end)
}

/// The last common name of a subject or issuer, the most specific one.
pub(crate) fn common_name(name: &[u8]) -> Option<String> {
    let mut found = None;
    let mut parts = Reader::new(name).enter(SEQUENCE).ok()?;
    while !parts.is_empty() {
        let mut attribute = parts.enter(SET).ok()?.enter(SEQUENCE).ok()?;
        if attribute.object_id().ok()? == COMMON_NAME {
            let text = attribute.any().ok()?;
            found = Some(match text.tag {
                0x1e => {
                    let units: Vec<u16> =
                        text.content.chunks_exact(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]])).collect();
                    String::from_utf16_lossy(&units)
                }
                _ => String::from_utf8_lossy(text.content).into_owned(),
            });
        }
    }
    found
}

/// Seconds since 1970.
fn time(reader: &mut Reader<'_>) -> Result<i64, DerError> {
    let value = reader.any()?;
    let digits = value.content.strip_suffix(b"Z").ok_or(DerError)?;
    if !digits.iter().all(u8::is_ascii_digit) {
        return Err(DerError);
    }
    let number = |digits: &[u8]| digits.iter().fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0'));
    let (year, rest) = match (value.tag, digits.len()) {
        (UTC_TIME, 12) => {
            let year = number(&digits[..2]);
            (if year < 50 { 2000 + year } else { 1900 + year }, &digits[2..])
        }
        (GENERALIZED_TIME, 14) => (number(&digits[..4]), &digits[4..]),
        _ => return Err(DerError),
    };
    let part = |at: usize| number(&rest[2 * at..2 * at + 2]);
    let (month, day) = (part(0), part(1));
    // Days since 1970 of the Gregorian calendar, whose year begins in March here, so that leap days are last.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days =
        365 * year + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400) + (153 * month + 2) / 5 + day
            - 719_469;
    Ok(days * 86_400 + part(2) * 3_600 + part(3) * 60 + part(4))
}

/// Adds to a chain the issuer of its last certificate, again and again, as long as there is one among the others.
pub(crate) fn complete_chain<'a>(chain: &mut Vec<Vec<u8>>, others: impl Iterator<Item = &'a Vec<u8>> + Clone) {
    while let Some(last) = chain.last() {
        let Ok(last) = Certificate::parse(last) else { return };
        let is_issuer = |der: &&Vec<u8>| Certificate::parse(der).is_ok_and(|other| other.subject == last.issuer);
        match others.clone().filter(|der| !chain.contains(der)).find(is_issuer) {
            Some(issuer) if last.issuer != last.subject => {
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

    #[test]
    fn times_are_counted_from_1970() {
        let read = |tag: u8, text: &str| time(&mut Reader::new(&crate::der::wrap(tag, text.as_bytes())));
        assert_eq!(read(UTC_TIME, "700101000000Z"), Ok(0));
        assert_eq!(read(UTC_TIME, "261218181500Z"), Ok(1_797_617_700));
        assert_eq!(read(GENERALIZED_TIME, "20000229235959Z"), Ok(951_868_799));
        assert_eq!(read(UTC_TIME, "2612181815Z"), Err(DerError));
    }
}
