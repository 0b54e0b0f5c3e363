//! The key store and trust store of a listener, and their renewal. Open connections keep their certificates.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::server::TlsStream;

use andiron_metadata::config::{self, Effective, STORE_KEYS};
use andiron_metadata::image::Image;
use andiron_security::principal::MappingRules;
use andiron_security::tls::{ClientAuth, ServerTls, Tls, TlsSettings};

use super::Scope;

const STORE_BYTES_MAX: u64 = 16 << 20;

pub struct Stores {
    /// None where SASL names the user.
    rules: Option<MappingRules>,
    loaded: Mutex<Arc<Loaded>>,
}

/// The settings of the stores and the content of their files.
#[derive(PartialEq)]
struct Sources {
    values: BTreeMap<&'static str, String>,
    files: Vec<Option<Vec<u8>>>,
}

struct Loaded {
    sources: Sources,
    settings: TlsSettings,
    /// None if only other nodes have the listener.
    server: Option<ServerTls>,
    /// Built at its first use, because most listeners open no connection.
    client: Mutex<Option<Tls>>,
}

impl Stores {
    pub(super) fn new(scope: Scope<'_>, image: &Image) -> Result<Stores, String> {
        let provider = scope.get("ssl.provider");
        if !matches!(&*provider, "" | "SunJSSE") {
            return Err(format!("ssl.provider={provider} is not supported: Java classes cannot be loaded"));
        }
        if client_auth(scope) == ClientAuth::None && scope.get("ssl.client.auth") != "none" {
            tracing::warn!(
                listener = scope.listener,
                "on a SASL_SSL listener ssl.client.auth counts only behind the listener's prefix"
            );
        }

        let rules = MappingRules::parse(&scope.get("ssl.principal.mapping.rules"))?;
        let loaded = Loaded::new(scope, Sources::read(scope, image)?)?;
        if client_auth(scope) != ClientAuth::None && !loaded.settings.has_truststore() {
            tracing::warn!(
                listener = scope.listener,
                "without ssl.truststore.location every public authority can certify a client"
            );
        }
        // No error, because a dynamic config may replace these stores.
        if is_inter_broker(scope)
            && scope.config.has_peers()
            && let Err(reason) = loaded.check_handshake(&loaded)
        {
            tracing::warn!(listener = scope.listener, "{reason}");
        }
        let rules = (!scope.config.protocol(scope.listener).has_sasl()).then_some(rules);
        Ok(Stores { rules, loaded: Mutex::new(Arc::new(loaded)) })
    }

    fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.lock())
    }

    pub fn client(&self) -> Result<Tls, String> {
        self.current().client()
    }

    /// Runs the handshake, and returns the user of the client's certificate. A refusal is `InvalidData`.
    pub(crate) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> std::io::Result<(TlsStream<S>, Option<String>)> {
        let server = self.current().server.clone().ok_or(std::io::ErrorKind::Unsupported)?;
        let stream = server.accept(stream).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let user = self.rules.as_ref().zip(certificate).map(|(rules, der)| rules.user_of_certificate(der)).transpose();
        Ok((stream, user.map_err(|reason| std::io::Error::new(std::io::ErrorKind::InvalidData, reason))?))
    }

    /// Checks that the stores of an image can replace those in use.
    pub(super) fn check(&self, scope: Scope<'_>, image: &Image) -> Result<(), String> {
        Loaded::new(scope, Sources::read(scope, image)?)?.check_renewal(&self.current(), scope)
    }

    /// Replaces the stores by those of an image, and returns whether they differ. At the start the stored configs are
    /// not compared with the static ones, which may have expired.
    pub(super) fn reload(&self, scope: Scope<'_>, image: &Image, is_start: bool) -> Result<bool, String> {
        let (old, sources) = (self.current(), Sources::read(scope, image)?);
        if sources == old.sources {
            return Ok(false);
        }
        let new = Loaded::new(scope, sources)?;
        if !is_start {
            new.check_renewal(&old, scope)?;
        }
        *self.loaded.lock() = Arc::new(new);
        Ok(true)
    }
}

impl Sources {
    fn read(scope: Scope<'_>, image: &Image) -> Result<Sources, String> {
        let (effective, mut providers) =
            (Effective::new(&scope.config.settings, image), scope.config.providers.clone());
        let mut values = BTreeMap::new();
        for key in STORE_KEYS {
            let mut value = effective.of_listener(scope.listener, key).map_or_else(|| scope.get(key), str::to_owned);
            // Errors repeat the other values, which would show a client what a provider can read.
            if config::broker().get(key).is_some_and(|definition| definition.kind.is_sensitive()) {
                value = providers.resolve(key, &value)?;
            }
            values.insert(*key, value.trim().to_owned());
        }

        let locations = values.iter().filter(|(key, _)| key.ends_with(".location"));
        Ok(Sources { files: locations.map(|(_, path)| read_store(path)).collect::<Result<_, _>>()?, values })
    }
}

/// A missing file is reported when the store is loaded. A pipe or a device would block the node's metadata.
fn read_store(path: &str) -> Result<Option<Vec<u8>>, String> {
    if std::fs::metadata(path).is_ok_and(|file| !file.is_file() || file.len() > STORE_BYTES_MAX) {
        return Err(format!("Failed to load SSL keystore {path}: it is no file of at most {STORE_BYTES_MAX} bytes"));
    }
    Ok(std::fs::read(path).ok())
}

impl Loaded {
    fn new(scope: Scope<'_>, sources: Sources) -> Result<Loaded, String> {
        let settings =
            TlsSettings::read(|key| Some(sources.values.get(key).cloned().unwrap_or_else(|| scope.get(key))))?;
        let server = scope.is_own().then(|| ServerTls::new(&settings, client_auth(scope))).transpose()?;
        Ok(Loaded { sources, settings, server, client: Mutex::default() })
    }

    fn client(&self) -> Result<Tls, String> {
        let mut client = self.client.lock();
        match &*client {
            Some(tls) => Ok(tls.clone()),
            None => Ok(client.insert(Tls::new(&self.settings)?).clone()),
        }
    }

    fn check_handshake(&self, client: &Loaded) -> Result<(), String> {
        let Some(server) = &self.server else { return Ok(()) };
        server
            .check_handshake(&client.client()?)
            .map_err(|reason| format!("brokers with these stores cannot connect to each other: {reason}"))
    }

    /// Kafka's rules, by which a renewal neither changes the node's identity nor cuts it off.
    fn check_renewal(&self, old: &Loaded, scope: Scope<'_>) -> Result<(), String> {
        if self.settings.has_truststore() != old.settings.has_truststore() {
            return Err("Cannot add or remove the SSL truststore of an existing listener.".to_owned());
        }
        if self.settings.has_truststore() {
            self.client()?;
        }

        let (Some(new_server), Some(old_server)) = (&self.server, &old.server) else { return self.client().map(drop) };
        if scope.get("ssl.allow.dn.changes") != "true" {
            new_server.check_subjects(old_server)?;
        }
        if scope.get("ssl.allow.san.changes") != "true" {
            new_server.check_alternative_names(old_server)?;
        }
        // Stores that have expired can still be replaced.
        if is_inter_broker(scope) && old.check_handshake(old).is_ok() {
            self.check_handshake(old).and(old.check_handshake(self))?;
        }
        Ok(())
    }
}

fn is_inter_broker(scope: Scope<'_>) -> bool {
    scope.config.is_broker && scope.config.inter_broker_listener().eq_ignore_ascii_case(scope.listener)
}

/// With SASL only the listener's own setting counts (KIP-684).
pub(super) fn client_auth(scope: Scope<'_>) -> ClientAuth {
    let (key, has_sasl) = ("ssl.client.auth", scope.config.protocol(scope.listener).has_sasl());
    let value = if has_sasl { scope.config.settings.of_listener(scope.listener, key) } else { scope.given(key) };
    match value.as_deref() {
        None | Some("none") => ClientAuth::None,
        Some("requested") => ClientAuth::Requested,
        Some(_) => ClientAuth::Required,
    }
}
