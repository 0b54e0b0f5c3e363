//! Sends file ranges with Linux's sendfile. Data that is not in the page cache is first read by a blocking thread, so
//! that a lagging consumer does not stall the runtime.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use rustix::io::{Errno, ReadWriteFlags};
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::limits::{COPY_STEP_BYTES, SENDFILE_STEP_BYTES};
use crate::threads::run_blocking;

pub(super) async fn range(stream: &TcpStream, file: &Arc<File>, position: u64, len: usize) -> io::Result<()> {
    let mut at = position;
    let mut left = len;
    let mut warm_until = at;
    while left > 0 {
        if at >= warm_until {
            let step = left.min(SENDFILE_STEP_BYTES);
            load(file, at, step).await?;
            warm_until = at + step as u64;
        }
        let sent = stream
            .async_io(Interest::WRITABLE, || {
                rustix::fs::sendfile(stream, file, Some(&mut at), left.min(SENDFILE_STEP_BYTES))
                    .map_err(io::Error::from)
            })
            .await?;
        if sent == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the segment ends before the range to send"));
        }
        left -= sent;
    }
    Ok(())
}

/// Waits until a range is in the page cache.
pub(super) async fn load(file: &Arc<File>, at: u64, len: usize) -> io::Result<()> {
    if is_cached(file, at) {
        return Ok(());
    }
    let file = Arc::clone(file);
    run_blocking(move || warm(&file, at, len)).await?
}

/// Whether a read there would be answered without the disk. Where the system cannot say, it is taken for yes.
fn is_cached(file: &File, at: u64) -> bool {
    let mut byte = [0; 1];
    let parts = &mut [IoSliceMut::new(&mut byte)];
    rustix::io::preadv2(file, parts, at, ReadWriteFlags::NOWAIT) != Err(Errno::AGAIN)
}

/// Reads a range so that it is in the page cache.
fn warm(file: &File, at: u64, len: usize) -> io::Result<()> {
    let mut buffer = vec![0; len.min(COPY_STEP_BYTES)];
    let mut done = 0;
    while done < len {
        match file.read_at(&mut buffer, at + done as u64)? {
            0 => break,
            read => done += read,
        }
    }
    Ok(())
}
