//! `kafka-groups` (`org.apache.kafka.tools.GroupsCommand`).

use andiron_client::Admin;
use andiron_client::admin::GroupListing;
use andiron_java::hash::{hash_order, string_hash};
use serde_json::json;

use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::session::{admin_of, block_on};
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, log_error, pad, print_line};

const LOGGER: &str = "org.apache.kafka.tools.GroupsCommand";

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-groups",
    about: "This tool helps to list groups of all types.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to.").required(),
        value("command-config", "file", "Properties for the admin client."),
        flag("list", "List the groups."),
        value("group-type", "type", "Only groups of this type: classic, consumer, share or streams."),
        value("protocol", "protocol", "Only groups of this protocol."),
        flag("consumer", "Only consumer groups, classic and simple ones too."),
        flag("share", "Only share groups."),
        flag("streams", "Only streams groups."),
    ],
};

/// The group types as they are printed. `--group-type` is case-insensitive.
pub(super) const TYPES: &[&str] = &["Consumer", "Classic", "Share", "Streams"];

pub(super) fn run(args: &[String]) -> u8 {
    let ready = prepare(args).and_then(|opts| Ok((admin_of(&opts)?, opts)));
    let (admin, opts) = match ready {
        Ok(ready) => ready,
        Err(exit) => return SPEC.end(Err(exit), JavaException::report),
    };
    let outcome = block_on(list(&opts, &admin)).unwrap_or_else(|exception| Err(exception.into()));
    SPEC.end(outcome, |exception| {
        print_line(format_args!("Error while executing groups command : {}", exception.text()));
        log_error(LOGGER, format_args!("{}\n", exception.trace()));
        1
    })
}

fn prepare(args: &[String]) -> Result<ParsedArgs, ToolExit> {
    let opts = SPEC.parse_or_usage(args)?;
    SPEC.handle_help_and_version(&opts)?;
    if !opts.has("list") {
        return Err(ToolExit::Usage("Command must include exactly one action: --list.".to_owned()));
    }
    if opts.has("group-type") && group_type(&opts)?.is_none() {
        return Err(JavaException::illegal_argument("--group-type must be a valid group type.").into());
    }
    opts.forbid("consumer", &["group-type", "protocol", "share", "streams"])?;
    opts.forbid("share", &["consumer", "group-type", "protocol", "streams"])?;
    opts.forbid("streams", &["consumer", "group-type", "protocol", "share"])?;
    Ok(opts)
}

fn group_type(opts: &ParsedArgs) -> Result<Option<&'static str>, JavaException> {
    let wanted = opts.one("group-type")?.unwrap_or_default();
    Ok(TYPES.iter().find(|name| name.eq_ignore_ascii_case(wanted)).copied())
}

async fn list(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let (type_name, protocol) = (group_type(opts)?, opts.one("protocol")?);
    let has_type = |group: &GroupListing, name: &str| group.group_type.eq_ignore_ascii_case(name);
    let wanted = |group: &GroupListing| {
        if let Some(type_name) = type_name {
            has_type(group, type_name) && protocol.is_none_or(|protocol| group.protocol == protocol)
        } else if let Some(protocol) = protocol {
            group.protocol == protocol
        } else if opts.has("consumer") {
            group.protocol == "consumer" || group.protocol.is_empty() || has_type(group, "consumer")
        } else if opts.has("share") {
            has_type(group, "share")
        } else {
            !opts.has("streams") || has_type(group, "streams")
        }
    };
    let groups = admin.list_groups(&[], &[]).await?;
    let groups: Vec<GroupListing> = groups.into_iter().filter(wanted).collect();
    let groups = hash_order(groups, |group| string_hash(&group.group));

    if opts.json() {
        let mut rows = Rows::default();
        for group in &groups {
            rows.row([
                ("group", json!(group.group)),
                ("type", json!(group.group_type)),
                ("protocol", json!(group.protocol)),
            ]);
        }
        rows.print();
        return Ok(());
    }

    let longest = |group: &GroupListing| {
        [&group.group, &group.group_type, &group.protocol].iter().map(|text| text.encode_utf16().count()).max()
    };
    let width = groups.iter().filter_map(longest).max().unwrap_or(0).max(20);
    print_line(format_args!("{} {} {}", pad("GROUP", width), pad("TYPE", width), pad("PROTOCOL", width)));
    for group in groups {
        let (id, type_name, protocol) = (group.group, shown_type(&group.group_type), group.protocol);
        print_line(format_args!("{} {} {} ", pad(id, width), pad(type_name, width), pad(protocol, width)));
    }
    Ok(())
}

/// The type as Java's `GroupType` prints it.
pub(super) fn shown_type(type_name: &str) -> &str {
    TYPES.iter().find(|name| name.eq_ignore_ascii_case(type_name)).copied().unwrap_or(type_name)
}
