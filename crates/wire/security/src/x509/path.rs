//! Finds the path from a peer's certificate to a trusted one and validates it, as Java's PKIX trust manager does.
//!
//! A path begins with the peer's certificate. It does not include the trusted one, the anchor, of which only the name,
//! the key and the right to issue count: not its dates or constraints.

use std::time::Duration;

use rustls::pki_types::{SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, Error};

use super::{Certificate, Refusal, constraints, policies};
use crate::der::dotted;
use crate::limits::{CHAIN_LENGTH_MAX, ISSUER_TRIALS_MAX, UNORDERED_AUTHORITIES_MAX};

/// Bits of the key usage.
const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_CERT_SIGN: u8 = 0x04;

const ANY_EXTENDED_KEY_USAGE: &str = "2.5.29.37.0";

/// The side of a connection that a certificate is used for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Purpose {
    name: &'static str,
    extended_key_usages: &'static [&'static str],
    netscape_type: u8,
}

impl Purpose {
    pub(crate) const CLIENT: Purpose =
        Purpose { name: "client", extended_key_usages: &["1.3.6.1.5.5.7.3.2"], netscape_type: 0x80 };
    /// Also with Netscape's and Microsoft's usages for servers.
    pub(crate) const SERVER: Purpose = Purpose {
        name: "server",
        extended_key_usages: &["1.3.6.1.5.5.7.3.1", "2.16.840.1.113730.4.1", "1.3.6.1.4.1.311.10.3.3"],
        netscape_type: 0x40,
    };
}

pub(crate) struct Validation<'a> {
    pub(crate) trusted: &'a [Certificate<'a>],
    pub(crate) algorithms: &'a [&'static dyn SignatureVerificationAlgorithm],
    pub(crate) now: UnixTime,
}

impl<'a> Validation<'a> {
    /// Validates the certificates that a peer has sent: its own, and then the others.
    pub(crate) fn check(
        &self,
        own: &'a Certificate<'a>,
        others: &'a [Certificate<'a>],
        purpose: Purpose,
    ) -> Result<(), Error> {
        if others.len() >= CHAIN_LENGTH_MAX {
            return Err(Refusal(format!("The certificate chain is longer than {CHAIN_LENGTH_MAX}")).into());
        }
        // A certificate that is itself trusted needs nothing else, as where each broker signed its own.
        if !self.trusted.iter().any(|trusted| (trusted.signed, trusted.signature) == (own.signed, own.signature)) {
            match self.path_as_sent(own, others) {
                Some(path) => self.check_path(&path, |anchor, issued| anchor.is_identified_by(issued))?,
                None => self.search(&mut vec![own], others, &mut (0..ISSUER_TRIALS_MAX))?,
            }
            own.check_purpose(purpose)?;
        }
        // The signature of the handshake would fail without a reason.
        Ok(own.check_key()?)
    }

    /// The chain up to a trusted authority, if it is in order. No other path is tried then.
    fn path_as_sent(
        &self,
        own: &'a Certificate<'a>,
        others: &'a [Certificate<'a>],
    ) -> Option<Vec<&'a Certificate<'a>>> {
        let (mut path, mut last) = (vec![own], own);
        for next in others {
            if next.subject != last.issuer {
                return None;
            }
            if self.trusted.iter().any(|trusted| trusted.has_subject_and_key_of(next)) {
                return Some(path);
            }
            path.push(next);
            last = next;
        }
        self.trusted.iter().any(|trusted| trusted.subject == last.issuer).then_some(path)
    }

    /// Extends a path by each possible issuer among `others` until one is valid. Each takes one of `trials`.
    fn search(
        &self,
        path: &mut Vec<&'a Certificate<'a>>,
        others: &'a [Certificate<'a>],
        trials: &mut impl Iterator,
    ) -> Result<(), Error> {
        let Some(&last) = path.last() else { return Err(CertificateError::UnknownIssuer.into()) };
        let is_new = |path: &[&Certificate<'_>], next| !path.iter().any(|known| known.has_subject_and_key_of(next));
        // Here Java looks at dates of the anchor: above an authority, and if it has no extensions.
        let mut outcome = self.check_path(path, |anchor, issued| {
            let period = [issued.validity.start(), issued.validity.end()];
            is_new(path, anchor)
                && (path.len() == 1 || self.check_dates(anchor).is_ok())
                && (anchor.is_version_three || period.iter().all(|at| anchor.validity.contains(*at)))
        });

        for next in others.iter().filter(|next| next.subject == last.issuer && next.is_version_three) {
            if outcome.is_ok() || path.len() > UNORDERED_AUTHORITIES_MAX || trials.next().is_none() {
                break;
            }
            if is_new(path, next) && !(last.is_self_issued() && next.is_self_issued()) {
                path.push(next);
                let longer = self.search(path, others, trials);
                path.pop();
                if longer != Err(CertificateError::UnknownIssuer.into()) {
                    outcome = longer;
                }
            }
        }
        outcome
    }

    /// Validates a path against the trusted certificates that have its issuer's name and that `fit` its last one.
    fn check_path(
        &self,
        path: &[&'a Certificate<'a>],
        fits: impl Fn(&'a Certificate<'a>, &'a Certificate<'a>) -> bool,
    ) -> Result<(), Error> {
        let mut outcome = Err(CertificateError::UnknownIssuer.into());
        let Some(last) = path.last() else { return outcome };
        for anchor in self.trusted.iter().filter(|anchor| anchor.subject == last.issuer && fits(anchor, last)) {
            match self.check_signature(last, anchor) {
                Ok(()) if anchor.check_anchor().is_ok() => return self.check_below_anchor(path),
                // Another authority of the same name.
                Err(Error::InvalidCertificate(CertificateError::BadSignature)) => {}
                signed => outcome = signed.and(anchor.check_anchor().map_err(Error::from)),
            }
        }
        outcome
    }

    fn check_below_anchor(&self, path: &[&'a Certificate<'a>]) -> Result<(), Error> {
        for (depth, certificate) in path.iter().enumerate().rev() {
            self.check_dates(certificate)?;
            if let Some(id) = certificate.extensions.unrecognized {
                return Err(certificate.invalid(&format!("unrecognized critical extension {}", dotted(id))).into());
            }
            if depth > 0 {
                certificate.check_authority(&path[..depth], depth + 1 == path.len())?;
                self.check_signature(path[depth - 1], certificate)?;
            }
        }
        if !constraints::overlap(path) {
            return Err(path[0].invalid("the permitted names of two authorities exclude each other").into());
        }
        if !policies::are_satisfied(path) {
            return Err(path[0].invalid("no valid certificate policy").into());
        }
        Ok(())
    }

    fn check_signature(&self, issued: &Certificate<'_>, issuer: &Certificate<'_>) -> Result<(), Error> {
        issued.check_hash()?;
        issuer.check_key()?;
        issued.is_signed_by(issuer, self.algorithms).then_some(()).ok_or(CertificateError::BadSignature.into())
    }

    fn check_dates(&self, certificate: &Certificate<'_>) -> Result<(), CertificateError> {
        let unix_time = |seconds: &i64| UnixTime::since_unix_epoch(Duration::from_secs(0.max(*seconds).unsigned_abs()));
        let (not_before, not_after) = (unix_time(certificate.validity.start()), unix_time(certificate.validity.end()));
        match self.now {
            time if time < not_before => Err(CertificateError::NotValidYetContext { time, not_before }),
            time if time > not_after => Err(CertificateError::ExpiredContext { time, not_after }),
            _ => Ok(()),
        }
    }
}

impl<'a> Certificate<'a> {
    fn invalid(&self, reason: &str) -> Refusal {
        Refusal(format!("PKIX path validation failed: {reason} (certificate {})", self.subject))
    }

    fn has_subject_and_key_of(&self, other: &Certificate<'a>) -> bool {
        self.key_info == other.key_info && self.subject == other.subject
    }

    fn allows(&self, key_usage: u8) -> bool {
        self.extensions.key_usage.is_none_or(|usages| usages & key_usage != 0)
    }

    /// Whether nothing in the authority key identifier of `issued` speaks against this issuer.
    fn is_identified_by(&self, issued: &Certificate<'_>) -> bool {
        let key_ids = self.extensions.key_id.zip(issued.extensions.issuer_key_id);
        key_ids.is_none_or(|(own, named)| own == named)
            && issued.extensions.issuer_serial.is_none_or(|serial| serial == self.serial || !self.is_version_three)
    }

    /// Checks that this trusted certificate may issue others.
    pub(crate) fn check_anchor(&self) -> Result<(), Refusal> {
        let fault = match self.extensions.path_length {
            None if self.is_version_three => "is not a CA certificate",
            _ if !self.allows(KEY_CERT_SIGN) => "does not have keyCertSign bit set in KeyUsage extension",
            _ => return Ok(()),
        };
        Err(Refusal(format!("TrustAnchor with subject \"{}\" {fault}", self.subject)))
    }

    /// Checks that this certificate of a path may issue those `below` it.
    fn check_authority(&self, below: &[&Certificate<'a>], is_below_anchor: bool) -> Result<(), Refusal> {
        // A self-issued authority is a new key of its issuer, and does not count as another one.
        let mut counted = below.iter().enumerate().filter(|(depth, issued)| *depth == 0 || !issued.is_self_issued());
        let is_anchors_new_key = !self.is_version_three && is_below_anchor && self.is_self_issued();
        let fault = match self.extensions.path_length.or(is_anchors_new_key.then_some(u32::MAX)) {
            None => "basic constraints check failed: this is not a CA certificate",
            Some(length) if counted.clone().skip(1).count() > length as usize => {
                "basic constraints check failed: pathLenConstraint violated"
            }
            _ if !self.allows(KEY_CERT_SIGN) => "CA key usage check failed: keyCertSign bit is not set",
            _ if !counted.all(|(_, issued)| self.permits_names_of(issued)) => "name constraints check failed",
            _ => return Ok(()),
        };
        Err(self.invalid(fault))
    }

    fn check_purpose(&self, Purpose { name, extended_key_usages, netscape_type }: Purpose) -> Result<(), Refusal> {
        let fits = |usage: &String| usage == ANY_EXTENDED_KEY_USAGE || extended_key_usages.contains(&usage.as_str());
        let fault = if !self.allows(DIGITAL_SIGNATURE) {
            "KeyUsage does not allow digital signatures".to_owned()
        } else if self.extensions.extended_key_usage.as_ref().is_some_and(|usages| !usages.iter().any(fits)) {
            format!("Extended key usage does not permit use for TLS {name} authentication")
        } else if self.extensions.netscape_type.is_some_and(|types| types & netscape_type == 0) {
            format!("Netscape cert type does not permit use for SSL {name}")
        } else {
            return Ok(());
        };
        Err(Refusal(format!("{fault} (certificate {})", self.subject)))
    }
}
