//! LZ4 frames, with two endings that the library refuses and that stored batches may have.

use std::io::{self, Read};

use lz4_flex::frame::{Error, FrameDecoder};

/// A frame also ends at an empty uncompressed block, as in Kafka, and where its input ends after a whole block.
pub(super) struct Lz4Reader<'a>(FrameDecoder<&'a [u8]>);

impl<'a> Lz4Reader<'a> {
    pub(super) fn new(input: &'a [u8]) -> Self {
        Self(FrameDecoder::new(input))
    }
}

impl Read for Lz4Reader<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let has_ended = self.0.get_ref().is_empty();
        match self.0.read(buf) {
            Err(error) if has_ended || is_empty_block(&error) => Ok(0),
            read => read,
        }
    }
}

fn is_empty_block(error: &io::Error) -> bool {
    matches!(error.get_ref().and_then(|cause| cause.downcast_ref()), Some(Error::InvalidBlockInfo))
}
