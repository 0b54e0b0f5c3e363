//! The registry's sockets and their protection, from the settings `schema.registry.*`.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use andiron_broker::Node;
use andiron_broker::config::BrokerConfig;
use andiron_console::host::Credentials;
use andiron_security::tls::ClientAuth;

use super::login::{self, Login};
use super::{Context, SCHEMA_REGISTRY, SCHEMA_REGISTRY_LISTENERS, handle};
use crate::http::{self, HttpServer};
use crate::limits::REGISTRY_CONNECTIONS_MAX;
use crate::ports::{self, PortTls};
use crate::sockets::{self, ListenerSockets};
use crate::{Address, StartError};
use andiron_network::StatusWatch;

const PREFIX: &str = "schema.registry.";
const CLIENT_AUTHENTICATION: &str = "schema.registry.ssl.client.authentication";
/// The deprecated form, with `true` or `false`.
const CLIENT_AUTH: &str = "schema.registry.ssl.client.auth";

/// The bound sockets of the registry.
#[derive(Default)]
pub(crate) struct RegistryListeners {
    bound: Vec<(Address, ListenerSockets, Option<PortTls>)>,
    pub(crate) gate: RegistryGate,
}

/// What the registry demands of its clients.
#[derive(Clone, Default)]
pub(crate) struct RegistryGate {
    login: Option<Arc<Login>>,
    /// Whether every listener does.
    needs_certificate: bool,
}

impl RegistryGate {
    /// Whether the registry would serve a client that has only these credentials.
    pub(crate) fn admits(&self, credentials: Option<&Credentials>) -> bool {
        let knows = |login: &Arc<Login>| credentials.is_some_and(|of| login.admits(&of.user, of.password.expose()));
        !self.needs_certificate && self.login.as_ref().is_none_or(knows)
    }
}

impl RegistryListeners {
    /// Binds what the setting names. The default port may be taken, which is logged and no error.
    pub(crate) fn bind(config: &BrokerConfig) -> Result<RegistryListeners, StartError> {
        let urls = config.settings.list(SCHEMA_REGISTRY_LISTENERS);
        let urls = urls.iter().filter(|url| config.is_broker && !url.is_empty());
        let listeners = urls.map(|url| http::listener(SCHEMA_REGISTRY, url)).collect::<Result<Vec<_>, _>>()?;
        if listeners.is_empty() {
            return Ok(RegistryListeners::default());
        }

        let login = Login::new(config).map_err(StartError::Protection)?;
        let has_https = listeners.iter().any(|(_, is_https)| *is_https);
        ports::refuse_unsupported(config, |key| lack(key, has_https))?;
        let client_auth = client_auth(config).map_err(StartError::Protection)?;
        let tls = has_https.then(|| PortTls::new(config, PREFIX, client_auth, &[])).transpose()?;

        let mut bound = Vec::new();
        for (listener, is_https) in listeners {
            let at = match sockets::bind(&listener) {
                Err(StartError::PortInUse { address, .. })
                    if config.settings.given(SCHEMA_REGISTRY_LISTENERS).is_none() =>
                {
                    log_port_in_use(&address, listener.port);
                    continue;
                }
                at => at?,
            };

            let needs_certificate = is_https && matches!(client_auth, ClientAuth::Required);
            if login.is_none() && !needs_certificate {
                ports::check_open(config, SCHEMA_REGISTRY, &at, &format!("set {}=BASIC", login::METHOD))?;
            }
            bound.push((crate::node::address(&listener, &at), at, tls.clone().filter(|_| is_https)));
        }
        let needs_certificate =
            matches!(client_auth, ClientAuth::Required) && bound.iter().all(|(.., tls)| tls.is_some());
        Ok(RegistryListeners { bound, gate: RegistryGate { login: login.map(Arc::new), needs_certificate } })
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = Address> {
        self.bound.iter().map(|(address, ..)| address.clone())
    }

    /// The URL for clients on this machine, without TLS if there is one.
    #[cfg(feature = "spark")]
    pub(crate) fn url(&self) -> Option<String> {
        let (address, _, tls) = self.bound.iter().min_by_key(|(.., tls)| tls.is_some())?;
        Some(format!("{}://{}", if tls.is_some() { "https" } else { "http" }, address.authority()))
    }

    /// Starts a task for each socket, which accepts connections from when the node has joined its cluster until it drains.
    pub(crate) fn serve(
        self,
        node: &Arc<Node>,
        status: &StatusWatch,
        draining: &watch::Receiver<bool>,
    ) -> Result<Vec<JoinHandle<()>>, StartError> {
        let server = HttpServer::new(SCHEMA_REGISTRY, node.config(), REGISTRY_CONNECTIONS_MAX, |_| false);
        let context = Context::new(node, self.gate.login);
        let handler = move |request| handle(request, Arc::clone(&context));

        let mut accepting = Vec::new();
        for (_, at, tls) in self.bound {
            for socket in at.sockets {
                let socket = tokio::net::TcpListener::from_std(socket).map_err(StartError::Socket)?;
                let accept = Arc::clone(&server).accept(socket, tls.clone(), handler.clone(), draining.clone());
                let (status, mut draining) = (status.clone(), draining.clone());
                accepting.push(tokio::spawn(async move {
                    tokio::select! {
                        () = status.joined() => accept.await,
                        _ = draining.changed() => {}
                    }
                }));
            }
        }
        Ok(accepting)
    }
}

/// Why a setting that protects Confluent's registry is refused, if it is.
fn lack(key: &str, has_https: bool) -> Option<&'static str> {
    let name = key.trim_start_matches("confluent.").strip_prefix(PREFIX)?;
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));

    if [login::METHOD, login::REALM, login::ROLES, login::SKIP_PATHS].contains(&key) {
        None
    } else if has(&["resource.extension.class", "servlet.initializor.classes", "authorizer.class"]) {
        Some("Java classes cannot be loaded")
    } else if has(&["authentication.", "auth.mechanism", "oauthbearer.", "ssl.spire."]) {
        Some("clients of the registry authenticate with a password or a certificate")
    } else if !has_https && ["schema.registry.ssl.keystore.", CLIENT_AUTH].iter().any(|ssl| key.starts_with(ssl)) {
        Some("schema.registry.listeners has no https:// URL")
    } else if name.starts_with("listener.name.") {
        Some("all listeners of the registry share the settings schema.registry.ssl.*")
    } else if has(&["csrf.prevention.enable", "sni.check.enabled", "sni.host.check.enabled", "response.http.headers"]) {
        Some("browsers are restricted by andiron.http.allowed.hosts")
    } else if has(&["dos.filter.enabled", "rate.limit.enable"]) {
        Some("the registry does not limit the rate of requests")
    } else {
        None
    }
}

fn client_auth(config: &BrokerConfig) -> Result<ClientAuth, String> {
    let given = |key| Some((key, config.settings.given(key)?.trim()));
    let Some((key, value)) = given(CLIENT_AUTHENTICATION).or(given(CLIENT_AUTH)) else { return Ok(ClientAuth::None) };

    match value.to_ascii_uppercase().as_str() {
        "NONE" | "FALSE" => Ok(ClientAuth::None),
        "REQUESTED" => Ok(ClientAuth::Requested),
        "REQUIRED" | "TRUE" => Ok(ClientAuth::Required),
        _ => Err(format!(
            "Invalid value {value} for configuration {key}: String must be one of: NONE, REQUESTED, REQUIRED"
        )),
    }
}

fn log_port_in_use(address: &str, port: u16) {
    if is_registry(port) {
        tracing::info!(%address, "another schema registry answers there; this process opens none");
    } else {
        tracing::warn!(%address, "the port is in use; no schema registry is opened ({SCHEMA_REGISTRY_LISTENERS})");
    }
}

/// Whether what listens on this machine's port answers as a schema registry.
fn is_registry(port: u16) -> bool {
    const PATIENCE: Duration = Duration::from_millis(500);
    let answer = || -> std::io::Result<bool> {
        let mut socket = TcpStream::connect_timeout(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)), PATIENCE)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
        let mut answer = [0; 1024];
        let length = socket.read(&mut answer)?;
        Ok(String::from_utf8_lossy(&answer[..length]).contains("application/vnd.schemaregistry"))
    };
    answer().unwrap_or_default()
}
