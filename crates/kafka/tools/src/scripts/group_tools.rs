//! What the tools for consumer groups, share groups and streams groups have in common.

pub(super) mod cells;
pub(super) mod delete;
pub(super) mod flags;
pub(super) mod partitions;
mod plan_file;
pub(super) mod reset;
mod when;

use std::collections::BTreeSet;

use andiron_client::admin::GroupListing;
use andiron_client::{Admin, AdminError};
use andiron_java::hash::{hash_order, in_hash_order, string_hash};
use serde_json::json;

use crate::args::options::{ParsedArgs, ToolSpec};
use crate::clients::session::{admin, command_config, with};
use crate::failure::{ILLEGAL_ARGUMENT, JavaException, ToolExit};
use crate::print::{Rows, print_line};

const TIMEOUT_MS: i64 = 30_000;

/// `printError`, which prints to standard output.
pub(super) fn error(text: impl std::fmt::Display) {
    print_line(format_args!("\nError: {text}"));
}

pub(super) fn usage(text: impl Into<String>) -> ToolExit {
    ToolExit::Usage(text.into())
}

/// Reports the failure of the action on a `kind` of group, and returns the exit code: 1 only for a usage error.
pub(super) fn end(spec: &ToolSpec, outcome: Result<(), ToolExit>, kind: &str) -> u8 {
    spec.end(outcome, |exception| {
        if exception.class == ILLEGAL_ARGUMENT {
            return spec.usage(exception.text());
        }
        error(format_args!("Executing {kind} group command failed due to {}", exception.text()));
        exception.print_trace();
        0
    })
}

/// Fails unless `action` comes with one of the options.
pub(super) fn require_one(opts: &ParsedArgs, action: &str, names: &[&str]) -> Result<(), ToolExit> {
    if opts.any(names) {
        return Ok(());
    }
    Err(usage(format!("Option [{action}] takes one of these options: {}", listed(names))))
}

pub(super) fn require_groups(opts: &ParsedArgs, action: &str) -> Result<(), ToolExit> {
    require_one(opts, action, &["all-groups", "group"])
}

/// Fails if two of the options are given.
pub(super) fn exclusive(opts: &ParsedArgs, names: &[&str]) -> Result<(), ToolExit> {
    names.iter().try_for_each(|name| opts.forbid(name, names))
}

/// Checks `--describe`, which takes at most one of the options `views`.
pub(super) fn check_describe(opts: &ParsedArgs, views: &[&str]) -> Result<(), ToolExit> {
    if !opts.has("describe") {
        return Ok(());
    }
    require_groups(opts, "describe")?;
    if opts.count(views) > 1 {
        return Err(usage(format!("Option [describe] takes at most one of these options: {}", listed(views))));
    }
    if opts.one("state")?.is_some() {
        return Err(usage("Option [describe] does not take a value for [state]"));
    }
    Ok(())
}

fn listed(names: &[&str]) -> String {
    let names: BTreeSet<String> = names.iter().map(|name| format!("[{name}]")).collect();
    Vec::from_iter(names).join(", ")
}

pub(super) fn connect(opts: &ParsedArgs) -> Result<Admin, JavaException> {
    let timeout = opts.long("timeout")?.unwrap_or(TIMEOUT_MS);
    let servers = opts.one("bootstrap-server")?.unwrap_or_default();
    let properties = command_config(opts).map_err(|exception| exception.wrapped_in("java.lang.RuntimeException"))?;
    admin(with(with(properties, "bootstrap.servers", servers), "default.api.timeout.ms", &timeout.to_string()))
}

/// The values of `--group`, without duplicates.
pub(super) fn named_groups(opts: &ParsedArgs) -> Vec<String> {
    let unique: BTreeSet<&String> = opts.all("group").iter().collect();
    in_hash_order(unique.into_iter().cloned().collect())
}

/// The comma-separated values of an option, spelled as in `valid`. `invalid` makes the message from the option's text.
pub(super) fn choices(
    opts: &ParsedArgs,
    name: &str,
    valid: &[&str],
    invalid: impl Fn(&str) -> String,
) -> Result<Vec<String>, JavaException> {
    let Some(text) = opts.one(name)?.filter(|text| !text.is_empty()) else { return Ok(Vec::new()) };
    let known = |word: &str| valid.iter().find(|each| each.eq_ignore_ascii_case(word.trim())).map(|s| (*s).to_owned());
    text.split(',').map(|word| known(word).ok_or_else(|| JavaException::illegal_argument(invalid(text)))).collect()
}

/// The states of `--state`.
pub(super) fn states(opts: &ParsedArgs, valid: &[&str]) -> Result<Vec<String>, JavaException> {
    choices(opts, "state", valid, |text| format!("Invalid state list '{text}'. Valid states are: {}", valid.join(", ")))
}

/// The groups of one type, in these states if any are given.
pub(super) async fn groups_of(admin: &Admin, kind: &str, states: &[String]) -> Result<Vec<GroupListing>, AdminError> {
    Ok(hash_order(admin.list_groups(states, &[kind.to_owned()]).await?, |group| string_hash(&group.group)))
}

/// `--list` of share groups and streams groups.
pub(super) fn print_list(opts: &ParsedArgs, groups: Vec<GroupListing>) {
    if opts.json() {
        let mut rows = Rows::default();
        groups.iter().for_each(|group| rows.row([("group", json!(group.group)), ("state", json!(group.state))]));
        rows.print();
    } else if opts.has("state") {
        let columns = [cells::growing("GROUP", 15), cells::fixed("STATE", 0)];
        cells::table(columns, groups.into_iter().map(|group| [group.group, group.state]));
    } else {
        groups.iter().for_each(|group| print_line(&group.group));
    }
}
