//! Metadata files in gzip.

use std::io::{Read as _, Write as _};

use andiron_values::{Exception, SparkError};

use crate::errors::damaged;
use crate::limits::METADATA_BYTES_MAX;

pub(crate) fn compressed(json: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(json)?;
    encoder.finish()
}

/// The JSON in the content of a metadata file.
pub(crate) fn decompressed(content: Vec<u8>, file: &str) -> Result<Vec<u8>, SparkError> {
    if !content.starts_with(&[0x1f, 0x8b]) {
        // An editor may have added a byte order mark.
        if andiron_text::has_byte_order_mark(&content) {
            return andiron_text::decode(&content).map(String::into_bytes).map_err(|error| damaged(file, error));
        }
        return Ok(content);
    }
    let mut json = Vec::new();
    match flate2::read::MultiGzDecoder::new(&content[..]).take(METADATA_BYTES_MAX as u64).read_to_end(&mut json) {
        Ok(METADATA_BYTES_MAX) => Err(SparkError::plain(
            Exception::Spark,
            format!("The metadata in {file} has {METADATA_BYTES_MAX} bytes or more."),
        )),
        Ok(_) => Ok(json),
        Err(error) => {
            Err(SparkError::plain(Exception::Spark, format!("The metadata file {file} is damaged: {error}.")))
        }
    }
}
