//! What becomes of each setting: it is honoured, harmless or refused. The class of a key is a column of its table.

use std::sync::Arc;

use super::broker::{BrokerConfig, known};
use super::definition::{self, Definition, Support, elements};
use crate::features::METADATA_VERSION_4_3;
use crate::image::{Image, Resource, ResourceKind};

const LISTENER_PREFIX: &str = "listener.name.";
const PROVIDERS: &str = "config.providers";

/// The keys that are honoured behind a listener prefix.
const HONOURED_PER_LISTENER: &[&str] = &["max.connections", "max.connection.creation.rate"];

/// Honoured at the start only, although Kafka can change them while it runs.
const FIXED_AT_START: &[&str] = &["listeners", "listener.security.protocol.map"];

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

    pub(super) fn is_honoured(&self) -> bool {
        HONOURED_PER_LISTENER.contains(&self.definition.name)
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
        "authorizer.class.name" => "ACLs are not enforced, so every client could do everything",
        "alter.config.policy.class.name" | "create.topic.policy.class.name" => "the policy would not be enforced",
        "security.inter.broker.protocol" | "ssl.client.auth" => "all listeners are PLAINTEXT and clients do not log in",
        "remote.log.storage.system.enable" | "remote.storage.enable" => "there is no tiered storage",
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

/// Why a setting of a broker is refused, if it is. `listeners` are the names of those in use.
fn refusal(key: &str, value: &str, listeners: &[String], providers: &str) -> Option<String> {
    // The value is left out of the message, because it may hold a secret.
    if let Some(provider) = elements(providers).find(|provider| value.contains(&format!("${{{provider}:"))) {
        return Some(format!("{PROVIDERS} is not supported, and {key} refers to the provider {provider}"));
    }

    if key == "max.connections.per.ip.overrides"
        && !elements(value).all(|one| one.is_empty() || is_limit_of_address(one))
    {
        return Some(refuse(key, value, "expected HOST:COUNT"));
    }

    let definition = match ListenerKey::parse(key) {
        Some(prefixed) => listeners.iter().any(|name| prefixed.applies_to(name)).then_some(prefixed.definition)?,
        // Without a prefix it concerns only SSL listeners, and those are refused themselves.
        None if key == "ssl.client.auth" => return None,
        None => known(key)?,
    };
    let refused = definition.support == Support::Refused && definition.name != PROVIDERS && asks(definition, value);
    refused.then(|| refuse(key, value, lack(definition.name)))
}

impl BrokerConfig {
    fn listener_names(&self) -> Vec<String> {
        let of_url = |url: &String| url.split("://").next().unwrap_or_default().to_owned();
        self.list("listeners").iter().map(of_url).chain(self.list("controller.listener.names")).collect()
    }

    /// Why this node cannot start with a static setting, if it cannot.
    pub(super) fn static_refusal(&self, key: &str, value: &str) -> Option<String> {
        let applies = key != "security.inter.broker.protocol" || self.has_role("broker");
        refusal(key, value, &self.listener_names(), self.given(PROVIDERS).unwrap_or_default()).filter(|_| applies)
    }

    /// Why a dynamic setting of a broker, or of all brokers, is refused, if it is.
    pub(crate) fn dynamic_refusal(&self, image: &Image, broker: &Resource, key: &str, value: &str) -> Option<String> {
        let is_unchanged = broker.name[..] == self.node_id().to_string() && self.given(key) == Some(value);
        if FIXED_AT_START.contains(&key) && !is_unchanged {
            return Some(refuse(key, value, "listeners change only with the properties file and a restart"));
        }
        if key == PROVIDERS && !value.trim().is_empty() {
            return Some(refuse(key, value, lack(key)));
        }
        if key == "cordoned.log.dirs" && image.metadata_version() < METADATA_VERSION_4_3 {
            return Some(format!(
                "The {key} configuration value cannot be set because it requires metadata.version >= 4.3-IV0"
            ));
        }
        let per_listener = ListenerKey::parse(key).filter(ListenerKey::is_honoured);
        if let Some(Err(invalid)) = per_listener.map(|key| key.definition.parse(value)) {
            return Some(format!("{invalid} ({key})"));
        }

        let mut listeners = self.listener_names();
        listeners.extend(image.brokers().flat_map(|broker| &broker.endpoints).map(|endpoint| endpoint.name.clone()));
        refusal(key, value, &listeners, self.given(PROVIDERS).unwrap_or_default())
    }

    /// Warnings about what `image` stores and this node does not act on, as far as `before` did not have it. Apache Kafka
    /// or an earlier version wrote it, so the node goes on.
    pub fn stored_warnings(&self, before: &Image, image: &Image) -> Vec<String> {
        let mut warnings = Vec::new();
        if before.acls().next().is_none() && image.acls().next().is_some() {
            let consequence = "there is no authorizer (authorizer.class.name), so every client can do everything";
            warnings.push(format!("the cluster has stored ACLs, which are not enforced: {consequence}"));
        }

        let node = self.node_id().to_string();
        for (resource, configs) in image.all_configs() {
            if before.configs(resource).is_some_and(|old| Arc::ptr_eq(old, configs)) {
                continue;
            }
            for (key, value) in configs.iter().filter(|(key, value)| before.config(resource, key) != Some(value)) {
                let refusal = match resource.kind {
                    ResourceKind::BROKER if resource.name.is_empty() || resource.name[..] == node => {
                        self.dynamic_refusal(image, resource, key, value)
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

/// Whether a static setting that was not refused is known and changes nothing.
pub(super) fn is_without_effect(key: &str, value: &str) -> bool {
    match (ListenerKey::parse(key), known(key)) {
        (Some(prefixed), _) => !prefixed.is_honoured(),
        (None, Some(definition)) => match definition.support {
            Support::Honoured => false,
            Support::Harmless => true,
            Support::Refused => asks(definition, value),
        },
        (None, None) => key.starts_with("config.providers."),
    }
}
