//! The URLs of Spark Connect: `sc://host:port/;name=value;...`.

use std::net::IpAddr;

use percent_encoding::percent_decode_str;

use andiron_security::secret::HIDDEN;

/// The port of a URL without one, as Spark's clients have it.
const PORT: u16 = 15002;

pub(super) struct Remote {
    /// An IPv6 address is in brackets.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) uses_tls: bool,
    /// The value of that header.
    pub(super) authorization: Option<String>,
}

impl Remote {
    /// As in PySpark, a token for another machine implies TLS, and the parameter `authorization` does not.
    pub(super) fn parse(url: &str, default_token: Option<String>) -> Option<Remote> {
        let rest = url.strip_prefix("sc://")?;
        let (address, parameters) = rest.split_once('/').unwrap_or((rest, ""));
        let with_port = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = with_port.unwrap_or((address, PORT));
        if host.is_empty() || (host.contains(':') && !host.starts_with('[')) {
            return None;
        }

        let parameter = |name: &str| {
            let value = parameters.split(';').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
            Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
        };
        let header = parameter("authorization");
        let token = parameter("token").or(default_token.filter(|_| header.is_none()));

        let is_local =
            host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let uses_tls = parameter("use_ssl").is_some_and(|flag| flag.eq_ignore_ascii_case("true"))
            || (token.is_some() && !is_local);
        let authorization = token.map(|token| format!("Bearer {}", token.trim())).or(header);
        Some(Remote { host: host.to_owned(), port, uses_tls, authorization })
    }
}

/// Hides the token of a URL, which need not be valid.
pub fn redact_url(url: &str) -> String {
    let is_secret = |name: &str| ["token", "authorization"].iter().any(|secret| name.to_lowercase().ends_with(secret));
    let redact = |part: &str| match part.split_once('=') {
        Some((name, _)) if is_secret(name) => format!("{name}={HIDDEN}"),
        _ => part.to_owned(),
    };
    url.split(';').map(redact).collect::<Vec<_>>().join(";")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_pyspark_reads_them() {
        let address = |url: &str| Remote::parse(url, None).map(|remote| format!("{}:{}", remote.host, remote.port));
        assert_eq!(address("sc://localhost"), Some("localhost:15002".to_owned()));
        assert_eq!(address("sc://h:1/;user_id=a;token=b"), Some("h:1".to_owned()));
        assert_eq!(address("sc://[::1]:15002"), Some("[::1]:15002".to_owned()));
        assert_eq!(address("sc://[::1]"), Some("[::1]:15002".to_owned()));
        for wrong in ["localhost:15002", "http://localhost", "sc://", "sc://:1", "sc://h:port"] {
            assert_eq!(address(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_token_for_another_machine_implies_tls() {
        for (url, uses_tls, header) in [
            ("sc://h", true, "Bearer default"),
            ("sc://h/;token=a%3D", true, "Bearer a="),
            ("sc://h/;authorization=Bearer%20a", false, "Bearer a"),
            ("sc://[::1]/;token=a", false, "Bearer a"),
            ("sc://localhost/;use_ssl=True", true, "Bearer default"),
        ] {
            let remote = Remote::parse(url, Some("default".to_owned())).unwrap();
            assert_eq!((remote.uses_tls, remote.authorization.as_deref()), (uses_tls, Some(header)), "{url}");
        }
    }
}
