//! Parts to a socket: bytes by send, ranges of files by sendfile where the system has it and the disk lends a descriptor.
//! TLS needs them in memory.

use std::io;

use rustix::net::SendFlags;
use tokio::io::{AsyncWrite, AsyncWriteExt as _, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;

use andiron_broker::FramePart;

#[cfg(target_os = "linux")]
use crate::descriptors;
use crate::limits::{COPIED_RESPONSE_BYTES_MAX, COPY_STEP_BYTES};

/// (nothing follows, more follows at once). More: the header of a Fetch response waits for the records behind it and leaves in
/// one packet with them.
#[cfg(target_os = "linux")]
const FLAGS: (SendFlags, SendFlags) = (SendFlags::NOSIGNAL, SendFlags::NOSIGNAL.union(SendFlags::MORE));
#[cfg(not(target_os = "linux"))]
const FLAGS: (SendFlags, SendFlags) = (SendFlags::empty(), SendFlags::empty());

/// Sends all parts, waiting for the socket as often as it takes.
pub(super) async fn parts(stream: &mut OwnedWriteHalf, parts: &[FramePart]) -> io::Result<()> {
    if parts.len() > 1 && parts.iter().map(FramePart::len).sum::<usize>() <= COPIED_RESPONSE_BYTES_MAX {
        return buffered(stream, parts).await;
    }

    for (index, part) in parts.iter().enumerate() {
        match part {
            FramePart::Bytes(data) => bytes(stream.as_ref(), data, index + 1 < parts.len()).await?,
            #[cfg(target_os = "linux")]
            FramePart::File { file, position, len }
                if let Some(_permit) = descriptors::for_sendfile()
                    && let Some(descriptor) = file.lend()? =>
            {
                super::sendfile::range(stream.as_ref(), &descriptor, *position, *len).await?;
            }
            FramePart::File { .. } => buffered(stream, std::slice::from_ref(part)).await?,
        }
    }
    Ok(())
}

/// Sends all parts through one buffer, so that small ones share a TLS record and a system call.
pub(super) async fn buffered(stream: &mut (impl AsyncWrite + Unpin), parts: &[FramePart]) -> io::Result<()> {
    let mut buffer = vec![0; parts.iter().map(FramePart::len).sum::<usize>().min(COPY_STEP_BYTES)];
    let mut filled = 0;
    for part in parts {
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
