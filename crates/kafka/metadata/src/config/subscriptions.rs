//! The subscriptions to client metrics (KIP-714), and what they request of a client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_java::hash::in_hash_order;
use andiron_java::regex::Pattern;
use andiron_protocol::Uuid;
use andiron_protocol::crc::crc32c;

use super::elements;
use crate::image::{Configs, Image, ResourceKind};

/// What `match` can look at.
const CLIENT_PROPERTIES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// The default of `interval.ms`, and the longest interval that a client is given.
const INTERVAL_MS_DEFAULT: i32 = 300_000;
const ALL_METRICS: &str = "*";

/// Parses `property=expression` into the property's index in [`CLIENT_PROPERTIES`] and a pattern for its whole value.
pub(crate) fn client_pattern(text: &str) -> Option<(usize, Pattern)> {
    // Java's `split` drops empty parts at the end.
    let (property, expression) = text.trim_end_matches('=').split_once('=').filter(|(_, rest)| !rest.contains('='))?;
    let index = CLIENT_PROPERTIES.iter().position(|name| *name == property.trim())?;
    Some((index, Pattern::new(expression.trim()).and_then(|_| Pattern::whole(expression.trim())).ok()?))
}

struct Subscription {
    prefixes: Vec<Arc<str>>,
    interval_ms: i32,
    patterns: BTreeMap<usize, Pattern>,
}

impl Subscription {
    /// `None` if a pattern is invalid.
    fn parse(configs: &Configs) -> Option<Subscription> {
        let list = |key| elements(configs.get(key).map_or("", String::as_str));
        let interval_ms = configs.get("interval.ms").and_then(|value| value.trim().parse().ok());
        Some(Subscription {
            prefixes: in_hash_order(list("metrics").map(Arc::from).collect()),
            interval_ms: interval_ms.unwrap_or(INTERVAL_MS_DEFAULT),
            patterns: list("match").map(client_pattern).collect::<Option<_>>()?,
        })
    }
}

/// The subscriptions of an image, with their patterns compiled.
#[derive(Default)]
pub struct Subscriptions {
    stored: Vec<(Arc<str>, Arc<Configs>)>,
    parsed: Vec<Subscription>,
    /// The names of those that request nothing, because they were stored with an invalid pattern.
    pub invalid: Vec<Arc<str>>,
}

impl Subscriptions {
    /// The subscriptions of `image`, unless they equal these.
    pub fn changed(&self, image: &Image) -> Option<Subscriptions> {
        let all = image.resources(ResourceKind::CLIENT_METRICS);
        let stored: Vec<_> =
            all.filter_map(|of| Some((Arc::clone(&of.name), Arc::clone(image.configs(of)?)))).collect();
        if stored == self.stored {
            return None;
        }

        let (mut parsed, mut invalid) = (Vec::new(), Vec::new());
        for (name, configs) in &stored {
            match Subscription::parse(configs) {
                Some(subscription) => parsed.push(subscription),
                None => invalid.push(Arc::clone(name)),
            }
        }
        Some(Subscriptions { stored, parsed, invalid })
    }

    /// Merges the subscriptions that match a client with these values of `CLIENT_PROPERTIES`.
    pub fn select(&self, client: [&str; CLIENT_PROPERTIES.len()]) -> MetricsSelection {
        let is_match = |(index, pattern): (&usize, &Pattern)| pattern.is_match(client[*index]).unwrap_or(false);
        let matching: Vec<_> = self.parsed.iter().filter(|each| each.patterns.iter().all(is_match)).collect();

        let mut seen = BTreeSet::new();
        let prefixes = matching.iter().flat_map(|each| &each.prefixes).filter(|prefix| seen.insert(&***prefix));
        let prefixes = prefixes.cloned().collect();
        MetricsSelection {
            prefixes: if seen.contains(ALL_METRICS) { vec![ALL_METRICS.into()] } else { in_hash_order(prefixes) },
            interval_ms: matching.iter().map(|each| each.interval_ms).fold(INTERVAL_MS_DEFAULT, i32::min),
        }
    }
}

/// Which metrics a client is to push, and how often.
#[derive(Clone, Debug)]
pub struct MetricsSelection {
    /// The beginnings of their names, or only `*`.
    pub prefixes: Vec<Arc<str>>,
    pub interval_ms: i32,
}

impl MetricsSelection {
    pub fn includes(&self, metric: &str) -> bool {
        self.prefixes.iter().any(|prefix| **prefix == *ALL_METRICS || metric.starts_with(&**prefix))
    }

    /// Computed as by Kafka, so that a client can push to any broker of a mixed cluster.
    pub fn subscription_id(&self, instance: Uuid) -> i32 {
        let checksum = crc32c(format!("[{}]{}", self.prefixes.join(", "), self.interval_ms).as_bytes());
        let (high, low) = instance.as_u64_pair();
        (checksum ^ ((high ^ low) >> 32) as u32 ^ (high ^ low) as u32).cast_signed()
    }
}
