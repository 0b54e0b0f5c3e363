//! The limits of this crate.

/// The bytes of a local segment that a copy reads and verifies at a time.
pub(crate) const COPY_PIECE_BYTES: usize = 1 << 20;

/// The distance between the entries of a copy's indexes; the default of `index.interval.bytes`.
pub(crate) const INDEX_INTERVAL_BYTES: usize = 4_096;

/// The bytes of a segment for which one minimum timestamp is stored.
pub(crate) const TIME_BLOCK_BYTES: usize = 512 << 10;

/// The largest range of a segment that is cached as one, apart from larger batches.
pub(crate) const CHUNK_BYTES_MAX: u64 = 1 << 20;

/// A batch of more chunks than this is requested in one piece, so that a small cache cannot evict one part for another.
pub(crate) const BATCH_CHUNKS_MAX: u64 = 4;

/// The chunks that are read ahead in one request. A store's cost for a request is about that of a megabyte.
pub(crate) const REQUEST_CHUNKS: u64 = 4;

/// The requests that are made ahead, with the one that has the next batch.
pub(crate) const READ_AHEAD_REQUESTS: usize = 3;
