//! Turns the options of `kafka-acls` into resources and entries, including those of `--producer` and `--consumer`.
//! Codes and names are those of Kafka's `ResourceType`, `PatternType`, `AclOperation` and `AclPermissionType`.

use std::fmt;

use crate::args::options::ParsedArgs;
use crate::failure::{JavaException, ToolExit};

pub(super) const ANY: i8 = 1;

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const DELEGATION_TOKEN: i8 = 6;
const USER: i8 = 7;
const KINDS: &[&str] = &["UNKNOWN", "ANY", "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"];

const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const PATTERNS: &[&str] = &["UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"];

const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DELETE: i8 = 6;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;
const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;
const IDEMPOTENT_WRITE: i8 = 12;
const CREATE_TOKENS: i8 = 13;
const DESCRIBE_TOKENS: i8 = 14;
const TWO_PHASE_COMMIT: i8 = 15;
const OPERATIONS: &[&str] = &[
    "UNKNOWN",
    "ANY",
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
];

const DENY: i8 = 2;
const ALLOW: i8 = 3;
const PERMISSIONS: &[&str] = &["UNKNOWN", "ANY", "DENY", "ALLOW"];

fn name(names: &[&'static str], number: i8) -> &'static str {
    usize::try_from(number).ok().and_then(|number| names.get(number).copied()).unwrap_or("UNKNOWN")
}

pub(super) fn kind_name(kind: i8) -> &'static str {
    name(KINDS, kind)
}

pub(super) fn pattern_name(pattern: i8) -> &'static str {
    name(PATTERNS, pattern)
}

pub(super) fn operation_name(operation: i8) -> &'static str {
    name(OPERATIONS, operation)
}

pub(super) fn permission_name(permission: i8) -> &'static str {
    name(PERMISSIONS, permission)
}

/// `ResourcePattern`: one resource by name, or all that match a pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Resource {
    pub(super) kind: i8,
    pub(super) name: String,
    pub(super) pattern: i8,
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, pattern) = (kind_name(self.kind), pattern_name(self.pattern));
        write!(f, "ResourcePattern(resourceType={kind}, name={}, patternType={pattern})", self.name)
    }
}

/// `AccessControlEntry`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) principal: String,
    pub(super) host: String,
    pub(super) operation: i8,
    pub(super) permission: i8,
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (operation, permission) = (operation_name(self.operation), permission_name(self.permission));
        let (principal, host) = (&self.principal, &self.host);
        write!(f, "(principal={principal}, host={host}, operation={operation}, permissionType={permission})")
    }
}

/// Entries by resource, without duplicate resources or entries.
pub(super) type AclsByResource = Vec<(Resource, Vec<Entry>)>;

/// Adds entries to a resource.
pub(super) fn add_entries(
    requested: &mut AclsByResource,
    resource: Resource,
    entries: impl IntoIterator<Item = Entry>,
) {
    let at = requested.iter().position(|(known, _)| *known == resource).unwrap_or_else(|| {
        requested.push((resource, Vec::new()));
        requested.len() - 1
    });
    for entry in entries {
        if !requested[at].1.contains(&entry) {
            requested[at].1.push(entry);
        }
    }
}

/// Returns the entries for `--add`, which needs a concrete pattern type and at least one principal.
pub(super) fn to_add(opts: &ParsedArgs) -> Result<AclsByResource, ToolExit> {
    let pattern = pattern(opts)?;
    if pattern != LITERAL && pattern != PREFIXED {
        let name = pattern_name(pattern);
        let message = format!("A '--resource-pattern-type' value of '{name}' is not valid when adding acls.");
        return Err(ToolExit::Usage(message));
    }
    let requested = requested(opts)?;
    if requested.iter().any(|(_, entries)| entries.is_empty()) {
        let message = "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.";
        return Err(ToolExit::Usage(message.to_owned()));
    }
    Ok(requested)
}

/// The ACLs that the resources, principals, hosts, operations and roles of a command line describe.
pub(super) fn requested(opts: &ParsedArgs) -> Result<AclsByResource, ToolExit> {
    let mut requested = AclsByResource::new();
    let mut role = |parts: &[(i8, &[i8])]| -> Result<(), ToolExit> {
        let resources = required_resources(opts)?;
        for (kind, operations) in parts {
            let entries = entries(opts, operations)?;
            for resource in resources.iter().filter(|resource| resource.kind == *kind) {
                add_entries(&mut requested, resource.clone(), entries.clone());
            }
        }
        Ok(())
    };

    if opts.has("producer") {
        role(&[(TOPIC, &[WRITE, DESCRIBE, CREATE]), (TRANSACTIONAL_ID, &[WRITE, DESCRIBE])])?;
        if opts.has("idempotent") {
            add_entries(&mut requested, cluster(), entries(opts, &[IDEMPOTENT_WRITE])?);
        }
        if opts.has("consumer") {
            let consumer_acls = self::consumer(opts)?;
            consumer_acls.into_iter().for_each(|(resource, entries)| add_entries(&mut requested, resource, entries));
        }
    } else if opts.has("consumer") {
        requested = consumer(opts)?;
    } else {
        let entries = entries(opts, &operations(opts))?;
        for resource in required_resources(opts)? {
            add_entries(&mut requested, resource, entries.clone());
        }
    }

    check(&requested)?;
    Ok(requested)
}

fn consumer(opts: &ParsedArgs) -> Result<AclsByResource, ToolExit> {
    let mut requested = AclsByResource::new();
    for resource in required_resources(opts)? {
        match resource.kind {
            TOPIC => add_entries(&mut requested, resource, entries(opts, &[READ, DESCRIBE])?),
            GROUP => add_entries(&mut requested, resource, entries(opts, &[READ])?),
            _ => {}
        }
    }
    Ok(requested)
}

/// Checks that each resource type supports the operations of its entries.
fn check(requested: &AclsByResource) -> Result<(), ToolExit> {
    for (resource, entries) in requested {
        let supported = supported(resource.kind);
        if entries.iter().any(|entry| !supported.contains(&entry.operation)) {
            let supported: Vec<&str> = supported.iter().map(|operation| operation_name(*operation)).collect();
            let (kind, supported) = (kind_name(resource.kind), supported.join(", "));
            return Err(ToolExit::Usage(format!("ResourceType {kind} only supports operations [{supported}]")));
        }
    }
    Ok(())
}

fn supported(kind: i8) -> &'static [i8] {
    match kind {
        TOPIC => &[ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS],
        GROUP => &[ALL, READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS],
        CLUSTER => &[ALL, CREATE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE],
        TRANSACTIONAL_ID => &[ALL, WRITE, DESCRIBE, TWO_PHASE_COMMIT],
        DELEGATION_TOKEN => &[ALL, DESCRIBE],
        USER => &[ALL, CREATE_TOKENS, DESCRIBE_TOKENS],
        _ => &[ALL],
    }
}

/// Parses the operations. Their names are case-insensitive and have no underscore: `DescribeConfigs`, not
/// `DESCRIBE_CONFIGS`.
fn operations(opts: &ParsedArgs) -> Vec<i8> {
    let number = |text: &String| {
        let text = text.trim().to_uppercase();
        let found = OPERATIONS.iter().position(|name| name.replace('_', "") == text);
        found.and_then(|number| i8::try_from(number).ok()).unwrap_or_default()
    };
    let operations: Vec<i8> = opts.all("operation").iter().map(number).collect();
    if operations.is_empty() { vec![ALL] } else { operations }
}

fn entries(opts: &ParsedArgs, operations: &[i8]) -> Result<Vec<Entry>, JavaException> {
    let sides = [("allow-principal", "allow-host", ALLOW), ("deny-principal", "deny-host", DENY)];
    let mut entries = Vec::new();
    let named: Vec<Vec<String>> =
        sides.iter().map(|(option, _, _)| principals(opts, option)).collect::<Result<_, JavaException>>()?;
    for ((_, host_option, permission), principals) in sides.into_iter().zip(named) {
        let hosts: Vec<String> = match opts.all(host_option) {
            [] => vec!["*".to_owned()],
            hosts => hosts.iter().map(|host| host.trim().to_owned()).collect(),
        };
        for principal in &principals {
            for host in &hosts {
                for operation in operations.iter().copied() {
                    if operation == ANY {
                        return Err(JavaException::illegal_argument("operation must not be ANY"));
                    }
                    entries.push(Entry { principal: principal.clone(), host: host.clone(), operation, permission });
                }
            }
        }
    }
    Ok(entries)
}

/// The principals of an option, each `type:name`.
pub(super) fn principals(opts: &ParsedArgs, option: &str) -> Result<Vec<String>, JavaException> {
    let mut principals = Vec::new();
    for text in opts.all(option) {
        let text = text.trim();
        if !text.contains(':') {
            let message = format!("expected a string in format principalType:principalName but got {text}");
            return Err(JavaException::illegal_argument(message));
        }
        if !principals.iter().any(|known| known == text) {
            principals.push(text.to_owned());
        }
    }
    Ok(principals)
}

fn pattern(opts: &ParsedArgs) -> Result<i8, JavaException> {
    let Some(text) = opts.one("resource-pattern-type")? else { return Ok(LITERAL) };
    let number = PATTERNS.iter().position(|name| name.eq_ignore_ascii_case(text));
    match number.and_then(|number| i8::try_from(number).ok()) {
        Some(number) if number > 0 => Ok(number),
        found => {
            let reason = if found.is_some() {
                format!("Unknown resource-pattern-type: {text}")
            } else {
                format!("Value [{text}] is not one of [{}]", PATTERNS[1..].join("|"))
            };
            Err(JavaException {
                cause: Some(Box::new(JavaException::new("joptsimple.ValueConversionException", reason))),
                ..JavaException::new(
                    "joptsimple.OptionArgumentConversionException",
                    format!("Cannot parse argument '{text}' of option resource-pattern-type"),
                )
            })
        }
    }
}

fn cluster() -> Resource {
    Resource { kind: CLUSTER, name: "kafka-cluster".to_owned(), pattern: LITERAL }
}

fn required_resources(opts: &ParsedArgs) -> Result<Vec<Resource>, ToolExit> {
    let resources = resources(opts)?;
    if resources.is_empty() {
        return Err(ToolExit::Usage(
            "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or --delegation-token <Delegation Token ID>".to_owned(),
        ));
    }
    Ok(resources)
}

/// The resources that the options name.
pub(super) fn resources(opts: &ParsedArgs) -> Result<Vec<Resource>, ToolExit> {
    let pattern = pattern(opts)?;
    let mut resources = Vec::new();
    let mut named = |option: &str, kind: i8| {
        for text in opts.all(option) {
            // Whitespace is significant in a transactional id.
            let name = if kind == TRANSACTIONAL_ID { text.as_str() } else { text.trim() };
            let resource = Resource { kind, name: name.to_owned(), pattern };
            if !resources.contains(&resource) {
                resources.push(resource);
            }
        }
    };
    named("topic", TOPIC);
    named("group", GROUP);
    named("transactional-id", TRANSACTIONAL_ID);
    named("delegation-token", DELEGATION_TOKEN);
    named("user-principal", USER);
    // The cluster resource has a fixed name, so only a literal pattern applies.
    if pattern == LITERAL && opts.any(&["cluster", "idempotent"]) {
        resources.push(cluster());
    }
    Ok(resources)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acls(line: &str) -> Result<Vec<String>, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let opts = super::super::SPEC.parse(&words).unwrap();
        let describe = |(resource, entries): (Resource, Vec<Entry>)| {
            let entries = entries.into_iter().map(move |entry| {
                let (kind, operation) = (kind_name(resource.kind), operation_name(entry.operation));
                let permission = permission_name(entry.permission);
                format!("{kind} {} {permission} {} {operation} {}", resource.name, entry.principal, entry.host)
            });
            entries.collect::<Vec<String>>()
        };
        match to_add(&opts) {
            Ok(requested) => Ok(requested.into_iter().flat_map(describe).collect()),
            Err(ToolExit::Usage(message)) => Err(message),
            Err(ToolExit::Exception(exception)) => Err(exception.text().to_owned()),
            Err(ToolExit::Exit(code)) => Err(code.to_string()),
        }
    }

    #[test]
    fn every_principal_host_and_operation_has_an_entry() {
        let all = acls(
            "--topic t --allow-principal User:a --deny-principal User:b --deny-host h --operation describeconfigs",
        );
        assert_eq!(all.unwrap(), ["TOPIC t ALLOW User:a DESCRIBE_CONFIGS *", "TOPIC t DENY User:b DESCRIBE_CONFIGS h"]);
        let all = acls("--cluster --group g --allow-principal User:a --allow-host h --allow-host i");
        assert_eq!(
            all.unwrap(),
            [
                "GROUP g ALLOW User:a ALL h",
                "GROUP g ALLOW User:a ALL i",
                "CLUSTER kafka-cluster ALLOW User:a ALL h",
                "CLUSTER kafka-cluster ALLOW User:a ALL i"
            ]
        );
    }

    #[test]
    fn producer_and_consumer_get_their_operations() {
        let all = acls("--producer --consumer --idempotent --topic t --group g --allow-principal User:a").unwrap();
        let all: Vec<String> = all.iter().map(|line| line.replace(" ALLOW User:a", "").replace(" *", "")).collect();
        assert_eq!(
            all,
            [
                "TOPIC t WRITE",
                "TOPIC t DESCRIBE",
                "TOPIC t CREATE",
                "TOPIC t READ",
                "CLUSTER kafka-cluster IDEMPOTENT_WRITE",
                "GROUP g READ"
            ]
        );
    }

    #[test]
    fn invalid_options_are_refused() {
        let error = |line: &str| acls(line).unwrap_err();
        assert!(error("--topic t").starts_with("You must specify one of: --allow-principal, --deny-principal"));
        assert!(error("--allow-principal User:a").starts_with("You must provide at least one resource"));
        assert!(error("--topic t --allow-principal a").ends_with("principalType:principalName but got a"));
        assert!(error("--topic t --resource-pattern-type any").contains("'ANY' is not valid when adding"));
        assert_eq!(
            error("--delegation-token d --allow-principal User:a --operation Read"),
            "ResourceType DELEGATION_TOKEN only supports operations [ALL, DESCRIBE]"
        );
    }
}
