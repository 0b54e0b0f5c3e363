//! Reads a file as text: decompresses it by its extension, decodes it, and divides it into blocks of complete lines.

use std::borrow::Cow;
use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;

use andiron_codecs::{file_errors, search};
use andiron_functions::result_limit::unable_to_acquire;
use andiron_operators::memory::value_bytes_max;
use andiron_values::limits::TEXT_BYTES_MAX;
use andiron_values::{Exception, Options, SparkError};

use super::charset::Charset;
use super::options::text_input;
use super::paths::{Content, FoundFile};

/// The size of one read.
const BLOCK_BYTES: usize = 1 << 20;

/// The line separator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LineEnd {
    /// `\n`, `\r\n` or `\r`.
    Any,
    Only(Vec<u8>),
}

/// The options `encoding` and `lineSep`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TextFormat {
    pub charset: Charset,
    pub line_end: LineEnd,
}

impl TextFormat {
    /// The defaults are UTF-8 and any line separator.
    pub fn parse(options: &Options) -> Result<Self, SparkError> {
        let charset = options.value(text_input::ENCODING).or_else(|| options.value(text_input::CHARSET));
        let line_end = match options.value(text_input::LINE_SEP) {
            None => LineEnd::Any,
            Some("") => {
                return Err(SparkError::illegal_argument("requirement failed: 'lineSep' cannot be an empty string."));
            }
            Some(text) => LineEnd::Only(text.as_bytes().to_vec()),
        };
        Ok(Self { charset: charset.map_or(Ok(Charset::Utf8), Charset::parse)?, line_end })
    }

    /// Whether the file holds the strings of a DataFrame, to which Spark's restrictions on files do not apply.
    pub(crate) fn holds_strings(&self) -> bool {
        matches!(&self.line_end, LineEnd::Only(end) if end == RECORD_SEPARATOR.as_bytes())
    }

    /// Whether a range of a file can be read without the preceding bytes.
    pub fn is_splittable(&self, path: &Path) -> bool {
        self.charset.is_ascii_compatible()
            && self.line_end == LineEnd::Any
            && Compression::of(path) == Compression::None
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Compression {
    None,
    Gzip,
    Deflate,
    Bzip2,
    Zstd,
}

impl Compression {
    /// Chooses by the file extension, as Hadoop does.
    fn of(path: &Path) -> Self {
        match path.extension().and_then(|e| e.to_str()) {
            Some("gz") => Self::Gzip,
            Some("deflate") => Self::Deflate,
            Some("bz2") => Self::Bzip2,
            Some("zst") => Self::Zstd,
            _ => Self::None,
        }
    }
}

/// Opens a file and decompresses it.
pub fn open(found: &FoundFile) -> Result<Box<dyn Read + Send>, SparkError> {
    let path = found.path();
    let file = found.open().map_err(|e| failed(found, &e))?;
    Ok(match Compression::of(path) {
        Compression::None => {
            let extension = path.extension().and_then(|e| e.to_str());
            if let Some(extension @ ("snappy" | "lz4")) = extension {
                return Err(SparkError::unsupported(format!("reading text compressed with {extension}")));
            }
            file
        }
        Compression::Gzip => Box::new(flate2::read::MultiGzDecoder::new(file)),
        Compression::Deflate => Box::new(flate2::read::ZlibDecoder::new(file)),
        Compression::Bzip2 => Box::new(bzip2::read::MultiBzDecoder::new(file)),
        Compression::Zstd => Box::new(zstd::stream::read::Decoder::new(file).map_err(|e| failed(found, &e))?),
    })
}

/// The error for a file that cannot be read.
pub fn failed(file: &FoundFile, error: &std::io::Error) -> SparkError {
    let url = file.url();
    let message = format!("Encountered error while reading file {url}. Details: {error}");
    file_errors::marked(SparkError::plain(Exception::Spark, message), &url, error)
}

/// Reads an entire file as UTF-8, which is not validated, without its byte order mark.
pub fn read_whole(file: &FoundFile, charset: Charset) -> Result<Vec<u8>, SparkError> {
    let mut bytes = Vec::new();
    charset
        .decoding(open(file)?)
        .take(text_bytes_max() as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|e| failed(file, &e))?;
    check_length(file, "a file that is read as a whole", bytes.len())?;

    if bytes.starts_with(BYTE_ORDER_MARK) {
        bytes.drain(..BYTE_ORDER_MARK.len());
    }
    Ok(bytes)
}

/// The most bytes of a line, or of a file that is read as a whole.
pub(super) fn text_bytes_max() -> usize {
    value_bytes_max(TEXT_BYTES_MAX)
}

fn check_length(file: &FoundFile, what: &str, bytes: usize) -> Result<(), SparkError> {
    if bytes <= text_bytes_max() { Ok(()) } else { Err(too_long(file, what)) }
}

/// The error for more than [`text_bytes_max`].
pub(super) fn too_long(file: &FoundFile, what: &str) -> SparkError {
    let bytes_max = text_bytes_max();
    if bytes_max < TEXT_BYTES_MAX {
        let reason = format!("In {}, {what} may take at most a third of the process's memory.", file.url());
        return unable_to_acquire(bytes_max + 1, bytes_max, &reason);
    }
    let reason = format!("{what} may have at most {TEXT_BYTES_MAX} bytes");
    failed(file, &std::io::Error::new(std::io::ErrorKind::FileTooLarge, reason))
}

/// Separates the strings of a DataFrame that is read like a file, since they may have line breaks.
pub(super) const RECORD_SEPARATOR: &str = "\u{1e}";

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The text of a file or of a part of it, a block of complete lines at a time.
pub struct Blocks<'p> {
    file: &'p FoundFile,
    from: Box<dyn Read + Send>,
    line_end: LineEnd,
    buffer: Vec<u8>,
    /// The length of the block that was returned last, at the start of the buffer.
    returned: usize,
    is_at_start: bool,
    is_at_end: bool,
    /// It is reported after the complete lines that precede it.
    failure: Option<SparkError>,
}

impl<'p> Blocks<'p> {
    /// The lines of a file that begin within a range of its bytes.
    pub fn open(file: &'p FoundFile, range: Option<(u64, u64)>, format: &TextFormat) -> Result<Self, SparkError> {
        let (from, start): (Box<dyn Read + Send>, u64) = match range {
            None => (open(file)?, 0),
            Some((start, end)) => {
                let io = |e| failed(file, &e);
                let mut content = file.open().map_err(io)?;
                let end = line_start(&mut *content, end).map_err(io)?;
                let start = line_start(&mut *content, start).map_err(io)?;
                content.seek(SeekFrom::Start(start)).map_err(io)?;
                (Box::new(content.take(end.saturating_sub(start))), start)
            }
        };

        Ok(Self {
            file,
            from: format.charset.decoding(from),
            line_end: format.line_end.clone(),
            buffer: Vec::new(),
            returned: 0,
            is_at_start: start == 0,
            is_at_end: false,
            failure: None,
        })
    }

    /// The next block; the last line of a file may have no separator.
    pub fn read_block(&mut self) -> Result<Option<&[u8]>, SparkError> {
        self.buffer.drain(..self.returned);
        self.returned = 0;

        let mut searched = 0;
        loop {
            if let Some(failure) = self.failure.take() {
                return Err(failure);
            }
            if !self.is_at_end {
                let read = self.from.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut self.buffer);
                self.is_at_end = matches!(read, Ok(0));
                self.failure = read.err().map(|e| failed(self.file, &e));
                if std::mem::take(&mut self.is_at_start) && self.buffer.starts_with(BYTE_ORDER_MARK) {
                    self.buffer.drain(..BYTE_ORDER_MARK.len());
                }
            }

            if self.is_at_end {
                self.returned = self.buffer.len();
                return Ok((self.returned > 0).then_some(&self.buffer[..]));
            }
            if let Some(end) = self.last_line_end(searched) {
                self.returned = end;
                return Ok(Some(&self.buffer[..end]));
            }

            check_length(self.file, "a line", self.buffer.len())?;
            searched = self.buffer.len().saturating_sub(8);
        }
    }

    /// The index after the last line separator at or after `from`.
    fn last_line_end(&self, from: usize) -> Option<usize> {
        let text = &self.buffer[from..];
        match &self.line_end {
            LineEnd::Any => {
                // A `\r` at the very end may be half of a line end.
                let lone = || text[..text.len().saturating_sub(1)].iter().rposition(|b| *b == b'\r');
                text.iter().rposition(|b| *b == b'\n').or_else(lone).map(|index| from + index + 1)
            }
            LineEnd::Only(end) => text.windows(end.len()).rposition(|w| w == end).map(|index| from + index + end.len()),
        }
    }
}

/// The offset of the first line that begins at or after a position.
fn line_start(file: &mut dyn Content, position: u64) -> std::io::Result<u64> {
    if position == 0 {
        return Ok(0);
    }

    let mut offset = position - 1;
    file.seek(SeekFrom::Start(offset))?;
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok(offset);
        }
        if let Some(found) = search::find(b'\n', &buffer[..read]) {
            return Ok(offset + found as u64 + 1);
        }
        offset += read as u64;
    }
}

/// Replaces invalid UTF-8 with U+FFFD. The check for valid text is several times as fast as the replacement.
pub fn text_of(bytes: &[u8]) -> Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// The lines of a block without their separators.
pub fn lines<'a>(block: &'a [u8], line_end: &'a LineEnd) -> impl Iterator<Item = &'a [u8]> {
    line_ranges(block, line_end).map(|line| &block[line])
}

/// Like [`lines`]. A separator is a string, so lines end at character boundaries.
pub fn text_lines<'a>(block: &'a str, line_end: &'a LineEnd) -> impl Iterator<Item = &'a str> {
    line_ranges(block.as_bytes(), line_end).map(|line| block.get(line).unwrap_or_default())
}

fn line_ranges(block: &[u8], line_end: &LineEnd) -> impl Iterator<Item = Range<usize>> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let start = next;
        let rest = &block[next..];
        if rest.is_empty() {
            return None;
        }

        let (line, skipped) = match line_end {
            LineEnd::Any => match search::find_either(b'\n', b'\r', rest) {
                Some(index) if rest[index] == b'\r' && rest.get(index + 1) == Some(&b'\n') => (index, 2),
                Some(index) => (index, 1),
                None => (rest.len(), 0),
            },
            LineEnd::Only(end) => match search::find_text(end, rest) {
                Some(index) => (index, end.len()),
                None => (rest.len(), 0),
            },
        };

        next += line + skipped;
        Some(start..start + line)
    })
}
