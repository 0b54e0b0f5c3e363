//! Turns the bytes of a file into text, with `encoding_rs`.
//!
//! [`decode`] and [`read`] are for files that a person saved. The other decoders are for formats that define their encoding.

use std::borrow::Cow;
use std::io;
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// Why a file is not text. No message shows the content, which may be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("line {line} is not valid {encoding}; save the file in UTF-8")]
    Malformed { line: usize, encoding: &'static str },
    #[error("the file has NUL characters, as in UTF-32 or in UTF-16 without a byte order mark; save it in UTF-8")]
    Nul,
}

/// Decodes UTF-8, or the encoding that a byte order mark names. The mark is removed, and line endings are unchanged.
pub fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    // ASCII characters in UTF-16 or UTF-32 are also valid UTF-8, with NUL between them.
    if text.contains('\0') {
        return Err(DecodeError::Nul);
    }
    if is_malformed {
        let valid_prefix = text.chars().take_while(|c| *c != char::REPLACEMENT_CHARACTER);
        let line = 1 + valid_prefix.filter(|c| *c == '\n').count();
        return Err(DecodeError::Malformed { line, encoding: encoding.name() });
    }
    Ok(text.into_owned())
}

/// Reads a file and applies [`decode`], whose error has the kind `InvalidData`.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Whether the bytes begin with the byte order mark of UTF-8 or UTF-16.
pub fn has_byte_order_mark(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some()
}

/// Decodes ISO 8859-1, in which each byte is a code point.
pub fn decode_latin1(bytes: &[u8]) -> Cow<'_, str> {
    encoding_rs::mem::decode_latin1(bytes)
}

/// Decodes a JSON record as Spark's parser Jackson does, which detects UTF-16 also without a byte order mark (RFC 4627).
///
/// Like Jackson, it rejects malformed UTF-8 (`None`) and replaces unpaired surrogates in UTF-16.
pub fn decode_json(record: &[u8]) -> Option<Cow<'_, str>> {
    let (encoding, mark_length) = Encoding::for_bom(record).unwrap_or(match record {
        [0, 1..=0xff, ..] => (UTF_16BE, 0),
        [1..=0xff, 0, ..] => (UTF_16LE, 0),
        _ => (UTF_8, 0),
    });
    let content = &record[mark_length..];
    if encoding == UTF_8 {
        return encoding.decode_without_bom_handling_and_without_replacement(content);
    }
    // A line that was split at the byte of `\n` can end with the other half of that code unit.
    let (code_units, _) = content.as_chunks::<2>();
    let (text, _) = encoding.decode_without_bom_handling(code_units.as_flattened());
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16_le(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    fn utf16_be(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_be_bytes).collect()
    }

    #[test]
    fn a_byte_order_mark_names_the_encoding_and_is_removed() {
        for text in ["# größe\r\na=😀\u{fffd}\n", ""] {
            let marked = format!("\u{feff}{text}");
            for bytes in [text.into(), marked.as_bytes().to_vec(), utf16_le(&marked), utf16_be(&marked)] {
                assert_eq!(decode(&bytes).as_deref(), Ok(text));
            }
        }
    }

    #[test]
    fn malformed_bytes_are_an_error_with_their_line() {
        let latin1 = decode(b"a=1\r\n# gr\xf6\xdfe\n").unwrap_err();
        assert_eq!(latin1.to_string(), "line 2 is not valid UTF-8; save the file in UTF-8");
        for truncated in [&b"\xff\xfea\0b"[..], b"\xff\xfea\0\x3d\xd8"] {
            assert_eq!(decode(truncated), Err(DecodeError::Malformed { line: 1, encoding: "UTF-16LE" }));
        }
    }

    #[test]
    fn utf32_and_unmarked_utf16_are_an_error() {
        let utf32_le = b"\xff\xfe\0\0a\0\0\0".to_vec();
        let utf32_be = b"\0\0\xfe\xff\0\0\0a".to_vec();
        for bytes in [utf16_le("a=1"), utf16_be("a=ß"), utf32_le, utf32_be] {
            assert_eq!(decode(&bytes), Err(DecodeError::Nul));
        }
    }

    #[test]
    fn latin1_is_not_windows_1252() {
        assert_eq!(decode_latin1(b"a\x80\xe9"), "a\u{80}é");
    }

    #[test]
    fn json_is_detected_with_and_without_a_byte_order_mark() {
        let json = r#"{"a":"é😀"}"#;
        for text in [json.to_owned(), format!("\u{feff}{json}")] {
            for bytes in [text.as_bytes().to_vec(), utf16_le(&text), utf16_be(&text)] {
                assert_eq!(decode_json(&bytes).as_deref(), Some(json));
            }
        }
        assert_eq!(decode_json(b"\0{\0}\0").as_deref(), Some("{}"));
        assert_eq!(decode_json(b"\"\0\x3d\xd8\"\0").as_deref(), Some("\"\u{fffd}\""));
        assert_eq!(decode_json(b"\"a\0\"").as_deref(), Some("\"a\0\""));
        assert_eq!(decode_json(b"\"\xe9\""), None);
    }
}
