//! Sends one HTTP request. Only silence is limited, so a slow line takes as long as it needs.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use andiron_security::tls::{Tls, TlsSettings};
use futures::{StreamExt, TryStreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody};
use parking_lot::Mutex;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use rustls::CertificateError;
use tokio::time::{Instant, timeout, timeout_at};

use crate::limits::{CONNECT_TIMEOUT, SILENCE_MAX, UPLOAD_PIECE_BYTES};

/// Verifies servers as Java does, with the system's certificates. None on a system without any, which can still use HTTP.
static TLS: LazyLock<Option<Tls>> = LazyLock::new(|| TlsSettings::read(|_| None).and_then(|tls| Tls::new(&tls)).ok());

#[derive(Debug, Clone)]
pub(super) struct Http {
    client: reqwest::Client,
    /// How long a response's body may pause.
    body_silence: Duration,
}

/// The peer neither took nor sent a byte for too long.
#[derive(Debug, thiserror::Error)]
#[error("no answer")]
struct Silence;

impl Http {
    pub(super) fn new() -> reqwest::Result<Self> {
        let builder = reqwest::Client::builder()
            .user_agent(concat!("andiron/", env!("CARGO_PKG_VERSION")))
            .http1_only()
            .connect_timeout(CONNECT_TIMEOUT)
            .dns_resolver(Arc::new(RandomAddress));
        #[cfg(target_os = "linux")]
        let builder = builder.tcp_user_timeout(SILENCE_MAX);

        let builder = match &*TLS {
            Some(tls) => builder.use_preconfigured_tls(rustls::ClientConfig::clone(&tls.client_config())),
            None => builder.tls_built_in_root_certs(false),
        };
        Ok(Self { client: builder.build()?, body_silence: SILENCE_MAX })
    }

    /// Fails if `silence` passes in which the peer takes no more of the request and begins no response.
    pub(super) async fn send(&self, request: &HttpRequest, silence: Duration) -> Result<HttpResponse, HttpError> {
        let progress = Arc::new(Mutex::new(Instant::now()));
        let sent = self.client.request(request.method().clone(), request.uri().to_string());
        let sent = sent.headers(request.headers().clone()).body(watched(request.body(), Arc::clone(&progress)));

        let mut sent = std::pin::pin!(sent.send());
        let response = loop {
            let last = *progress.lock();
            match timeout_at(last + silence, &mut sent).await {
                Ok(response) => break response.map_err(broken)?,
                Err(_) if *progress.lock() == last => return Err(silent()),
                Err(_) => {}
            }
        };

        let (head, body) = hyper::Response::from(response).into_parts();
        let silence = self.body_silence;
        let frames = stream::try_unfold(body, move |mut body| async move {
            let frame = timeout(silence, body.frame()).await.map_err(|_| silent())?;
            Ok(frame.transpose().map_err(broken)?.map(|frame| (frame, body)))
        });
        Ok(HttpResponse::from_parts(head, HttpResponseBody::new(StreamBody::new(frames))))
    }
}

/// The body in pieces, each of which sets `progress` when the connection takes it.
fn watched(body: &HttpRequestBody, progress: Arc<Mutex<Instant>>) -> reqwest::Body {
    // This is not the content of an object. In one piece it can follow a redirect.
    if let Some(bytes) = body.as_bytes() {
        return bytes.clone().into();
    }

    let pieces = body.clone().into_data_stream().map_ok(|block| {
        let starts = (0..block.len()).step_by(UPLOAD_PIECE_BYTES);
        let piece = move |start: usize| block.slice(start..block.len().min(start + UPLOAD_PIECE_BYTES));
        stream::iter(starts.map(piece).map(Ok::<_, HttpError>))
    });
    reqwest::Body::wrap_stream(pieces.try_flatten().inspect(move |_| *progress.lock() = Instant::now()))
}

fn silent() -> HttpError {
    HttpError::new(HttpErrorKind::Timeout, Silence)
}

/// Leaves out the URL, which may hold a signature.
fn broken(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Interrupted, error.without_url())
}

pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    if let Some(rustls::Error::InvalidCertificate(CertificateError::Other(reason))) = error.downcast_ref() {
        // The verifier suggests a setting of Kafka's clients, which has no effect here.
        return reason.to_string().split(" (an empty ssl.").next().unwrap_or_default().to_owned();
    }
    match error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
        Some(inner) => root_cause(inner),
        None => error.source().map_or_else(|| error.to_string(), root_cause),
    }
}

/// Spreads the connections over all addresses of a store.
struct RandomAddress;

impl Resolve for RandomAddress {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let mut addresses: Vec<SocketAddr> = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            addresses.sort_by_cached_key(|_| uuid::Uuid::new_v4());
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use object_store::PutPayload;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpSocket;
    use tokio::time::sleep;

    use super::*;

    const SILENCE: Duration = Duration::from_secs(2);
    const MIB: usize = 1 << 20;

    /// Puts 64 MiB to a server that takes `taken` of them, sends `sent` of the response's 64 bytes, and is then silent.
    /// Each direction takes longer than `SILENCE`.
    async fn exchange(taken: usize, sent: usize) -> Result<usize, HttpError> {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(MIB as u32).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let url = format!("http://{}/", socket.local_addr().unwrap());
        let listener = socket.listen(1).unwrap();

        tokio::spawn(async move {
            let (mut stream, mut piece) = (listener.accept().await.unwrap().0, vec![0; MIB]);
            for _ in 0..taken {
                stream.read_exact(&mut piece).await.unwrap();
                sleep(SILENCE / 50).await;
            }
            for byte in 0..sent {
                let head = if byte == 0 { "HTTP/1.1 200 OK\r\ncontent-length: 64\r\n\r\n" } else { "" };
                stream.write_all(format!("{head}x").as_bytes()).await.unwrap();
                sleep(SILENCE / 50).await;
            }
            std::future::pending::<()>().await;
        });

        let request = hyper::Request::put(url).header("content-length", 64 * MIB);
        let request = request.body(PutPayload::from(vec![0; 64 * MIB]).into()).unwrap();
        let http = Http { body_silence: SILENCE, ..Http::new().unwrap() };
        Ok(http.send(&request, SILENCE).await?.into_body().bytes().await?.len())
    }

    #[tokio::test]
    async fn a_slow_line_is_waited_for_and_a_silent_one_is_not() {
        let (slow, upload, response, download) =
            tokio::join!(exchange(64, 64), exchange(1, 0), exchange(64, 0), exchange(64, 1));
        assert_eq!(slow.unwrap(), 64);
        for silent in [upload, response, download] {
            assert_eq!(root_cause(&silent.unwrap_err()), "no answer");
        }
    }
}
