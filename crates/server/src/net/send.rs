//! Parts to a socket: bytes by send, ranges of files by sendfile where the system has it and the disk lends a descriptor.
//! TLS needs them in memory.

use std::io;

use rustix::net::SendFlags;
use tokio::io::{AsyncWrite, AsyncWriteExt as _, Interest};
use tokio::net::TcpStream;

use andiron_broker::FramePart;

use crate::descriptors;
use crate::limits::COPY_STEP_BYTES;

/// (nothing follows, more follows at once). More: the header of a Fetch response waits for the records behind it and leaves in
/// one packet with them.
#[cfg(target_os = "linux")]
const FLAGS: (SendFlags, SendFlags) = (SendFlags::NOSIGNAL, SendFlags::NOSIGNAL.union(SendFlags::MORE));
#[cfg(not(target_os = "linux"))]
const FLAGS: (SendFlags, SendFlags) = (SendFlags::empty(), SendFlags::empty());

/// Sends all parts, waiting for the socket as often as it takes.
pub(super) async fn parts(stream: &TcpStream, parts: Vec<FramePart>) -> io::Result<()> {
    let last = parts.len().saturating_sub(1);
    for (index, part) in parts.into_iter().enumerate() {
        let more = index < last;
        match part {
            FramePart::Bytes(data) => bytes(stream, &data, more).await?,
            FramePart::File { file, position, len } => match (descriptors::for_sendfile(), file.lend()?) {
                #[cfg(target_os = "linux")]
                (Some(_permit), Some(descriptor)) => super::sendfile::range(stream, &descriptor, position, len).await?,
                unused => {
                    drop(unused);
                    copied(stream, &*file, position, len, more).await?;
                }
            },
        }
    }
    Ok(())
}

/// Sends all parts through one buffer, so that small ones share a TLS record and a system call.
pub(super) async fn buffered(stream: &mut (impl AsyncWrite + Unpin), parts: Vec<FramePart>) -> io::Result<()> {
    let mut buffer = vec![0; parts.iter().map(FramePart::len).sum::<usize>().min(COPY_STEP_BYTES)];
    let mut filled = 0;
    for part in &parts {
        let mut done = 0;
        while done < part.len() {
            let step = (part.len() - done).min(buffer.len() - filled);
            read_part(part, done, &mut buffer[filled..filled + step]).await?;
            (done, filled) = (done + step, filled + step);
            if filled == buffer.len() {
                stream.write_all(&buffer[..std::mem::take(&mut filled)]).await?;
            }
        }
    }
    stream.write_all(&buffer[..filled]).await?;
    stream.flush().await
}

async fn read_part(part: &FramePart, from: usize, into: &mut [u8]) -> io::Result<()> {
    match part {
        FramePart::Bytes(data) => into.copy_from_slice(&data[from..from + into.len()]),
        FramePart::File { file, position, .. } => {
            let at = position + from as u64;
            #[cfg(target_os = "linux")]
            if let Some(_permit) = descriptors::for_sendfile()
                && let Some(descriptor) = file.lend()?
            {
                super::sendfile::load(&descriptor, at, into.len()).await?;
            }
            file.read_exact_at(into, at)?;
        }
    }
    Ok(())
}

async fn bytes(stream: &TcpStream, mut rest: &[u8], more: bool) -> io::Result<()> {
    let flags = if more { FLAGS.1 } else { FLAGS.0 };
    while !rest.is_empty() {
        let sent = stream
            .async_io(Interest::WRITABLE, || rustix::net::send(stream, rest, flags).map_err(io::Error::from))
            .await?;
        rest = rest.get(sent..).unwrap_or_default();
    }
    Ok(())
}

async fn copied(
    stream: &TcpStream,
    file: &dyn andiron_broker::DiskFile,
    position: u64,
    len: usize,
    more: bool,
) -> io::Result<()> {
    let mut buffer = vec![0; len.min(COPY_STEP_BYTES)];
    let mut done = 0;
    while done < len {
        let step = buffer.len().min(len - done);
        let Some(chunk) = buffer.get_mut(..step) else { break };
        file.read_exact_at(chunk, position + done as u64)?;
        done += step;
        bytes(stream, chunk, more || done < len).await?;
    }
    Ok(())
}
