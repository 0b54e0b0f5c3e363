//! `--delete` and `--delete-offsets`.

use std::collections::BTreeSet;

use andiron_client::admin::GroupListing;
use andiron_client::{Admin, TopicPartition};
use andiron_java::hash::{hash_order, string_hash};
use andiron_protocol::error::{ErrorCode, exceptions};
use serde_json::json;

use super::cells::{fixed, growing, or_missing, table};
use super::{error, partitions};
use crate::args::options::ParsedArgs;
use crate::clients::session::PARTITIONS_PER_RESPONSE;
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, print_line};

/// The outcomes of `--delete`.
#[derive(Debug, Default)]
pub(crate) struct Deletion {
    pub(crate) deleted: Vec<String>,
    failed: Vec<(String, JavaException)>,
}

impl Deletion {
    /// Returns the groups that are listed as empty, and counts the others as failed. DeleteGroups alone would also delete a
    /// group of another `kind`; `unlisted` makes the exception for such a one.
    pub(crate) fn check(
        &mut self,
        groups: Vec<String>,
        (kind, listed): (&str, &[GroupListing]),
        unlisted: impl Fn(&str) -> JavaException,
    ) -> Vec<String> {
        let mut empty = Vec::new();
        for group in groups {
            let exception = match listed.iter().find(|listing| listing.group == group) {
                Some(listing) if listing.state == "Empty" => {
                    empty.push(group);
                    continue;
                }
                Some(_) => {
                    JavaException::from_code(ErrorCode::NonEmptyGroup, &format!("{kind} group '{group}' is not EMPTY."))
                }
                None => unlisted(&group),
            };
            self.failed.push((group, exception));
        }
        empty
    }

    pub(crate) async fn delete(&mut self, admin: &Admin, group: String) {
        match admin.delete_group(&group).await {
            Ok(Ok(())) => self.deleted.push(group),
            Ok(Err(refusal)) => self.failed.push((group, refusal.into())),
            Err(error) => self.failed.push((group, error.into())),
        }
    }

    /// Prints the outcomes. `period` ends the list of the deleted groups after a failure.
    pub(crate) fn print(&self, opts: &ParsedArgs, kind: &str, period: &str) {
        let failed = hash_order(self.failed.iter().collect(), |(group, _)| string_hash(group));
        let deleted = quoted(&self.deleted);
        if opts.json() {
            let mut rows = Rows::default();
            self.deleted.iter().for_each(|group| rows.row([("group", json!(group)), ("error", json!(null))]));
            for (group, reason) in failed {
                rows.row([("group", json!(group)), ("error", json!(reason.to_string()))]);
            }
            rows.print();
        } else if failed.is_empty() {
            print_line(format_args!("Deletion of requested {kind} groups ({deleted}) was successful."));
        } else {
            error(format_args!("Deletion of some {kind} groups failed:"));
            for (group, reason) in failed {
                print_line(format_args!("* Group '{group}' could not be deleted due to: {reason}"));
            }
            if !deleted.is_empty() {
                print_line(format_args!("\nThese {kind} groups were deleted successfully: {deleted}{period}"));
            }
        }
    }
}

pub(crate) fn quoted(groups: &[String]) -> String {
    groups.iter().map(|group| format!("'{group}'")).collect::<Vec<String>>().join(", ")
}

/// Deletes the group's committed offsets of topics, each given as `topic` or `topic:0,1`.
pub(crate) async fn offsets_of_topics(opts: &ParsedArgs, admin: &Admin, topics: &[String]) -> Result<(), ToolExit> {
    let mut outcomes = Vec::new();
    let (with_partitions, whole_topics): (Vec<&String>, Vec<&String>) =
        topics.iter().partition(|topic| topic.contains(':'));
    let mut wanted = BTreeSet::new();
    for text in with_partitions {
        wanted.extend(partitions::parse(text)?);
    }

    let whole_topics: Vec<String> = whole_topics.into_iter().cloned().collect();
    for (name, topic) in admin.describe_topics(&whole_topics, PARTITIONS_PER_RESPONSE).await? {
        match topic {
            Ok(topic) => {
                wanted.extend(topic.partitions.iter().map(|p| TopicPartition::new(name.as_str(), p.partition)))
            }
            Err(refusal) => {
                let reason = JavaException::execution(refusal).text().to_owned();
                outcomes.push((TopicPartition::new(name.as_str(), -1), Some(reason)));
            }
        }
    }
    offsets(opts, admin, wanted.into_iter().collect(), outcomes).await
}

/// Deletes the group's committed offsets of partitions, and prints the outcomes together with earlier ones.
pub(crate) async fn offsets(
    opts: &ParsedArgs,
    admin: &Admin,
    wanted: Vec<TopicPartition>,
    mut outcomes: Vec<(TopicPartition, Option<String>)>,
) -> Result<(), ToolExit> {
    let group = opts.one("group")?.unwrap_or_default();
    let mut top_level_error = ErrorCode::None;
    match admin.delete_group_offsets(group, &wanted).await? {
        Ok(partition_errors) => {
            for (partition, code) in partition_errors {
                if !code.is_none() {
                    top_level_error = code;
                }
                outcomes.push((partition, (!code.is_none()).then(|| JavaException::from_code(code, "").to_string())));
            }
        }
        Err((code, message)) => {
            top_level_error = code;
            let reason = JavaException::from_code(code, &message).to_string();
            outcomes.extend(wanted.into_iter().map(|partition| (partition, Some(reason.clone()))));
        }
    }

    outcomes.sort_by_key(|(partition, _)| format!("{}{}", partition.topic, partition.partition));
    if opts.json() {
        let mut rows = Rows::default();
        for (partition, reason) in &outcomes {
            let number = (partition.partition >= 0).then_some(partition.partition);
            rows.row([("topic", json!(*partition.topic)), ("partition", json!(number)), ("error", json!(reason))]);
        }
        rows.print();
        return Ok(());
    }

    match top_level_error {
        ErrorCode::None => print_line(format_args!("Request succeeded for deleting offsets from group {group}.")),
        ErrorCode::InvalidGroupId
        | ErrorCode::GroupIdNotFound
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::NonEmptyGroup => error(exceptions::message(top_level_error)),
        ErrorCode::GroupSubscribedToTopic
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::UnknownTopicOrPartition => {
            error("Encountered some partition-level error, see the follow-up details.");
        }
        code => error(format_args!("Encountered some unknown error: {code}")),
    }

    let row = |(partition, reason): &(TopicPartition, Option<String>)| {
        let number = (partition.partition >= 0).then_some(partition.partition);
        [partition.topic.to_string(), or_missing(number), status(reason.as_deref())]
    };
    print_line("");
    table([growing("TOPIC", 15), fixed("PARTITION", 10), fixed("STATUS", 15)], outcomes.iter().map(row));
    Ok(())
}

/// The cell for a deletion, from the reason of its failure.
pub(crate) fn status(reason: Option<&str>) -> String {
    reason.map_or_else(|| "Successful".to_owned(), |reason| format!("Error: {reason}"))
}
