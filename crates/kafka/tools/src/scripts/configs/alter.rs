//! `--alter`: sets and deletes configs, quotas and SCRAM credentials.

use std::collections::{BTreeMap, BTreeSet};

use andiron_client::Admin;
use andiron_client::admin::{ConfigKind, ConfigResource, QuotaEntity, ScramChange};
use andiron_java::hash::in_hash_order;
use andiron_protocol::scram::{ITERATIONS_DEFAULT, ITERATIONS_MIN, Mechanism};

use super::describe::{Scope, entries};
use super::{Entities, INVALID_CONFIGURATION, UNSUPPORTED_VERSION, components, kind, quota_type, singular};
use crate::args::options::ParsedArgs;
use crate::clients::session::load_properties;
use crate::failure::{JavaException, ToolExit};
use crate::print::print_line;

const CLIENT_QUOTAS: &[&str] =
    &["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
const IP_QUOTAS: &[&str] = &["connection_creation_rate"];

pub(super) async fn alter(opts: &ParsedArgs, entities: &Entities, admin: &Admin) -> Result<(), ToolExit> {
    let added = added(opts)?;
    let deleted: Vec<String> = opts
        .all("delete-config")
        .iter()
        .flat_map(|text| text.split(','))
        .filter(|name| !name.is_empty())
        .map(|name| name.trim().to_owned())
        .collect();

    let first_type = entities.types.first().map(String::as_str).unwrap_or_default();
    let name = entities.names.first().map(String::as_str).unwrap_or_default();
    match kind(first_type) {
        Some(kind) => resource(kind, first_type, name, &added, &deleted, admin).await?,
        None => match check_names(first_type, entities, &added, &deleted)? {
            AlterKind::Quotas => quotas(entities, &added, &deleted, admin).await?,
            AlterKind::Scram => scram(name, &added, &deleted, admin).await?,
        },
    }

    if name.is_empty() {
        print_line(format_args!("Completed updating default config for {first_type} in the cluster."));
    } else {
        print_line(format_args!("Completed updating config for {} {name}.", singular(first_type)));
    }
    Ok(())
}

/// Splits at the separators outside square brackets.
fn split(text: &str, separator: char) -> Vec<String> {
    let (mut pieces, mut in_brackets) = (vec![String::new()], false);
    for c in text.chars() {
        match c {
            '[' => in_brackets = true,
            ']' => in_brackets = false,
            _ => {}
        }
        if c == separator && !in_brackets {
            pieces.push(String::new());
        } else if let Some(piece) = pieces.last_mut() {
            piece.push(c);
        }
    }
    pieces
}

fn added(opts: &ParsedArgs) -> Result<BTreeMap<String, String>, JavaException> {
    let mut added = BTreeMap::new();
    if let Some(file) = opts.one("add-config-file")? {
        added.extend(load_properties(file)?);
    }
    if let Some(text) = opts.one("add-config")? {
        let mut pairs = split(text, ',');
        while pairs.len() > 1 && pairs.last().is_some_and(String::is_empty) {
            pairs.pop();
        }
        for pair in pairs {
            match split(&pair, '=').as_slice() {
                [name, value] => {
                    let value: String = value.chars().filter(|c| !"[]".contains(*c)).collect();
                    added.insert(name.trim().to_owned(), value.trim().to_owned());
                }
                _ => {
                    return Err(JavaException::illegal_argument(
                        "Invalid entity config: all configs to be added must be in the format \"key=val\" or  \"key=[val1,val2]\" to group values which contain commas.",
                    ));
                }
            }
        }
    }

    let is_legal = |c: char| c.is_ascii_alphanumeric() || "$._-".contains(c);
    match added.keys().find(|name| !name.chars().all(is_legal)) {
        Some(name) => Err(JavaException::illegal_argument(format!("Invalid character found for config key: {name}"))),
        None => Ok(added),
    }
}

async fn resource(
    kind: ConfigKind,
    entity_type: &str,
    name: &str,
    added: &BTreeMap<String, String>,
    deleted: &[String],
    admin: &Admin,
) -> Result<(), JavaException> {
    if kind == ConfigKind::Broker && !name.is_empty() && name.parse::<i32>().is_err() {
        return Err(JavaException::illegal_argument(format!(
            "The entity name for {entity_type} must be a valid integer broker id, found: {name}"
        )));
    }
    if kind == ConfigKind::BrokerLogger {
        let loggers: Vec<String> =
            entries(kind, name, Scope::Dynamic, admin).await?.into_iter().map(|e| e.name).collect();
        let unknown = deleted.iter().chain(added.keys()).filter(|logger| !loggers.contains(logger));
        let unknown: Vec<&str> = unknown.map(String::as_str).collect();
        if !unknown.is_empty() {
            let message = format!("Invalid broker logger(s): {}", unknown.join(","));
            return Err(JavaException::new(INVALID_CONFIGURATION, message));
        }
    }

    let mut changes: Vec<(String, Option<String>)> = deleted.iter().map(|name| (name.clone(), None)).collect();
    changes.extend(added.iter().map(|(name, value)| (name.clone(), Some(value.clone()))));
    let resource = ConfigResource { kind, name: name.to_owned() };
    let outcome = admin.alter_configs(&resource, &changes).await.map_err(JavaException::from);
    let outcome = outcome.and_then(|outcome| outcome.map_err(JavaException::from));
    outcome.map_err(|exception| {
        if exception.class == UNSUPPORTED_VERSION && kind != ConfigKind::BrokerLogger {
            JavaException::new(
                UNSUPPORTED_VERSION,
                "The INCREMENTAL_ALTER_CONFIGS API is not supported by the cluster. The API is supported starting from version 2.3.0. You may want to use an older version of this tool to interact with your cluster, or upgrade your brokers to version 2.3.0 or newer to avoid this error.",
            )
        } else {
            exception.in_execution_exception()
        }
    })
}

/// Fails if one of the names is not allowed. `message` is the sentence about what is.
fn check_allowed<'a>(
    names: impl IntoIterator<Item = &'a String>,
    is_allowed: impl Fn(&String) -> bool,
    message: &str,
    separator: &str,
) -> Result<(), JavaException> {
    let unknown: BTreeSet<&String> = names.into_iter().filter(|name| !is_allowed(name)).collect();
    if unknown.is_empty() {
        return Ok(());
    }
    let names = in_hash_order(unknown.into_iter().map(String::as_str).collect()).join(separator);
    Err(JavaException::illegal_argument(format!(
        "{message} using --bootstrap-server. Unexpected config names: {names}"
    )))
}

/// What the config names of a user, client or IP refer to.
enum AlterKind {
    Quotas,
    Scram,
}

fn check_names(
    first_type: &str,
    entities: &Entities,
    added: &BTreeMap<String, String>,
    deleted: &[String],
) -> Result<AlterKind, JavaException> {
    let is_in = |known: &[&str], name: &String| known.contains(&name.as_str());
    if first_type == "ips" {
        let message = "Only connection quota configs can be added for 'ips'";
        check_allowed(added.keys().chain(deleted), |name| is_in(IP_QUOTAS, name), message, ", ")?;
        return Ok(AlterKind::Quotas);
    }

    let scram = |name: &String| Mechanism::of_name(name).is_some();
    let is_user = first_type == "users" && entities.types.len() == 1;
    let is_allowed = |name: &String| is_in(CLIENT_QUOTAS, name) || (is_user && scram(name));
    let (what, whom) = if is_user { ("quota and SCRAM credential", "users") } else { ("quota", "clients") };
    check_allowed(added.keys(), is_allowed, &format!("Only {what} configs can be added for '{whom}'"), ",")?;
    check_allowed(deleted, is_allowed, &format!("Only {what} configs can be deleted for '{whom}'"), ",")?;

    if added.keys().chain(deleted).any(scram) {
        if entities.names.iter().any(String::is_empty) {
            return Err(JavaException::illegal_argument(
                "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server.",
            ));
        }
        if added.keys().chain(deleted).any(|name| is_in(CLIENT_QUOTAS, name)) {
            return Err(JavaException::illegal_argument(
                "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.",
            ));
        }
        return Ok(AlterKind::Scram);
    }
    Ok(AlterKind::Quotas)
}

async fn quotas(
    entities: &Entities,
    added: &BTreeMap<String, String>,
    deleted: &[String],
    admin: &Admin,
) -> Result<(), JavaException> {
    let old = admin.describe_client_quotas(&components(entities)?).await;
    let old = old.map_err(JavaException::execution)?;
    let old: Vec<String> =
        old.into_iter().next().map(|(_, values)| values.into_iter().map(|(key, _)| key).collect()).unwrap_or_default();
    let absent: Vec<&str> = deleted.iter().filter(|name| !old.contains(name)).map(String::as_str).collect();
    if !absent.is_empty() {
        return Err(JavaException::new(INVALID_CONFIGURATION, format!("Invalid config(s): {}", absent.join(","))));
    }

    let mut changes: Vec<(String, Option<f64>)> = Vec::new();
    for (key, value) in added {
        let invalid =
            |_| JavaException::illegal_argument(format!("Cannot parse quota configuration value for {key}: {value}"));
        changes.push((key.clone(), Some(value.parse().map_err(invalid)?)));
    }

    changes.extend(deleted.iter().map(|key| (key.clone(), None)));
    let names = entities.names.iter().map(|name| (!name.is_empty()).then(|| name.clone()));
    let entity: QuotaEntity =
        entities.types.iter().map(|entity_type| quota_type(entity_type).to_owned()).zip(names).collect();
    let outcome = admin.alter_client_quotas(&entity, &changes).await.map_err(JavaException::from);
    outcome.and_then(|outcome| outcome.map_err(JavaException::from)).map_err(JavaException::in_execution_exception)
}

async fn scram(
    user: &str,
    added: &BTreeMap<String, String>,
    deleted: &[String],
    admin: &Admin,
) -> Result<(), JavaException> {
    let mut changes: Vec<ScramChange> =
        deleted.iter().filter_map(|name| Mechanism::of_name(name)).map(ScramChange::Delete).collect();
    for (name, value) in added {
        let Some(mechanism) = Mechanism::of_name(name) else { continue };
        changes.push(credential(mechanism, value)?);
    }
    let outcome = admin.alter_scram_credentials(user, &changes).await.map_err(JavaException::from);
    outcome.and_then(|outcome| outcome.map_err(JavaException::from)).map_err(JavaException::in_execution_exception)
}

/// Parses `iterations=8192,password=secret`. The iterations are optional, and -1 selects the default.
fn credential(mechanism: Mechanism, text: &str) -> Result<ScramChange, JavaException> {
    let name = mechanism.name();
    let invalid =
        || JavaException::illegal_argument(format!("Invalid credential property {}={text}", name.replace('-', "_")));
    let (iterations, rest) = match text.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',').map(|(number, rest)| (Some(number), rest)).ok_or_else(invalid)?,
        None => (None, text),
    };
    let password = rest.strip_prefix("password=").ok_or_else(invalid)?;
    let number = |text: &str| text.strip_prefix('-').unwrap_or(text).bytes().all(|digit| digit.is_ascii_digit());
    let iterations = match iterations {
        None | Some("-1") => ITERATIONS_DEFAULT,
        Some(text) if number(text) => text.parse().map_err(|_| JavaException::number_format(text))?,
        Some(_) => return Err(invalid()),
    };
    if iterations < ITERATIONS_MIN {
        return Err(JavaException::illegal_argument(format!(
            "Iterations {iterations} is less than the minimum {ITERATIONS_MIN} required for {name}"
        )));
    }
    Ok(ScramChange::Set { mechanism, iterations, password: password.to_owned() })
}
