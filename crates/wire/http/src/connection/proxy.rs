//! The tunnel to a server through the proxy that `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` name.

use hyper_util::client::proxy::matcher::Matcher;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{HttpFailure, Origin};
use crate::limits::PROXY_RESPONSE_BYTES_MAX;

/// None if the environment has no proxy for this server of HTTPS.
pub(super) async fn tunnel(server: &Origin) -> Result<Option<TcpStream>, HttpFailure> {
    let uri: hyper::Uri = format!("https://{}", server.authority).parse().map_err(HttpFailure::fatal)?;
    let Some(proxy) = Matcher::from_env().intercept(&uri) else { return Ok(None) };
    let origin = Origin::of(proxy.uri()).filter(|origin| !origin.is_https);
    let origin = origin.ok_or_else(|| HttpFailure::fatal("the address in HTTPS_PROXY must begin with http://"))?;
    let failed = |error: std::io::Error| HttpFailure::Io(format!("the proxy {}: {error}", origin.authority));

    let target = format!("{}:{}", uri.host().unwrap_or_default(), server.port);
    let login = proxy.basic_auth().and_then(|login| login.to_str().ok());
    let login = login.map(|login| format!("Proxy-Authorization: {login}\r\n")).unwrap_or_default();
    let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{login}\r\n");
    let mut stream = TcpStream::connect((origin.host.as_str(), origin.port)).await.map_err(failed)?;
    stream.write_all(request.as_bytes()).await.map_err(failed)?;

    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") && head.len() < PROXY_RESPONSE_BYTES_MAX {
        head.push(stream.read_u8().await.map_err(failed)?);
    }
    let status = String::from_utf8_lossy(&head).split_whitespace().nth(1).and_then(|code| code.parse::<u16>().ok());
    match status {
        Some(200..300) => Ok(Some(stream)),
        Some(status) => Err(failed(std::io::Error::other(format!("HTTP {status}")))),
        None => Err(failed(std::io::Error::other("no response of HTTP"))),
    }
}
