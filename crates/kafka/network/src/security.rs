//! TLS and SASL of a node's Kafka listeners, for the connections that it accepts and those that it opens.

mod jwks;
mod sasl;
mod stores;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use andiron_broker::Endpoint;
use andiron_broker::config::{BrokerConfig, SecurityProtocol};
use andiron_client::NodeLogin;
use andiron_metadata::image::{Image, Resource, ResourceKind};
use andiron_metadata::records::UserScramCredentialRecord;
use andiron_protocol::scram::{Keys, Mechanism};
use andiron_security::jaas::{self, JaasFile};
use andiron_security::sasl::{ScramCredential, ScramUsers};
use andiron_security::tls::{ClientAuth, Tls};

pub use sasl::SaslListener;
pub use stores::Stores;

/// The settings as one listener sees them.
#[derive(Clone, Copy)]
struct Scope<'a> {
    config: &'a BrokerConfig,
    listener: &'a str,
    mechanism: Option<&'a str>,
}

impl Scope<'_> {
    /// Whether this node has the listener, and does not only connect to it.
    fn is_own(&self) -> bool {
        self.config.listeners.iter().any(|own| own.name.eq_ignore_ascii_case(self.listener))
    }

    /// The value behind the prefix of listener and mechanism.
    fn of_mechanism(&self, key: &str) -> Option<String> {
        self.config.settings.of_listener(&format!("{}.{}", self.listener, self.mechanism?), key)
    }

    /// The most specific value that was given.
    fn given(&self, key: &str) -> Option<String> {
        let settings = &self.config.settings;
        let prefixed = self.of_mechanism(key).or_else(|| settings.of_listener(self.listener, key));
        prefixed.or_else(|| settings.given(key).and(settings.get(key)))
    }

    /// That value or the default; empty if it is null.
    fn get(&self, key: &str) -> String {
        self.given(key).or_else(|| self.config.settings.get(key)).unwrap_or_default()
    }

    fn list(&self, key: &str) -> Vec<String> {
        self.get(key).split(',').map(str::trim).filter(|element| !element.is_empty()).map(str::to_owned).collect()
    }

    fn number(&self, key: &str) -> i64 {
        self.get(key).parse().unwrap_or(0)
    }

    fn millis(&self, key: &str) -> Duration {
        Duration::from_millis(self.number(key).max(0).unsigned_abs())
    }
}

/// What a listener demands of the connections that it accepts.
pub struct ListenerSecurity {
    pub tls: Option<Arc<Stores>>,
    pub needs_certificate: bool,
    pub sasl: Option<SaslListener>,
    /// `connection.failed.authentication.delay.ms`
    pub(crate) failure_delay: Duration,
}

/// The stores, logins and users of a node.
pub struct NodeSecurity {
    config: BrokerConfig,
    jaas: Option<JaasFile>,
    /// Has the SCRAM users and the dynamic configs.
    image: Mutex<Image>,
    /// By listener, as are the logins. Those of other nodes' listeners are added at their first use.
    stores: Mutex<HashMap<String, Arc<Stores>>>,
    logins: Mutex<HashMap<String, Arc<NodeLogin>>>,
}

impl NodeSecurity {
    /// Reads the JAAS file, and checks that the node has what it needs to connect to its peers.
    pub fn new(config: &BrokerConfig) -> Result<Arc<NodeSecurity>, String> {
        let has_sasl = config.settings.listeners_in_use().iter().any(|name| config.protocol(name).has_sasl());
        let security = NodeSecurity {
            jaas: jaas_path(config).filter(|_| has_sasl).as_deref().map(read_jaas).transpose()?,
            config: config.clone(),
            image: Mutex::new(Image::new("")),
            stores: Mutex::default(),
            logins: Mutex::default(),
        };

        if config.has_peers() {
            if config.is_broker {
                security.check_login_to_brokers()?;
            }
            let listener = config.quorum_listener();
            security.connector(&listener, config.protocol(&listener))?;
        }
        Ok(Arc::new(security))
    }

    /// As in Kafka, a module of OAUTHBEARER without options only validates tokens, which is enough for the only broker.
    fn check_login_to_brokers(&self) -> Result<(), String> {
        let listener = self.config.inter_broker_listener();
        let protocol = self.config.protocol(&listener);
        self.client_tls(&listener, protocol)?;
        let Err(reason) = self.login(&listener, protocol) else { return Ok(()) };
        let (_, module) = sasl::login_module(self.scope(&listener), self.jaas.as_ref())?;
        if !module.options.is_empty() {
            return Err(reason);
        }
        tracing::warn!("this broker cannot connect to other brokers: {reason}");
        Ok(())
    }

    fn scope<'a>(&'a self, listener: &'a str) -> Scope<'a> {
        Scope { config: &self.config, listener, mechanism: None }
    }

    fn stores(&self, listener: &str) -> Result<Arc<Stores>, String> {
        let image = self.image.lock().clone();
        cached(&self.stores, listener, || Stores::new(self.scope(listener), &image))
    }

    /// Reads the settings of one of the node's own listeners. Must be called within a runtime.
    pub fn listener(&self, name: &str) -> Result<ListenerSecurity, String> {
        let (scope, protocol) = (self.scope(name), self.config.protocol(name));
        let sasl = protocol.has_sasl().then(|| SaslListener::new(scope, self.jaas.as_ref()));
        Ok(ListenerSecurity {
            sasl: sasl.transpose().map_err(|reason| of_listener(name, &reason))?,
            tls: protocol.has_tls().then(|| self.stores(name)).transpose()?,
            needs_certificate: protocol.has_tls() && stores::client_auth(scope) == ClientAuth::Required,
            failure_delay: scope.millis("connection.failed.authentication.delay.ms"),
        })
    }

    /// The users whose passwords this node has for its logins to brokers and controllers.
    pub fn own_users(&self) -> Vec<String> {
        let listeners = [self.config.inter_broker_listener(), self.config.quorum_listener()];
        let with_sasl = listeners.iter().filter(|name| self.config.protocol(name).has_sasl());
        let modules = with_sasl.filter_map(|name| sasl::login_module(self.scope(name), self.jaas.as_ref()).ok());
        modules.filter_map(|(_, module)| module.option("username").map(str::to_owned)).collect()
    }

    /// How to connect to another node. This node's protocol for the listener counts before the registered one.
    pub(crate) fn towards(&self, endpoint: &Endpoint) -> Result<Connector, String> {
        let (name, registered) = match &endpoint.listener {
            Some((name, protocol)) => (name.to_string(), SecurityProtocol::of_id(*protocol)),
            None => (self.config.quorum_listener(), None),
        };
        let protocol = self.config.settings.protocol(&name).or(registered);
        self.connector(&name, protocol.ok_or_else(|| of_listener(&name, "unknown security protocol"))?)
    }

    fn connector(&self, listener: &str, protocol: SecurityProtocol) -> Result<Connector, String> {
        Ok(Connector { tls: self.client_tls(listener, protocol)?, login: self.login(listener, protocol)? })
    }

    fn client_tls(&self, listener: &str, protocol: SecurityProtocol) -> Result<Option<Tls>, String> {
        let tls = || self.stores(listener)?.client().map_err(|reason| of_listener(listener, &reason));
        protocol.has_tls().then(tls).transpose()
    }

    fn login(&self, listener: &str, protocol: SecurityProtocol) -> Result<Option<Arc<NodeLogin>>, String> {
        let login = || cached(&self.logins, listener, || sasl::login(self.scope(listener), self.jaas.as_ref()));
        protocol.has_sasl().then(login).transpose()
    }

    /// Takes the users of an image, and reads the stores again if this node's dynamic configs were written.
    pub(crate) fn apply(&self, image: &Image) {
        // The first records of a new cluster come before the users that it was formatted with.
        if image.metadata_version() == 0 {
            return;
        }
        let before = std::mem::replace(&mut *self.image.lock(), image.clone());
        let is_written = |name: &String| {
            let resource = Resource::new(ResourceKind::BROKER, name);
            before.configs(&resource).map(Arc::as_ptr) != image.configs(&resource).map(Arc::as_ptr)
        };
        if ![self.config.node_id.to_string(), String::new()].iter().any(is_written) {
            return;
        }

        let all = self.stores.lock().clone();
        for (listener, stores) in all {
            match stores.reload(self.scope(&listener), image, before.metadata_version() == 0) {
                Ok(true) => tracing::info!(listener, "the key store and trust store were reloaded"),
                Ok(false) => {}
                Err(reason) => tracing::error!(listener, "the listener keeps its key store and trust store: {reason}"),
            }
        }
    }

    /// Checks the stores that a proposed image gives the listeners whose keys it changes.
    pub(crate) fn check_stores(&self, proposed: &Image, changed_keys: &[&str]) -> Result<(), String> {
        let all = self.stores.lock().clone();
        for (listener, stores) in all {
            let prefix = format!("LISTENER.NAME.{listener}.");
            if changed_keys.iter().any(|key| key.to_ascii_uppercase().starts_with(&prefix)) {
                let failed = |reason| format!("Validation of dynamic config update of SSLFactory failed: {reason}");
                stores.check(self.scope(&listener), proposed).map_err(failed)?;
            }
        }
        Ok(())
    }
}

/// What a new connection to another node goes through.
pub(crate) struct Connector {
    pub(crate) tls: Option<Tls>,
    pub(crate) login: Option<Arc<NodeLogin>>,
}

impl ScramUsers for NodeSecurity {
    fn credential(&self, mechanism: Mechanism, user: &str) -> Option<ScramCredential> {
        self.image.lock().scram_credential(mechanism.number(), user).map(credential)
    }

    fn sample(&self, mechanism: Mechanism) -> Option<ScramCredential> {
        self.image.lock().scram_credentials().find(|record| record.mechanism == mechanism.number()).map(credential)
    }

    /// Many clusters have the id of an example, while a topic's id is random.
    fn salt_seed(&self) -> Vec<u8> {
        let image = self.image.lock();
        let topic_id = image.topic("__consumer_offsets").map(|topic| topic.id).unwrap_or_default();
        [image.cluster_id().as_bytes(), topic_id.as_bytes()].concat()
    }
}

fn credential(record: &Arc<UserScramCredentialRecord>) -> ScramCredential {
    let keys = Keys { stored: record.stored_key.to_vec(), server: record.server_key.to_vec() };
    ScramCredential { salt: record.salt.to_vec(), iterations: record.iterations, keys }
}

fn of_listener(listener: &str, reason: &str) -> String {
    format!("listener {listener}: {reason}")
}

fn cached<T>(
    cache: &Mutex<HashMap<String, Arc<T>>>,
    listener: &str,
    create: impl FnOnce() -> Result<T, String>,
) -> Result<Arc<T>, String> {
    let (mut cache, listener) = (cache.lock(), listener.to_ascii_uppercase());
    if let Some(found) = cache.get(&listener) {
        return Ok(Arc::clone(found));
    }
    let created = Arc::new(create().map_err(|reason| of_listener(&listener, &reason))?);
    cache.insert(listener, Arc::clone(&created));
    Ok(created)
}

/// The JAAS file of the settings, or else of `KAFKA_OPTS`.
pub fn jaas_path(config: &BrokerConfig) -> Option<String> {
    let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let given = config.settings.given(jaas::FILE_PROPERTY).map(str::trim).filter(|path| !path.is_empty());
    given.or(jaas::file_of_java_options(&options)).map(str::to_owned)
}

pub fn read_jaas(path: &str) -> Result<JaasFile, String> {
    let file = read_text(path).and_then(|text| JaasFile::parse(&text));
    file.map_err(|reason| format!("cannot read the JAAS file {path}: {reason}"))
}

fn read_text(path: &str) -> Result<String, String> {
    andiron_text::read(path).map_err(|error| error.to_string())
}
