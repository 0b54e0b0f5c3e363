//! Key stores of PKCS #12, as keytool, OpenSSL and browsers write them.

use crate::der::{self, Reader, SEQUENCE, SET, context};
use crate::pbe::{self, PbeError};
use crate::store::{Entry, StoreError};

const DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
const ENCRYPTED_DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 6];
/// One byte more says what a bag holds.
const BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1];
const X509_CERTIFICATE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 22, 1];
const LOCAL_KEY_ID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 21];
/// Java's mark of a certificate that is trusted.
const TRUSTED_KEY_USAGE: &[u8] = &[0x60, 0x86, 0x48, 1, 0x86, 0xf9, 0x66, 0xad, 0xca, 0x7b, 1, 1];
/// Bags may hold bags.
const DEPTH_MAX: usize = 8;

/// A key by the number that its certificate has as well.
type Key = (Option<Vec<u8>>, Result<Vec<u8>, PbeError>);

#[derive(Default)]
struct Bags {
    keys: Vec<Key>,
    certificates: Vec<Certificate>,
    /// There is more that only the password opens.
    locked: bool,
}

struct Certificate {
    der: Vec<u8>,
    key_id: Option<Vec<u8>>,
    trusted: bool,
}

/// Reads a store. Without a password only what is not encrypted is read, as by Java.
pub(crate) fn read(store: &[u8], password: Option<&str>, key_password: &str) -> Result<Vec<Entry>, StoreError> {
    let mut outer = Reader::new(store).enter(SEQUENCE)?;
    outer.number()?;
    let content = data(outer.enter(SEQUENCE)?)?;
    if let Some(password) = password
        && !outer.is_empty()
    {
        pbe::verify_mac(outer.enter(SEQUENCE)?, password, &content)?;
    }
    let mut bags = Bags::default();
    let mut parts = Reader::new(&content).enter(SEQUENCE)?;
    while !parts.is_empty() {
        let mut part = parts.enter(SEQUENCE)?;
        let plain = match part.object_id()? {
            DATA => part.enter(context(0))?.octets()?,
            ENCRYPTED_DATA => {
                let Some(password) = password else {
                    bags.locked = true;
                    continue;
                };
                let mut encrypted = part.enter(context(0))?.enter(SEQUENCE)?;
                encrypted.number()?;
                let mut info = encrypted.enter(SEQUENCE)?;
                info.object_id()?;
                let algorithm = info.enter(SEQUENCE)?;
                // `[0] IMPLICIT OCTET STRING`, in one part or in several.
                let data = info.any()?;
                let data = if data.tag == context(0) { der::joined(data.content)? } else { data.content.to_vec() };
                pbe::decrypt(algorithm, password, &data)?
            }
            _ => return Err(StoreError::EncryptedForCertificate),
        };
        bags.read(Reader::new(&plain).enter(SEQUENCE)?, key_password, DEPTH_MAX)?;
    }
    if bags.locked && bags.keys.is_empty() && bags.certificates.is_empty() {
        return Err(StoreError::Locked);
    }
    Ok(entries(bags))
}

/// The bytes of a `ContentInfo` that is not encrypted.
fn data(mut info: Reader<'_>) -> Result<Vec<u8>, StoreError> {
    if info.object_id()? != DATA {
        return Err(StoreError::SignedByKey);
    }
    Ok(info.enter(context(0))?.octets()?)
}

impl Bags {
    fn read(&mut self, mut bags: Reader<'_>, key_password: &str, depth: usize) -> Result<(), StoreError> {
        while !bags.is_empty() {
            let mut bag = bags.enter(SEQUENCE)?;
            let kind = bag.object_id()?.strip_prefix(BAG).and_then(|kind| kind.first()).copied();
            let mut value = bag.enter(context(0))?;
            let (key_id, trusted) = attributes(bag)?;
            match kind {
                Some(1) => self.keys.push((key_id, Ok(value.any()?.whole.to_vec()))),
                Some(2) => {
                    let key = pbe::decrypt_key(value.any()?.whole, key_password);
                    let key =
                        key.and_then(|key| if pbe::is_private_key(&key) { Ok(key) } else { Err(PbeError::Password) });
                    self.keys.push((key_id, key));
                }
                Some(3) => {
                    let mut certificate = value.enter(SEQUENCE)?;
                    if certificate.object_id()? == X509_CERTIFICATE {
                        let der = certificate.enter(context(0))?.octets()?;
                        self.certificates.push(Certificate { der, key_id, trusted });
                    }
                }
                Some(6) if depth > 0 => self.read(value.enter(SEQUENCE)?, key_password, depth - 1)?,
                // Revocation lists and secrets serve no connection.
                _ => {}
            }
        }
        Ok(())
    }
}

fn attributes(mut bag: Reader<'_>) -> Result<(Option<Vec<u8>>, bool), StoreError> {
    let (mut key_id, mut trusted) = (None, false);
    if let Some(attributes) = bag.optional(SET)? {
        let mut attributes = Reader::new(attributes.content);
        while !attributes.is_empty() {
            let mut attribute = attributes.enter(SEQUENCE)?;
            match attribute.object_id()? {
                LOCAL_KEY_ID => key_id = Some(attribute.enter(SET)?.octets()?),
                TRUSTED_KEY_USAGE => trusted = true,
                _ => {}
            }
        }
    }
    Ok((key_id, trusted))
}

/// Each key with its certificate first and those behind it, each other certificate as one to trust.
fn entries(bags: Bags) -> Vec<Entry> {
    let Bags { keys, mut certificates, .. } = bags;
    let only = keys.len() == 1;
    let mut entries = Vec::new();
    for (key_id, key) in keys {
        // OpenSSL writes the certificate of the key first; where nothing names it, that is all there is to go by.
        let own = certificates.iter().position(|c| !c.trusted && c.key_id.is_some() && c.key_id == key_id);
        let own = own.or_else(|| certificates.iter().position(|c| !c.trusted).filter(|_| only));
        let mut chain = Vec::new();
        if let Some(own) = own {
            chain.push(certificates.remove(own).der);
            crate::x509::complete_chain(&mut chain, certificates.iter().filter(|c| !c.trusted).map(|c| &c.der));
        }
        entries.push(Entry::Key { key, chain });
    }
    // Java trusts the marked ones only. A store of certificates from OpenSSL has no marks and can mean nothing else.
    let marked = certificates.iter().any(|certificate| certificate.trusted) || !entries.is_empty();
    let trusted = certificates.into_iter().filter(|certificate| certificate.trusted || !marked);
    entries.extend(trusted.map(|certificate| Entry::Trusted(certificate.der)));
    entries
}
