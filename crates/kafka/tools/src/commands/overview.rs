//! The list of Kafka's tools in `andiron --help`, and the help of a single tool.

use crate::scripts::{Syntax, TOOLS};

/// The tools by group, each with a short description.
const GROUPS: &[(&str, &[(&str, &str)])] = &[
    (
        "Server",
        &[
            ("kafka-server-start", "Start a broker from a server.properties; -daemon in the background"),
            ("kafka-server-stop", "Stop the brokers started by kafka-server-start"),
            ("kafka-storage", "Format log directories, print cluster ids"),
        ],
    ),
    (
        "Topics and records",
        &[
            ("kafka-topics", "Create, list, describe, change and delete topics"),
            ("kafka-console-producer", "Send lines of standard input to a topic"),
            ("kafka-console-consumer", "Print the records of a topic"),
            ("kafka-console-share-consumer", "Print the records of a topic as a member of a share group"),
            ("kafka-get-offsets", "Print where partitions begin and end"),
            ("kafka-delete-records", "Delete records up to an offset"),
            ("kafka-dump-log", "Print the records of a log file"),
        ],
    ),
    (
        "Groups and transactions",
        &[
            ("kafka-consumer-groups", "List and describe consumer groups, show their lag, reset their offsets"),
            ("kafka-share-groups", "List and describe share groups, show their lag, reset their offsets"),
            ("kafka-streams-groups", "List and describe streams groups, show their tasks, reset their offsets"),
            ("kafka-groups", "List groups of all types"),
            ("kafka-transactions", "List and describe transactions, end hanging ones"),
        ],
    ),
    (
        "Configs and access",
        &[
            ("kafka-configs", "Show and change configs of topics, brokers, groups, users and clients"),
            ("kafka-acls", "List, add and remove access control lists"),
            ("kafka-features", "Show and change the features of the cluster"),
            ("kafka-client-metrics", "Show and change which metrics clients send"),
        ],
    ),
    (
        "Cluster",
        &[
            ("kafka-cluster", "Print the cluster id, list endpoints, unregister nodes"),
            ("kafka-broker-api-versions", "Print the API versions of each broker"),
            ("kafka-metadata-quorum", "Describe the quorum of controllers, add and remove controllers"),
            ("kafka-log-dirs", "Show the log directories and the size of each replica"),
            ("kafka-reassign-partitions", "Move partitions between brokers and log directories"),
            ("kafka-leader-election", "Elect new leaders for partitions"),
        ],
    ),
    (
        "Measurements",
        &[
            ("kafka-producer-perf-test", "Measure how fast records are written"),
            ("kafka-consumer-perf-test", "Measure how fast records are read"),
            ("kafka-share-consumer-perf-test", "Measure how fast a share group reads records"),
            ("kafka-e2e-latency", "Measure the time from a producer to a consumer"),
            ("kafka-verifiable-producer", "Write numbered records and report each"),
            ("kafka-verifiable-consumer", "Read records and report each"),
        ],
    ),
];

/// Lists all tools, one per line.
pub fn overview() -> String {
    let width = TOOLS.iter().map(|tool| tool.name.len()).max().unwrap_or(0);
    let mut text = "Kafka's tools, with their own options (andiron help kafka-topics):".to_owned();
    for (group, tools) in GROUPS {
        text.push_str(&format!("\n  {group}\n"));
        for (tool, about) in *tools {
            text.push_str(&format!("    {tool:width$}  {about}\n"));
        }
    }
    text
}

/// Prints a tool's help to standard output. Returns false if there is no such tool.
pub fn help(name: &str) -> bool {
    match crate::scripts::find(name).map(|tool| &tool.syntax) {
        Some(Syntax::Options(spec)) => crate::print::write(format_args!("{}\n\n{}", spec.about, spec.help())),
        Some(Syntax::Arguments(parser)) => parser.help(None),
        None => return false,
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tool_is_in_exactly_one_group() {
        let mut listed: Vec<&str> = GROUPS.iter().flat_map(|(_, tools)| *tools).map(|(name, _)| *name).collect();
        let mut tools: Vec<&str> = TOOLS.iter().map(|tool| tool.name).collect();
        listed.sort_unstable();
        tools.sort_unstable();
        assert_eq!(listed, tools);
    }
}
