//! Configuration of brokers, topics and groups, with Kafka's names, types, defaults and error messages. Precedence:
//! dynamic, `--override`, file, default.

mod broker;
mod definition;
mod effective;
pub mod properties;
mod roles;
mod security;
mod subscriptions;
mod support;
mod tier;

#[cfg(test)]
mod tests;

pub use broker::{BrokerConfig, ConfigError, SESSION_PREFIXES};
pub(crate) use definition::elements;
pub use definition::{Definition, Kind, Support, Table, Update, broker, client_metrics, group, own, throttle, topic};
pub use effective::{Effective, Entry, Source, Synonym};
pub use roles::WORKER_LISTENER;
pub use security::{STORE_KEYS, SecurityProtocol};
pub(crate) use subscriptions::client_pattern;
pub use subscriptions::{MetricsSelection, Subscriptions};
pub(crate) use support::check_cordoned;
pub use tier::{TIER_METADATA_PREFIX, TOPIC_TIER_ENABLE, TierStore};
