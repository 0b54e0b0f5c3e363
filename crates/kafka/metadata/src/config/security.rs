//! The security protocol of each listener, and the settings of TLS, SASL and the authorizer as a listener sees them.

use super::broker::{BrokerConfig, known};
use super::support::is_key_of_listener;

/// The settings of key stores and trust stores. Behind a listener's prefix they can change while a node runs.
pub const STORE_KEYS: &[&str] = &[
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Settings that Kafka's authorizer defines, and its broker does not.
pub(super) const AUTHORIZER_KEYS: [&str; 2] = ["super.users", "allow.everyone.if.no.acl.found"];

const AUTHORIZERS: [&str; 2] =
    ["org.apache.kafka.metadata.authorizer.StandardAuthorizer", "kafka.security.authorizer.AclAuthorizer"];

/// What a listener speaks. The number is the one in a node's registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SecurityProtocol {
    Plaintext = 0,
    Ssl = 1,
    SaslPlaintext = 2,
    SaslSsl = 3,
}

impl SecurityProtocol {
    const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// The protocol of a registered endpoint.
    pub fn of_id(id: i16) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| *protocol as i16 == id)
    }

    fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name.trim()))
    }

    /// Its name in settings.
    pub fn name(self) -> &'static str {
        ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"][self as usize]
    }

    /// Whether connections are encrypted.
    pub fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients log in.
    pub fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// Whether a key is one of TLS or SASL and concerns a listener of this protocol.
    pub(super) fn uses(self, key: &str) -> bool {
        match key {
            "connection.failed.authentication.delay.ms" => self != Self::Plaintext,
            "connections.max.reauth.ms" => self.has_sasl(),
            _ => (key.starts_with("ssl.") && self.has_tls()) || (key.starts_with("sasl.") && self.has_sasl()),
        }
    }
}

impl BrokerConfig {
    /// What a listener speaks. A name that the map does not have is a protocol itself, or the controller's, which is
    /// plain. Letter case does not count.
    pub fn protocol(&self, listener: &str) -> Option<SecurityProtocol> {
        let map = self.list("listener.security.protocol.map");
        let mut pairs = map.iter().filter_map(|pair| pair.split_once(':'));
        if let Some((_, protocol)) = pairs.rfind(|(name, _)| name.trim().eq_ignore_ascii_case(listener)) {
            return SecurityProtocol::of_name(protocol);
        }
        let is_controller =
            self.list("controller.listener.names").iter().any(|name| name.eq_ignore_ascii_case(listener));
        SecurityProtocol::of_name(listener).or(is_controller.then_some(SecurityProtocol::Plaintext))
    }

    /// The names of this node's listeners, and of the one by which it reaches controllers.
    pub fn listeners_in_use(&self) -> Vec<String> {
        let urls = self.list("listeners").into_iter().chain(self.list("controller.listener.names").into_iter().take(1));
        let mut names: Vec<_> =
            urls.map(|url| url.split("://").next().unwrap_or_default().to_ascii_uppercase()).collect();
        names.sort();
        names.dedup();
        names
    }

    /// Whether a listener in use has TLS or SASL.
    pub fn has_secure_listener(&self) -> bool {
        self.listeners_in_use().iter().any(|name| self.protocol(name) != Some(SecurityProtocol::Plaintext))
    }

    /// Whether ACLs are enforced.
    pub fn has_authorizer(&self) -> bool {
        self.get("authorizer.class.name").is_some_and(|class| !class.is_empty())
    }

    /// The value of `listener.name.<scope>.<key>`. A scope is a listener, or `listener.mechanism`.
    pub fn of_listener(&self, scope: &str, key: &str) -> Option<String> {
        let (_, value) = self.all_given().iter().find(|(given, _)| is_key_of_listener(given, scope, key))?;
        known(key).map_or_else(|| Some(value.clone()), |definition| definition.parse(value).ok())
    }

    /// Returns the first conflict as a sentence that names the settings.
    pub(super) fn check_security(&self) -> Result<(), String> {
        let map = self.list("listener.security.protocol.map");
        let is_mapped = |name: &str| {
            map.iter().any(|pair| pair.split(':').next().is_some_and(|own| own.trim().eq_ignore_ascii_case(name)))
        };
        let names = self.listeners_in_use();
        // Beside a secure listener, the controller's is not plain by omission.
        let is_omitted = |name: &&String| {
            !is_mapped(name) && SecurityProtocol::of_name(name).is_none() && self.has_secure_listener()
        };
        if let Some(name) =
            names.iter().find(|name| self.protocol(name).is_none()).or_else(|| names.iter().find(is_omitted))
        {
            return Err(format!(
                "No security protocol defined for listener {name}: listener.security.protocol.map must give it PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
            ));
        }

        let asked = self.get("security.inter.broker.protocol").unwrap_or_default();
        let listener = self.get("inter.broker.listener.name").unwrap_or_else(|| asked.clone()).to_ascii_uppercase();
        let is_there = names.contains(&listener) && self.protocol(&listener) == SecurityProtocol::of_name(&asked);
        if asked != "PLAINTEXT" && self.has_role("broker") && !is_there {
            return Err(format!(
                "security.inter.broker.protocol={asked} is not supported by the listeners: none is named {listener} and speaks {asked}"
            ));
        }
        self.check_authorizer()
    }

    fn check_authorizer(&self) -> Result<(), String> {
        let Some(class) = self.get("authorizer.class.name").filter(|class| !class.is_empty()) else { return Ok(()) };
        if !AUTHORIZERS.contains(&class.as_str()) {
            return Err(format!(
                "authorizer.class.name={class} is not supported: the only authorizer is {}",
                AUTHORIZERS[0]
            ));
        }
        let mut users = self.given("super.users").unwrap_or_default().split(';').map(str::trim);
        match users.find(|user| !user.is_empty() && !user.contains(':')) {
            Some(user) => {
                Err(format!("expected a string in format principalType:principalName but got {user} (super.users)"))
            }
            None => Ok(()),
        }
    }
}
