//! Kafka's shell tools, called as `andiron kafka-topics …` or through a link named `kafka-topics` or `kafka-topics.sh`.
//! Options, output and exit codes are Apache Kafka's; the help is Andiron's own.
//!
//! Each module has a [`ToolSpec`] or a [`Parser`], and a main function.

mod acls;
mod broker_api_versions;
mod client_metrics;
mod cluster;
mod configs;
mod console_consumer;
mod console_producer;
mod consumer_groups;
mod consumer_perf;
mod delete_records;
mod dump_log;
mod end_to_end;
mod features;
pub(crate) mod get_offsets;
mod group_tools;
mod groups;
mod leader_election;
mod log_dirs;
mod metadata_quorum;
mod producer_perf;
mod reassign_partitions;
mod server_start;
mod server_stop;
mod share_groups;
mod storage;
mod streams_groups;
mod topics;
mod transactions;
mod verifiable;

use std::process::ExitCode;

use andiron_metadata::config::BrokerConfig;

use crate::args::arguments::Parser;
use crate::args::options::{self, ToolSpec};
pub use storage::{InitialVoters, ScramUser, format_new};

/// What `kafka-server-start` and `kafka-storage` need of the server.
pub trait Server {
    /// Runs a node until it is stopped, and calls `on_ready` once its listeners are open.
    fn serve(&self, file: &str, overrides: &[String], log_format: Option<&str>, on_ready: fn()) -> anyhow::Result<()>;

    /// Reads a node's properties, and resolves their references to `config.providers`.
    fn resolve_config(&self, properties: Vec<(String, String)>) -> Result<BrokerConfig, String>;
}

/// A tool's command line, for the help and for completions.
pub(crate) enum Syntax {
    /// Parsed as by joptsimple.
    Options(&'static ToolSpec),
    /// Parsed as by argparse4j.
    Arguments(&'static Parser),
}

/// A tool's main function: from its arguments to its exit code.
enum Main {
    Client(fn(&[String]) -> u8),
    WithServer(fn(&[String], &dyn Server) -> u8),
}

pub(crate) struct Tool {
    /// The name of the script, without `.sh`.
    pub(crate) name: &'static str,
    main: Main,
    pub(crate) syntax: Syntax,
}

pub(crate) const TOOLS: &[Tool] = &[
    of_arguments(&cluster::PARSER, Main::Client(cluster::run)),
    of_arguments(&features::PARSER, Main::Client(features::run)),
    of_arguments(&metadata_quorum::PARSER, Main::Client(metadata_quorum::run)),
    of_arguments(&producer_perf::PARSER, Main::Client(producer_perf::run)),
    of_arguments(&storage::PARSER, Main::WithServer(storage::run)),
    of_arguments(&transactions::PARSER, Main::Client(transactions::run)),
    of_arguments(&verifiable::CONSUMER, Main::Client(verifiable::run_consumer)),
    of_arguments(&verifiable::PRODUCER, Main::Client(verifiable::run_producer)),
    of_options(&acls::SPEC, Main::Client(acls::run)),
    of_options(&broker_api_versions::SPEC, Main::Client(broker_api_versions::run)),
    of_options(&client_metrics::SPEC, Main::Client(client_metrics::run)),
    of_options(&configs::SPEC, Main::Client(configs::run)),
    of_options(&console_consumer::SPEC, Main::Client(console_consumer::run)),
    of_options(&console_consumer::share::SPEC, Main::Client(console_consumer::share::run)),
    of_options(&console_producer::SPEC, Main::Client(console_producer::run)),
    of_options(&consumer_groups::SPEC, Main::Client(consumer_groups::run)),
    of_options(&consumer_perf::SPEC, Main::Client(consumer_perf::run)),
    of_options(&consumer_perf::share::SPEC, Main::Client(consumer_perf::share::run)),
    of_options(&delete_records::SPEC, Main::Client(delete_records::run)),
    of_options(&dump_log::SPEC, Main::Client(dump_log::run)),
    of_options(&end_to_end::SPEC, Main::Client(end_to_end::run)),
    of_options(&get_offsets::SPEC, Main::Client(get_offsets::run)),
    of_options(&groups::SPEC, Main::Client(groups::run)),
    of_options(&leader_election::SPEC, Main::Client(leader_election::run)),
    of_options(&log_dirs::SPEC, Main::Client(log_dirs::run)),
    of_options(&reassign_partitions::SPEC, Main::Client(reassign_partitions::run)),
    of_options(&server_start::SPEC, Main::WithServer(server_start::run)),
    of_options(&server_stop::SPEC, Main::Client(server_stop::run)),
    of_options(&share_groups::SPEC, Main::Client(share_groups::run)),
    of_options(&streams_groups::SPEC, Main::Client(streams_groups::run)),
    of_options(&topics::SPEC, Main::Client(topics::run)),
];

const fn of_options(spec: &'static ToolSpec, main: Main) -> Tool {
    Tool { name: spec.tool, main, syntax: Syntax::Options(spec) }
}

const fn of_arguments(parser: &'static Parser, main: Main) -> Tool {
    Tool { name: parser.tool, main, syntax: Syntax::Arguments(parser) }
}

/// Runs the tool of this name; `None` if there is none. `program` may be a path and may end with `.sh`.
pub fn run(program: &str, args: &[String], server: &dyn Server) -> Option<ExitCode> {
    Some(ExitCode::from(match find(program)?.main {
        Main::Client(main) => main(args),
        Main::WithServer(main) => main(args, server),
    }))
}

/// Whether the program name or the first argument names a tool other than the server, which has its own logging.
pub fn is_client(program: &str, rest: &[String]) -> bool {
    let named = find(program).or_else(|| find(rest.first()?));
    named.is_some_and(|tool| tool.name != server_start::SPEC.tool)
}

pub(crate) fn find(program: &str) -> Option<&'static Tool> {
    let name = program.rsplit('/').next().unwrap_or(program);
    let name = name.strip_suffix(".sh").unwrap_or(name);
    TOOLS.iter().find(|tool| tool.name == name)
}

/// Suggests the tool, or the one of `others`, that is closest to an unknown command.
pub fn closest(name: &str, others: &[&str]) -> Option<String> {
    let name = name.strip_suffix(".sh").unwrap_or(name);
    let names = TOOLS.iter().map(|tool| tool.name).chain(others.iter().copied());
    let closest = names.map(|known| (options::distance(name, known), known)).min()?;
    (closest.0 <= (name.len() / 3).min(3)).then(|| closest.1.to_owned())
}
