//! `--describe`: configs of resources, quotas of clients, SCRAM credentials of users.

use std::collections::BTreeSet;

use andiron_client::admin::{ConfigEntry, ConfigKind, ConfigResource, QuotaEntity, config_source};
use andiron_client::{Admin, AdminError};
use andiron_java::hash::{hash_order_with_capacity, in_hash_order, string_hash};
use andiron_java::number::double;
use andiron_protocol::error::ErrorCode;
use andiron_protocol::scram::Mechanism;
use serde_json::json;

use super::{Entities, components, kind, singular};
use crate::args::options::ParsedArgs;
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, print_line};

pub(super) async fn describe(opts: &ParsedArgs, entities: &Entities, admin: &Admin) -> Result<(), ToolExit> {
    let mut rows = Rows::default();
    let first_type = entities.types.first().map(String::as_str).unwrap_or_default();
    if let Some(kind) = kind(first_type) {
        resources(opts, first_type, kind, entities.names.first(), admin, &mut rows).await?;
    } else {
        quotas(opts, entities, admin, &mut rows).await?;
        if first_type != "ips" {
            scram(opts, entities, admin, &mut rows).await?;
        }
    }
    if opts.json() {
        rows.print();
    }
    Ok(())
}

async fn resources(
    opts: &ParsedArgs,
    entity_type: &str,
    kind: ConfigKind,
    name: Option<&String>,
    admin: &Admin,
    rows: &mut Rows,
) -> Result<(), ToolExit> {
    let all = opts.has("all");
    if let Some(name) = name.filter(|_| !all)
        && !exists(opts, kind, name, admin).await?
    {
        print_line(format_args!(
            "The {} '{name}' doesn't exist and doesn't have dynamic config.",
            singular(entity_type)
        ));
        return Ok(());
    }

    let names = match name {
        Some(name) => vec![name.clone()],
        None => names(opts, kind, admin).await?,
    };
    for name in names {
        if kind == ConfigKind::Topic && !name.is_empty() {
            validate_topic(&name)?;
        }
        if !opts.json() {
            if name.is_empty() {
                print_line(format_args!("Default configs for {entity_type} in the cluster are:"));
            } else {
                let which = if all { "All" } else { "Dynamic" };
                print_line(format_args!("{which} configs for {} {name} are:", singular(entity_type)));
            }
        }

        for entry in entries(kind, &name, if all { Scope::All } else { Scope::Dynamic }, admin).await? {
            if opts.json() {
                let synonym = |s: &andiron_client::admin::ConfigSynonym| json!({"source": config_source(s.source), "name": s.name, "value": s.value});
                rows.row([
                    ("entityType", json!(entity_type)),
                    ("entityName", json!(name)),
                    ("name", json!(entry.name)),
                    ("value", json!(entry.value)),
                    ("sensitive", json!(entry.sensitive)),
                    ("synonyms", entry.synonyms.iter().map(synonym).collect()),
                ]);
            } else {
                print_line(line(&entry));
            }
        }
    }
    Ok(())
}

async fn topics(admin: &Admin) -> Result<Vec<String>, JavaException> {
    let topics = admin.list_topics().await.map_err(JavaException::execution)?;
    Ok(in_hash_order(topics.into_iter().map(|topic| topic.name).collect()))
}

/// The ids of the brokers, or with `--bootstrap-controller` of the controllers.
async fn nodes(opts: &ParsedArgs, admin: &Admin) -> Result<Vec<String>, JavaException> {
    let cluster =
        admin.describe_nodes(opts.has("bootstrap-controller"), false).await.map_err(JavaException::execution)?;
    Ok(cluster.brokers.iter().map(|(broker, _)| broker.id.to_string()).collect())
}

async fn groups(admin: &Admin) -> Result<Vec<String>, JavaException> {
    let groups = admin.list_groups(&[], &[]).await.map_err(JavaException::execution)?;
    Ok(groups.into_iter().map(|group| group.group).collect())
}

/// The groups that have dynamic configs; `None` if the broker cannot list them.
async fn group_configs(admin: &Admin) -> Result<Option<Vec<String>>, JavaException> {
    match admin.list_config_resources(ConfigKind::Group).await {
        Ok(names) => Ok(Some(names)),
        Err(AdminError::Unsupported { .. }) => Ok(None),
        Err(AdminError::Refused {
            code: ErrorCode::ClusterAuthorizationFailed | ErrorCode::UnsupportedVersion,
            ..
        }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

async fn exists(opts: &ParsedArgs, kind: ConfigKind, name: &String, admin: &Admin) -> Result<bool, JavaException> {
    Ok(match kind {
        ConfigKind::Topic => {
            validate_topic(name)?;
            topics(admin).await?.contains(name)
        }
        ConfigKind::Broker | ConfigKind::BrokerLogger => name.is_empty() || nodes(opts, admin).await?.contains(name),
        ConfigKind::ClientMetrics => admin
            .list_config_resources(ConfigKind::ClientMetrics)
            .await
            .map_err(JavaException::execution)?
            .contains(name),
        ConfigKind::Group => {
            groups(admin).await?.contains(name)
                || group_configs(admin).await?.is_none_or(|configured| configured.contains(name))
        }
    })
}

async fn names(opts: &ParsedArgs, kind: ConfigKind, admin: &Admin) -> Result<Vec<String>, JavaException> {
    Ok(match kind {
        ConfigKind::Topic => topics(admin).await?,
        ConfigKind::Broker | ConfigKind::BrokerLogger => {
            let mut brokers = nodes(opts, admin).await?;
            brokers.push(String::new());
            brokers
        }
        ConfigKind::ClientMetrics => admin.list_config_resources(kind).await.map_err(JavaException::execution)?,
        ConfigKind::Group => {
            let mut names: BTreeSet<String> = groups(admin).await?.into_iter().collect();
            names.extend(group_configs(admin).await?.unwrap_or_default());
            names.into_iter().collect()
        }
    })
}

/// `Topic.validate`.
fn validate_topic(name: &str) -> Result<(), JavaException> {
    const NAME_LENGTH_MAX: usize = 249;
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let reason = if name.is_empty() {
        "the empty string is not allowed".to_owned()
    } else if name == "." || name == ".." {
        format!("'{name}' is not allowed")
    } else if name.len() > NAME_LENGTH_MAX {
        format!("the length of '{name}' is longer than the max allowed length {NAME_LENGTH_MAX}")
    } else if !name.chars().all(is_legal) {
        format!("'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")
    } else {
        return Ok(());
    };
    Err(JavaException::from_code(ErrorCode::InvalidTopicException, &format!("Topic name is invalid: {reason}")))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    All,
    /// Only the configs that were set for the resource itself.
    Dynamic,
}

/// The config entries of a resource, sorted by name.
pub(super) async fn entries(
    kind: ConfigKind,
    name: &str,
    scope: Scope,
    admin: &Admin,
) -> Result<Vec<ConfigEntry>, JavaException> {
    let dynamic_source = match kind {
        ConfigKind::Topic => Some(1),
        ConfigKind::Broker if name.is_empty() => Some(3),
        ConfigKind::Broker => Some(2),
        ConfigKind::BrokerLogger => None,
        ConfigKind::ClientMetrics => Some(7),
        ConfigKind::Group => Some(8),
    };

    let resource = ConfigResource { kind, name: name.to_owned() };
    let described =
        admin.describe_configs(std::slice::from_ref(&resource), true).await.map_err(JavaException::execution)?;
    let mut entries = Vec::new();
    for configs in described {
        entries.extend(configs.map_err(JavaException::execution)?);
    }
    entries.retain(|entry| scope == Scope::All || dynamic_source.is_none_or(|source| source == entry.source));
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

fn line(entry: &ConfigEntry) -> String {
    let or_null = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
    let synonyms: Vec<String> = entry
        .synonyms
        .iter()
        .map(|s| format!("{}:{}={}", config_source(s.source), s.name, or_null(&s.value)))
        .collect();
    let (value, synonyms) = (or_null(&entry.value), synonyms.join(", "));
    format!("  {}={value} sensitive={} synonyms={{{synonyms}}}", entry.name, entry.sensitive)
}

/// `ClientQuotaEntity.hashCode`.
fn entity_hash(entity: &QuotaEntity) -> i32 {
    let part = |(entity_type, name): &(String, Option<String>)| {
        string_hash(entity_type) ^ name.as_deref().map_or(0, string_hash)
    };
    31i32.wrapping_add(entity.iter().map(part).fold(0i32, i32::wrapping_add))
}

async fn quotas(opts: &ParsedArgs, entities: &Entities, admin: &Admin, rows: &mut Rows) -> Result<(), ToolExit> {
    let found = admin.describe_client_quotas(&components(entities)?).await.map_err(JavaException::execution)?;
    // Java sizes both maps for the number of entries in the response.
    for (entity, values) in hash_order_with_capacity(found.len(), found, |(entity, _)| entity_hash(entity)) {
        let values = hash_order_with_capacity(values.len(), values, |(key, _)| string_hash(key));
        if opts.json() {
            let names: serde_json::Map<String, serde_json::Value> =
                entity.iter().map(|(entity_type, name)| (entity_type.clone(), json!(name))).collect();
            let quotas: serde_json::Map<String, serde_json::Value> =
                values.iter().map(|(key, value)| (key.clone(), json!(value))).collect();
            rows.row([("entity", names.into()), ("quotas", quotas.into())]);
            continue;
        }

        let part = |entity_type: &str| {
            let (_, name) = entity.iter().find(|(known, _)| known == entity_type)?;
            let entity_type = if entity_type == "user" { "user-principal" } else { entity_type };
            Some(
                name.as_ref()
                    .map_or_else(|| format!("the default {entity_type}"), |name| format!("{entity_type} '{name}'")),
            )
        };
        let parts: Vec<String> = ["user", "client-id", "ip"].into_iter().filter_map(part).collect();
        let values: Vec<String> = values.iter().map(|(key, value)| format!("{key}={}", double(*value))).collect();
        print_line(format_args!("Quota configs for {} are {}", parts.join(", "), values.join(", ")));
    }
    Ok(())
}

async fn scram(opts: &ParsedArgs, entities: &Entities, admin: &Admin, rows: &mut Rows) -> Result<(), ToolExit> {
    if entities.types.iter().any(|entity_type| entity_type == "clients") || entities.names.iter().any(String::is_empty)
    {
        return Ok(());
    }
    let mechanism = |number: i8| Mechanism::of_number(number).map_or("UNKNOWN", Mechanism::name);
    for (user, credentials) in
        admin.describe_scram_credentials(&entities.names).await.map_err(JavaException::execution)?
    {
        match credentials {
            // Skip a user without credentials.
            Err((ErrorCode::ResourceNotFound, _)) => {}
            Err(refusal) => {
                let exception = JavaException::execution(refusal);
                print_line(format_args!(
                    "Error retrieving SCRAM credential configs for user-principal '{user}': ExecutionException: {}",
                    exception.text()
                ));
            }
            Ok(credentials) if opts.json() => {
                let each = |(number, iterations): &(i8, i32)| json!({"mechanism": mechanism(*number), "iterations": iterations});
                rows.row([("user", json!(user)), ("scram", credentials.iter().map(each).collect())]);
            }
            Ok(credentials) => {
                let each = |(number, iterations): &(i8, i32)| format!("{}=iterations={iterations}", mechanism(*number));
                let text: Vec<String> = credentials.iter().map(each).collect();
                print_line(format_args!(
                    "SCRAM credential configs for user-principal '{user}' are {}",
                    text.join(", ")
                ));
            }
        }
    }
    Ok(())
}
