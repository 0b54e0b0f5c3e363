//! Java's own format of key stores.

use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1};

use crate::der::{Reader, SEQUENCE};
use crate::pbe::{self, PbeError};
use crate::store::{Entry, StoreError};

pub(crate) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
/// The store is hashed with the password and these words.
const WHITENER: &[u8] = b"Mighty Aphrodite";
/// The algorithm that protects a key, which Java alone has.
const KEY_PROTECTOR: &[u8] = &[0x2b, 6, 1, 4, 1, 0x2a, 2, 17, 1, 1];
const DIGEST_BYTES: usize = 20;

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn bytes(&mut self, length: usize) -> Result<&'a [u8], StoreError> {
        let (bytes, rest) = self.0.split_at_checked(length).ok_or(StoreError::Malformed)?;
        self.0 = rest;
        Ok(bytes)
    }

    fn number(&mut self) -> Result<usize, StoreError> {
        Ok(self.bytes(4)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    }

    fn short_text(&mut self) -> Result<&'a [u8], StoreError> {
        let length = self.bytes(2)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
        self.bytes(length)
    }

    fn certificate(&mut self, version: usize) -> Result<Vec<u8>, StoreError> {
        if version == 2 && self.short_text()? != b"X.509" {
            return Err(StoreError::NotX509);
        }
        let length = self.number()?;
        Ok(self.bytes(length)?.to_vec())
    }
}

/// Reads a store. Its password is looked at if there is one; the keys have their own.
pub(crate) fn read(store: &[u8], password: Option<&str>, key_password: &str) -> Result<Vec<Entry>, StoreError> {
    let (content, hash) =
        store.split_at_checked(store.len().saturating_sub(DIGEST_BYTES)).ok_or(StoreError::Malformed)?;
    if let Some(password) = password {
        let actual = digest::digest(&SHA1, &[&utf16(password), WHITENER, content].concat());
        if actual.as_ref() != hash {
            return Err(StoreError::Password);
        }
    }
    let mut input = Input(content);
    input.bytes(MAGIC.len())?;
    let version = input.number()?;
    let count = input.number()?;
    let mut entries = Vec::new();
    for _ in 0..count {
        let tag = input.number()?;
        let _alias = input.short_text()?;
        let _created = input.bytes(8)?;
        match tag {
            1 => {
                let length = input.number()?;
                let key = input.bytes(length)?;
                let chain = (0..input.number()?).map(|_| input.certificate(version)).collect::<Result<Vec<_>, _>>()?;
                entries.push(Entry::Key { key: private_key(key, key_password)?, chain });
            }
            2 => entries.push(Entry::Trusted(input.certificate(version)?)),
            _ => return Err(StoreError::Malformed),
        }
    }
    Ok(entries)
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The key is XORed with a chain of hashes that begins at a salt, and followed by its own hash.
fn private_key(encrypted: &[u8], password: &str) -> Result<Result<Vec<u8>, PbeError>, StoreError> {
    let mut parts = Reader::new(encrypted).enter(SEQUENCE)?;
    let mut algorithm = parts.enter(SEQUENCE)?;
    if algorithm.object_id()? != KEY_PROTECTOR {
        return Ok(pbe::decrypt_key(encrypted, password));
    }
    let data = parts.octets()?;
    if data.len() < 2 * DIGEST_BYTES {
        return Err(StoreError::Malformed);
    }
    let (salt, rest) = data.split_at(DIGEST_BYTES);
    let (body, check) = rest.split_at(rest.len() - DIGEST_BYTES);
    let password = utf16(password);
    let mut plain = Vec::with_capacity(body.len());
    let mut last = salt.to_vec();
    for part in body.chunks(DIGEST_BYTES) {
        last = digest::digest(&SHA1, &[&password[..], &last].concat()).as_ref().to_vec();
        plain.extend(part.iter().zip(&last).map(|(byte, mask)| byte ^ mask));
    }
    let right = digest::digest(&SHA1, &[&password[..], &plain].concat()).as_ref() == check;
    Ok(if right { Ok(plain) } else { Err(PbeError::Password) })
}
