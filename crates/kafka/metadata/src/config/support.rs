//! What becomes of each setting: it is honoured, harmless or refused. The class of a key is a column of its table.

use super::broker::{BrokerConfig, known};
use super::definition::{self, Definition, Support, elements};
use super::security::{AUTHORIZER_KEYS, STORE_KEYS, SecurityProtocol};
use crate::features::CORDONING_SINCE;
use crate::image::{Image, Resource, ResourceKind, WORKER_ENDPOINT};

const LISTENER_PREFIX: &str = "listener.name.";
const PROVIDERS: &str = "config.providers";

/// The keys that are honoured behind a listener prefix, besides those of TLS and SASL.
const HONOURED_PER_LISTENER: &[&str] = &["max.connections", "max.connection.creation.rate"];

/// Honoured at the start only, although Kafka can change them while it runs.
const FIXED_AT_START: &[&str] = &["listeners", "listener.security.protocol.map"];

/// The listeners in use, with their protocols.
type Listeners = [(String, SecurityProtocol)];

/// A broker key behind `listener.name.NAME.` or `listener.name.NAME.MECHANISM.`.
pub(super) struct ListenerKey {
    /// What stands between the prefix and the key, in lower case.
    scope: String,
    pub(super) definition: &'static Definition,
}

impl ListenerKey {
    /// Reads a key in any letter case. The longest known key at its end counts.
    pub(super) fn parse(key: &str) -> Option<ListenerKey> {
        let key = key.to_ascii_lowercase();
        let rest = key.strip_prefix(LISTENER_PREFIX)?;
        rest.match_indices('.').find_map(|(at, _)| {
            let definition = definition::broker().get(&rest[at + 1..])?;
            Some(ListenerKey { scope: rest[..at].to_owned(), definition })
        })
    }

    /// Whether it takes effect on one of the listeners.
    pub(super) fn is_honoured(&self, listeners: &Listeners) -> bool {
        let Definition { name, support, .. } = *self.definition;
        let is_used = listeners.iter().any(|(listener, protocol)| self.applies_to(listener) && protocol.uses(name));
        HONOURED_PER_LISTENER.contains(&name) || (is_used && support == Support::Honoured)
    }

    fn applies_to(&self, listener: &str) -> bool {
        let rest = self.scope.strip_prefix(&listener.to_ascii_lowercase());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }
}

/// Whether `key` is `listener.name.<listener>.<name>`, in any letter case.
pub(super) fn is_key_of_listener(key: &str, listener: &str, name: &str) -> bool {
    let rest = [LISTENER_PREFIX, listener, ".", name].iter().try_fold(key, |rest, part| {
        rest.split_at_checked(part.len()).filter(|(head, _)| head.eq_ignore_ascii_case(part)).map(|(_, rest)| rest)
    });
    rest == Some("")
}

/// Whether a value asks for more than the default does.
fn asks(definition: &Definition, value: &str) -> bool {
    let value = value.trim();
    !value.is_empty() && !definition.default.is_some_and(|default| default.eq_ignore_ascii_case(value))
}

/// What Andiron lacks for a refused key.
fn lack(name: &str) -> &'static str {
    match name {
        "alter.config.policy.class.name" | "create.topic.policy.class.name" => "the policy would not be enforced",
        "ssl.client.auth" => "the listener has no TLS",
        _ => "Java classes cannot be loaded",
    }
}

fn refuse(key: &str, value: &str, why: &str) -> String {
    format!("{key}={} is not supported: {why}", value.trim())
}

fn is_limit_of_address(limit: &str) -> bool {
    limit.rsplit_once(':').is_some_and(|(host, count)| {
        let host = host.trim().trim_matches(['[', ']']);
        !host.is_empty() && count.trim().parse::<i32>().is_ok()
    })
}

/// Why a setting of a broker is refused, if it is.
pub(super) fn refusal(key: &str, value: &str, listeners: &Listeners) -> Option<String> {
    if key == "max.connections.per.ip.overrides"
        && !elements(value).all(|one| one.is_empty() || is_limit_of_address(one))
    {
        return Some(refuse(key, value, "expected HOST:COUNT"));
    }

    let (definition, lacks_tls) = match ListenerKey::parse(key) {
        Some(prefixed) => {
            let (_, protocol) = listeners.iter().find(|(name, _)| prefixed.applies_to(name))?;
            (prefixed.definition, prefixed.definition.name == "ssl.client.auth" && !protocol.has_tls())
        }
        None => (known(key)?, false),
    };
    let refused = (definition.support == Support::Refused || lacks_tls) && asks(definition, value);
    refused.then(|| refuse(key, value, lack(definition.name)))
}

impl BrokerConfig {
    pub(super) fn listener_protocols(&self) -> Vec<(String, SecurityProtocol)> {
        self.listeners_in_use()
            .into_iter()
            .filter_map(|name| self.protocol(&name).map(|protocol| (name, protocol)))
            .collect()
    }

    /// Whether a static setting that was not refused is known and changes nothing.
    pub(super) fn is_without_effect(&self, key: &str, value: &str, listeners: &Listeners) -> bool {
        match (ListenerKey::parse(key), known(key)) {
            (Some(prefixed), _) => !prefixed.is_honoured(listeners),
            (None, Some(definition)) => match definition.support {
                Support::Honoured => {
                    SecurityProtocol::SaslSsl.uses(key) && !listeners.iter().any(|(_, own)| own.uses(key))
                }
                Support::Harmless => true,
                Support::Refused => asks(definition, value),
            },
            (None, None) => AUTHORIZER_KEYS.contains(&key) && !self.has_authorizer(),
        }
    }

    /// Why a dynamic setting of a broker, or of all brokers, is refused, if it is.
    pub(crate) fn dynamic_refusal(&self, image: &Image, broker: &Resource, key: &str, value: &str) -> Option<String> {
        let is_unchanged = broker.name[..] == self.node_id().to_string() && self.given(key) == Some(value);
        if FIXED_AT_START.contains(&key) && !is_unchanged {
            return Some(refuse(key, value, "listeners change only with the properties file and a restart"));
        }
        if key == PROVIDERS && !value.trim().is_empty() {
            return Some(refuse(key, value, "providers change only with the properties file and a restart"));
        }
        if key == "cordoned.log.dirs" && image.metadata_version() < CORDONING_SINCE {
            return Some(format!(
                "The {key} configuration value cannot be set because it requires metadata.version >= 4.3-IV0"
            ));
        }

        let mut listeners = self.listener_protocols();
        let endpoints = image.brokers().flat_map(|broker| &broker.endpoints).filter(|at| at.name != WORKER_ENDPOINT);
        listeners
            .extend(endpoints.filter_map(|at| Some((at.name.clone(), SecurityProtocol::of_id(at.security_protocol)?))));
        let per_listener = ListenerKey::parse(key).filter(|key| key.is_honoured(&listeners)).map(|key| key.definition);
        if let Some(Err(invalid)) = per_listener.map(|definition| definition.parse(value)) {
            return Some(format!("{invalid} ({key})"));
        }

        // These messages leave out the value, because it may hold a secret.
        let name = per_listener.map_or(key, |definition| definition.name);
        if !STORE_KEYS.contains(&name) && !is_unchanged && listeners.iter().any(|(_, protocol)| protocol.uses(name)) {
            return Some(format!("{key} changes only with the properties file and a restart"));
        }
        let refers = self.list(PROVIDERS).iter().any(|provider| value.contains(&format!("${{{provider}:")));
        if refers && !per_listener.is_some_and(|definition| definition.kind.is_sensitive()) {
            return Some(format!(
                "{key} refers to one of {PROVIDERS}; in a dynamic config only the secrets of stores can"
            ));
        }
        refusal(key, value, &listeners)
    }

    /// Warnings about what `image` stores and this node does not act on, as far as `before` did not have it. Apache Kafka
    /// or an earlier version wrote it, so the node goes on.
    pub fn stored_warnings(&self, before: &Image, image: &Image) -> Vec<String> {
        let mut warnings = Vec::new();
        if before.acls().next().is_none() && image.acls().next().is_some() && !self.has_authorizer() {
            let consequence = "there is no authorizer (authorizer.class.name), so every client can do everything";
            warnings.push(format!("the cluster has stored ACLs, which are not enforced: {consequence}"));
        }

        let node = self.node_id().to_string();
        for resource in &image.delta_since(before).configs {
            let Some(configs) = image.configs(resource) else { continue };
            for (key, value) in configs.iter().filter(|(key, value)| before.config(resource, key) != Some(value)) {
                let refusal = match resource.kind {
                    ResourceKind::BROKER if resource.name.is_empty() || resource.name[..] == node => {
                        self.dynamic_refusal(image, resource, key, value)
                    }
                    ResourceKind::TOPIC if key == "remote.storage.enable" && self.has_role("broker") => {
                        let why = "this broker has no tiered storage, so it can neither read nor copy segments";
                        (value.trim().eq_ignore_ascii_case("true") && !self.has_tier())
                            .then(|| format!("{key}=true (topic {}): {why}", resource.name))
                    }
                    ResourceKind::TOPIC => definition::topic()
                        .get(key)
                        .filter(|definition| definition.support == Support::Refused && asks(definition, value))
                        .map(|_| format!("{} (topic {})", refuse(key, value, lack(key)), resource.name)),
                    _ => None,
                };
                warnings.extend(refusal.map(|why| format!("a stored dynamic config is ignored: {why}")));
            }
        }
        warnings
    }
}

/// Checks a value of `cordoned.log.dirs`: `*` alone, or some of `log_dirs`.
pub(crate) fn check_cordoned(value: &str, log_dirs: &[String]) -> Result<(), String> {
    let entries: Vec<&str> = elements(value).filter(|entry| !entry.is_empty()).collect();
    let missing: Vec<&str> = entries.iter().copied().filter(|entry| !log_dirs.iter().any(|dir| dir == entry)).collect();
    if missing.is_empty() || entries == ["*"] {
        Ok(())
    } else if entries.contains(&"*") {
        Err("requirement failed: When cordoned.log.dirs is set to *, it must not contain other values".to_owned())
    } else {
        Err(format!(
            "requirement failed: All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries : {}",
            missing.join(", ")
        ))
    }
}
