//! Character sets by Java's names, and their decoding to UTF-8.

use std::io::{self, Read};

use andiron_values::{Exception, SparkError};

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
        let decoder = match self {
            Self::Utf8 => return from,
            Self::Latin1 => Decoder::Latin1,
            Self::Utf32(big_endian) => Decoder::Utf32(big_endian),
            // This decoder honours a little-endian byte order mark.
            Self::Utf16 => Decoder::Table(Box::new(encoding_rs::UTF_16BE.new_decoder())),
            Self::Other(encoding) => Decoder::Table(Box::new(encoding.new_decoder_with_bom_removal())),
        };
        Box::new(Decoding { from, decoder, input: Vec::new(), output: Vec::new(), consumed: 0, is_at_end: false })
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

enum Decoder {
    Latin1,
    Utf32(Option<bool>),
    Table(Box<encoding_rs::Decoder>),
}

/// Text in another character set, read as UTF-8.
struct Decoding {
    from: Box<dyn Read + Send>,
    decoder: Decoder,
    input: Vec<u8>,
    output: Vec<u8>,
    consumed: usize,
    is_at_end: bool,
}

const BLOCK_BYTES: usize = 64 * 1024;

impl Decoding {
    fn decode(&mut self) -> io::Result<()> {
        self.output.clear();
        self.consumed = 0;

        let kept = self.input.len();
        self.input.resize(kept + BLOCK_BYTES, 0);
        let read = loop {
            match self.from.read(&mut self.input[kept..]) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                other => break other?,
            }
        };
        self.input.truncate(kept + read);
        self.is_at_end = read == 0;

        let mut push = |c: char| {
            let mut bytes = [0; 4];
            self.output.extend_from_slice(c.encode_utf8(&mut bytes).as_bytes());
        };
        let used = match &mut self.decoder {
            Decoder::Latin1 => {
                self.input.iter().for_each(|b| push(char::from(*b)));
                self.input.len()
            }
            Decoder::Utf32(big_endian) => {
                let (units, rest) = self.input.as_chunks::<4>();
                for unit in units {
                    let is_big = *big_endian.get_or_insert(*unit != [0xff, 0xfe, 0, 0]);
                    let number = if is_big { u32::from_be_bytes(*unit) } else { u32::from_le_bytes(*unit) };
                    if number != 0xfeff {
                        push(char::from_u32(number).unwrap_or(char::REPLACEMENT_CHARACTER));
                    }
                }
                if self.is_at_end && !rest.is_empty() {
                    push(char::REPLACEMENT_CHARACTER);
                }
                self.input.len() - rest.len()
            }
            Decoder::Table(decoder) => {
                let capacity = decoder.max_utf8_buffer_length(self.input.len()).unwrap_or(self.input.len() * 4 + 16);
                self.output.resize(capacity, 0);
                let (_, used, written, _) = decoder.decode_to_utf8(&self.input, &mut self.output, self.is_at_end);
                self.output.truncate(written);
                used
            }
        };

        self.input.drain(..used);
        Ok(())
    }
}

impl Read for Decoding {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.consumed == self.output.len() && !self.is_at_end {
            self.decode()?;
        }
        let length = buffer.len().min(self.output.len() - self.consumed);
        buffer[..length].copy_from_slice(&self.output[self.consumed..self.consumed + length]);
        self.consumed += length;
        Ok(length)
    }
}
