//! `kafka-storage` (`kafka.tools.StorageTool`): formats and describes log directories, and shows the default levels and
//! dependencies of features.

mod directories;
mod format;
mod scram;
mod voters;

use andiron_metadata::config::BrokerConfig;
use andiron_metadata::features::METADATA_VERSION;
use andiron_metadata::features::versions::{FEATURES, LATEST_PRODUCTION, Levels, MetadataVersion};
use andiron_protocol::KafkaUuid as _;

use super::Server;
use crate::args::arguments::{Arg, Arguments, Arity, Command, Parser, arg, switch};
use crate::clients::session::load_properties;
use crate::failure::JavaException;
use crate::print::{print_error, print_line};
use format::{Format, FormatError, unknown_release};
pub use scram::ScramUser;

const CONFIG_EXCEPTION: &str = "org.apache.kafka.common.config.ConfigException";

const CONFIG: Arg = arg(&["--config", "-c"], "The properties file of the server.").required();
const RELEASE: Arg = arg(&["--release-version", "-r"], "The release, from 3.3-IV3 on; 4.4-IV2 if not given.");
const FEATURE: Arg = arg(&["--feature", "-f"], "A feature and its level, as in kraft.version=1.").takes(Arity::Each);

pub(super) const PARSER: Parser = Parser {
    tool: "kafka-storage",
    prog: "kafka-storage",
    about: "Format and inspect log directories.",
    args: &[],
    required_groups: &[],
    commands: &[
        Command { name: "info", args: &[CONFIG], about: "Show the log directories and their metadata." },
        Command {
            name: "format",
            args: &[
                CONFIG,
                arg(&["--cluster-id", "-t"], "The id of the cluster.").required(),
                arg(
                    &["--add-scram", "-S"],
                    "A user: SCRAM-SHA-256=[name=alice,password=secret]; also iterations, salt, saltedpassword.",
                )
                .takes(Arity::Each),
                switch(&["--ignore-formatted", "-g"], "Skip directories that are already formatted."),
                RELEASE,
                FEATURE,
                switch(&["--standalone", "-s"], "Initialize a quorum with this controller as its only voter.")
                    .group("quorum"),
                switch(&["--no-initial-controllers", "-N"], "Format without voters, to join an existing quorum.")
                    .group("quorum"),
                arg(&["--initial-controllers", "-I"], "The voters: id@host:port:directory,...").group("quorum"),
            ],
            about: "Format the log directories of this node.",
        },
        Command { name: "version-mapping", args: &[RELEASE], about: "Show the default feature levels of a release." },
        Command {
            name: "feature-dependencies",
            args: &[FEATURE.required()],
            about: "Show the dependencies of feature levels.",
        },
        Command { name: "random-uuid", args: &[], about: "Print a random UUID." },
    ],
    json: false,
};

pub(super) fn run(args: &[String], server: &dyn Server) -> u8 {
    let arguments = match PARSER.parse_or_exit(args, 0) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    match act(&arguments, server) {
        Ok(code) => code,
        Err(FormatError::Terse(message)) => {
            print_error(message);
            1
        }
        Err(FormatError::Exception(exception)) => exception.report_uncaught(),
    }
}

fn act(arguments: &Arguments, server: &dyn Server) -> Result<u8, FormatError> {
    match arguments.command.unwrap_or_default() {
        "info" => {
            let config = config(arguments, server)?;
            Ok(directories::info(&directories_of(&config)))
        }
        "format" => {
            let config = config(arguments, server)?;
            format_options(arguments).run(&config, &directories_of(&config))?;
            Ok(0)
        }
        "version-mapping" => version_mapping(arguments.text("--release-version")),
        "feature-dependencies" => {
            arguments.all("--feature").iter().try_for_each(|feature| dependencies(feature))?;
            Ok(0)
        }
        _ => {
            print_line(directories::new_id(&[]).to_kafka());
            Ok(0)
        }
    }
}

fn format_options(arguments: &Arguments) -> Format {
    Format {
        cluster_id: arguments.text("--cluster-id").unwrap_or_default().to_owned(),
        release_version: arguments.text("--release-version").map(str::to_owned),
        features: arguments.all("--feature").to_vec(),
        ignore_formatted: arguments.has("--ignore-formatted"),
        standalone: arguments.has("--standalone"),
        no_initial_controllers: arguments.has("--no-initial-controllers"),
        initial_controllers: arguments.text("--initial-controllers").map(str::to_owned),
        add_scram: arguments.all("--add-scram").to_vec(),
        ..Format::default()
    }
}

/// The initial voters of a dynamic quorum.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum InitialVoters<'a> {
    /// The quorum is static, or exists already.
    None,
    Standalone,
    /// The value of `--initial-controllers`.
    List(&'a str),
}

/// Formats a node's directories without printing anything.
pub fn format_new(
    config: &BrokerConfig,
    cluster_id: &str,
    voters: InitialVoters<'_>,
    users: &[ScramUser],
) -> anyhow::Result<()> {
    let format = Format {
        cluster_id: cluster_id.to_owned(),
        standalone: voters == InitialVoters::Standalone,
        no_initial_controllers: voters == InitialVoters::None,
        initial_controllers: if let InitialVoters::List(list) = voters { Some(list.to_owned()) } else { None },
        credentials: users.iter().map(|user| user.credential().into()).collect(),
        quiet: true,
        ..Format::default()
    };
    format.run(config, &directories_of(config)).map_err(|error| match error {
        FormatError::Terse(reason) => anyhow::anyhow!("cannot format the storage: {reason}"),
        FormatError::Exception(exception) => anyhow::anyhow!("cannot format the storage: {}", exception.text()),
    })
}

fn config(arguments: &Arguments, server: &dyn Server) -> Result<BrokerConfig, JavaException> {
    let mut properties = load_properties(arguments.text("--config").unwrap_or_default())?;
    if properties.iter().any(|(key, _)| key == "config.providers") {
        // The directories and the node id may be references to providers. Secrets are dropped, since only the node
        // needs them.
        properties.retain(|(key, _)| key.starts_with("config.providers") || !andiron_client::secret::is_secret(key));
        return server.resolve_config(properties).map_err(|reason| JavaException::new(CONFIG_EXCEPTION, reason));
    }

    let to_exception = |error: andiron_metadata::config::ConfigError| {
        let class = match error {
            andiron_metadata::config::ConfigError::Conflict(_) => crate::failure::ILLEGAL_ARGUMENT,
            _ => CONFIG_EXCEPTION,
        };
        JavaException::new(class, error.to_string())
    };
    BrokerConfig::new(Some(properties), Vec::new()).map(|(config, _)| config).map_err(to_exception)
}

/// The sorted log directories, including that of the metadata log.
fn directories_of(config: &BrokerConfig) -> Vec<String> {
    let mut dirs = config.log_dirs();
    dirs.push(config.metadata_log_dir());
    dirs.sort();
    dirs.dedup();
    dirs
}

fn version_mapping(release: Option<&str>) -> Result<u8, FormatError> {
    let release = release.unwrap_or(LATEST_PRODUCTION.name);
    let version = MetadataVersion::of_release(release);
    let version = version.ok_or_else(|| FormatError::Terse(unknown_release(release, true)))?;
    print_line(format_args!("{METADATA_VERSION}={} ({release})", version.level));
    for feature in FEATURES {
        print_line(format_args!("{}={}", feature.name, feature.default_at(version)));
    }
    Ok(0)
}

fn dependencies(text: &str) -> Result<(), FormatError> {
    let Some((name, level)) = text.split_once('=') else {
        return Err(FormatError::Terse(format!(
            "Invalid feature format: {text}. Expected format: 'feature=version' (e.g. 'group.version=1')"
        )));
    };
    let (name, level_text) = (name.trim(), level.trim());
    let invalid = |_| FormatError::Terse(format!("Invalid version format: {level_text} for feature {name}"));
    let level: i16 = level_text.parse().map_err(invalid)?;

    if name == METADATA_VERSION {
        let unknown = || FormatError::Terse(format!("Unknown {METADATA_VERSION} {level}"));
        let version = MetadataVersion::of_level(level).ok_or_else(unknown)?;
        print_line(format_args!("{name}={level} ({}) has no dependencies.", version.name));
        return Ok(());
    }

    let feature = Levels::of(name).ok_or_else(|| FormatError::Terse(format!("Unknown feature: {name}")))?;
    let unsupported = || FormatError::Terse(format!("Feature level {level} is not supported for feature {name}"));
    let needs = feature.get(level).ok_or_else(unsupported)?.needs;
    if needs.is_empty() {
        print_line(format_args!("{name}={level} has no dependencies."));
        return Ok(());
    }

    print_line(format_args!("{name}={level} requires:"));
    for (needed, min) in needs {
        match MetadataVersion::of_level(*min).filter(|_| *needed == METADATA_VERSION) {
            Some(version) => print_line(format_args!("    {needed}={min} ({})", version.name)),
            None => print_line(format_args!("    {needed}={min}")),
        }
    }
    Ok(())
}
