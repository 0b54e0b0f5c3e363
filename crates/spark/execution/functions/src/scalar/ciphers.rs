//! `aes_encrypt` and `aes_decrypt`. A message is its initialization vector, if the mode has one, and the ciphertext.

use aes::{Aes128, Aes192, Aes256};
use aes_gcm::{AeadInOut as _, AesGcm};
use andiron_values::{Exception, SparkError};
use arrow::array::ArrayRef;
use cipher::block_padding::Pkcs7;
use cipher::common::InnerInit as _;
use cipher::consts::{U12, U16};
use cipher::{
    BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt as _, BlockModeEncrypt as _, InnerIvInit as _, KeyInit,
};
use ring::rand::{SecureRandom as _, SystemRandom};

use super::properties::DefaultArg;
use super::table::Arg::{Bytes, Text};
use super::table::{
    ArrayResult, Call, Fails, FunctionDef, Nulls, ReturnType, bytes, define, each_bytes, invalid_parameter, text,
};

const DEFAULTS: &[DefaultArg] =
    &[DefaultArg::Text("GCM"), DefaultArg::Text("DEFAULT"), DefaultArg::Text(""), DefaultArg::Text("")];

pub const TABLE: &[FunctionDef] = &[
    define("aes_encrypt", &[Bytes, Bytes, Text, Text, Bytes, Bytes], ReturnType::Bytes, Nulls::Always, run)
        .defaults(DEFAULTS),
    decryption("aes_decrypt").fails(Fails::ForBadInput),
    decryption("try_aes_decrypt"),
];

const fn decryption(name: &'static str) -> FunctionDef {
    define(name, &[Bytes, Bytes, Text, Text, Bytes], ReturnType::Bytes, Nulls::Always, run)
        .defaults(DEFAULTS.split_at(3).0)
}

const BLOCK_BYTES: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Ecb,
    Cbc,
    Gcm,
}

/// The arguments of one row, apart from the key.
struct Request<'a> {
    function: &'a str,
    input: &'a [u8],
    mode: &'a str,
    padding: &'a str,
    /// `None` for decryption; empty for a random one.
    iv: Option<&'a [u8]>,
    aad: &'a [u8],
}

fn run(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let inputs = bytes(&args[0])?;
    let keys = bytes(&args[1])?;
    let modes = text(&args[2])?;
    let paddings = text(&args[3])?;
    let ivs = (args.len() == 6).then(|| bytes(&args[4])).transpose()?;
    let aads = bytes(&args[args.len() - 1])?;
    each_bytes(args, |row| {
        let request = Request {
            function: call.name,
            input: inputs.value(row),
            mode: modes.value(row),
            padding: paddings.value(row),
            iv: ivs.as_ref().map(|ivs| ivs.value(row)),
            aad: aads.value(row),
        };
        let key = keys.value(row);
        call.or_null(if let Ok(cipher) = Aes128::new_from_slice(key) {
            request.run(cipher)
        } else if let Ok(cipher) = Aes192::new_from_slice(key) {
            request.run(cipher)
        } else if let Ok(cipher) = Aes256::new_from_slice(key) {
            request.run(cipher)
        } else {
            let reason = format!("expects a binary value with 16, 24 or 32 bytes, but got {} bytes", key.len());
            Err(invalid_parameter("AES_KEY_LENGTH", call.name, "key", &reason))
        })
    })
}

trait Aes: BlockCipherEncrypt<BlockSize = U16> + BlockCipherDecrypt {}

impl<C: BlockCipherEncrypt<BlockSize = U16> + BlockCipherDecrypt> Aes for C {}

impl Request<'_> {
    fn run(&self, cipher: impl Aes) -> Result<Vec<u8>, SparkError> {
        let (mode, iv_bytes) = match (&*self.mode.to_uppercase(), &*self.padding.to_uppercase()) {
            ("ECB", "PKCS" | "DEFAULT") => (Mode::Ecb, 0),
            ("CBC", "PKCS" | "DEFAULT") => (Mode::Cbc, BLOCK_BYTES),
            ("GCM", "NONE" | "DEFAULT") => (Mode::Gcm, 12),
            _ => return Err(self.unsupported("AES_MODE", &format!("the padding {}", self.padding))),
        };
        let iv = self.iv.map(|given| self.checked_iv(given, iv_bytes)).transpose()?;
        if !self.aad.is_empty() && (mode == Mode::Cbc || (mode == Mode::Ecb && iv.is_some())) {
            return Err(self.unsupported("AES_MODE_AAD", "additional authenticated data (AAD)"));
        }

        let output = match iv {
            Some(iv) => self.encrypt(cipher, mode, &iv),
            None => self
                .input
                .split_at_checked(iv_bytes)
                .and_then(|(iv, data)| self.decrypt(cipher, mode, iv, data.to_vec())),
        };
        let reason = "the key is wrong or the message is damaged";
        output.ok_or_else(|| invalid_parameter("AES_CRYPTO_ERROR", self.function, "expr`, `key", reason))
    }

    fn checked_iv(&self, given: &[u8], iv_bytes: usize) -> Result<Vec<u8>, SparkError> {
        match given.len() {
            0 => {
                let mut iv = vec![0; iv_bytes];
                SystemRandom::new()
                    .fill(&mut iv)
                    .map_err(|_| SparkError::internal("the system gives no random bytes"))?;
                Ok(iv)
            }
            length if length == iv_bytes => Ok(given.to_vec()),
            _ if iv_bytes == 0 => Err(self.unsupported("AES_MODE_IV", "initialization vectors (IVs)")),
            length => {
                let reason =
                    format!("supports 16-byte CBC IVs and 12-byte GCM IVs, but got {length} bytes for {}", self.mode);
                Err(invalid_parameter("AES_IV_LENGTH", self.function, "iv", &reason))
            }
        }
    }

    fn encrypt(&self, cipher: impl Aes, mode: Mode, iv: &[u8]) -> Option<Vec<u8>> {
        // The last block is for the padding or the tag.
        let mut data = [self.input, &[0; BLOCK_BYTES]].concat();
        let length = self.input.len();
        let encrypted = match mode {
            Mode::Ecb => ecb::Encryptor::inner_init(cipher).encrypt_padded::<Pkcs7>(&mut data, length).ok()?,
            Mode::Cbc => cbc::Encryptor::inner_iv_init(cipher, iv.try_into().ok()?)
                .encrypt_padded::<Pkcs7>(&mut data, length)
                .ok()?,
            Mode::Gcm => {
                let body = (&mut data[..length]).into();
                let tag = AesGcm::<_, U12>::from(cipher).encrypt_inout_detached(iv.try_into().ok()?, self.aad, body);
                data[length..].copy_from_slice(&tag.ok()?);
                &data
            }
        };
        Some([iv, encrypted].concat())
    }

    fn decrypt(&self, cipher: impl Aes, mode: Mode, iv: &[u8], mut data: Vec<u8>) -> Option<Vec<u8>> {
        let length = match mode {
            Mode::Gcm => {
                let (body, tag) = data.split_last_chunk_mut::<BLOCK_BYTES>()?;
                AesGcm::<_, U12>::from(cipher)
                    .decrypt_inout_detached(iv.try_into().ok()?, self.aad, (&mut *body).into(), (&*tag).into())
                    .ok()?;
                body.len()
            }
            // Java accepts this, although it lacks the padding.
            _ if data.is_empty() => 0,
            Mode::Ecb => ecb::Decryptor::inner_init(cipher).decrypt_padded::<Pkcs7>(&mut data).ok()?.len(),
            Mode::Cbc => cbc::Decryptor::inner_iv_init(cipher, iv.try_into().ok()?)
                .decrypt_padded::<Pkcs7>(&mut data)
                .ok()?
                .len(),
        };
        data.truncate(length);
        Some(data)
    }

    fn unsupported(&self, subclass: &str, what: &str) -> SparkError {
        let message = format!(
            "The feature is not supported: `{}` with AES-{} does not support {what}.",
            self.function, self.mode
        );
        SparkError::new(Exception::Runtime, &format!("UNSUPPORTED_FEATURE.{subclass}"), "0A000", message)
    }
}
