//! `kafka-log-dirs` (`org.apache.kafka.tools.LogDirsCommand`). Its result is always JSON; `--json` omits the other
//! lines.

use std::collections::BTreeSet;

use andiron_client::Admin;
use andiron_client::admin::{LogDir, ReplicaInfo};
use andiron_java::hash::{hash_order, in_hash_order, partition_hash, string_hash};
use serde_json::{Value, json};

use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::session::{admin, block_on, command_config, with, with_default};
use crate::failure::{JavaException, TERSE, ToolExit};
use crate::print::{print_error, print_line};

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-log-dirs",
    about: "This tool helps to query log directory usage on the specified brokers.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required."),
        value("command-config", "file", "Properties for the admin client."),
        flag("describe", "Describe the log directories. Required."),
        value("topic-list", "topic,...", "Only replicas of these topics."),
        value("broker-list", "id,...", "Only these brokers."),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let outcome = prepare(args)
        .and_then(|(opts, admin)| block_on(describe(&opts, &admin)).unwrap_or_else(|exception| Err(exception.into())));
    SPEC.end(outcome, |exception| {
        if exception.class == TERSE {
            print_error(exception.text());
            return 1;
        }
        exception.report()
    })
}

fn prepare(args: &[String]) -> Result<(ParsedArgs, Admin), ToolExit> {
    let opts = SPEC.parse(args)?;
    SPEC.handle_help_and_version(&opts)?;
    opts.require(&["bootstrap-server", "describe"])?;
    let mut properties = command_config(&opts)?;
    properties = with_default(properties, "client.id", "log-dirs-tool");
    let admin = admin(with(properties, "bootstrap.servers", opts.one("bootstrap-server")?.unwrap_or_default()))?;
    Ok((opts, admin))
}

fn split_list<'a>(opts: &'a ParsedArgs, name: &str) -> Result<Vec<&'a str>, JavaException> {
    Ok(opts.one(name)?.unwrap_or_default().split(',').filter(|piece| !piece.is_empty()).collect())
}

fn joined(ids: &BTreeSet<i32>) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<String>>().join(",")
}

async fn describe(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let topics = split_list(opts, "topic-list")?;
    let cluster = admin.describe_cluster(false).await.map_err(JavaException::execution)?;
    let existing: BTreeSet<i32> = cluster.brokers.iter().map(|(broker, _)| broker.id).collect();
    let number = |text: &&str| text.parse::<i32>().map_err(|_| JavaException::number_format(text));
    let requested =
        split_list(opts, "broker-list")?.iter().map(number).collect::<Result<BTreeSet<i32>, JavaException>>()?;
    let absent: BTreeSet<i32> = requested.difference(&existing).copied().collect();
    if !absent.is_empty() {
        return Err(JavaException::terse(format!(
            "ERROR: The given brokers do not exist from --broker-list: {}. Current existent brokers: {}",
            joined(&absent),
            joined(&existing)
        ))
        .into());
    }

    let brokers = if requested.is_empty() { existing } else { requested };
    if !opts.json() {
        print_line("Querying brokers for log directories information");
    }
    let mut described = Vec::new();
    for broker in &brokers {
        let dirs = admin.describe_log_dirs(*broker).await.map_err(JavaException::execution)?;
        let dirs = hash_order(dirs, |dir| string_hash(&dir.path));
        let dirs: Vec<Value> = dirs.into_iter().map(|dir| json_dir(dir, &topics)).collect();
        described.push(json!({"broker": broker, "logDirs": dirs}));
    }

    if !opts.json() {
        print_line(format_args!("Received log directory information from brokers {}", joined(&brokers)));
    }
    // The fields are in the order of Java's `HashMap`.
    debug_assert_eq!(in_hash_order(vec!["version", "brokers"]), ["brokers", "version"]);
    print_line(json!({"brokers": described, "version": 1}));
    Ok(())
}

fn json_dir(dir: LogDir, topics: &[&str]) -> Value {
    let wanted = |replica: &ReplicaInfo| topics.is_empty() || topics.contains(&&*replica.partition.topic);
    let replicas: Vec<ReplicaInfo> = dir.replicas.into_iter().filter(wanted).collect();
    let replicas = hash_order(replicas, |r| partition_hash(&r.partition.topic, r.partition.partition));
    let replica = |replica: &ReplicaInfo| {
        json!({"partition": replica.partition.to_string(), "size": replica.size, "offsetLag": replica.offset_lag,
            "isFuture": replica.is_future})
    };
    let error = (!dir.error.is_none()).then(|| JavaException::from_code(dir.error, "").class);
    let replicas: Vec<Value> = replicas.iter().map(replica).collect();
    json!({"partitions": replicas, "error": error, "logDir": dir.path})
}
