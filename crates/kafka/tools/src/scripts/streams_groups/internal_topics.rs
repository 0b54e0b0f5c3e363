//! Deletes the repartition and changelog topics of a streams group.

use andiron_client::Admin;
use andiron_client::admin::Subtopology;
use andiron_protocol::error::{ErrorCode, exceptions};

use super::description;
use crate::args::options::ParsedArgs;
use crate::failure::JavaException;
use crate::print::{print_error, print_line};
use crate::scripts::group_tools::delete::quoted;

/// Prints a line to standard output, unless that is JSON.
fn say(opts: &ParsedArgs, line: impl std::fmt::Display) {
    if opts.json() { print_error(line) } else { print_line(line) }
}

/// The topics that the topology calls internal and that are named as Kafka Streams names its own.
pub(super) async fn of_group(opts: &ParsedArgs, admin: &Admin, group: &str) -> Result<Vec<String>, JavaException> {
    let subtopologies = description(admin, group).await?.subtopologies;
    let is_input = |topic: &String| subtopologies.iter().any(|each| each.source_topics.contains(topic));
    let internal = |each: &Subtopology| [&each.repartition_source_topics[..], &each.changelog_topics].concat();
    let mut topics = Vec::new();
    for topic in subtopologies.iter().flat_map(internal).filter(|topic| !is_input(topic)) {
        if !is_named_internal(&topic, group) {
            say(
                opts,
                format_args!(
                    "\nError: The internal topic '{topic}' is not inferred as internal and thus will not be deleted with the group '{group}'."
                ),
            );
        } else if !topics.contains(&topic) {
            topics.push(topic);
        }
    }
    Ok(topics)
}

fn is_named_internal(topic: &str, group: &str) -> bool {
    let endings = ["-changelog", "-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
    let joins = ["-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION", "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE"];
    let is_of_join =
        topic.strip_suffix("-topic").and_then(|rest| rest.rsplit_once('-')).is_some_and(|(name, number)| {
            !number.is_empty()
                && number.bytes().all(|b| b.is_ascii_digit())
                && joins.iter().any(|end| name.ends_with(end))
        });
    topic.starts_with(&format!("{group}-")) && (is_of_join || endings.iter().any(|end| topic.ends_with(end)))
}

/// Deletes topics, and returns those that remain.
async fn delete(admin: &Admin, topics: &[String]) -> Vec<(String, JavaException)> {
    match admin.delete_topics(topics).await {
        Ok(all) => all.into_iter().filter_map(|each| Some((each.resource, each.result.err()?.into()))).collect(),
        Err(error) => {
            let exception = JavaException::from(error);
            topics.iter().map(|topic| (topic.clone(), exception.clone())).collect()
        }
    }
}

pub(super) async fn delete_with_groups(opts: &ParsedArgs, admin: &Admin, groups: Vec<(String, Vec<String>)>) {
    let mut failed = Vec::new();
    for (group, topics) in &groups {
        let remaining = delete(admin, topics).await;
        remaining.iter().for_each(|(topic, _)| say(opts, format_args!("Failed to delete internal topic: {topic}")));
        failed.extend(remaining.into_iter().next().map(|(_, exception)| (group, exception)));
    }
    if !failed.is_empty() {
        say(opts, "Deletion of some associated internal topics failed:");
        for (group, exception) in failed {
            let line =
                format!("* Internal topics of the streams group '{group}' could not be deleted due to: {exception}");
            say(opts, line);
        }
    } else if !groups.is_empty() {
        let groups = quoted(&Vec::from_iter(groups.into_iter().map(|(group, _)| group)));
        say(
            opts,
            format_args!("Deletion of associated internal topics of the streams groups ({groups}) was successful."),
        );
    }
}

pub(super) async fn delete_after_reset(opts: &ParsedArgs, admin: &Admin, group: &str) -> Result<(), JavaException> {
    let named = opts.all("delete-internal-topic");
    let topics = if opts.has("delete-all-internal-topics") { &of_group(opts, admin, group).await? } else { named };
    if topics.is_empty() {
        return Ok(());
    }
    if let Some((_, exception)) = delete(admin, topics).await.into_iter().next() {
        let is_missing = exception.class == exceptions::class(ErrorCode::UnknownTopicOrPartition);
        let reason =
            if is_missing { "because the topics do not exist.".to_owned() } else { format!("due to {exception}") };
        say(opts, format_args!("\nError: Deleting internal topics for group '{group}' failed {reason}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_topics_named_after_the_group_are_internal() {
        for topic in ["app-s-changelog", "app-r-repartition", "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0014-topic"] {
            assert!(is_named_internal(topic, "app") && !is_named_internal(topic, "ap"), "{topic}");
        }
        for topic in ["app-orders", "app-7-topic", "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-x-topic"] {
            assert!(!is_named_internal(topic, "app"), "{topic}");
        }
    }
}
