//! Requests by HTTP, over TLS with the settings `ssl.*`: how a schema registry is asked.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, Uri};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::limits::HTTP_RESPONSE_BYTES_MAX;
use crate::secret::Secret;
use crate::security::tls::{Tls, TlsFailure, TlsSettings};

/// How long a server may take to answer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Who asks.
#[derive(Debug, Clone)]
pub enum Credentials {
    /// `user:password`.
    Basic(Secret),
    /// A token.
    Bearer(Secret),
}

/// A server that is asked by HTTP, with the media type in which it is spoken to.
#[derive(Debug)]
pub struct HttpServer {
    host: String,
    port: u16,
    /// Host and port as they stand in the address.
    authority: String,
    /// What every path begins with.
    base: String,
    tls: Option<Tls>,
    authorization: Option<Secret>,
    media_type: &'static str,
    headers: Vec<(&'static str, String)>,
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
        let host = uri.host().ok_or_else(invalid)?.trim_matches(['[', ']']).to_owned();
        let tls = match uri.scheme_str() {
            Some("https") => Some(Tls::new(&TlsSettings::read(property)?)?),
            Some("http") => None,
            _ => return Err(invalid()),
        };
        let authority = uri.authority().map(|all| all.as_str()).unwrap_or_default();
        let (user, authority) = match authority.rsplit_once('@') {
            Some((user, authority)) => (Some(Credentials::Basic(Secret::new(&decoded(user)))), authority),
            None => (None, authority),
        };
        let authorization = credentials.or(user).map(|credentials| match credentials {
            Credentials::Basic(user) => Secret::new(&format!("Basic {}", STANDARD.encode(user.expose()))),
            Credentials::Bearer(token) => Secret::new(&format!("Bearer {}", token.expose())),
        });
        Ok(HttpServer {
            port: uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 }),
            authority: authority.to_owned(),
            base: uri.path().trim_end_matches('/').to_owned(),
            host,
            tls,
            authorization,
            media_type,
            headers: Vec::new(),
        })
    }

    /// The same server with headers for every request.
    pub(crate) fn with_headers(self, headers: Vec<(&'static str, String)>) -> HttpServer {
        HttpServer { headers, ..self }
    }

    /// Host and port, for messages.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// Asks for a path with its query, or posts a body to it: the status and the body of the answer.
    pub async fn ask(&self, path: &str, body: Option<String>) -> Result<(u16, Bytes), String> {
        self.request(if body.is_some() { Method::POST } else { Method::GET }, path, body).await
    }

    /// The same with any method.
    pub(crate) async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<String>,
    ) -> Result<(u16, Bytes), String> {
        let exchange = async {
            let stream =
                TcpStream::connect((self.host.as_str(), self.port)).await.map_err(|error| error.to_string())?;
            let Some(tls) = &self.tls else { return self.exchange(stream, method, path, body).await };
            match tls.connect(&self.host, stream).await {
                Ok(stream) => self.exchange(stream, method, path, body).await,
                Err(TlsFailure::Refused(reason)) => Err(format!("SSL handshake failed: {reason}")),
                Err(TlsFailure::Ended(reason)) => Err(reason),
            }
        };
        let answered = tokio::time::timeout(TIMEOUT, exchange).await;
        answered.unwrap_or_else(|_| Err(format!("no answer within {} s", TIMEOUT.as_secs())))
    }

    async fn exchange<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        &self,
        stream: S,
        method: Method,
        path: &str,
        body: Option<String>,
    ) -> Result<(u16, Bytes), String> {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(|error| error.to_string())?;
        // Ends with the sender.
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!("the connection to an HTTP server ended: {error}");
            }
        });
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.base))
            .header(HOST, &self.authority)
            .header(ACCEPT, self.media_type);
        if body.is_some() {
            request = request.header(CONTENT_TYPE, self.media_type);
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization.expose());
        }
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let body = Full::new(Bytes::from(body.unwrap_or_default()));
        let request = request.body(body).map_err(|error| error.to_string())?;
        let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
        let status = response.status().as_u16();
        let body = Limited::new(response.into_body(), HTTP_RESPONSE_BYTES_MAX).collect().await;
        Ok((status, body.map_err(|error| error.to_string())?.to_bytes()))
    }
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
