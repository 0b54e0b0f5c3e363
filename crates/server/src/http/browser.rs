//! Refuses the requests that a page of another site makes a browser send: cross-site requests, and those to a host name that the
//! site has pointed at this machine (DNS rebinding). Other programs may use any host name, except for the console.

use std::net::IpAddr;

use hyper::http::uri::Authority;
use hyper::{HeaderMap, Method, Request};

use andiron_broker::config::BrokerConfig;

const ALLOWED_HOSTS: &str = "andiron.http.allowed.hosts";

#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("requests from pages of other sites are refused; {ALLOWED_HOSTS} can name a site's host")]
    CrossSite,
    #[error("a browser must use localhost, an IP address, or a host name in {ALLOWED_HOSTS}")]
    UnknownHost,
}

pub(super) struct BrowserGuard {
    /// The advertised hosts of this node.
    own: Vec<String>,
    /// Further hosts, whose pages may also send requests.
    allowed: Vec<String>,
    is_page: fn(&str) -> bool,
}

impl BrowserGuard {
    pub(super) fn new(config: &BrokerConfig, is_page: fn(&str) -> bool) -> BrowserGuard {
        let own = config.listeners.iter().map(|listener| config.advertised(&listener.name).0).collect();
        BrowserGuard { own, allowed: config.settings.list(ALLOWED_HOSTS), is_page }
    }

    pub(super) fn check<B>(&self, request: &Request<B>, is_https: bool) -> Result<(), Refusal> {
        if !is_from_browser(request.headers()) && !(self.is_page)(request.uri().path()) {
            return Ok(());
        }

        let header = |name: &str| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
        let target = header("host").and_then(|host| host.parse::<Authority>().ok()).ok_or(Refusal::UnknownHost)?;
        // Over HTTPS the browser has compared the name with the certificate.
        if !is_https && !self.is_own(target.host()) {
            return Err(Refusal::UnknownHost);
        }

        let origin = header("origin").map(|origin| origin.split_once("://")?.1.parse::<Authority>().ok());
        let is_permitted = match (header("sec-fetch-site"), origin) {
            (Some("same-origin" | "none"), _) | (None, None) => true,
            (_, Some(origin)) => {
                origin.is_some_and(|origin| origin == target || contains(&self.allowed, origin.host()))
            }
            // A link was followed. The page that had it cannot read the response.
            (Some(_), None) => request.method() == Method::GET && header("sec-fetch-dest") == Some("document"),
        };
        if is_permitted { Ok(()) } else { Err(Refusal::CrossSite) }
    }

    fn is_own(&self, host: &str) -> bool {
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || host.rsplit('.').next().is_some_and(|domain| domain.eq_ignore_ascii_case("localhost"))
            || contains(&self.own, host)
            || contains(&self.allowed, host)
    }
}

fn contains(hosts: &[String], host: &str) -> bool {
    hosts.iter().any(|known| known.eq_ignore_ascii_case(host))
}

/// After DNS rebinding a GET has neither `Origin` nor `Sec-Fetch-*`, and some browsers let the page replace `User-Agent`. But the
/// page cannot remove `Accept-Language`. Node's `fetch` sends that too, with a lone `Sec-Fetch-Mode`, which no page can set.
fn is_from_browser(headers: &HeaderMap) -> bool {
    let has = |name: &str| headers.contains_key(name);
    has("origin") || has("sec-fetch-site") || (has("accept-language") && !has("sec-fetch-mode"))
}
