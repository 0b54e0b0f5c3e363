//! Character sets by Java's names, and their decoding to UTF-8.

use std::collections::VecDeque;
use std::io::{self, BufReader, Read};

use andiron_values::{Exception, SparkError};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// A multiple of four, so that no block ends within a character of UTF-32.
const BLOCK_BYTES: usize = 64 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Charset {
    /// UTF-8, which includes ASCII.
    Utf8,
    /// ISO-8859-1 as in Java: each byte is a code point.
    Latin1,
    /// Holds whether it is big-endian; none if the byte order mark decides.
    Utf32(Option<bool>),
    /// Big-endian unless a byte order mark says otherwise.
    Utf16,
    /// A character set that `encoding_rs` decodes.
    Other(&'static encoding_rs::Encoding),
}

impl Charset {
    /// The character set of a name, or Java's error for an unknown one.
    pub fn parse(name: &str) -> Result<Self, SparkError> {
        let upper = name.trim().to_ascii_uppercase().replace('_', "-");
        Ok(match upper.as_str() {
            "UTF-8" | "UTF8" | "US-ASCII" | "ASCII" => Self::Utf8,
            "ISO-8859-1" | "ISO8859-1" | "LATIN1" | "LATIN-1" | "L1" => Self::Latin1,
            "UTF-16" | "UTF16" => Self::Utf16,
            "UTF-16LE" | "X-UTF-16LE-BOM" => Self::Other(encoding_rs::UTF_16LE),
            "UTF-16BE" => Self::Other(encoding_rs::UTF_16BE),
            "UTF-32" | "UTF32" => Self::Utf32(None),
            "UTF-32BE" => Self::Utf32(Some(true)),
            "UTF-32LE" => Self::Utf32(Some(false)),
            other => {
                let label = standard_label(other).unwrap_or_else(|| name.trim().to_owned());
                Self::Other(encoding_rs::Encoding::for_label(label.as_bytes()).ok_or_else(|| {
                    SparkError::plain(
                        Exception::IllegalArgument,
                        format!("java.nio.charset.UnsupportedCharsetException: {name}"),
                    )
                })?)
            }
        })
    }

    /// Whether ASCII characters are encoded as in ASCII, so that lines can be found without decoding.
    pub fn is_ascii_compatible(self) -> bool {
        match self {
            Self::Utf8 | Self::Latin1 => true,
            Self::Utf16 | Self::Utf32(_) => false,
            Self::Other(encoding) => encoding != encoding_rs::UTF_16LE && encoding != encoding_rs::UTF_16BE,
        }
    }

    /// Wraps a reader so that it yields UTF-8.
    pub fn decoding(self, from: Box<dyn Read + Send>) -> Box<dyn Read + Send> {
        let mut builder = DecodeReaderBytesBuilder::new();
        match self {
            Self::Utf8 => return from,
            Self::Latin1 => return Box::new(FixedWidthReader::new(from, FixedWidth::Latin1)),
            Self::Utf32(big_endian) => return Box::new(FixedWidthReader::new(from, FixedWidth::Utf32(big_endian))),
            // Without `strip_bom`, a file that has nothing but the mark would give a character.
            Self::Utf16 => builder.encoding(Some(encoding_rs::UTF_16BE)).bom_override(true).strip_bom(true),
            Self::Other(encoding) => builder.encoding(Some(encoding)),
        };
        let decoded = builder.build(BufReader::with_capacity(BLOCK_BYTES, from));
        // A read of fewer than four bytes would lose a part of the last character of a truncated file.
        Box::new(BufReader::new(decoded))
    }
}

/// The label of the Encoding Standard for one of Java's aliases in upper case, such as `CP1252` or `MS932`.
fn standard_label(alias: &str) -> Option<String> {
    let code_page = alias.strip_prefix("CP").or_else(|| alias.strip_prefix("IBM"));
    Some(match (alias, code_page) {
        (_, Some(number @ ("1250" | "1251" | "1252" | "1253" | "1254" | "1255" | "1256" | "1257" | "1258"))) => {
            format!("windows-{number}")
        }
        (_, Some("866")) => "ibm866".to_owned(),
        (_, Some("936")) | ("MS936", _) => "gbk".to_owned(),
        (_, Some("932")) | ("MS932" | "WINDOWS-31J", _) => "shift_jis".to_owned(),
        _ => return None,
    })
}

/// The character sets that `encoding_rs_io` lacks. Its ISO-8859-1 is windows-1252.
enum FixedWidth {
    Latin1,
    Utf32(Option<bool>),
}

impl FixedWidth {
    fn decode(&mut self, block: &[u8]) -> String {
        let Self::Utf32(big_endian) = self else {
            return andiron_text::decode_latin1(block).into_owned();
        };
        let mut text = String::new();
        let (units, rest) = block.as_chunks::<4>();
        for unit in units {
            let is_big = *big_endian.get_or_insert(*unit != [0xff, 0xfe, 0, 0]);
            let number = if is_big { u32::from_be_bytes(*unit) } else { u32::from_le_bytes(*unit) };
            if number != 0xfeff {
                text.push(char::from_u32(number).unwrap_or(char::REPLACEMENT_CHARACTER));
            }
        }
        if !rest.is_empty() {
            text.push(char::REPLACEMENT_CHARACTER);
        }
        text
    }
}

/// Text in a fixed-width character set, read as UTF-8.
struct FixedWidthReader {
    from: Box<dyn Read + Send>,
    charset: FixedWidth,
    decoded: VecDeque<u8>,
    /// Reported after the text that precedes it, which `ignoreCorruptFiles` keeps.
    failure: Option<io::Error>,
}

impl FixedWidthReader {
    fn new(from: Box<dyn Read + Send>, charset: FixedWidth) -> Self {
        Self { from, charset, decoded: VecDeque::new(), failure: None }
    }
}

impl Read for FixedWidthReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoded.is_empty() {
            if let Some(failure) = self.failure.take() {
                return Err(failure);
            }
            let mut block = Vec::with_capacity(BLOCK_BYTES);
            match self.from.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut block) {
                Ok(0) => break,
                result => self.failure = result.err(),
            }
            self.decoded = self.charset.decode(&block).into_bytes().into();
        }
        self.decoded.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Cursor, Write as _};

    use super::*;

    fn decoding(name: &str, bytes: Vec<u8>) -> Box<dyn Read + Send> {
        Charset::parse(name).unwrap().decoding(Box::new(Cursor::new(bytes)))
    }

    #[test]
    fn marks_and_truncated_characters_are_decoded_in_reads_of_any_size() {
        for (name, bytes, expected) in [
            ("ISO-8859-1", &b"\xe9\x80"[..], "é\u{80}"),
            ("Cp1252", b"\xe9\x80", "é€"),
            ("Cp1252", b"\xff\xfea", "ÿþa"),
            ("GBK", b"\xc4\xe3\xc4", "你\u{fffd}"),
            ("UTF-16", b"\0\xe9", "é"),
            ("UTF-16", b"\xfe\xff\0\xe9", "é"),
            ("UTF-16", b"\xff\xfe\xe9\0", "é"),
            ("UTF-16", b"\xff\xfe", ""),
            ("UTF-16LE", b"\xff\xfe\xe9\0a", "é\u{fffd}"),
            ("UTF-32", b"\0\0\0\xe9", "é"),
            ("UTF-32", b"\xff\xfe\0\0\xe9\0\0\0a", "é\u{fffd}"),
        ] {
            let mut reader = decoding(name, bytes.to_vec());
            let mut decoded = Vec::new();
            while reader.by_ref().take(1).read_to_end(&mut decoded).unwrap() > 0 {}
            assert_eq!(str::from_utf8(&decoded), Ok(expected), "{name} {bytes:x?}");
        }
    }

    #[test]
    fn characters_survive_the_boundaries_of_blocks() {
        let text = "a😀".repeat(BLOCK_BYTES / 2);
        let marked = format!("\u{feff}{text}");
        let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let utf32 = marked.chars().map(u32::from).flat_map(u32::to_le_bytes).collect();
        for (name, bytes) in [("UTF-16", utf16), ("UTF-32", utf32)] {
            assert!(io::read_to_string(decoding(name, bytes)).unwrap() == text, "{name}");
        }
    }

    #[test]
    fn the_text_before_a_failure_is_returned() {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(b"caf\xe9\n").unwrap();
        let mut truncated = encoder.finish().unwrap();
        truncated.pop();
        for name in ["ISO-8859-1", "Cp1252"] {
            let file = flate2::read::GzDecoder::new(Cursor::new(truncated.clone()));
            let mut decoded = Vec::new();
            let result = Charset::parse(name).unwrap().decoding(Box::new(file)).read_to_end(&mut decoded);
            assert!(result.is_err(), "{name}");
            assert_eq!(decoded, "café\n".as_bytes(), "{name}");
        }
    }
}
