//! Reads, validates and writes the JSON files of `kafka-reassign-partitions`.

use std::collections::BTreeMap;
use std::fmt;

use andiron_client::TopicPartition;
use andiron_java::hash::{hash_order, in_hash_order, partition_hash, string_hash};
use serde_json::{Value, json};

use super::{ADMIN_OPERATION, failed, joined};
use crate::failure::JavaException;
use crate::input::json::{array, as_int, expected, field, int, maybe, text};

/// Lets the broker choose the directory.
const ANY_DIR: &str = "any";
const PARSE: &str = "com.fasterxml.jackson.core.JsonParseException";
const END_OF_INPUT: &str = "com.fasterxml.jackson.core.io.JsonEOFException";
/// What Jackson prints instead of the source text.
const SOURCE: &str = "[Source: REDACTED (`StreamReadFeature.INCLUDE_SOURCE_IN_LOCATION` disabled)";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Replica {
    // The order of the fields is the order of the tool's output.
    pub(super) broker: i32,
    pub(super) partition: TopicPartition,
}

impl Replica {
    pub(super) fn new(partition: &TopicPartition, broker: i32) -> Replica {
        Replica { broker, partition: partition.clone() }
    }

    /// `TopicPartitionReplica.hashCode`.
    pub(super) fn hash(&self) -> i32 {
        let hash = 31i32.wrapping_add(string_hash(&self.partition.topic));
        hash.wrapping_mul(31).wrapping_add(self.partition.partition).wrapping_mul(31).wrapping_add(self.broker)
    }
}

impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.partition, self.broker)
    }
}

/// The content of a reassignment file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// The target replicas of each partition, in the order of the file.
    pub(super) partitions: Vec<(TopicPartition, Vec<i32>)>,
    /// The target directories of the replicas that have one.
    pub(super) dirs: BTreeMap<Replica, String>,
}

impl Plan {
    /// Parses a file for `--verify` and `--cancel`, which validate less than `--execute`.
    pub(super) fn read(file: &str) -> Result<Plan, JavaException> {
        let root = first_value(file)?;
        version(&root)?;
        let mut plan = Plan::default();
        let Some(partitions) = maybe(&root, "partitions")? else { return Ok(plan) };
        for entry in array(partitions)? {
            let topic = text(entry, "topic")?;
            let partition = TopicPartition::new(topic, int(entry, "partition")?);
            let replicas =
                array(field(entry, "replicas")?)?.iter().map(as_int).collect::<Result<Vec<i32>, JavaException>>()?;
            let dirs = match maybe(entry, "log_dirs")? {
                Some(dirs) => array(dirs)?.iter().map(as_text).collect::<Result<Vec<&str>, JavaException>>()?,
                None => vec![ANY_DIR; replicas.len()],
            };
            if dirs.len() != replicas.len() {
                return Err(failed(format!(
                    "Size of replicas list [{}] is different from size of log dirs list [{}] for partition {partition}",
                    joined(&replicas, ", "),
                    dirs.join(", ")
                )));
            }

            for (broker, dir) in replicas.iter().zip(dirs) {
                if dir != ANY_DIR {
                    plan.dirs.insert(Replica::new(&partition, *broker), dir.to_owned());
                }
            }
            plan.partitions.push((partition, replicas));
        }
        Ok(plan)
    }

    /// Parses and validates a file for `--execute`.
    pub(super) fn read_to_execute(file: &str) -> Result<Plan, JavaException> {
        let plan = Plan::read(file)?;
        if plan.partitions.is_empty() {
            return Err(failed("Partition reassignment list cannot be empty"));
        }
        if plan.partitions.iter().any(|(_, replicas)| replicas.is_empty()) {
            return Err(failed("Partition replica list cannot be empty"));
        }

        let named: Vec<&TopicPartition> = plan.partitions.iter().map(|(partition, _)| partition).collect();
        let repeated = hash_order(duplicates(named), |p| partition_hash(&p.topic, p.partition));
        if !repeated.is_empty() {
            let repeated = joined(repeated, ",");
            return Err(failed(format!("Partition reassignment contains duplicate topic partitions: {repeated}")));
        }

        let mut errors = Vec::new();
        for (partition, replicas) in &plan.partitions {
            let repeated = duplicates(replicas.clone());
            if !repeated.is_empty() {
                let repeated = joined(hash_order(repeated, |id| *id), ",");
                errors.push(format!("{partition} contains multiple entries for {repeated}"));
            }
        }

        if !errors.is_empty() {
            let errors = errors.join(". ");
            return Err(failed(format!("Partition replica lists may not contain duplicate entries: {errors}")));
        }
        Ok(plan)
    }
}

/// Parses the input of `--generate`: the brokers of `--broker-list` and the topics of `--topics-to-move-json-file`.
pub(super) fn parse_generate_input(brokers: &str, file: &str) -> Result<(Vec<i32>, Vec<String>), JavaException> {
    let number = |text: &str| text.parse::<i32>().map_err(|_| JavaException::number_format(text));
    // Java's `split` drops trailing empty strings, unless the text is empty.
    let ids = brokers.trim_end_matches(',');
    let ids = if ids.is_empty() && !brokers.is_empty() { Vec::new() } else { ids.split(',').collect() };
    let brokers = ids.into_iter().map(number).collect::<Result<Vec<i32>, JavaException>>()?;
    let repeated = duplicates(brokers.clone());
    if !repeated.is_empty() {
        let repeated = joined(hash_order(repeated, |id| *id), ", ");
        return Err(failed(format!("Broker list contains duplicate entries: [{repeated}]")));
    }
    let topics = topics(file)?;
    let repeated = duplicates(topics.clone());
    if !repeated.is_empty() {
        let repeated = in_hash_order(repeated).join(", ");
        return Err(failed(format!("List of topics to reassign contains duplicate entries: [{repeated}]")));
    }
    Ok((brokers, topics))
}

fn topics(file: &str) -> Result<Vec<String>, JavaException> {
    let invalid = || JavaException::new(ADMIN_OPERATION, "The input string is not a valid JSON");
    let root = first_value(file).map_err(|_| invalid())?;
    version(&root)?;
    let Some(topics) = maybe(&root, "topics")? else { return Ok(Vec::new()) };
    array(topics)?.iter().map(|entry| text(entry, "topic").map(str::to_owned)).collect()
}

/// Formats a reassignment file, with the log directories that are known.
pub(super) fn write(partitions: &[(TopicPartition, Vec<i32>)], dirs: &BTreeMap<Replica, String>) -> String {
    let mut sorted: Vec<&(TopicPartition, Vec<i32>)> = partitions.iter().collect();
    sorted.sort_by(|a, b| a.0.cmp(&b.0));
    let entry = |(partition, replicas): &&(TopicPartition, Vec<i32>)| {
        let dir = |broker: &i32| dirs.get(&Replica::new(partition, *broker)).map_or(ANY_DIR, String::as_str);
        let dirs: Vec<&str> = replicas.iter().map(dir).collect();
        json!({"topic": *partition.topic, "partition": partition.partition, "replicas": replicas, "log_dirs": dirs})
    };
    let partitions: Vec<Value> = sorted.iter().map(entry).collect();
    json!({"version": 1, "partitions": partitions}).to_string()
}

fn as_text(value: &Value) -> Result<&str, JavaException> {
    value.as_str().ok_or_else(|| expected("String", value))
}

fn version(root: &Value) -> Result<(), JavaException> {
    match maybe(root, "version")?.map(as_int).transpose()? {
        None | Some(1) => Ok(()),
        Some(other) => Err(JavaException::new(ADMIN_OPERATION, format!("Not supported version field value {other}"))),
    }
}

/// The items that occur more than once, each listed once.
fn duplicates<T: PartialEq>(items: Vec<T>) -> Vec<T> {
    let (mut seen, mut repeated): (Vec<T>, Vec<T>) = (Vec::new(), Vec::new());
    for item in items {
        if !seen.contains(&item) {
            seen.push(item);
        } else if !repeated.contains(&item) {
            repeated.push(item);
        }
    }
    repeated
}

/// Parses the JSON value at the start of a text, and ignores the rest. The most common errors have Jackson's messages.
fn first_value(file: &str) -> Result<Value, JavaException> {
    let invalid = |class: &str, message: String| {
        let cause = Some(Box::new(JavaException::new(class, message.clone())));
        JavaException { cause, ..JavaException::new(ADMIN_OPERATION, message) }
    };
    if file.is_empty() {
        let message = "The input string shouldn't be empty\n at [Source: UNKNOWN; byte offset: #UNKNOWN]";
        return Err(invalid(PARSE, message.to_owned()));
    }

    match serde_json::Deserializer::from_str(file).into_iter::<Value>().next() {
        Some(Ok(value)) => Ok(value),
        None => Ok(Value::String(String::new())),
        Some(Err(error)) if error.is_eof() => {
            let open = innermost_open(file);
            let kind = if file[open..].starts_with('[') { "Array" } else { "Object" };
            let message = format!(
                "Unexpected end-of-input: expected close marker for {kind} (start marker at {})\n at {}",
                location(file, open),
                location(file, file.len())
            );
            Err(invalid(END_OF_INPUT, message))
        }
        Some(Err(_)) => {
            let start = file.len() - file.trim_start().len();
            let rest = &file[start..];
            let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_' && c != '$').unwrap_or(rest.len());
            let message = format!(
                "Unrecognized token '{}': was expecting (JSON String, Number, Array, Object or token 'null', 'true' or \
                 'false')\n at {}",
                &rest[..end],
                location(file, start)
            );
            Err(invalid(PARSE, message))
        }
    }
}

/// The position of the last unclosed bracket.
fn innermost_open(file: &str) -> usize {
    let (mut open, mut quoted, mut escaped) = (Vec::new(), false, false);
    for (at, c) in file.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' if quoted => escaped = true,
            '"' => quoted = !quoted,
            '{' | '[' if !quoted => open.push(at),
            '}' | ']' if !quoted => drop(open.pop()),
            _ => {}
        }
    }
    open.last().copied().unwrap_or(0)
}

fn location(file: &str, at: usize) -> String {
    let before = &file[..at];
    let line = before.matches('\n').count() + 1;
    let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
    format!("{SOURCE}; line: {line}, column: {column}]")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(topic: &str, partition: i32, replicas: &[i32]) -> (TopicPartition, Vec<i32>) {
        (TopicPartition::new(topic, partition), replicas.to_vec())
    }

    #[test]
    fn plan_is_written_as_it_was_read() {
        let text = r#"{"version":1,"partitions":[{"topic":"a","partition":0,"replicas":[1,2],"log_dirs":["any","/d"]},{"topic":"b","partition":3,"replicas":[2],"log_dirs":["any"]}]}"#;
        let plan = Plan::read_to_execute(text).unwrap();
        assert_eq!(plan.partitions, [one("a", 0, &[1, 2]), one("b", 3, &[2])]);
        let dirs: Vec<String> = plan.dirs.iter().map(|(replica, dir)| format!("{replica} {dir}")).collect();
        assert_eq!(dirs, ["a-0-2 /d"]);
        assert_eq!(write(&plan.partitions, &plan.dirs), text);
    }

    #[test]
    fn directories_and_the_version_may_be_left_out() {
        let plan = Plan::read(r#"{"partitions":[{"topic":"a","partition":0,"replicas":[1]}]} more"#).unwrap();
        assert_eq!((plan.partitions.len(), plan.dirs.len()), (1, 0));
        assert_eq!(Plan::read("{}").unwrap(), Plan::default());
    }

    #[test]
    fn invalid_plans_have_the_errors_of_kafka() {
        let message = |file: &str| Plan::read_to_execute(file).map(|_| ()).unwrap_err().text().to_owned();
        let error_of = |entries: &str| message(&format!("{{\"partitions\":[{entries}]}}"));
        let entry = r#"{"topic":"a","partition":0,"replicas":[1]}"#;
        assert_eq!(error_of(""), "Partition reassignment list cannot be empty");
        assert_eq!(
            error_of(&format!("{entry},{entry}")),
            "Partition reassignment contains duplicate topic partitions: a-0"
        );
        assert_eq!(error_of(r#"{"topic":"a","partition":0,"replicas":[]}"#), "Partition replica list cannot be empty");
        assert_eq!(
            error_of(r#"{"topic":"a","partition":0,"replicas":[2,1,1,2]}"#),
            "Partition replica lists may not contain duplicate entries: a-0 contains multiple entries for 1,2"
        );
        assert_eq!(
            error_of(r#"{"topic":"a","partition":0,"replicas":[1,2],"log_dirs":["any"]}"#),
            "Size of replicas list [1, 2] is different from size of log dirs list [any] for partition a-0"
        );
        assert_eq!(error_of(r#"{"topic":"a","partition":0}"#), "No such field exists: `replicas`");
        assert_eq!(message(r#"{"version":2}"#), "Not supported version field value 2");
        assert!(message("{").starts_with("Unexpected end-of-input: expected close marker for Object (start marker at"));
        assert!(message("{").ends_with("line: 1, column: 2]"));
        assert!(message(" garbage").starts_with("Unrecognized token 'garbage': was expecting"));
    }

    #[test]
    fn input_of_generate_is_parsed_and_validated() {
        let topics = r#"{"topics":[{"topic":"a"},{"topic":"b"}],"version":1}"#;
        assert_eq!(parse_generate_input("1,2", topics).unwrap(), (vec![1, 2], vec!["a".to_owned(), "b".to_owned()]));
        let message =
            |brokers: &str, topics: &str| parse_generate_input(brokers, topics).unwrap_err().text().to_owned();
        assert_eq!(message("1,x", topics), "For input string: \"x\"");
        assert_eq!(message("2,1,1,2", topics), "Broker list contains duplicate entries: [1, 2]");
        assert_eq!(
            message("1", r#"{"topics":[{"topic":"a"},{"topic":"a"}]}"#),
            "List of topics to reassign contains duplicate entries: [a]"
        );
        assert_eq!(message("1", "{"), "The input string is not a valid JSON");
    }
}
