//! Which Kafka listener the console is a client of, and how an HTTP listener must be protected to serve it.

use std::sync::Arc;

use andiron_broker::config::BrokerConfig;
use andiron_console::Options;

use crate::StartError;
use crate::monitoring::HttpListener;
use andiron_network::listener::Context;
use andiron_network::security::ListenerSecurity;

const LISTENER_NAME: &str = "andiron.console.listener.name";

/// How a browser's user can become a client of a Kafka listener, in the order of preference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Login {
    Password,
    Anonymous,
    /// It takes a certificate or a token. Other brokers would take the node's own certificate for the user's.
    Unsupported,
}

impl Login {
    fn of(security: &ListenerSecurity) -> Login {
        match (&security.sasl, &security.tls) {
            (Some(sasl), _) if sasl.password_methods().next().is_some() => Login::Password,
            (None, None) => Login::Anonymous,
            _ => Login::Unsupported,
        }
    }
}

fn named_listener(config: &BrokerConfig) -> Option<&str> {
    config.settings.given(LISTENER_NAME).map(str::trim).filter(|name| !name.is_empty())
}

/// False for the listener between brokers if there is another one.
fn is_for_clients(config: &BrokerConfig, name: &str) -> bool {
    !config.is_controller_listener(name) && config.protected_listener().is_none_or(|internal| internal != name)
}

/// The index of the Kafka listener whose users the console has, or `None` if it is off. `secured` is in the order of the listeners.
pub(crate) fn choose_listener(
    config: &BrokerConfig,
    secured: &[ListenerSecurity],
) -> Result<Option<usize>, StartError> {
    if !config.is_broker || !config.settings.bool("andiron.console.enable") {
        return Ok(None);
    }
    let wanted = named_listener(config);
    let candidates = config.listeners.iter().enumerate().filter(|(_, listener)| {
        !config.is_controller_listener(&listener.name)
            && wanted.is_none_or(|name| name.eq_ignore_ascii_case(&listener.name))
    });
    let chosen = candidates
        .min_by_key(|(index, listener)| (Login::of(&secured[*index]), !is_for_clients(config, &listener.name)));
    match (chosen, wanted) {
        (None, Some(name)) => {
            Err(StartError::Protection(format!("{LISTENER_NAME}={name} names no listener of this broker")))
        }
        _ => Ok(chosen.map(|(index, _)| index)),
    }
}

/// What the node demands of Kafka's clients, and so of the console's.
pub(super) struct Demands<'a> {
    own: &'a Context,
    /// The listeners for clients.
    clients: Vec<&'a Context>,
}

impl<'a> Demands<'a> {
    /// `own` is the console's listener among `all`.
    pub(super) fn new(all: &'a [Context], own: &'a Context) -> Demands<'a> {
        Demands {
            own,
            clients: all.iter().filter(|kafka| is_for_clients(own.node.config(), &kafka.listener)).collect(),
        }
    }

    pub(super) fn options(&self, http: &HttpListener) -> Options {
        Options {
            port: http.address.port,
            is_loopback: http.is_loopback,
            is_https: http.is_https,
            is_read_only: self.own.node.config().settings.bool("andiron.console.read.only"),
            needs_login: Login::of(&self.own.security) != Login::Anonymous,
            needs_tls: self.demanded_by(|security| security.tls.is_some()).is_some(),
            refusal: self.refusal(http),
        }
    }

    /// A listener that demands this protection. A less protected one may be on a private address, so it counts alone
    /// only if it is for clients, and is named or listens on all addresses.
    fn demanded_by(&self, demands: fn(&ListenerSecurity) -> bool) -> Option<&Arc<str>> {
        let (config, name) = (self.own.node.config(), &*self.own.listener);
        let is_everywhere =
            config.listeners.iter().any(|own| own.name == name && matches!(&*own.host, "" | "0.0.0.0" | "::"));
        let counts = |other: &&Context| match is_for_clients(config, name) {
            true if is_everywhere || named_listener(config).is_some() => false,
            true => Login::of(&other.security) == Login::Password,
            false => true,
        };
        let mut listeners = std::iter::once(self.own).chain(self.clients.iter().copied().filter(counts));
        listeners.find(|kafka| demands(&kafka.security)).map(|kafka| &kafka.listener)
    }

    /// Why an HTTP listener would protect the broker less than Kafka's listeners do.
    fn refusal(&self, http: &HttpListener) -> Option<String> {
        let (name, is_named) = (&self.own.listener, named_listener(self.own.node.config()).is_some());
        let authenticates = |kafka: &&Context| kafka.security.sasl.is_some() || kafka.security.needs_certificate;
        let needs = match Login::of(&self.own.security) {
            Login::Unsupported => {
                return Some(format!("the console needs a Kafka listener with PLAIN or SCRAM, which {name} is not"));
            }
            Login::Anonymous if !is_named && self.clients.iter().all(authenticates) => {
                return Some(format!(
                    "Kafka's clients must authenticate, so the console needs a listener with PLAIN or SCRAM; \
                     {LISTENER_NAME}={name} would serve it on loopback with the rights of the listener between brokers"
                ));
            }
            _ if http.is_loopback => return None,
            Login::Anonymous => "a login, and so a Kafka listener with PLAIN or SCRAM".to_owned(),
            Login::Password if !http.is_https => {
                format!("https://, because the listener {} has TLS", self.demanded_by(|kafka| kafka.tls.is_some())?)
            }
            Login::Password if !http.needs_certificate => format!(
                "andiron.http.ssl.client.auth=required, because the listener {} requires certificates",
                self.demanded_by(|kafka| kafka.needs_certificate)?
            ),
            Login::Password => return None,
        };
        Some(format!("beyond loopback the console needs {needs}"))
    }
}
