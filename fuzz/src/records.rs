//! The record decoders and encoders of the console tools. The first byte of an input chooses the language; a schema follows, then
//! the byte 0xff, then a record without its schema id. The record is also tried as JSON text.

use andiron_registry::{JsonCodec, SchemaType};

use crate::memory::{Allowance, within};

const LANGUAGES: [SchemaType; 3] = [SchemaType::Avro, SchemaType::Json, SchemaType::Protobuf];

/// The largest text of a record is 64 MiB, in a string that doubles as it grows.
const SINGLE_BYTES: usize = 256 << 20;

/// Decodes and encodes one record.
pub fn records(data: &[u8]) {
    within(Allowance { single: SINGLE_BYTES, total: 4 * SINGLE_BYTES }, || run(data));
}

fn run(data: &[u8]) -> Option<()> {
    let (language, data) = data.split_first()?;
    let mut parts = data.splitn(2, |byte| *byte == 0xff);
    let (text, record) = (std::str::from_utf8(parts.next()?).ok()?, parts.next()?);
    let codec = JsonCodec::new(LANGUAGES[usize::from(*language) % LANGUAGES.len()], text, &[]).ok()?;
    let _ = codec.encode(&String::from_utf8_lossy(record), None);
    let mut json = codec.decode(record).ok()?;
    if cfg!(feature = "planted") {
        json.pop();
    }
    // Not every record can be written again, but what is printed is always one line of JSON.
    assert!(!json.contains('\n'), "{json}");
    let written =
        codec.encode(&json, None).inspect_err(|why| assert!(!why.starts_with("invalid JSON"), "{why}: {json}"));
    codec.decode(&written.ok()?).ok().map(drop)
}
