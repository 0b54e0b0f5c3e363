//! Kafka protocol framing: size prefix, header and body. Request lengths are validated before decoding. A response is a list of
//! buffers and file ranges, so that records can be sent from disk to socket with zero-copy I/O.

pub mod fetch;
pub mod share_fetch;
mod writer;

use bytes::{BufMut, Bytes, BytesMut};

use crate::guard::{self, GuardError};
use crate::kafka::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use crate::limits::REQUEST_BYTES_MIN;
use crate::messages::{ApiKey, RequestHeader};

/// An error in decoding a request or encoding a response.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The size prefix is negative or too small for a header.
    #[error("a frame of {0} bytes cannot hold a request")]
    Size(i32),
    /// The size prefix exceeds `socket.request.max.bytes`.
    #[error("a frame of {size} bytes is larger than socket.request.max.bytes={max}")]
    TooLarge {
        /// The declared size.
        size: i32,
        /// The configured limit.
        max: usize,
    },
    /// The frame ends within its header.
    #[error("the frame ends within the request header")]
    Header,
    /// A length field is inconsistent with the data or exceeds its limit.
    #[error("{key:?} version {version}: {source}")]
    Length {
        /// The API.
        key: ApiKey,
        /// The version of the request.
        version: i16,
        /// The validation error.
        source: GuardError,
    },
    /// The request passed length validation but could not be decoded.
    #[error("{key:?} version {version}: {reason}")]
    Body {
        /// The API.
        key: ApiKey,
        /// The version of the request.
        version: i16,
        /// The decoder's error message.
        reason: String,
    },
    /// The response cannot be encoded in the requested version.
    #[error("an answer that its version cannot carry: {0}")]
    Response(String),
}

/// The header of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// The API key, which may be unknown.
    pub key: i16,
    /// The version of the request.
    pub version: i16,
    /// The correlation id, echoed in the response.
    pub correlation_id: i32,
    /// The client's `client.id`.
    pub client_id: Option<StrBytes>,
}

/// One part of a response. `F` is a file handle, opaque to all but the storage and network layers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FramePart<F> {
    /// Bytes to send as they are.
    Bytes(Bytes),
    /// A range of a file to send as it is.
    File {
        /// The file.
        file: F,
        /// The start position in the file.
        position: u64,
        /// The length in bytes.
        len: usize,
    },
}

impl<F> FramePart<F> {
    /// How many bytes this part puts on the wire.
    pub fn len(&self) -> usize {
        match self {
            FramePart::Bytes(bytes) => bytes.len(),
            FramePart::File { len, .. } => *len,
        }
    }

    /// Whether the part is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Parses and validates a frame's size prefix.
pub fn length(prefix: [u8; 4], max: usize) -> Result<usize, FrameError> {
    let size = i32::from_be_bytes(prefix);
    match usize::try_from(size) {
        Ok(length) if length > max => Err(FrameError::TooLarge { size, max }),
        Ok(length) if length >= REQUEST_BYTES_MIN => Ok(length),
        _ => Err(FrameError::Size(size)),
    }
}

/// Splits a frame into header and body. For an unknown API only the fixed header fields are read.
pub fn read(frame: Bytes) -> Result<(Header, Bytes), FrameError> {
    let &[k0, k1, v0, v1, c0, c1, c2, c3, ..] = &frame[..] else {
        return Err(FrameError::Header);
    };
    let mut header = Header {
        key: i16::from_be_bytes([k0, k1]),
        version: i16::from_be_bytes([v0, v1]),
        correlation_id: i32::from_be_bytes([c0, c1, c2, c3]),
        client_id: None,
    };
    let Ok(key) = ApiKey::try_from(header.key) else {
        return Ok((header, Bytes::new()));
    };
    // The flexible header format is stable, so it can be decoded even for an ApiVersions request newer than we support.
    let header_version = key.request_header_version(header.version);
    if header_version >= 2 {
        bound_tagged_fields(&frame)?;
    }
    let mut rest = frame;
    let read = RequestHeader::decode(&mut rest, header_version).map_err(|_| FrameError::Header)?;
    header.client_id = read.client_id;
    Ok((header, rest))
}

/// Limits the number of tagged fields in a flexible header. The decoder inserts them into a map one at a time, so an inflated
/// count is harmless, but a frame full of empty fields (two bytes each) would produce a map far larger than the frame.
fn bound_tagged_fields(frame: &[u8]) -> Result<(), FrameError> {
    let client_id = frame.get(8..10).map(|b| i16::from_be_bytes([b[0], b[1]])).ok_or(FrameError::Header)?;
    let at = 10 + usize::try_from(client_id).unwrap_or(0);
    match frame.get(at..) {
        // A single-byte varint count allows at most 127 fields.
        Some([count, ..]) if count & 0x80 == 0 => Ok(()),
        _ => Err(FrameError::Header),
    }
}

/// Validates every length in a request body, then decodes it.
pub fn decode<R: Request + Decodable>(version: i16, mut body: Bytes) -> Result<R, FrameError> {
    let key = ApiKey::try_from(R::KEY).map_err(|_| FrameError::Header)?;
    guard::check(key, version, &body).map_err(|source| FrameError::Length { key, version, source })?;
    R::decode(&mut body, version).map_err(|e| FrameError::Body { key, version, reason: e.to_string() })
}

/// Encodes a response as one frame, including the size prefix.
pub fn encode<A: Encodable + HeaderVersion>(
    correlation_id: i32,
    version: i16,
    response: &A,
) -> Result<Bytes, FrameError> {
    let size = response.compute_size(version).map_err(|e| FrameError::Response(e.to_string()))?;
    let mut out = BytesMut::with_capacity(size + 9);
    out.put_i32(0);
    out.put_i32(correlation_id);
    if A::header_version(version) >= 1 {
        out.put_u8(0);
    }
    response.encode(&mut out, version).map_err(|e| FrameError::Response(e.to_string()))?;
    let length = i32::try_from(out.len() - 4).map_err(|_| FrameError::Response("above 2 GiB".to_owned()))?;
    out[..4].copy_from_slice(&length.to_be_bytes());
    Ok(out.freeze())
}

#[cfg(test)]
mod tests;
