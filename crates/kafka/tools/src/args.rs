//! Command lines, parsed as Kafka's tools do: `options` follows joptsimple, and `arguments` follows argparse4j.

pub(crate) mod arguments;
pub(crate) mod options;
