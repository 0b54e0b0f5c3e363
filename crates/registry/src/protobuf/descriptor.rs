//! File descriptors, in which compilers put schemas: Python's clients send and want them in Base64.

mod from;
mod messages;
mod to;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost::Message as _;

use super::{DEPTH_MAX, File, ProtobufSchema};

use messages::FileDescriptorProto;

/// The name of a schema's own file.
const NAME: &str = "default";

/// Reads a descriptor; none if the text is no Base64 at all.
pub(super) fn read(text: &str) -> Option<Result<File, String>> {
    let bytes = BASE64.decode(text.trim()).ok().filter(|bytes| !bytes.is_empty())?;
    // Messages are the fourth field of a file and the third of a message.
    if !is_flat(&bytes, 4, DEPTH_MAX) {
        return Some(Err("a file descriptor that is nested too deeply or cut off".to_owned()));
    }
    let decoded = FileDescriptorProto::decode(bytes.as_slice());
    Some(decoded.map(|file| from::file(&file)).map_err(|error| format!("Could not parse Protobuf - {error}")))
}

/// Writes a schema as a descriptor in Base64.
pub(super) fn write(schema: &ProtobufSchema) -> Result<String, String> {
    Ok(BASE64.encode(to::file(schema, NAME)?.encode_to_vec()))
}

/// Whether messages within messages go no deeper than allowed, in a file whose messages are in this field.
fn is_flat(mut bytes: &[u8], messages: u64, depth_left: usize) -> bool {
    while !bytes.is_empty() {
        let Some(key) = varint(&mut bytes) else { return false };
        let length = match key & 7 {
            0 => match varint(&mut bytes) {
                Some(_) => continue,
                None => return false,
            },
            1 => Some(8),
            2 => varint(&mut bytes).and_then(|length| usize::try_from(length).ok()),
            5 => Some(4),
            _ => None,
        };
        let Some((field, rest)) = length.and_then(|length| bytes.split_at_checked(length)) else { return false };
        bytes = rest;
        if key >> 3 == messages && key & 7 == 2 && (depth_left == 0 || !is_flat(field, 3, depth_left - 1)) {
            return false;
        }
    }
    true
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for place in 0..10 {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u64::from(byte & 0x7F) << (7 * place).min(63);
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}
