//! The options that both console consumers have.

use crate::args::options::{Flag, flag, value};

pub(super) const TOPIC: Flag = value("topic", "topic", "The topic to read.");
pub(super) const CONSUMER_PROPERTY: Flag = value("consumer-property", "name=value", "Deprecated: --command-property.");
pub(super) const COMMAND_PROPERTY: Flag = value("command-property", "name=value", "A property of the consumer.");
pub(super) const COMMAND_CONFIG: Flag = value("command-config", "file", "A file with properties of the consumer.");
pub(super) const FORMATTER: Flag =
    value("formatter", "class", "How records are printed: one of Kafka's own formatters.");
pub(super) const PROPERTY: Flag = value("property", "name=value", "Deprecated: --formatter-property.");
pub(super) const FORMATTER_PROPERTY: Flag = value(
    "formatter-property",
    "name=value",
    "print.timestamp, print.key, print.offset, print.delivery, print.epoch, print.partition, print.headers, print.value, key.separator, line.separator, headers.separator, null.literal, key.deserializer, value.deserializer, headers.deserializer.",
);
pub(super) const FORMATTER_CONFIG: Flag = value("formatter-config", "file", "A file with properties of the formatter.");
pub(super) const MAX_MESSAGES: Flag = value("max-messages", "number", "Exit after this many records.");
pub(super) const TIMEOUT_MS: Flag = value("timeout-ms", "ms", "Exit if no record arrives within this time.");
pub(super) const BOOTSTRAP_SERVER: Flag =
    value("bootstrap-server", "host:port,...", "REQUIRED: brokers to connect to.");
pub(super) const KEY_DESERIALIZER: Flag =
    value("key-deserializer", "class", "Key deserializer: one of Kafka's built-in classes.");
pub(super) const VALUE_DESERIALIZER: Flag =
    value("value-deserializer", "class", "Value deserializer: one of Kafka's built-in classes.");
pub(super) const ENABLE_SYSTEST_EVENTS: Flag = flag("enable-systest-events", "Print when the consumer has shut down.");
pub(super) const SCHEMA_REGISTRY: Flag = value(
    "schema-registry",
    "url",
    "Print Avro, Protobuf and JSON Schema records as JSON, by the schemas of this registry.",
);
