//! The bodies of requests. One that is refused is not awaited, and a client that waits for `100 Continue` does not get it.

use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::Request;
use hyper::body::{Body as _, Incoming};
use hyper::header::EXPECT;

use crate::limits::{HTTP_BODY_DRAINED_MAX, HTTP_BODY_MS_MAX};

const TIME_MAX: Duration = Duration::from_millis(HTTP_BODY_MS_MAX);

#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("the body exceeds {0} bytes")]
    TooLarge(usize),
    #[error("the body did not arrive in time")]
    Timeout,
    #[error(transparent)]
    Broken(#[from] hyper::Error),
}

/// Refuses a request whose head announces more than `bytes_max`.
pub(crate) fn check_length(request: Request<Incoming>, bytes_max: usize) -> Result<Request<Incoming>, BodyError> {
    if request.body().size_hint().lower() <= bytes_max as u64 {
        return Ok(request);
    }
    discard(request);
    Err(BodyError::TooLarge(bytes_max))
}

pub(crate) async fn read(request: Request<Incoming>, bytes_max: usize) -> Result<Request<Vec<u8>>, BodyError> {
    let (head, mut body) = check_length(request, bytes_max)?.into_parts();
    let read = async move {
        let mut bytes = Vec::new();
        while let Some(frame) = body.frame().await {
            bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
            if bytes.len() > bytes_max {
                drain(body);
                return Err(BodyError::TooLarge(bytes_max));
            }
        }
        Ok(Request::from_parts(head, bytes))
    };
    tokio::time::timeout(TIME_MAX, read).await.map_err(|_| BodyError::Timeout)?
}

/// Passes over the body of a request that is refused. Reading it would send `100 Continue`.
pub(crate) fn discard(request: Request<Incoming>) {
    without_body(request);
}

/// Discards the body, and keeps the rest.
pub(crate) fn without_body(request: Request<Incoming>) -> Request<Vec<u8>> {
    let (head, body) = request.into_parts();
    if !head.headers.contains_key(EXPECT) && !body.is_end_stream() {
        drain(body);
    }
    Request::from_parts(head, Vec::new())
}

/// Reads on while the response is sent: a client that is still sending would miss it if the connection were closed.
fn drain(mut body: Incoming) {
    tokio::spawn(tokio::time::timeout(TIME_MAX, async move {
        let mut bytes = 0;
        while bytes <= HTTP_BODY_DRAINED_MAX
            && let Some(Ok(frame)) = body.frame().await
        {
            bytes += frame.data_ref().map_or(0, bytes::Bytes::len);
        }
    }));
}
