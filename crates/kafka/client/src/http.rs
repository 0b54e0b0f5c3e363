//! Requests by HTTP, over TLS with the settings `ssl.*`: how a schema registry is asked.

use std::time::Duration;

use andiron_security::tls::{Tls, TlsFailure, TlsSettings};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, LOCATION, RETRY_AFTER};
use hyper::{Method, Request, Uri};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::limits::HTTP_RESPONSE_BYTES_MAX;
use crate::secret::Secret;

/// How long a server may take to accept a connection, and then to answer.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// Java's `http.maxRedirects`.
const REDIRECTS_MAX: usize = 20;

/// Who asks.
#[derive(Debug, Clone)]
pub enum Credentials {
    /// `user:password`.
    Basic(Secret),
    /// A token.
    Bearer(Secret),
}

impl Credentials {
    /// The value of the header `Authorization`.
    pub(crate) fn header(&self) -> Secret {
        match self {
            Credentials::Basic(user) => Secret::new(&format!("Basic {}", STANDARD.encode(user.expose()))),
            Credentials::Bearer(token) => Secret::new(&format!("Bearer {}", token.expose())),
        }
    }
}

/// Where a connection goes.
#[derive(Debug, Clone)]
struct Origin {
    host: String,
    port: u16,
    /// Host and port as they stand in the address.
    authority: String,
}

impl Origin {
    fn of(uri: &Uri) -> Option<Origin> {
        Some(Origin {
            host: uri.host()?.trim_matches(['[', ']']).to_ascii_lowercase(),
            port: uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 }),
            authority: uri.authority()?.as_str().rsplit('@').next()?.to_owned(),
        })
    }
}

/// A server that is asked by HTTP, with the media type in which it is spoken to.
#[derive(Debug)]
pub struct HttpServer {
    origin: Origin,
    /// What every path begins with.
    base: String,
    tls: Option<Tls>,
    authorization: Option<Secret>,
    media_type: &'static str,
    connect_timeout: Duration,
    read_timeout: Duration,
}

/// A response, read to its end.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) body: Bytes,
    pub(crate) retry_after: Option<Duration>,
    location: Option<String>,
}

/// Why a request has no response.
#[derive(Debug)]
pub(crate) struct HttpFailure {
    pub(crate) reason: String,
    /// Whether the same request may succeed later.
    pub(crate) is_retriable: bool,
}

impl HttpFailure {
    fn retriable(reason: impl ToString) -> Self {
        Self { reason: reason.to_string(), is_retriable: true }
    }

    fn fatal(reason: impl ToString) -> Self {
        Self { reason: reason.to_string(), is_retriable: false }
    }
}

impl HttpServer {
    /// A server by its address. `property` gives the settings `ssl.*`; credentials in the address count if there are no
    /// others.
    pub fn new(
        url: &str,
        media_type: &'static str,
        credentials: Option<Credentials>,
        property: impl FnMut(&'static str) -> Option<String>,
    ) -> Result<HttpServer, String> {
        // The address is not repeated: there may be a password in it.
        let invalid = || "not an address of http or https".to_owned();
        let uri: Uri = url.trim().parse().map_err(|_| invalid())?;
        let origin = Origin::of(&uri).ok_or_else(invalid)?;
        let tls = match uri.scheme_str() {
            Some("https") => Some(Tls::new(&TlsSettings::read(property)?)?),
            Some("http") => None,
            _ => return Err(invalid()),
        };
        let user = uri.authority().and_then(|all| all.as_str().rsplit_once('@'));
        let user = user.map(|(user, _)| Credentials::Basic(Secret::new(&decoded(user))));
        Ok(HttpServer {
            origin,
            base: uri.path().trim_end_matches('/').to_owned(),
            tls,
            authorization: credentials.or(user).map(|credentials| credentials.header()),
            media_type,
            connect_timeout: TIMEOUT,
            read_timeout: TIMEOUT,
        })
    }

    pub(crate) fn with_timeouts(self, connect_timeout: Duration, read_timeout: Duration) -> HttpServer {
        HttpServer { connect_timeout, read_timeout, ..self }
    }

    /// Host and port, for messages.
    pub fn authority(&self) -> &str {
        &self.origin.authority
    }

    /// Asks for a path with its query, or posts a body to it: the status and the body of the answer.
    pub async fn ask(&self, path: &str, body: Option<String>) -> Result<(u16, Bytes), String> {
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let response = self.request(&method, path, body.as_deref(), &[]).await.map_err(|failure| failure.reason)?;
        Ok((response.status, response.body))
    }

    /// Sends a request and follows the redirects that keep its method. Credentials and `headers` go to this server
    /// only.
    pub(crate) async fn request(
        &self,
        method: &Method,
        path: &str,
        body: Option<&str>,
        headers: &[(String, Secret)],
    ) -> Result<Response, HttpFailure> {
        let has_authorization = headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(AUTHORIZATION.as_str()));
        let (mut origin, mut target) = (self.origin.clone(), format!("{}{path}", self.base));
        for _ in 0..=REDIRECTS_MAX {
            let mut request = Request::builder()
                .method(method)
                .uri(&target)
                .header(HOST, &origin.authority)
                .header(ACCEPT, self.media_type);
            if body.is_some() {
                request = request.header(CONTENT_TYPE, self.media_type);
            }
            if origin.host == self.origin.host && origin.port == self.origin.port {
                if let Some(authorization) = self.authorization.as_ref().filter(|_| !has_authorization) {
                    request = request.header(AUTHORIZATION, authorization.expose());
                }
                for (name, value) in headers {
                    request = request.header(name, value.expose());
                }
            }
            let request = request.body(Full::new(Bytes::from(body.unwrap_or_default().to_owned())));

            let response = self.send(&origin, request.map_err(HttpFailure::fatal)?).await?;
            let is_followed =
                matches!(response.status, 307 | 308) || matches!(response.status, 301..=303) && method == Method::GET;
            match &response.location {
                Some(location) if is_followed => (origin, target) = self.redirected(origin, &target, location)?,
                _ => return Ok(response),
            }
        }
        Err(HttpFailure::fatal(format!("more than {REDIRECTS_MAX} redirects")))
    }

    /// Resolves the `Location` of a response to a request for `target`. As in Java, a redirect cannot change the
    /// protocol.
    fn redirected(&self, origin: Origin, target: &str, location: &str) -> Result<(Origin, String), HttpFailure> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let absolute = match location.split(['?', '#']).next().unwrap_or_default() {
            path if path.starts_with("//") => format!("{scheme}:{location}"),
            path if path.starts_with('/') => return Ok((origin, location.to_owned())),
            path if path.contains("://") => location.to_owned(),
            path => {
                let current = target.split('?').next().unwrap_or_default();
                let kept = if path.is_empty() { current.len() } else { current.rfind('/').map_or(0, |at| at + 1) };
                return Ok((origin, format!("{}{location}", &current[..kept])));
            }
        };

        let invalid = || HttpFailure::fatal("a redirect to an invalid address");
        let uri: Uri = absolute.parse().map_err(|_| invalid())?;
        let next = Origin::of(&uri).ok_or_else(invalid)?;
        if let Some(other) = uri.scheme_str().filter(|other| *other != scheme) {
            let reason = format!("a redirect to another protocol is not followed; use {other}://{}", next.authority);
            return Err(HttpFailure::fatal(reason));
        }
        Ok((next, uri.path_and_query().map_or("/", |target| target.as_str()).to_owned()))
    }

    async fn send(&self, origin: &Origin, request: Request<Full<Bytes>>) -> Result<Response, HttpFailure> {
        let late =
            |what: &str, limit: Duration| HttpFailure::retriable(format!("no {what} within {} s", limit.as_secs_f64()));
        let connected =
            tokio::time::timeout(self.connect_timeout, TcpStream::connect((origin.host.as_str(), origin.port)));
        let stream =
            connected.await.map_err(|_| late("connection", self.connect_timeout))?.map_err(HttpFailure::retriable)?;

        let answered = async {
            let Some(tls) = &self.tls else { return exchange(stream, request).await };
            match tls.connect(&origin.host, stream).await {
                Ok(stream) => exchange(stream, request).await,
                Err(TlsFailure::Refused(reason)) => Err(HttpFailure::fatal(format!("SSL handshake failed: {reason}"))),
                Err(TlsFailure::Ended(reason)) => Err(HttpFailure::retriable(reason)),
            }
        };
        tokio::time::timeout(self.read_timeout, answered).await.map_err(|_| late("answer", self.read_timeout))?
    }
}

async fn exchange<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    stream: S,
    request: Request<Full<Bytes>>,
) -> Result<Response, HttpFailure> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(HttpFailure::retriable)?;
    // Ends with the sender.
    tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!("the connection to an HTTP server ended: {error}");
        }
    });

    let (head, body) = sender.send_request(request).await.map_err(HttpFailure::retriable)?.into_parts();
    let body = Limited::new(body, HTTP_RESPONSE_BYTES_MAX).collect().await.map_err(HttpFailure::retriable)?;
    let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
    Ok(Response {
        status: head.status.as_u16(),
        body: body.to_bytes(),
        retry_after: header(RETRY_AFTER).and_then(|seconds| seconds.trim().parse().ok()).map(Duration::from_secs),
        location: header(LOCATION).map(str::to_owned),
    })
}

/// `%40` and the like in the user of an address.
fn decoded(text: &str) -> String {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((byte, after)) = rest.split_first() {
        let digits = after.get(..2).filter(|_| *byte == b'%').and_then(|digits| std::str::from_utf8(digits).ok());
        match digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(value) => {
                out.push(value);
                rest = &after[2..];
            }
            None => {
                out.push(*byte);
                rest = after;
            }
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    async fn asked(url: &str, credentials: Option<Credentials>, body: Option<&str>) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = url.replace("HOST", &listener.local_addr().unwrap().to_string());
        let end = body.unwrap_or("\r\n\r\n").to_owned();
        let request = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !String::from_utf8_lossy(&request).ends_with(&end) {
                assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
            }
            stream.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 2\r\n\r\n{}").await.unwrap();
            String::from_utf8(request).unwrap()
        });
        let server = HttpServer::new(&url, "application/json", credentials, |_| None).unwrap();
        assert_eq!(server.ask("/x?y=1", body.map(str::to_owned)).await.unwrap(), (404, Bytes::from_static(b"{}")));
        request.await.unwrap().to_ascii_lowercase()
    }

    #[tokio::test]
    async fn a_server_is_asked_with_what_its_address_says() {
        let request = asked("http://me:a%3Ab@HOST/base/", None, None).await;
        assert!(request.starts_with("get /base/x?y=1 http/1.1\r\n"), "{request}");
        let expected = format!("authorization: basic {}\r\n", STANDARD.encode("me:a:b").to_ascii_lowercase());
        assert!(request.contains(&expected), "{request}");
        let token = Credentials::Bearer(Secret::new("abc"));
        let request = asked("http://me:x@HOST", Some(token), Some("{1}")).await;
        assert!(request.starts_with("post /x?y=1 http/1.1\r\n"), "{request}");
        assert!(request.contains("authorization: bearer abc\r\n"), "{request}");
        assert!(HttpServer::new("ftp://x", "", None, |_| None).is_err());
    }
}
