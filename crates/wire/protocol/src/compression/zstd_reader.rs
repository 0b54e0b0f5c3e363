//! Streaming Zstandard. A decompression context is larger than most batches and costly to create, so each thread keeps
//! one.

use std::cell::Cell;
use std::io::{self, Read};

use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, ResetDirective, get_error_name};

/// A larger context is freed: a few bytes can demand a window of 128 MiB, and each thread would hold one.
const KEPT_BYTES_MAX: usize = 4 << 20;

thread_local! {
    static KEPT: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

/// Decompresses one frame after the other.
pub(super) struct ZstdReader<'a> {
    context: Option<DCtx<'static>>,
    input: &'a [u8],
    at: usize,
    is_frame_complete: bool,
}

fn failed(code: usize) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, get_error_name(code))
}

impl<'a> ZstdReader<'a> {
    pub(super) fn new(input: &'a [u8]) -> io::Result<Self> {
        let mut context = KEPT.take().unwrap_or_else(DCtx::create);
        context.reset(ResetDirective::SessionOnly).map_err(failed)?;
        context.set_parameter(DParameter::WindowLogMax(super::ZSTD_WINDOW_LOG_MAX)).map_err(failed)?;
        Ok(ZstdReader { context: Some(context), input, at: 0, is_frame_complete: true })
    }
}

impl Read for ZstdReader<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let Some(context) = &mut self.context else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        if buf.is_empty() {
            return Ok(0);
        }
        loop {
            if self.is_frame_complete && self.at == self.input.len() {
                return Ok(0);
            }
            let mut input = InBuffer { src: self.input, pos: self.at };
            let mut output = OutBuffer::around(&mut *buf);
            let hint = context.decompress_stream(&mut output, &mut input).map_err(failed)?;
            let (read, written) = (input.pos - self.at, output.pos());
            self.at += read;
            self.is_frame_complete = hint == 0;
            if written > 0 {
                return Ok(written);
            }
            if read == 0 && !self.is_frame_complete {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

impl Drop for ZstdReader<'_> {
    fn drop(&mut self) {
        KEPT.set(self.context.take().filter(|context| context.sizeof() <= KEPT_BYTES_MAX));
    }
}

#[cfg(test)]
pub(super) fn kept_bytes() -> usize {
    let context = KEPT.take();
    let bytes = context.as_ref().map_or(0, DCtx::sizeof);
    KEPT.set(context);
    bytes
}
