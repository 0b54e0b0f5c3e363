//! Requests to one HTTP server, such as a schema registry: its address, credentials and redirects.

use std::time::Duration;

use andiron_security::secret::Secret;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, LOCATION};
use hyper::{Method, Request, Uri};
use percent_encoding::percent_decode_str;

use crate::connection::{HttpClient, HttpFailure, Origin, Response};
use crate::limits::HTTP_RESPONSE_BYTES_MAX;

/// Java's `http.maxRedirects`.
const REDIRECTS_MAX: usize = 20;

/// The credentials of a request.
#[derive(Debug, Clone)]
pub enum Credentials {
    /// `user:password`.
    Basic(Secret),
    /// A token.
    Bearer(Secret),
}

impl Credentials {
    /// The value of the header `Authorization`.
    pub fn header(&self) -> Secret {
        match self {
            Credentials::Basic(user) => Secret::new(&format!("Basic {}", STANDARD.encode(user.expose()))),
            Credentials::Bearer(token) => Secret::new(&format!("Bearer {}", token.expose())),
        }
    }
}

/// An HTTP server and the media type of its API.
#[derive(Debug)]
pub struct HttpServer {
    origin: Origin,
    /// What every path begins with.
    base: String,
    client: HttpClient,
    authorization: Option<Secret>,
    media_type: &'static str,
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

        let user = uri.authority().and_then(|all| all.as_str().rsplit_once('@'));
        let user = user.map(|(user, _)| Credentials::Basic(Secret::new(&percent_decode_str(user).decode_utf8_lossy())));
        Ok(HttpServer {
            client: HttpClient::new(&origin, HTTP_RESPONSE_BYTES_MAX, property)?,
            origin,
            base: uri.path().trim_end_matches('/').to_owned(),
            authorization: credentials.or(user).map(|credentials| credentials.header()),
            media_type,
        })
    }

    /// Sets the timeouts of its [`HttpClient`].
    #[must_use]
    pub fn with_timeouts(mut self, connect_timeout: Duration, read_timeout: Duration) -> HttpServer {
        self.client.connect_timeout = connect_timeout;
        self.client.read_timeout = read_timeout;
        self
    }

    /// Reuses connections. All requests must then run on the same runtime.
    #[must_use]
    pub fn with_keep_alive(mut self) -> HttpServer {
        self.client.keep_alive = true;
        self
    }

    /// Host and port, for messages.
    pub fn authority(&self) -> &str {
        &self.origin.authority
    }

    /// Sends a GET request, or a POST request if there is a body. Returns the status and the body of the response.
    pub async fn ask(&self, path: &str, body: Option<String>) -> Result<(u16, Bytes), String> {
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let response =
            self.request(&method, path, body.as_deref(), &[]).await.map_err(|failure| failure.to_string())?;
        Ok((response.status.as_u16(), response.body))
    }

    /// Sends a request and follows the redirects that keep its method. Credentials and `headers` go to this server
    /// only.
    pub async fn request(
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

            let response = self.client.send(&origin, request.map_err(HttpFailure::fatal)?).await?;
            let status = response.status.as_u16();
            let is_followed = matches!(status, 307 | 308) || matches!(status, 301..=303) && method == Method::GET;
            match response.header(LOCATION) {
                Some(location) if is_followed => (origin, target) = self.redirected(origin, &target, location)?,
                _ => return Ok(response),
            }
        }
        Err(HttpFailure::fatal(format!("more than {REDIRECTS_MAX} redirects")))
    }

    /// Resolves the `Location` of a response to a request for `target`. As in Java, a redirect cannot change the
    /// protocol.
    fn redirected(&self, origin: Origin, target: &str, location: &str) -> Result<(Origin, String), HttpFailure> {
        let scheme = if self.origin.is_https { "https" } else { "http" };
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
        let authority = uri.authority().and_then(|all| all.as_str().rsplit('@').next()).ok_or_else(invalid)?;
        if let Some(other) = uri.scheme_str().filter(|other| *other != scheme) {
            let reason = format!("a redirect to another protocol is not followed; use {other}://{authority}");
            return Err(HttpFailure::fatal(reason));
        }
        Ok((
            Origin::of(&uri).ok_or_else(invalid)?,
            uri.path_and_query().map_or("/", |target| target.as_str()).to_owned(),
        ))
    }
}

#[cfg(test)]
mod tests {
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
