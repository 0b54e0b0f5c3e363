//! `kafka-configs` (`org.apache.kafka.tools.ConfigCommand`).

mod alter;
mod describe;

use andiron_client::Admin;
use andiron_client::admin::{ConfigKind, QuotaMatch};

use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::session::{admin, block_on, bootstrap, command_config};
use crate::failure::{ILLEGAL_ARGUMENT, JavaException, NUMBER_FORMAT, ToolExit};
use crate::print::print_error;

const UNSUPPORTED_VERSION: &str = "org.apache.kafka.common.errors.UnsupportedVersionException";
const INVALID_CONFIGURATION: &str = "org.apache.kafka.common.errors.InvalidConfigurationException";
const INVALID_TOPIC: &str = "org.apache.kafka.common.errors.InvalidTopicException";
const TYPES: &[&str] = &["broker-loggers", "topics", "clients", "users", "brokers", "ips", "client-metrics", "groups"];
/// Options that name an entity, with its type.
const NAMED: &[(&str, &str)] = &[
    ("topic", "topics"),
    ("client", "clients"),
    ("user", "users"),
    ("broker", "brokers"),
    ("broker-logger", "broker-loggers"),
    ("ip", "ips"),
    ("client-metrics", "client-metrics"),
    ("group", "groups"),
];
/// Options that select the default entity of a type.
const DEFAULTS: &[(&str, &str)] = &[
    ("client-defaults", "clients"),
    ("user-defaults", "users"),
    ("broker-defaults", "brokers"),
    ("ip-defaults", "ips"),
];

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-configs",
    about: "This tool helps to manipulate and describe entity config for a topic, client, user, broker, ip, client-metrics or group",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to."),
        value("bootstrap-controller", "host:port,...", "Controllers to connect to."),
        value("command-config", "file", "Properties for the admin client."),
        flag("alter", "Set and delete configs."),
        flag("describe", "Show configs that were set."),
        flag("all", "Show all configs, whether set or not."),
        value("entity-type", "type", "topics, clients, users, brokers, broker-loggers, ips, client-metrics or groups."),
        value("entity-name", "name", "The name of the entity."),
        flag("entity-default", "The default of all entities of the type."),
        value("add-config", "k=v,k=[v,v]", "Configs to set."),
        value("add-config-file", "file", "A properties file with configs to set."),
        value("delete-config", "k,k", "Configs to delete."),
        value("topic", "name", "A topic."),
        value("client", "id", "A client id."),
        flag("client-defaults", "The default of all clients."),
        value("user", "name", "A user's principal name."),
        flag("user-defaults", "The default of all users."),
        value("broker", "id", "A broker."),
        flag("broker-defaults", "The default of all brokers."),
        value("broker-logger", "id", "A broker's loggers."),
        flag("ip-defaults", "The default of all addresses."),
        value("ip", "address", "An address."),
        value("group", "id", "A group."),
        value("client-metrics", "name", "A subscription to client metrics."),
    ],
};

/// The entities that the command line selects.
struct Entities {
    /// Without duplicates.
    types: Vec<String>,
    /// The names in the order of the types; empty for a default.
    names: Vec<String>,
}

pub(super) fn run(args: &[String]) -> u8 {
    let outcome = prepare(args).and_then(|(opts, entities, admin)| {
        let work = async {
            if opts.has("alter") {
                alter::alter(&opts, &entities, &admin).await
            } else {
                describe::describe(&opts, &entities, &admin).await
            }
        };
        block_on(work).unwrap_or_else(|exception| Err(exception.into()))
    });
    SPEC.end(outcome, |exception| {
        // These classes include the subclasses that Kafka's tool catches with them.
        let known = [UNSUPPORTED_VERSION, ILLEGAL_ARGUMENT, NUMBER_FORMAT, INVALID_CONFIGURATION, INVALID_TOPIC];
        if known.contains(&exception.class.as_str()) || exception.class.starts_with("joptsimple.") {
            print_error(exception.text());
        } else {
            print_error(format_args!("Error while executing config command with args '{}'", args.join(" ")));
            exception.print_trace();
        }
        1
    })
}

fn prepare(args: &[String]) -> Result<(ParsedArgs, Entities, Admin), ToolExit> {
    let opts = SPEC.parse(args)?;
    SPEC.handle_help_and_version(&opts)?;
    let entities = check(&opts)?;
    let admin = admin(bootstrap(&opts, command_config(&opts)?)?)?;
    if opts.has("alter") && entities.types.len() != entities.names.len() {
        return Err(JavaException::illegal_argument("An entity name must be specified for every entity type").into());
    }
    Ok((opts, entities, admin))
}

fn entities(opts: &ParsedArgs) -> Result<Entities, JavaException> {
    let mut types = opts.all("entity-type").to_vec();
    let present = |flags: &'static [(&'static str, &'static str)]| flags.iter().filter(|(name, _)| opts.has(name));
    types.extend(present(NAMED).chain(present(DEFAULTS)).map(|(_, entity_type)| (*entity_type).to_owned()));
    let mut explicit_names = opts.all("entity-name").iter();
    let occurrences = opts.in_order(&["entity-name", "entity-default"]).into_iter();
    let mut names: Vec<String> = occurrences
        .map(
            |name| {
                if name == "entity-name" { explicit_names.next().cloned().unwrap_or_default() } else { String::new() }
            },
        )
        .collect();
    for (name, _) in present(NAMED) {
        names.extend(opts.one(name)?.map(str::to_owned));
    }
    names.extend(present(DEFAULTS).map(|_| String::new()));
    Ok(Entities { types, names })
}

fn check(opts: &ParsedArgs) -> Result<Entities, ToolExit> {
    let invalid = |message: String| ToolExit::from(JavaException::illegal_argument(message));
    if opts.count(&["alter", "describe"]) != 1 {
        return Err(ToolExit::Usage("Command must include exactly one action: --describe, --alter".to_owned()));
    }
    opts.forbid("describe", &["add-config", "delete-config"])?;
    let entities = entities(opts)?;
    let types = &entities.types;
    let duplicates: Vec<&str> = types
        .iter()
        .enumerate()
        .filter(|(at, entity_type)| types[..*at].contains(entity_type))
        .map(|(_, t)| t.as_str())
        .collect();
    if !duplicates.is_empty() {
        return Err(invalid(format!("Duplicate entity type(s) specified: {}", duplicates.join(","))));
    }

    if !opts.any(&["bootstrap-server", "bootstrap-controller"]) {
        return Err(invalid("Either --bootstrap-server or --bootstrap-controller must be specified.".to_owned()));
    }
    if let Some(unknown) = types.iter().find(|entity_type| !TYPES.contains(&entity_type.as_str())) {
        return Err(invalid(format!(
            "Invalid entity type {unknown}, the entity type must be one of {} with a --bootstrap-server or --bootstrap-controller argument",
            TYPES.join(", ")
        )));
    }

    let Some(first_type) = types.first() else {
        return Err(invalid("At least one entity type must be specified".to_owned()));
    };
    let is_user_and_client =
        types.len() == 2 && ["users", "clients"].iter().all(|entity_type| types.iter().any(|t| t == entity_type));
    if types.len() > 1 && !is_user_and_client {
        return Err(invalid("Only 'users' and 'clients' entity types may be specified together".to_owned()));
    }

    let has_specific_flag = NAMED.iter().chain(DEFAULTS).any(|(name, _)| opts.has(name));
    if opts.any(&["entity-name", "entity-type", "entity-default"]) && has_specific_flag {
        return Err(invalid(
            "--entity-{type,name,default} should not be used in conjunction with specific entity flags".to_owned(),
        ));
    }
    if opts.count(&["bootstrap-server", "bootstrap-controller"]) > 1 {
        return Err(invalid("Only one of --bootstrap-server or --bootstrap-controller can be specified".to_owned()));
    }

    let has = |entity_type: &str| types.iter().any(|t| t == entity_type);
    let has_name = entities.names.iter().any(|name| !name.is_empty());
    if has_name && (has("brokers") || has("broker-loggers")) {
        for option in ["entity-name", "broker", "broker-logger"] {
            if let Some(id) = opts.one(option)?.filter(|id| id.parse::<i32>().is_err()) {
                return Err(invalid(format!(
                    "The entity name for {first_type} must be a valid integer broker id, but it is: {id}"
                )));
            }
        }
    }

    if has_name && has("ips") {
        for option in ["entity-name", "ip"] {
            let is_unresolvable =
                |ip: &&str| !std::net::ToSocketAddrs::to_socket_addrs(&(*ip, 0)).is_ok_and(|a| a.count() > 0);
            if let Some(ip) = opts.one(option)?.filter(is_unresolvable) {
                return Err(invalid(format!(
                    "The entity name for {first_type} must be a valid IP or resolvable host, but it is: {ip}"
                )));
            }
        }
    }
    check_action(opts, &entities, has_name).map_err(invalid)?;
    Ok(entities)
}

fn check_action(opts: &ParsedArgs, entities: &Entities, has_name: bool) -> Result<(), String> {
    let types = entities.types.join(",");
    let has = |entity_type: &str| entities.types.iter().any(|t| t == entity_type);
    let has_default = has("users") || has("clients") || has("brokers") || has("ips");
    if opts.has("describe") {
        if !has_default && opts.has("entity-default") {
            return Err(format!("--entity-default must not be specified with --describe of {types}"));
        }
        if has("broker-loggers") && !has_name {
            return Err(format!("An entity name must be specified with --describe of {types}"));
        }
        return Ok(());
    }

    if has_default {
        if entities.names.is_empty() {
            return Err(
                "An entity-name or default entity must be specified with --alter of users, clients, brokers or ips"
                    .to_owned(),
            );
        }
    } else if !has_name {
        return Err(format!("An entity name must be specified with --alter of {types}"));
    }

    if opts.has("add-config") && opts.has("add-config-file") {
        return Err("Only one of --add-config or --add-config-file must be specified".to_owned());
    }
    if !opts.any(&["add-config", "add-config-file", "delete-config"]) {
        return Err(
            "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter"
                .to_owned(),
        );
    }
    Ok(())
}

/// The resource type of an entity type; `None` for those that have quotas instead of configs.
fn kind(entity_type: &str) -> Option<ConfigKind> {
    match entity_type {
        "topics" => Some(ConfigKind::Topic),
        "brokers" => Some(ConfigKind::Broker),
        "broker-loggers" => Some(ConfigKind::BrokerLogger),
        "client-metrics" => Some(ConfigKind::ClientMetrics),
        "groups" => Some(ConfigKind::Group),
        _ => None,
    }
}

/// A type without its last letter: `topic`, `client-metric`.
fn singular(entity_type: &str) -> &str {
    entity_type.get(..entity_type.len().saturating_sub(1)).unwrap_or(entity_type)
}

fn quota_type(entity_type: &str) -> &'static str {
    match entity_type {
        "users" => "user",
        "clients" => "client-id",
        _ => "ip",
    }
}

/// The components of a quota filter. A type without a name matches any name.
fn components(entities: &Entities) -> Result<Vec<(&'static str, QuotaMatch)>, JavaException> {
    if entities.names.len() > entities.types.len() {
        return Err(JavaException::illegal_argument("More entity names specified than entity types"));
    }
    let mut names = entities.names.iter();
    let component = |entity_type: &String| {
        let matches = match names.next() {
            None => QuotaMatch::Any,
            Some(name) if name.is_empty() => QuotaMatch::Default,
            Some(name) => QuotaMatch::Named(name.clone()),
        };
        (quota_type(entity_type), matches)
    };
    Ok(entities.types.iter().map(component).collect())
}
