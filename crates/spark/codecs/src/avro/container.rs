//! Avro's files: a header with the schema, then blocks of records, each compressed by itself and ended by the file's mark.

use std::io::{BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::sync::Arc;

use andiron_schemas::avro::DataSchema;
use andiron_values::{Exception, SparkError};
use arrow::array::ArrayRef;

use super::{Writer, parse};
use crate::input::Input;

const MAGIC: &[u8] = b"Obj\x01";
const MARK_BYTES: usize = 16;

/// The header's entry for the version of Spark that wrote the file. Without it Spark 3.5 refuses dates before 1582.
const SPARK_VERSION_KEY: &str = "org.apache.spark.version";

/// A block of a file, before and after it is unpacked.
const BLOCK_BYTES_MAX: usize = 1 << 30;

/// A header, of which the schema is nearly all.
const HEADER_BYTES_MAX: u64 = 64 << 20;

/// Bytes of records after which a block is closed, as Avro's library has it.
const BLOCK_BYTES: usize = 64_000;

/// How blocks are compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Codec {
    Null,
    Deflate,
    Snappy,
    Bzip2,
    Zstandard,
}

impl Codec {
    const ALL: [(Self, &'static str); 5] = [
        (Self::Null, "null"),
        (Self::Deflate, "deflate"),
        (Self::Snappy, "snappy"),
        (Self::Bzip2, "bzip2"),
        (Self::Zstandard, "zstandard"),
    ];

    /// By the name in a file.
    fn parse(name: &str) -> Result<Self, SparkError> {
        let known = Self::ALL.into_iter().find(|(_, known)| *known == name).map(|(codec, _)| codec);
        known.ok_or_else(|| SparkError::unsupported(format!("Avro files compressed with {name}")))
    }

    /// By Spark's name.
    pub fn of_option(name: Option<&str>) -> Result<Self, SparkError> {
        match name.map(str::to_ascii_lowercase).as_deref() {
            None => Ok(Self::Snappy),
            Some("uncompressed") => Ok(Self::Null),
            Some(name @ ("deflate" | "snappy" | "bzip2" | "zstandard" | "xz")) => Self::parse(name),
            Some(other) => Err(SparkError::illegal_argument(format!(
                "Invalid compression codec {other} for Avro. Known codecs are uncompressed, deflate, snappy, bzip2, xz, zstandard."
            ))),
        }
    }

    fn name(self) -> &'static str {
        Self::ALL.iter().find(|(codec, _)| *codec == self).map_or("null", |(_, name)| name)
    }

    fn unpack(self, bytes: Vec<u8>) -> std::io::Result<Vec<u8>> {
        let invalid = |why: &str| std::io::Error::new(std::io::ErrorKind::InvalidData, why.to_owned());
        // What unpacks to more than the bound is cut off there, and then too short for its records.
        let limit = BLOCK_BYTES_MAX as u64;
        let mut out = Vec::new();
        match self {
            Self::Null => return Ok(bytes),
            Self::Deflate => flate2::read::DeflateDecoder::new(bytes.as_slice()).take(limit).read_to_end(&mut out)?,
            Self::Bzip2 => bzip2::read::BzDecoder::new(bytes.as_slice()).take(limit).read_to_end(&mut out)?,
            Self::Zstandard => zstd::stream::read::Decoder::new(bytes.as_slice())?.take(limit).read_to_end(&mut out)?,
            Self::Snappy => {
                // The checksum of the unpacked bytes follows them.
                let Some((packed, sum)) = bytes.split_last_chunk::<4>() else {
                    return Err(invalid("a block without its checksum"));
                };
                if snap::raw::decompress_len(packed).map_err(std::io::Error::other)? > BLOCK_BYTES_MAX {
                    return Err(invalid("a block that is too large"));
                }
                let unpacked = snap::raw::Decoder::new().decompress_vec(packed).map_err(std::io::Error::other)?;
                if crc32(&unpacked) != u32::from_be_bytes(*sum) {
                    return Err(invalid("a block whose checksum is wrong"));
                }
                return Ok(unpacked);
            }
        };
        Ok(out)
    }

    fn pack(self, bytes: &[u8]) -> std::io::Result<Vec<u8>> {
        Ok(match self {
            Self::Null => bytes.to_vec(),
            Self::Deflate => {
                let mut packer = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::default());
                packer.write_all(bytes)?;
                packer.finish()?
            }
            Self::Bzip2 => {
                let mut packer = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::default());
                packer.write_all(bytes)?;
                packer.finish()?
            }
            Self::Zstandard => zstd::stream::encode_all(bytes, 0)?,
            Self::Snappy => {
                let mut packed = snap::raw::Encoder::new().compress_vec(bytes).map_err(std::io::Error::other)?;
                packed.extend_from_slice(&crc32(bytes).to_be_bytes());
                packed
            }
        })
    }
}

fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

fn not_avro(url: &str, why: &str) -> SparkError {
    SparkError::new(
        Exception::Spark,
        "FAILED_READ_FILE.NO_HINT",
        "KD001",
        format!("Encountered error while reading file {url}. Not an Avro data file: {why}."),
    )
}

/// A file that is read block by block.
pub struct Container<R> {
    file: BufReader<R>,
    /// Where the next byte is that was not read.
    at: u64,
    size: u64,
    codec: Codec,
    mark: [u8; MARK_BYTES],
    /// The schema of its records.
    pub schema: Arc<DataSchema>,
    /// Whether Spark wrote it with the Julian calendar.
    pub has_legacy_calendar: bool,
    url: String,
}

impl<R: Read + Seek> Container<R> {
    /// Reads the header of a file that the caller has tried to open. Errors name the file by `url`.
    pub fn open(file: std::io::Result<R>, url: String) -> Result<Self, SparkError> {
        let failed = |error: std::io::Error| not_avro(&url, &error.to_string());
        let mut file = file.map_err(failed)?;
        let size = file.seek(SeekFrom::End(0)).map_err(failed)?;
        file.rewind().map_err(failed)?;

        let mut file = BufReader::new(file);
        // Enough for nearly every header; a longer one is read again as a whole.
        let (mut header, mut wanted) = (Vec::new(), 64 << 10);
        loop {
            let before = header.len();
            file.by_ref().take(wanted - before as u64).read_to_end(&mut header).map_err(failed)?;
            match parse_header(&header) {
                Some(Header { len, schema, codec, mark, has_legacy_calendar }) => {
                    let codec = Codec::parse(&String::from_utf8_lossy(&codec))?;
                    file.seek(SeekFrom::Start(len as u64)).map_err(failed)?;
                    let schema = parse(&String::from_utf8_lossy(&schema))?;
                    return Ok(Self { file, at: len as u64, size, codec, mark, schema, has_legacy_calendar, url });
                }
                None if !header.starts_with(&MAGIC[..MAGIC.len().min(header.len())]) || header.len() < MAGIC.len() => {
                    return Err(not_avro(&url, "it does not begin as one"));
                }
                None if header.len() as u64 == size || wanted >= HEADER_BYTES_MAX => {
                    return Err(not_avro(&url, "its header is cut off"));
                }
                None => wanted = (wanted * 16).min(HEADER_BYTES_MAX),
            }
        }
    }

    /// Goes to the first block that begins behind a position.
    pub fn seek(&mut self, position: u64) -> Result<(), SparkError> {
        let failed = |error: std::io::Error| not_avro(&self.url, &error.to_string());
        if position <= self.at {
            return Ok(());
        }
        self.file.seek(SeekFrom::Start(position)).map_err(failed)?;
        self.at = position;
        let mut buffer: Vec<u8> = Vec::new();
        loop {
            let kept = buffer.len();
            let read = self.file.by_ref().take(64 << 10).read_to_end(&mut buffer).map_err(failed)?;
            if let Some(found) = crate::search::find_text(&self.mark, &buffer) {
                self.at += (found + MARK_BYTES) as u64;
                self.file.seek(SeekFrom::Start(self.at)).map_err(failed)?;
                return Ok(());
            }
            if read == 0 {
                self.at = self.size;
                self.file.seek(SeekFrom::Start(self.size)).map_err(failed)?;
                return Ok(());
            }
            // The mark may lie over the end of what was read.
            let dropped = (kept + read).saturating_sub(MARK_BYTES - 1);
            buffer.drain(..dropped);
            self.at += dropped as u64;
        }
    }

    /// The next block that belongs to a part of the file which ends there: the number of its records and their bytes.
    pub fn block(&mut self, end: u64) -> Result<Option<(usize, Vec<u8>)>, SparkError> {
        // A block belongs to the part in which the mark before it begins.
        if self.at >= self.size || self.at >= end.saturating_add(MARK_BYTES as u64) {
            return Ok(None);
        }
        let read = |this: &mut Self| -> std::io::Result<(usize, Vec<u8>)> {
            let count = this.number()?;
            let length = this.number()?;
            let too_long = || std::io::Error::new(std::io::ErrorKind::InvalidData, "a block of too many bytes");
            let length =
                usize::try_from(length).ok().filter(|length| *length <= BLOCK_BYTES_MAX).ok_or_else(too_long)?;
            let count = usize::try_from(count).map_err(|_| too_long())?;
            let mut bytes = Vec::new();
            this.file.by_ref().take(length as u64).read_to_end(&mut bytes)?;
            let mut mark = [0; MARK_BYTES];
            this.file.read_exact(&mut mark)?;
            this.at += (length + MARK_BYTES) as u64;
            if bytes.len() != length || mark != this.mark {
                return Err(std::io::Error::new(std::io::ErrorKind::InvalidData, "Invalid sync!"));
            }
            Ok((count, this.codec.unpack(bytes)?))
        };
        read(self).map(Some).map_err(|error| not_avro(&self.url, &error.to_string()))
    }

    fn number(&mut self) -> std::io::Result<i64> {
        let (mut bytes, mut byte) = (Vec::with_capacity(10), [0x80]);
        while byte[0] & 0x80 != 0 && bytes.len() < 10 {
            self.file.read_exact(&mut byte)?;
            bytes.push(byte[0]);
        }
        self.at += bytes.len() as u64;
        let number = Input::of_bytes(&bytes, 0).zigzag();
        number.map_err(|bad| std::io::Error::new(std::io::ErrorKind::InvalidData, bad.to_string()))
    }
}

struct Header {
    len: usize,
    schema: Vec<u8>,
    codec: Vec<u8>,
    mark: [u8; MARK_BYTES],
    has_legacy_calendar: bool,
}

/// None if the header is not whole.
fn parse_header(bytes: &[u8]) -> Option<Header> {
    let mut input = Input::of_bytes(bytes, 0);
    if input.take(MAGIC.len()).ok()?.bytes != MAGIC {
        return None;
    }
    let (mut schema, mut codec, mut has_legacy_calendar) = (Vec::new(), b"null".to_vec(), false);
    loop {
        let mut count = input.zigzag().ok()?;
        if count == 0 {
            break;
        }
        if count < 0 {
            input.zigzag().ok()?;
            count = count.checked_neg()?;
        }
        for _ in 0..count {
            let mut text = || -> Option<Vec<u8>> {
                let length = usize::try_from(input.zigzag().ok()?).ok()?;
                Some(input.take(length).ok()?.bytes.to_vec())
            };
            let (key, value) = (text()?, text()?);
            match key.as_slice() {
                b"avro.schema" => schema = value,
                b"avro.codec" => codec = value,
                b"org.apache.spark.legacyDateTime" => has_legacy_calendar = true,
                key if key == SPARK_VERSION_KEY.as_bytes() => {
                    has_legacy_calendar |= value.as_slice() < b"3.0".as_slice()
                }
                _ => {}
            }
        }
    }
    let mark = input.array().ok()?;
    Some(Header { len: input.at(), schema, codec, mark, has_legacy_calendar })
}

/// A file that is being written.
pub struct ContainerWriter<W: Write> {
    file: BufWriter<W>,
    schema: Arc<DataSchema>,
    codec: Codec,
    mark: [u8; MARK_BYTES],
    block: Vec<u8>,
    count: usize,
}

fn put_number(value: usize, out: &mut Vec<u8>) {
    let mut rest = (value as u64) << 1;
    while rest >= 0x80 {
        out.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    out.push(rest.to_le_bytes()[0]);
}

impl<W: Write> ContainerWriter<W> {
    pub fn create(file: W, schema: Arc<DataSchema>, codec: Codec) -> std::io::Result<Self> {
        let mark = *uuid::Uuid::new_v4().as_bytes();
        let mut header = MAGIC.to_vec();
        put_number(3, &mut header);
        for text in ["avro.schema", &schema.text, "avro.codec", codec.name(), SPARK_VERSION_KEY, "3.5.0"] {
            put_number(text.len(), &mut header);
            header.extend_from_slice(text.as_bytes());
        }
        header.push(0);
        header.extend_from_slice(&mark);
        let mut file = BufWriter::new(file);
        file.write_all(&header)?;
        Ok(Self { file, schema, codec, mark, block: Vec::new(), count: 0 })
    }

    /// Adds the rows of a column of records.
    pub fn write(&mut self, rows: &ArrayRef) -> Result<(), SparkError> {
        let schema = Arc::clone(&self.schema);
        Writer::new(&schema).write_each(rows, &mut |record| {
            self.block.extend_from_slice(record);
            self.count += 1;
            if self.block.len() >= BLOCK_BYTES { self.close_block() } else { Ok(()) }
        })
    }

    fn close_block(&mut self) -> Result<(), SparkError> {
        if self.count == 0 {
            return Ok(());
        }
        let packed = self.codec.pack(&self.block)?;
        let mut head = Vec::with_capacity(20);
        put_number(self.count, &mut head);
        put_number(packed.len(), &mut head);
        self.file.write_all(&head)?;
        self.file.write_all(&packed)?;
        self.file.write_all(&self.mark)?;
        self.block.clear();
        self.count = 0;
        Ok(())
    }

    pub fn finish(mut self) -> Result<(), SparkError> {
        self.close_block()?;
        Ok(self.file.flush()?)
    }
}
