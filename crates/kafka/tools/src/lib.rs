//! The command-line clients of the binary `andiron`: Kafka's shell tools in `scripts`, and Andiron's own subcommands in
//! `commands`. The other modules are what they share.

mod args;
mod clients;
mod clock;
pub mod commands;
mod failure;
mod input;
pub mod print;
pub mod scripts;
pub mod signals;

pub use clients::network_log::begin as log_network;
pub use clients::session::load_properties;
pub use failure::JavaException;
pub use input::properties::parse as parse_properties;

/// The release of Apache Kafka that the tools follow, which `--version` prints.
const KAFKA_VERSION: &str = "4.4.0";

/// The commit of that release, which the tools that use argparse4j print too.
const KAFKA_COMMIT: &str = "1156b2752aaa28ea";
