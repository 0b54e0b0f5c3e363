//! Avro object container files: a header with the schema, then blocks of records. Each block is compressed separately
//! and ends with the file's sync marker.

use std::collections::HashMap;
use std::io::{BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::sync::Arc;

use andiron_schemas::avro::DataSchema;
use andiron_values::{Exception, SparkError};
use arrow::array::ArrayRef;

use super::write::{put_bytes, put_count};
use super::{Writer, parse};
use crate::file_errors::marked;
use crate::input::Input;

const MAGIC: &[u8] = b"Obj\x01";
const SYNC_MARKER_BYTES: usize = 16;

/// The metadata key for the version of Spark that wrote the file. Without it, Spark 3.5 rejects dates before 1582.
const SPARK_VERSION_KEY: &str = "org.apache.spark.version";

/// The maximum size of a block, compressed or not.
const BLOCK_BYTES_MAX: usize = 1 << 30;

/// The maximum size of the header, which is mostly the schema.
const HEADER_BYTES_MAX: u64 = 64 << 20;

/// The size at which the writer closes a block, as in Avro's Java library.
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

    /// Parses the name in a file's header.
    fn parse(name: &str) -> Result<Self, SparkError> {
        let known = Self::ALL.into_iter().find(|(_, known)| *known == name).map(|(codec, _)| codec);
        known.ok_or_else(|| SparkError::unsupported(format!("Avro files compressed with {name}")))
    }

    /// Parses the value of Spark's option `compression`.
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

    fn decompress(self, bytes: Vec<u8>) -> std::io::Result<Vec<u8>> {
        let invalid = |why: &str| std::io::Error::new(std::io::ErrorKind::InvalidData, why.to_owned());
        // Output beyond the limit is cut off, so decoding the block's records fails.
        let limit = BLOCK_BYTES_MAX as u64;
        let mut out = Vec::new();
        match self {
            Self::Null => return Ok(bytes),
            Self::Deflate => flate2::read::DeflateDecoder::new(bytes.as_slice()).take(limit).read_to_end(&mut out)?,
            Self::Bzip2 => bzip2::read::BzDecoder::new(bytes.as_slice()).take(limit).read_to_end(&mut out)?,
            Self::Zstandard => zstd::stream::read::Decoder::new(bytes.as_slice())?.take(limit).read_to_end(&mut out)?,
            Self::Snappy => {
                // The block ends with the CRC-32 of its uncompressed bytes.
                let Some((compressed, checksum)) = bytes.split_last_chunk::<4>() else {
                    return Err(invalid("a block without its checksum"));
                };
                if snap::raw::decompress_len(compressed).map_err(std::io::Error::other)? > BLOCK_BYTES_MAX {
                    return Err(invalid("a block that is too large"));
                }
                let decompressed =
                    snap::raw::Decoder::new().decompress_vec(compressed).map_err(std::io::Error::other)?;
                if crc32(&decompressed) != u32::from_be_bytes(*checksum) {
                    return Err(invalid("a block whose checksum is wrong"));
                }
                return Ok(decompressed);
            }
        };
        Ok(out)
    }

    fn compress(self, bytes: &[u8]) -> std::io::Result<Vec<u8>> {
        Ok(match self {
            Self::Null => bytes.to_vec(),
            Self::Deflate => {
                let mut encoder = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::default());
                encoder.write_all(bytes)?;
                encoder.finish()?
            }
            Self::Bzip2 => {
                let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::default());
                encoder.write_all(bytes)?;
                encoder.finish()?
            }
            Self::Zstandard => zstd::stream::encode_all(bytes, 0)?,
            Self::Snappy => {
                let mut compressed = snap::raw::Encoder::new().compress_vec(bytes).map_err(std::io::Error::other)?;
                compressed.extend_from_slice(&crc32(bytes).to_be_bytes());
                compressed
            }
        })
    }
}

fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

fn read_failed(url: &str, cause: &std::io::Error) -> SparkError {
    let message = format!("Encountered error while reading file {url}. Not an Avro data file: {cause}.");
    marked(SparkError::new(Exception::Spark, "FAILED_READ_FILE.NO_HINT", "KD001", message), url, cause)
}

/// A reader of the blocks of a container file.
pub struct Container<R> {
    file: BufReader<R>,
    /// The offset of the next unread byte.
    at: u64,
    size: u64,
    codec: Codec,
    sync_marker: [u8; SYNC_MARKER_BYTES],
    /// The writer's schema.
    pub schema: Arc<DataSchema>,
    /// The entries of the header other than the schema and the codec.
    pub metadata: HashMap<String, String>,
    url: String,
}

impl<R: Read + Seek> Container<R> {
    /// Reads the header of a file that the caller has tried to open. Errors name the file by `url`.
    pub fn open(file: std::io::Result<R>, url: String) -> Result<Self, SparkError> {
        let failed = |error: std::io::Error| read_failed(&url, &error);
        let mut file = file.map_err(failed)?;
        let size = file.seek(SeekFrom::End(0)).map_err(failed)?;
        file.rewind().map_err(failed)?;

        let mut file = BufReader::new(file);
        // The first read covers nearly every header. For a longer one, read more and parse again.
        let (mut header, mut wanted) = (Vec::new(), 64 << 10);
        loop {
            let before = header.len();
            file.by_ref().take(wanted - before as u64).read_to_end(&mut header).map_err(failed)?;
            match parse_header(&header) {
                Some(Header { len, schema, codec, sync_marker, metadata }) => {
                    let codec = Codec::parse(&String::from_utf8_lossy(&codec))?;
                    file.seek(SeekFrom::Start(len as u64)).map_err(failed)?;
                    let schema = parse(&String::from_utf8_lossy(&schema))?;
                    return Ok(Self { file, at: len as u64, size, codec, sync_marker, schema, metadata, url });
                }
                None if !header.starts_with(&MAGIC[..MAGIC.len().min(header.len())]) || header.len() < MAGIC.len() => {
                    return Err(failed(std::io::Error::other("it does not begin as one")));
                }
                None if header.len() as u64 == size || wanted >= HEADER_BYTES_MAX => {
                    return Err(failed(std::io::Error::other("its header is cut off")));
                }
                None => wanted = (wanted * 16).min(HEADER_BYTES_MAX),
            }
        }
    }

    /// Moves to the first block whose preceding sync marker starts at or after `position`.
    pub fn seek(&mut self, position: u64) -> Result<(), SparkError> {
        let failed = |error: std::io::Error| read_failed(&self.url, &error);
        if position <= self.at {
            return Ok(());
        }
        self.file.seek(SeekFrom::Start(position)).map_err(failed)?;
        self.at = position;

        let mut buffer: Vec<u8> = Vec::new();
        loop {
            let kept = buffer.len();
            let read = self.file.by_ref().take(64 << 10).read_to_end(&mut buffer).map_err(failed)?;
            if let Some(found) = crate::search::find_text(&self.sync_marker, &buffer) {
                self.at += (found + SYNC_MARKER_BYTES) as u64;
                self.file.seek(SeekFrom::Start(self.at)).map_err(failed)?;
                return Ok(());
            }
            if read == 0 {
                self.at = self.size;
                self.file.seek(SeekFrom::Start(self.size)).map_err(failed)?;
                return Ok(());
            }
            // Keep the tail, because the marker may straddle two reads.
            let dropped = (kept + read).saturating_sub(SYNC_MARKER_BYTES - 1);
            buffer.drain(..dropped);
            self.at += dropped as u64;
        }
    }

    /// Reads the next block of a file split that ends at `end`. Returns its record count and uncompressed bytes.
    pub fn block(&mut self, end: u64) -> Result<Option<(usize, Vec<u8>)>, SparkError> {
        // A block belongs to the split in which the preceding sync marker starts.
        if self.at >= self.size || self.at >= end.saturating_add(SYNC_MARKER_BYTES as u64) {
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
            let mut sync_marker = [0; SYNC_MARKER_BYTES];
            this.file.read_exact(&mut sync_marker)?;
            this.at += (length + SYNC_MARKER_BYTES) as u64;
            if bytes.len() != length || sync_marker != this.sync_marker {
                return Err(std::io::Error::new(std::io::ErrorKind::InvalidData, "Invalid sync!"));
            }
            Ok((count, this.codec.decompress(bytes)?))
        };
        read(self).map(Some).map_err(|error| read_failed(&self.url, &error))
    }

    fn number(&mut self) -> std::io::Result<i64> {
        let (mut bytes, mut byte) = (Vec::with_capacity(10), [0x80]);
        while byte[0] & 0x80 != 0 && bytes.len() < 10 {
            self.file.read_exact(&mut byte)?;
            bytes.push(byte[0]);
        }
        self.at += bytes.len() as u64;
        let number = Input::of_bytes(&bytes, 0).zigzag();
        number.map_err(|error| std::io::Error::new(std::io::ErrorKind::InvalidData, error.to_string()))
    }
}

struct Header {
    len: usize,
    schema: Vec<u8>,
    codec: Vec<u8>,
    sync_marker: [u8; SYNC_MARKER_BYTES],
    metadata: HashMap<String, String>,
}

/// Returns `None` if the header is incomplete or invalid.
fn parse_header(bytes: &[u8]) -> Option<Header> {
    let mut input = Input::of_bytes(bytes, 0);
    if input.take(MAGIC.len()).ok()?.bytes != MAGIC {
        return None;
    }

    let mut schema = Vec::new();
    let mut codec = b"null".to_vec();
    let mut metadata = HashMap::new();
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
                key => {
                    metadata.insert(String::from_utf8_lossy(key).into(), String::from_utf8_lossy(&value).into());
                }
            }
        }
    }

    let sync_marker = input.array().ok()?;
    Some(Header { len: input.at(), schema, codec, sync_marker, metadata })
}

/// Writes the rows of Arrow arrays.
pub struct ContainerWriter<W: Write> {
    blocks: BlockWriter<W>,
    schema: Arc<DataSchema>,
}

impl<W: Write> ContainerWriter<W> {
    pub fn create(file: W, schema: Arc<DataSchema>, codec: Codec) -> std::io::Result<Self> {
        let blocks = BlockWriter::create(file, &schema.text, codec, &[(SPARK_VERSION_KEY, "3.5.0")])?;
        Ok(Self { blocks, schema })
    }

    /// Appends each row as a record.
    pub fn write(&mut self, rows: &ArrayRef) -> Result<(), SparkError> {
        Writer::new(&self.schema).write_each(rows, &mut |record| self.blocks.push(record))
    }

    pub fn finish(self) -> Result<(), SparkError> {
        self.blocks.finish()
    }
}

/// Writes records that are encoded already.
pub struct BlockWriter<W: Write> {
    file: BufWriter<W>,
    codec: Codec,
    sync_marker: [u8; SYNC_MARKER_BYTES],
    block: Vec<u8>,
    count: usize,
}

impl<W: Write> BlockWriter<W> {
    /// The header gets the text of the schema and the `metadata` unchanged.
    pub fn create(file: W, schema: &str, codec: Codec, metadata: &[(&str, &str)]) -> std::io::Result<Self> {
        let sync_marker = *uuid::Uuid::new_v4().as_bytes();
        let mut header = MAGIC.to_vec();
        put_count(2 + metadata.len(), &mut header);
        for (key, value) in [("avro.schema", schema), ("avro.codec", codec.name())].iter().chain(metadata) {
            put_bytes(key.as_bytes(), &mut header);
            put_bytes(value.as_bytes(), &mut header);
        }
        header.push(0);
        header.extend_from_slice(&sync_marker);

        let mut file = BufWriter::new(file);
        file.write_all(&header)?;
        Ok(Self { file, codec, sync_marker, block: Vec::new(), count: 0 })
    }

    pub fn push(&mut self, record: &[u8]) -> Result<(), SparkError> {
        self.block.extend_from_slice(record);
        self.count += 1;
        if self.block.len() >= BLOCK_BYTES { self.close_block() } else { Ok(()) }
    }

    fn close_block(&mut self) -> Result<(), SparkError> {
        if self.count == 0 {
            return Ok(());
        }
        let compressed = self.codec.compress(&self.block)?;
        let mut head = Vec::with_capacity(20);
        put_count(self.count, &mut head);
        put_count(compressed.len(), &mut head);
        self.file.write_all(&head)?;
        self.file.write_all(&compressed)?;
        self.file.write_all(&self.sync_marker)?;
        self.block.clear();
        self.count = 0;
        Ok(())
    }

    pub fn finish(mut self) -> Result<(), SparkError> {
        self.close_block()?;
        Ok(self.file.flush()?)
    }
}
