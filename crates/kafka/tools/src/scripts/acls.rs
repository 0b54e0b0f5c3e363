//! `kafka-acls` (`org.apache.kafka.tools.AclCommand`).

mod entries;

use std::io::{BufRead as _, IsTerminal as _};

use andiron_client::Admin;
use andiron_client::admin::{Acl, AclFilter};
use serde_json::json;

use crate::args::options::{ParsedArgs, ToolSpec, flag, maybe_value, value};
use crate::clients::session::{admin, block_on, load_optional, with};
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, print_line};
use entries::{ANY, Entry, Resource};

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-acls",
    about: "This tool helps to manage acls on kafka.",
    json: true,
    flags: &[
        value(
            "bootstrap-server",
            "host:port,...",
            "Brokers to connect to. This or --bootstrap-controller is required.",
        ),
        value("bootstrap-controller", "host:port,...", "Controllers to connect to."),
        maybe_value("command-config", "file", "Properties for the admin client."),
        flag("add", "Add ACLs."),
        flag("remove", "Remove ACLs; without a principal, all ACLs of the resources."),
        flag("list", "List ACLs of the given resources, or of all."),
        value("topic", "topic", "A topic; * for all. May be repeated, as all resources may."),
        value("group", "group", "A consumer group; * for all."),
        flag("cluster", "The cluster itself."),
        value("transactional-id", "id", "A transactional id; * for all."),
        value("delegation-token", "token", "A delegation token; * for all."),
        value(
            "user-principal",
            "principal",
            "A user as the resource, for creating or describing its delegation tokens.",
        ),
        value(
            "resource-pattern-type",
            "type",
            "literal (if not given) or prefixed; to list or remove, also any, or match for all that apply to a name.",
        ),
        value("operation", "operation", "Operation to allow or deny: Read, Write, Create, ... (default: All)."),
        value("allow-principal", "type:name", "Principal to allow, such as User:alice; User:* matches all users."),
        value("deny-principal", "type:name", "Principal to deny; takes precedence over allow entries."),
        value("allow-host", "host", "Host from which --allow-principal has access (default: *)."),
        value("deny-host", "host", "Host from which --deny-principal is denied access (default: *)."),
        maybe_value("principal", "type:name", "List only entries of this principal."),
        flag("producer", "What a producer needs: Write, Describe and Create on its topics."),
        flag("idempotent", "With --producer: IdempotentWrite on the cluster too."),
        flag("consumer", "What a consumer needs: Read and Describe on its topics, Read on its groups."),
        flag("force", "Remove without asking."),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let outcome = prepare(args).and_then(|opts| block_on(act(&opts, &client(&opts)?))?);
    SPEC.end(outcome, |exception| {
        print_line(format_args!("Error while executing ACL command: {}", exception.text()));
        print_line(format_args!("{}\n", exception.trace()));
        1
    })
}

fn usage(message: &str) -> ToolExit {
    ToolExit::Usage(message.to_owned())
}

fn prepare(args: &[String]) -> Result<ParsedArgs, ToolExit> {
    let opts = SPEC.parse_or_usage(args)?;
    SPEC.handle_help_and_version(&opts)?;
    match opts.count(&["bootstrap-server", "bootstrap-controller"]) {
        0 => return Err(usage("One of --bootstrap-server or --bootstrap-controller must be specified")),
        1 => {}
        _ => return Err(usage("Only one of --bootstrap-server or --bootstrap-controller must be specified")),
    }
    if opts.count(&["add", "remove", "list"]) != 1 {
        return Err(usage("Command must include exactly one action: --list, --add, --remove."));
    }

    let invalid_with_list = ["producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"];
    opts.forbid("list", &invalid_with_list)?;
    let invalid_with_roles = ["operation", "deny-principal", "deny-host"];
    opts.forbid("producer", &invalid_with_roles)?;
    opts.forbid("consumer", &invalid_with_roles)?;
    if opts.has("principal") && !opts.has("list") {
        return Err(usage("The --principal option is only available if --list is set"));
    }
    if opts.has("producer") && !opts.has("topic") {
        return Err(usage("With --producer you must specify a --topic"));
    }
    if opts.has("idempotent") && !opts.has("producer") {
        return Err(usage("The --idempotent option is only available if --producer is set"));
    }

    let has_topic_and_group = opts.has("topic") && opts.has("group");
    let has_other_resource = !opts.has("producer") && opts.any(&["cluster", "transactional-id"]);
    if opts.has("consumer") && (!has_topic_and_group || has_other_resource) {
        return Err(usage(
            "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be specified.",
        ));
    }
    Ok(opts)
}

fn client(opts: &ParsedArgs) -> Result<Admin, JavaException> {
    let properties = load_optional(opts.one("command-config")?)?;
    // The client connects to controllers as to brokers.
    let option = if opts.has("bootstrap-server") { "bootstrap-server" } else { "bootstrap-controller" };
    admin(with(properties, "bootstrap.servers", opts.one(option)?.unwrap_or_default()))
}

async fn act(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    if opts.has("add") {
        add(opts, admin).await
    } else if opts.has("remove") {
        remove(opts, admin).await
    } else {
        list(opts, admin).await
    }
}

/// A filter for one entry of a resource, or for all its entries.
fn filter(resource: &Resource, entry: Option<&Entry>) -> AclFilter {
    AclFilter {
        resource_type: resource.kind,
        resource_name: Some(resource.name.clone()),
        pattern_type: resource.pattern,
        principal: entry.map(|entry| entry.principal.clone()),
        host: entry.map(|entry| entry.host.clone()),
        operation: entry.map_or(ANY, |entry| entry.operation),
        permission: entry.map_or(ANY, |entry| entry.permission),
    }
}

async fn describe(admin: &Admin, filter: &AclFilter) -> Result<Vec<(Resource, Entry)>, JavaException> {
    let found = admin.describe_acls(filter).await.map_err(JavaException::execution)?;
    let binding = |acl: Acl| {
        let resource = Resource { kind: acl.resource_type, name: acl.resource_name, pattern: acl.pattern_type };
        let Acl { principal, host, operation, permission, .. } = acl;
        (resource, Entry { principal, host, operation, permission })
    };
    Ok(found.into_iter().map(binding).collect())
}

fn lines(entries: &[Entry]) -> String {
    entries.iter().map(|entry| format!("\t{entry}")).collect::<Vec<String>>().join("\n")
}

async fn add(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    for (resource, entries) in entries::to_add(opts)? {
        let existing = describe(admin, &filter(&resource, None)).await?;
        let (mut new, mut acls) = (Vec::new(), Vec::new());
        for entry in entries {
            if existing.iter().any(|(other, known)| *other == resource && *known == entry) {
                print_line(format_args!("Acl (pattern={resource}, entry={entry}) already exists."));
                continue;
            }
            acls.push(Acl {
                resource_type: resource.kind,
                resource_name: resource.name.clone(),
                pattern_type: resource.pattern,
                principal: entry.principal.clone(),
                host: entry.host.clone(),
                operation: entry.operation,
                permission: entry.permission,
            });
            new.push(entry);
        }

        if new.is_empty() {
            continue;
        }
        print_line(format_args!("Adding ACLs for resource `{resource}`: \n {}\n", lines(&new)));
        let outcomes = admin.create_acls(&acls).await.map_err(JavaException::execution)?;
        if let Some(refusal) = outcomes.into_iter().find_map(Result::err) {
            return Err(JavaException::execution(refusal).into());
        }
    }
    Ok(())
}

async fn remove(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    for (resource, entries) in entries::requested(opts)? {
        let question = if entries.is_empty() {
            format!("Are you sure you want to delete all ACLs for resource filter `{resource}`? (y/n)")
        } else {
            let lines = lines(&entries);
            format!("Are you sure you want to remove ACLs: \n {lines}\n from resource filter `{resource}`? (y/n)")
        };
        if !opts.has("force") && !confirmed(&question)? {
            continue;
        }
        let filters: Vec<AclFilter> = if entries.is_empty() {
            vec![filter(&resource, None)]
        } else {
            entries.iter().map(|entry| filter(&resource, Some(entry))).collect()
        };
        let outcomes = admin.delete_acls(&filters).await.map_err(JavaException::execution)?;
        if let Some(refusal) = outcomes.into_iter().find_map(Result::err) {
            return Err(JavaException::execution(refusal).into());
        }
    }
    Ok(())
}

/// Asks for confirmation on the terminal. Without a terminal this fails, as Kafka's tool does without a `Console`.
fn confirmed(question: &str) -> Result<bool, JavaException> {
    print_line(question);
    if !std::io::stdin().is_terminal() || !std::io::stdout().is_terminal() {
        return Err(JavaException::new(
            "java.lang.NullPointerException",
            "Cannot invoke \"java.io.Console.readLine()\" because the return value of \"java.lang.System.console()\" is null",
        ));
    }
    let mut answer = String::new();
    let read = std::io::stdin().lock().read_line(&mut answer);
    read.map_err(JavaException::io)?;
    Ok(answer.trim_end_matches(['\n', '\r']).eq_ignore_ascii_case("y"))
}

async fn list(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let resources = entries::resources(opts)?;
    let principals = entries::principals(opts, "principal")?;
    let mut found = Vec::new();
    if resources.is_empty() {
        let all = AclFilter {
            resource_type: ANY,
            resource_name: None,
            pattern_type: ANY,
            principal: None,
            host: None,
            operation: ANY,
            permission: ANY,
        };
        found = describe(admin, &all).await?;
    }

    for resource in &resources {
        found.extend(describe(admin, &filter(resource, None)).await?);
    }
    let mut by_resource: Vec<(Resource, Vec<Entry>)> = Vec::new();
    for (resource, entry) in found {
        entries::add_entries(&mut by_resource, resource, [entry]);
    }
    if opts.json() {
        rows(&by_resource, &principals).print();
        return Ok(());
    }
    if principals.is_empty() {
        print_acls(&by_resource);
    }
    for principal in &principals {
        print_line(format_args!("ACLs for principal `{principal}`"));
        let of_principal = |(resource, entries): &(Resource, Vec<Entry>)| {
            let entries: Vec<Entry> = entries.iter().filter(|entry| entry.principal == *principal).cloned().collect();
            (!entries.is_empty()).then(|| (resource.clone(), entries))
        };
        print_acls(&by_resource.iter().filter_map(of_principal).collect::<Vec<_>>());
    }
    Ok(())
}

fn print_acls(by_resource: &[(Resource, Vec<Entry>)]) {
    for (resource, entries) in by_resource {
        print_line(format_args!("Current ACLs for resource `{resource}`:\n{}\n", lines(entries)));
    }
}

fn rows(by_resource: &[(Resource, Vec<Entry>)], principals: &[String]) -> Rows {
    let mut rows = Rows::default();
    for (resource, entries) in by_resource {
        for entry in entries.iter().filter(|entry| principals.is_empty() || principals.contains(&entry.principal)) {
            rows.row([
                ("resourceType", json!(entries::kind_name(resource.kind))),
                ("name", json!(resource.name)),
                ("patternType", json!(entries::pattern_name(resource.pattern))),
                ("principal", json!(entry.principal)),
                ("host", json!(entry.host)),
                ("operation", json!(entries::operation_name(entry.operation))),
                ("permission", json!(entries::permission_name(entry.permission))),
            ]);
        }
    }
    rows
}
