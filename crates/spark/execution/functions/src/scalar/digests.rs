//! Checksums, message digests and HMAC.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{Int32Type, Int64Type};
use sha2::Digest;

use super::codes::write_hex;
use super::properties::{Collated, DefaultArg};
use super::table::Arg::{Bytes, Int, Text};
use super::table::{
    ArrayResult, Call, Fails, FunctionDef, Nulls, ReturnType, bytes, define, each, each_bytes, each_text,
    invalid_parameter, numbers, text,
};

pub const TABLE: &[FunctionDef] = &[
    define("crc32", &[Bytes], ReturnType::Long, Nulls::Given, crc32).fails(Fails::Never).collated(Collated::Reads),
    define("md5", &[Bytes], ReturnType::Text, Nulls::Given, hex_digest).fails(Fails::Never).collated(Collated::Reads),
    define("sha1", &[Bytes], ReturnType::Text, Nulls::Given, hex_digest)
        .aliases(&["sha"])
        .fails(Fails::Never)
        .collated(Collated::Reads),
    define("sha2", &[Bytes, Int], ReturnType::Text, Nulls::Always, hex_digest).collated(Collated::Reads),
    define("hmac", &[Bytes, Bytes, Text], ReturnType::Bytes, Nulls::Always, hmac)
        .defaults_from(2, &[DefaultArg::Text("SHA-256")]),
];

/// A digest function and its block size in bytes.
type Algorithm = (fn(&[u8]) -> Vec<u8>, usize);

fn algorithm(name: &str) -> Option<Algorithm> {
    fn digest<D: Digest>(data: &[u8]) -> Vec<u8> {
        D::digest(data).to_vec()
    }
    Some(match name {
        "md5" => (digest::<md5::Md5>, 64),
        "sha1" => (digest::<sha1::Sha1>, 64),
        "sha224" => (digest::<sha2::Sha224>, 64),
        "sha256" => (digest::<sha2::Sha256>, 64),
        "sha384" => (digest::<sha2::Sha384>, 128),
        "sha512" => (digest::<sha2::Sha512>, 128),
        _ => return None,
    })
}

fn crc32(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = bytes(&args[0])?;
    Ok(Arc::new(each::<Int64Type>(args, |row| Ok(Some(crc32fast::hash(values.value(row)).into())))?))
}

fn hex_digest(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = bytes(&args[0])?;
    let bits = args.get(1).map(numbers::<Int32Type>).transpose()?;
    each_text(args, |row, out| {
        let name = match bits.as_ref().map(|bits| bits.value(row)) {
            Some(224) => "sha224",
            Some(0 | 256) => "sha256",
            Some(384) => "sha384",
            Some(512) => "sha512",
            _ => call.name,
        };
        let Some((digest, _)) = algorithm(name) else { return Ok(false) };
        write_hex(out, &digest(values.value(row)));
        out.make_ascii_lowercase();
        Ok(true)
    })
}

/// RFC 2104.
fn hmac(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let keys = bytes(&args[0])?;
    let messages = bytes(&args[1])?;
    let names = text(&args[2])?;
    each_bytes(args, |row| {
        let key = keys.value(row);
        let name = names.value(row);
        let Some((digest, block)) = algorithm(&name.to_lowercase().replace("sha-", "sha")) else {
            let reason = format!("expects SHA-1, SHA-224, SHA-256, SHA-384, SHA-512 or MD5, but got '{name}'");
            return Err(invalid_parameter("HMAC_ALGORITHM", call.name, "algorithm", &reason));
        };
        if key.is_empty() {
            return Err(invalid_parameter("HMAC_CRYPTO_ERROR", call.name, "key", "it is empty"));
        }
        let mut key = if key.len() > block { digest(key) } else { key.to_vec() };
        key.resize(block, 0);
        let pass =
            |pad: u8, data: &[u8]| digest(&key.iter().map(|b| b ^ pad).chain(data.iter().copied()).collect::<Vec<_>>());
        Ok(Some(pass(0x5c, &pass(0x36, messages.value(row)))))
    })
}
