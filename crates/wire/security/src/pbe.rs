//! Password-based encryption of keys and key stores: PKCS #5 version 2, and the older ones of PKCS #12.

use std::num::NonZeroU32;

use cbc::Decryptor;
use cipher::block_padding::Pkcs7;
use cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit, KeyIvInit};
use ring::{digest, hmac, pbkdf2};

use crate::der::{self, DerError, INTEGER, Reader, SEQUENCE};
use crate::limits::KEY_STORE_ITERATIONS_MAX;

/// Why something stayed encrypted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PbeError {
    #[error("the data is damaged")]
    Malformed,
    #[error("encryption by the algorithm {0} is not supported")]
    Unsupported(String),
    #[error("the password is wrong")]
    Password,
}

impl From<DerError> for PbeError {
    fn from(_: DerError) -> Self {
        PbeError::Malformed
    }
}

/// Object identifiers as they stand in files, without tag and length.
mod id {
    pub(crate) const PBES2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 13];
    pub(crate) const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 12];
    pub(crate) const HMAC_SHA1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 7];
    pub(crate) const HMAC_SHA256: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 9];
    pub(crate) const HMAC_SHA384: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 10];
    pub(crate) const HMAC_SHA512: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 11];
    pub(crate) const AES_128_CBC: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1, 2];
    pub(crate) const AES_192_CBC: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1, 22];
    pub(crate) const AES_256_CBC: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1, 42];
    pub(crate) const DES_EDE3_CBC: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 3, 7];
    /// `pbeWithSHAAnd…` of PKCS #12; one byte more says which.
    pub(crate) const PKCS12_PBE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 1];
    pub(crate) const SHA1: &[u8] = &[0x2b, 0x0e, 3, 2, 26];
    pub(crate) const SHA256: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 1];
    pub(crate) const SHA384: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 2];
    pub(crate) const SHA512: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 3];
}

/// What the derived bytes of PKCS #12 are for.
#[derive(Debug, Clone, Copy)]
enum Use {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// Dots and numbers, as people look them up.
fn name_of(id: &[u8]) -> String {
    let mut numbers: Vec<u64> = vec![0];
    for byte in id {
        if let Some(last) = numbers.last_mut() {
            *last = (*last << 7) | u64::from(byte & 0x7f);
        }
        if byte & 0x80 == 0 {
            numbers.push(0);
        }
    }
    numbers.pop();
    let first = numbers.first().copied().unwrap_or_default();
    let top = (first / 40).min(2);
    let rest = numbers.iter().skip(1).map(|number| format!(".{number}"));
    format!("{top}.{}{}", first - top * 40, rest.collect::<String>())
}

fn unsupported(id: &[u8]) -> PbeError {
    PbeError::Unsupported(name_of(id))
}

fn iterations(number: u32) -> Result<NonZeroU32, PbeError> {
    NonZeroU32::new(number).filter(|number| number.get() <= KEY_STORE_ITERATIONS_MAX).ok_or(PbeError::Malformed)
}

/// Decrypts `EncryptedPrivateKeyInfo`: the algorithm and the data.
pub(crate) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, PbeError> {
    let mut parts = Reader::new(encrypted).enter(SEQUENCE)?;
    let algorithm = parts.enter(SEQUENCE)?;
    decrypt(algorithm, password, &parts.octets()?)
}

/// Decrypts data by the algorithm and parameters that stand beside it.
pub(crate) fn decrypt(mut algorithm: Reader<'_>, password: &str, data: &[u8]) -> Result<Vec<u8>, PbeError> {
    let id = algorithm.object_id()?;
    let mut parameters = algorithm.enter(SEQUENCE)?;
    if id == id::PBES2 {
        return decrypt_pbes2(parameters, password, data);
    }
    let Some([kind]) = id.strip_prefix(id::PKCS12_PBE) else { return Err(unsupported(id)) };
    let salt = parameters.octets()?;
    let iterations = iterations(parameters.number()?)?;
    let password = bmp(password);
    let derive = |what: Use, length: usize| {
        derive_pkcs12(&digest::SHA1_FOR_LEGACY_USE_ONLY, what, &password, &salt, iterations, length)
    };
    let iv = derive(Use::Iv, 8);
    match kind {
        3 => plain::<des::TdesEde3>(&derive(Use::Key, 24), &iv, data),
        4 => plain::<des::TdesEde2>(&derive(Use::Key, 16), &iv, data),
        5 => plain_rc2(&derive(Use::Key, 16), &iv, data),
        6 => plain_rc2(&derive(Use::Key, 5), &iv, data),
        _ => Err(unsupported(id)),
    }
}

fn decrypt_pbes2(mut parameters: Reader<'_>, password: &str, data: &[u8]) -> Result<Vec<u8>, PbeError> {
    let mut derivation = parameters.enter(SEQUENCE)?;
    let mut scheme = parameters.enter(SEQUENCE)?;
    let derivation_id = derivation.object_id()?;
    if derivation_id != id::PBKDF2 {
        return Err(unsupported(derivation_id));
    }
    let mut derivation = derivation.enter(SEQUENCE)?;
    let salt = derivation.octets()?;
    let iterations = iterations(derivation.number()?)?;
    derivation.optional(INTEGER)?;
    let function = if derivation.is_empty() { id::HMAC_SHA1 } else { derivation.enter(SEQUENCE)?.object_id()? };
    let function = match function {
        id::HMAC_SHA1 => pbkdf2::PBKDF2_HMAC_SHA1,
        id::HMAC_SHA256 => pbkdf2::PBKDF2_HMAC_SHA256,
        id::HMAC_SHA384 => pbkdf2::PBKDF2_HMAC_SHA384,
        id::HMAC_SHA512 => pbkdf2::PBKDF2_HMAC_SHA512,
        other => return Err(unsupported(other)),
    };
    let derive = |length: usize| {
        let mut key = vec![0; length];
        pbkdf2::derive(function, iterations, &salt, password.as_bytes(), &mut key);
        key
    };
    let scheme_id = scheme.object_id()?;
    let iv = scheme.octets()?;
    match scheme_id {
        id::AES_128_CBC => plain::<aes::Aes128>(&derive(16), &iv, data),
        id::AES_192_CBC => plain::<aes::Aes192>(&derive(24), &iv, data),
        id::AES_256_CBC => plain::<aes::Aes256>(&derive(32), &iv, data),
        id::DES_EDE3_CBC => plain::<des::TdesEde3>(&derive(24), &iv, data),
        other => Err(unsupported(other)),
    }
}

fn plain<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, PbeError> {
    unpad(Decryptor::<C>::new_from_slices(key, iv).map_err(|_| PbeError::Malformed)?, data)
}

fn plain_rc2(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, PbeError> {
    let cipher = rc2::Rc2::new_with_eff_key_len(key, key.len() * 8);
    unpad(Decryptor::inner_iv_slice_init(cipher, iv).map_err(|_| PbeError::Malformed)?, data)
}

/// A wrong password shows by the padding, or by what is made of the data.
fn unpad<D: BlockModeDecrypt>(decryptor: D, data: &[u8]) -> Result<Vec<u8>, PbeError> {
    let mut buffer = data.to_vec();
    let plain = decryptor.decrypt_padded::<Pkcs7>(&mut buffer).map_err(|_| PbeError::Password)?;
    Ok(plain.to_vec())
}

/// A password as PKCS #12 takes it: UTF-16 with an end.
fn bmp(password: &str) -> Vec<u8> {
    password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect()
}

/// Compares the `MacData` of a PKCS #12 store with its content.
pub(crate) fn verify_mac(mut mac: Reader<'_>, password: &str, content: &[u8]) -> Result<(), PbeError> {
    let mut info = mac.enter(SEQUENCE)?;
    let algorithm = info.enter(SEQUENCE)?.object_id()?;
    let expected = info.octets()?;
    let salt = mac.octets()?;
    let iterations = iterations(if mac.is_empty() { 1 } else { mac.number()? })?;
    let (hash, function) = match algorithm {
        id::SHA1 => (&digest::SHA1_FOR_LEGACY_USE_ONLY, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        id::SHA256 => (&digest::SHA256, hmac::HMAC_SHA256),
        id::SHA384 => (&digest::SHA384, hmac::HMAC_SHA384),
        id::SHA512 => (&digest::SHA512, hmac::HMAC_SHA512),
        other => return Err(unsupported(other)),
    };
    let key = derive_pkcs12(hash, Use::Mac, &bmp(password), &salt, iterations, hash.output_len());
    hmac::verify(&hmac::Key::new(function, &key), content, &expected).map_err(|_| PbeError::Password)
}

/// Appendix B.2 of RFC 7292.
fn derive_pkcs12(
    hash: &'static digest::Algorithm,
    what: Use,
    password: &[u8],
    salt: &[u8],
    iterations: NonZeroU32,
    length: usize,
) -> Vec<u8> {
    let block = hash.block_len();
    let filled =
        |bytes: &[u8]| -> Vec<u8> { bytes.iter().copied().cycle().take(bytes.len().div_ceil(block) * block).collect() };
    let mut input = [filled(salt), filled(password)].concat();
    let mut key = Vec::with_capacity(length + hash.output_len());
    while key.len() < length {
        let mut context = digest::Context::new(hash);
        context.update(&vec![what as u8; block]);
        context.update(&input);
        let mut output = context.finish();
        for _ in 1..iterations.get() {
            output = digest::digest(hash, output.as_ref());
        }
        key.extend_from_slice(output.as_ref());
        let addend: Vec<u8> = output.as_ref().iter().copied().cycle().take(block).collect();
        for part in input.chunks_mut(block) {
            let mut carry = 1_u16;
            for (byte, add) in part.iter_mut().zip(&addend).rev() {
                carry += u16::from(*byte) + u16::from(*add);
                *byte = carry as u8;
                carry >>= 8;
            }
        }
    }
    key.truncate(length);
    key
}

/// The key inside a `PrivateKeyInfo` is checked by its outer form only: enough to tell a wrong password.
pub(crate) fn is_private_key(plain: &[u8]) -> bool {
    let read = || -> Result<(), DerError> {
        let mut key = Reader::new(plain).enter(SEQUENCE)?;
        key.number()?;
        key.enter(SEQUENCE)?.object_id()?;
        key.value(der::OCTET_STRING).map(|_| ())
    };
    read().is_ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn object_identifiers_are_shown_with_dots() {
        assert_eq!(super::name_of(super::id::PBES2), "1.2.840.113549.1.5.13");
        assert_eq!(super::name_of(super::id::AES_256_CBC), "2.16.840.1.101.3.4.1.42");
    }
}
