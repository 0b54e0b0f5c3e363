//! The wire format of the foreachBatch worker: big-endian integers and length-prefixed strings.

use andiron_values::limits::WORKER_TEXT_BYTES_MAX;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// PySpark's `SpecialLengths.PYTHON_EXCEPTION_THROWN`.
pub(super) const EXCEPTION_THROWN: i32 = -2;

pub(super) async fn write_text(out: &mut (impl AsyncWrite + Unpin), text: &str) -> std::io::Result<()> {
    write_bytes(out, text.as_bytes()).await
}

pub(super) async fn write_bytes(out: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> std::io::Result<()> {
    let length = i32::try_from(bytes.len())
        .map_err(|_| std::io::Error::new(std::io::ErrorKind::InvalidInput, "longer than 2 GiB"))?;
    out.write_i32(length).await?;
    out.write_all(bytes).await
}

pub async fn read_text(input: &mut (impl AsyncRead + Unpin)) -> std::io::Result<String> {
    let length = input.read_i32().await?;
    let length = usize::try_from(length).ok().filter(|l| *l <= WORKER_TEXT_BYTES_MAX).ok_or_else(|| {
        std::io::Error::new(std::io::ErrorKind::InvalidData, format!("a text of {length} bytes from the worker"))
    })?;
    let mut bytes = vec![0; length];
    input.read_exact(&mut bytes).await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The worker's response to a request.
pub(super) enum Response {
    Done,
    Failed(String),
}

pub(super) async fn read_response(input: &mut (impl AsyncRead + Unpin)) -> std::io::Result<Response> {
    match input.read_i32().await? {
        0 => Ok(Response::Done),
        EXCEPTION_THROWN => Ok(Response::Failed(read_text(input).await?)),
        other => {
            Err(std::io::Error::new(std::io::ErrorKind::InvalidData, format!("unexpected worker response {other}")))
        }
    }
}
