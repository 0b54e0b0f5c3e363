//! `kafka-features` (`org.apache.kafka.tools.FeatureCommand`).

use std::collections::BTreeMap;

use andiron_client::Admin;
use andiron_client::admin::FeatureUpdate;
use andiron_metadata::features::METADATA_VERSION as METADATA;
use andiron_metadata::features::versions::{FEATURES, LATEST_PRODUCTION, Levels, METADATA_VERSIONS, MetadataVersion};
use serde_json::json;

use crate::args::arguments::{Arg, Arguments, Arity, Command, Kind, ParseExit, Parser, arg, switch};
use crate::clients::session::{admin, block_on, bootstrap_of, load_optional};
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, pad, print_error, print_line};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

const FEATURE: Arg =
    arg(&["--feature"], "A feature with its level: metadata.version=5. May be repeated.").takes(Arity::Each);
const METADATA_FLAG: Arg = arg(&["--metadata"], "The metadata version. Deprecated: --release-version.");
const RELEASE: Arg = arg(&["--release-version"], "Set all features to the levels of this release.");
const DRY_RUN: Arg = switch(&["--dry-run"], "Validate the change without applying it.");
const UNSAFE: Arg = switch(&["--unsafe"], "Allow downgrades that lose metadata.");

pub(super) const PARSER: Parser = Parser {
    tool: "kafka-features",
    prog: "kafka-features",
    about: "The features of a cluster and their levels.",
    args: &[
        arg(&["--bootstrap-server"], "Brokers to connect to.").group("where"),
        arg(&["--bootstrap-controller"], "Controllers to connect to.").group("where"),
        arg(&["--command-config"], "Properties for the admin client."),
    ],
    required_groups: &[],
    commands: &[
        Command {
            name: "describe",
            about: "Show the features.",
            args: &[arg(&["--node-id"], "The node to query.").kind(Kind::Int)],
        },
        Command { name: "upgrade", about: "Upgrade features.", args: &[METADATA_FLAG, RELEASE, FEATURE, DRY_RUN] },
        Command {
            name: "downgrade",
            about: "Downgrade features.",
            args: &[METADATA_FLAG, RELEASE, FEATURE, UNSAFE, DRY_RUN],
        },
        Command { name: "disable", about: "Disable features (level 0).", args: &[FEATURE, UNSAFE, DRY_RUN] },
        Command { name: "version-mapping", about: "Show the levels that belong to a release.", args: &[RELEASE] },
        Command {
            name: "feature-dependencies",
            about: "Show the dependencies of a feature level.",
            args: &[FEATURE.required()],
        },
    ],
    json: true,
};

pub(super) fn run(args: &[String]) -> u8 {
    let arguments = match PARSER.parse(args) {
        Ok(arguments) => arguments,
        Err(ParseExit::Help) => return 0,
        Err(error) => return command_line_error(&error.to_string()),
    };
    match act(&arguments) {
        Ok(()) => 0,
        Err(ToolExit::Exit(code)) => code,
        Err(ToolExit::Usage(message)) => command_line_error(&message),
        Err(ToolExit::Exception(exception)) => {
            print_error(exception.text());
            1
        }
    }
}

fn command_line_error(message: &str) -> u8 {
    print_error(format_args!("Command line error: {message}. Type --help for help."));
    1
}

fn act(arguments: &Arguments) -> Result<(), ToolExit> {
    match arguments.command {
        Some("version-mapping") => return Ok(mapping(arguments)?),
        Some("feature-dependencies") => return Ok(dependencies(arguments)?),
        _ => {}
    }
    let properties = load_optional(arguments.text("--command-config"))?;
    let (server, controller) = (arguments.text("--bootstrap-server"), arguments.text("--bootstrap-controller"));
    let admin = admin(bootstrap_of(properties, server, controller).map_err(ToolExit::Usage)?)?;
    let is_dry_run = arguments.has("--dry-run");
    let downgrade_type = if arguments.has("--unsafe") { UNSAFE_DOWNGRADE } else { SAFE_DOWNGRADE };
    match arguments.command {
        Some("upgrade") => block_on(update("upgrade", levels(arguments, UPGRADE)?, is_dry_run, &admin))?,
        Some("downgrade") => block_on(update("downgrade", levels(arguments, downgrade_type)?, is_dry_run, &admin))?,
        Some("disable") => {
            let mut levels = BTreeMap::new();
            for feature in arguments.all("--feature") {
                add_update(&mut levels, feature, 0, downgrade_type)?;
            }
            block_on(update("disable", levels, is_dry_run, &admin))?
        }
        _ => block_on(describe(arguments, &admin))?,
    }
}

fn level_name(level: i16) -> Option<&'static str> {
    MetadataVersion::of_level(level).map(|version| version.name)
}

/// `MetadataVersion.fromVersionString`. A release without `-IV` means its last level, unless that is under development.
fn metadata_version(text: &str) -> Result<MetadataVersion, JavaException> {
    let is_named = |version: &MetadataVersion| {
        version.name == text
            || (version.is_production() && version.name.split_once('-').is_some_and(|(release, _)| release == text))
    };
    METADATA_VERSIONS.iter().copied().rfind(is_named).ok_or_else(|| {
        let names: Vec<&str> = METADATA_VERSIONS.iter().map(|version| version.name).collect();
        JavaException::illegal_argument(format!(
            "Unknown metadata.version '{text}'. Supported metadata.version are: {}",
            names.join(", ")
        ))
    })
}

fn name_and_level(text: &str) -> Result<(String, i16), JavaException> {
    let invalid = |reason: String| {
        JavaException::new("java.lang.RuntimeException", format!("Can't parse feature=level string {text}: {reason}"))
    };
    let (name, level) = text.split_once('=').ok_or_else(|| invalid("equals sign not found.".to_owned()))?;
    let level = level.trim();
    let number = level.parse().map_err(|_| invalid(format!("unable to parse {level} as a short.")))?;
    Ok((name.trim().to_owned(), number))
}

type Updates = BTreeMap<String, FeatureUpdate>;

fn add_update(updates: &mut Updates, feature: &str, level: i16, upgrade_type: i8) -> Result<(), JavaException> {
    let update = FeatureUpdate { feature: feature.to_owned(), level, upgrade_type };
    match updates.insert(feature.to_owned(), update) {
        None => Ok(()),
        Some(_) => Err(JavaException::new(
            "java.lang.RuntimeException",
            format!("Feature {feature} was specified more than once."),
        )),
    }
}

fn levels(arguments: &Arguments, upgrade_type: i8) -> Result<Updates, JavaException> {
    let mut updates = Updates::new();
    if let Some(release) = arguments.text("--release-version") {
        if arguments.has("--metadata") || arguments.has("--feature") {
            return Err(JavaException::terse("Can not specify `release-version` with other feature flags."));
        }
        let metadata = metadata_version(release)?;
        add_update(&mut updates, METADATA, metadata.level, upgrade_type)?;
        for feature in FEATURES {
            let level = feature.default_at(metadata);
            if upgrade_type != UPGRADE || level > 0 {
                add_update(&mut updates, feature.name, level, upgrade_type)?;
            }
        }
    }

    if let Some(metadata) = arguments.text("--metadata") {
        print_line(" `metadata` flag is deprecated and may be removed in a future release.");
        add_update(&mut updates, METADATA, metadata_version(metadata)?.level, upgrade_type)?;
    }
    for text in arguments.all("--feature") {
        let (feature, level) = name_and_level(text)?;
        add_update(&mut updates, &feature, level, upgrade_type)?;
    }
    Ok(updates)
}

async fn update(operation: &str, updates: Updates, is_dry_run: bool, admin: &Admin) -> Result<(), ToolExit> {
    if updates.is_empty() {
        return Err(JavaException::terse(format!("You must specify at least one feature to {operation}")).into());
    }
    let all: Vec<FeatureUpdate> = updates.values().cloned().collect();
    let outcomes: Vec<(String, Option<String>)> = match admin.update_features(&all, is_dry_run).await {
        Ok(outcomes) => outcomes
            .into_iter()
            .map(|outcome| (outcome.resource, outcome.result.err().map(|r| JavaException::from(r).text().to_owned())))
            .collect(),
        Err(error) => {
            let exception = JavaException::from(error);
            updates.keys().map(|feature| (feature.clone(), Some(exception.text().to_owned()))).collect()
        }
    };

    let mut failures = 0;
    for (feature, reason) in &outcomes {
        let level = updates.get(feature).map_or(0, |update| update.level);
        match reason {
            Some(reason) => {
                failures += 1;
                let prefix = if is_dry_run { "Can not" } else { "Could not" };
                let change = if operation == "disable" {
                    format!("disable {feature}")
                } else {
                    format!("{operation} {feature} to {level}")
                };
                print_line(format_args!("{prefix} {change}. {reason}"));
            }
            None => {
                let verb = if is_dry_run { "can be" } else { "was" };
                let change =
                    if operation == "disable" { "disabled.".to_owned() } else { format!("{operation}d to {level}.") };
                print_line(format_args!("{feature} {verb} {change}"));
            }
        }
    }

    if failures > 0 {
        return Err(JavaException::terse(format!("{failures} out of {} operation(s) failed.", updates.len())).into());
    }
    Ok(())
}

async fn describe(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let node: Option<i32> = arguments.number("--node-id");
    if let Some(node) = node.filter(|node| *node < 0) {
        return Err(JavaException::illegal_argument(format!("Invalid node id {node}: must be non-negative.")).into());
    }
    let mut found = admin.describe_features(node).await.map_err(JavaException::execution)?;
    found.supported.sort();
    let shown = |feature: &str, level: i16| match level_name(level) {
        _ if feature != METADATA => level.to_string(),
        Some(name) => name.to_owned(),
        None => format!("UNKNOWN {level}"),
    };
    let mut rows = Rows::default();
    for (feature, min, max) in &found.supported {
        let level = found.finalized.iter().find(|(known, _)| known == feature).map_or(0, |(_, level)| *level);
        let epoch = (found.finalized_epoch >= 0).then_some(found.finalized_epoch);
        if arguments.json() {
            rows.row([
                ("feature", json!(feature)),
                ("supportedMinVersion", json!(shown(feature, *min))),
                ("supportedMaxVersion", json!(shown(feature, *max))),
                ("finalizedVersionLevel", json!(shown(feature, level))),
                ("epoch", json!(epoch)),
            ]);
            continue;
        }
        print_line(format_args!(
            "Feature: {}  SupportedMinVersion: {}  SupportedMaxVersion: {}  FinalizedVersionLevel: {}  Epoch: {}",
            pad(feature, 40),
            pad(shown(feature, *min), 15),
            pad(shown(feature, *max), 15),
            pad(shown(feature, level), 15),
            epoch.map_or_else(|| "-".to_owned(), |epoch| epoch.to_string()),
        ));
    }

    if arguments.json() {
        rows.print();
    }
    Ok(())
}

fn mapping(arguments: &Arguments) -> Result<(), JavaException> {
    let release = arguments.text("--release-version").unwrap_or(LATEST_PRODUCTION.name);
    let metadata = metadata_version(release)?;
    let levels = FEATURES.iter().map(|feature| (feature.name, feature.default_at(metadata)));
    if arguments.json() {
        let mut rows = Rows::default();
        for (feature, level) in [(METADATA, metadata.level)].into_iter().chain(levels) {
            rows.row([("feature", json!(feature)), ("level", json!(level))]);
        }
        rows.print();
        return Ok(());
    }
    print_line(format_args!("{METADATA}={} ({release})", metadata.level));
    levels.for_each(|(feature, level)| print_line(format_args!("{feature}={level}")));
    Ok(())
}

fn dependencies(arguments: &Arguments) -> Result<(), JavaException> {
    for text in arguments.all("--feature") {
        let (feature, level) = name_and_level(text)?;
        if feature == METADATA {
            let name =
                level_name(level).ok_or_else(|| JavaException::terse(format!("Unknown metadata.version {level}")))?;
            print_line(format_args!("{feature}={level} ({name}) has no dependencies."));
            continue;
        }

        let known = Levels::of(&feature).ok_or_else(|| JavaException::terse(format!("Unknown feature: {feature}")))?;
        let missing = || JavaException::illegal_argument(format!("No feature:{feature} with feature level {level}"));
        let needs = known.get(level).ok_or_else(missing)?.needs;
        let ending = if needs.is_empty() { "has no dependencies." } else { "requires:" };
        print_line(format_args!("{feature}={level} {ending}"));
        // Only levels of metadata.version are needed.
        for (needed, least) in needs {
            print_line(format_args!("    {needed}={least} ({})", level_name(*least).unwrap_or_default()));
        }
    }
    Ok(())
}
