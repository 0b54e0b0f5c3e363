//! `kafka-get-offsets` (`org.apache.kafka.tools.GetOffsetShell`).

use std::collections::BTreeMap;

use andiron_client::{Admin, Isolation, ListOffsetsError, OffsetSpec, TopicPartition};
use andiron_protocol::topic::is_internal;
use serde_json::json;

use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::session::{
    PARTITIONS_PER_RESPONSE, admin, block_on, command_config, validate_bootstrap_servers, with,
};
use crate::clients::topic_filter::TopicFilter;
use crate::failure::{JavaException, TERSE, ToolExit};
use crate::print::{Rows, print_error, print_line};

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-get-offsets",
    about: "An interactive shell for getting topic-partition offsets.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required."),
        value(
            "topic-partitions",
            "topic:partitions,...",
            "Topics by pattern, each with a partition, a range 1-3, 1- or -3, or all.",
        ),
        value("topic", "pattern", "The topics; all of them if not given."),
        value("partitions", "1,2,...", "The partitions; all of them if not given."),
        value(
            "time",
            "time",
            "Milliseconds since 1970, or -1 latest (the default), -2 earliest, -3 max-timestamp, -4 earliest-local, -5 latest-tiered, -6 earliest-pending-upload.",
        ),
        value("command-config", "file", "Properties for the admin client."),
        flag("exclude-internal-topics", "Leave internal topics out."),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let outcome = prepare(args).and_then(|(opts, time, rules, admin)| {
        block_on(offsets(&opts, time, &rules, &admin)).unwrap_or_else(|exception| Err(exception.into()))
    });
    SPEC.end(outcome, |exception| {
        print_error(format_args!("Error occurred: {}", exception.text()));
        if exception.class != TERSE {
            print_error(exception.trace());
        }
        1
    })
}

fn prepare(args: &[String]) -> Result<(ParsedArgs, OffsetSpec, Vec<Rule>, Admin), ToolExit> {
    if args.is_empty() {
        return Err(ToolExit::Usage(SPEC.about.to_owned()));
    }
    let opts = SPEC.parse(args).map_err(|exception| JavaException { class: TERSE.to_owned(), ..exception })?;
    SPEC.handle_help_and_version(&opts)?;
    opts.require(&["bootstrap-server"])?;
    let servers = opts.one("bootstrap-server")?.unwrap_or_default().to_owned();
    validate_bootstrap_servers(&servers)?;
    if opts.has("topic-partitions") && opts.any(&["topic", "partitions"]) {
        return Err(JavaException::terse("--topic-partitions cannot be used with --topic or --partitions").into());
    }
    let time = time(opts.one("time")?.unwrap_or("latest"))?;
    let rules = rules(&opts)?;
    let properties = with(command_config(&opts)?, "bootstrap.servers", &servers);
    let admin = admin(with(properties, "client.id", "GetOffsetShell"))?;
    Ok((opts, time, rules, admin))
}

fn time(text: &str) -> Result<OffsetSpec, JavaException> {
    let number = match text {
        "latest" => -1,
        "earliest" => -2,
        "max-timestamp" => -3,
        "earliest-local" => -4,
        "latest-tiered" => -5,
        "earliest-pending-upload" => -6,
        text => text.parse().map_err(|_| {
            JavaException::terse(format!(
                "Malformed time argument {text}. Please use -1 or latest / -2 or earliest / -3 or max-timestamp / -4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload, or a specified long format timestamp"
            ))
        })?,
    };
    Ok(match number {
        -1 => OffsetSpec::Latest,
        -2 => OffsetSpec::Earliest,
        -3 => OffsetSpec::MaxTimestamp,
        number => OffsetSpec::Timestamp(number),
    })
}

/// A topic pattern with the partitions that it selects.
struct Rule {
    topics: TopicFilter,
    partitions: Partitions,
}

enum Partitions {
    /// An empty list selects all partitions.
    List(Vec<i32>),
    /// The start, and the exclusive end.
    Range(i32, i32),
}

impl Partitions {
    fn has(&self, partition: i32) -> bool {
        match self {
            Partitions::List(list) => list.is_empty() || list.contains(&partition),
            Partitions::Range(from, to) => (*from..*to).contains(&partition),
        }
    }
}

fn rules(opts: &ParsedArgs) -> Result<Vec<Rule>, JavaException> {
    if let Some(text) = opts.one("topic-partitions")? {
        return text.split(',').map(rule).collect();
    }
    let topics = TopicFilter::new(opts.one("topic")?.unwrap_or(".*"))?;
    let text = opts.one("partitions")?.unwrap_or_default();
    let numbers: Result<Vec<i32>, _> = text.split(',').filter(|_| !text.is_empty()).map(str::parse).collect();
    let invalid = |_| {
        JavaException::terse(format!(
            "--partitions expects a comma separated list of numeric partition ids, but received: {text}"
        ))
    };
    Ok(vec![Rule { topics, partitions: Partitions::List(numbers.map_err(invalid)?) }])
}

/// Parses `topic`, `topic:1`, `topic:1-3`, `topic:1-` or `topic:-3`. An empty topic matches all topics.
fn rule(text: &str) -> Result<Rule, JavaException> {
    let (topic, partitions) = text.split_once(':').unwrap_or((text, "-"));
    let invalid =
        || JavaException::terse(format!("Invalid rule specification: {text}")).wrapped_in("java.lang.RuntimeException");
    let number = |text: &str, default| match text {
        "" => Ok(default),
        text if text.bytes().all(|b| b.is_ascii_digit()) => text.parse::<i32>().map_err(|_| invalid()),
        _ => Err(invalid()),
    };
    let partitions = match partitions.split_once('-') {
        None if partitions.is_empty() => Partitions::Range(0, i32::MAX),
        None => Partitions::List(vec![number(partitions, 0)?]),
        Some((from, to)) => Partitions::Range(number(from, 0)?, number(to, i32::MAX)?),
    };
    Ok(Rule { topics: TopicFilter::new(if topic.is_empty() { ".*" } else { topic })?, partitions })
}

async fn offsets(opts: &ParsedArgs, time: OffsetSpec, rules: &[Rule], admin: &Admin) -> Result<(), ToolExit> {
    let excludes_internal = opts.has("exclude-internal-topics");
    let all = admin.list_topics().await.map_err(JavaException::execution)?;
    let wanted = |topic: &String| {
        !(excludes_internal && is_internal(topic)) && rules.iter().any(|rule| rule.topics.allows(topic))
    };
    let topics: Vec<String> = all.into_iter().map(|topic| topic.name).filter(wanted).collect();

    let mut partitions = Vec::new();
    for (name, topic) in admin.describe_topics(&topics, PARTITIONS_PER_RESPONSE).await? {
        let topic = topic.map_err(JavaException::execution)?;
        let numbers = topic.partitions.iter().map(|partition| partition.partition);
        let wanted = |number: &i32| rules.iter().any(|rule| rule.topics.allows(&name) && rule.partitions.has(*number));
        partitions.extend(numbers.filter(wanted).map(|number| TopicPartition::new(name.as_str(), number)));
    }
    if partitions.is_empty() {
        return Err(JavaException::terse("Could not match any topic-partitions with the specified filters").into());
    }

    let mut found: BTreeMap<String, (TopicPartition, i64)> = BTreeMap::new();
    for (partition, offset) in list(admin, &partitions, time).await {
        match offset {
            Ok(Some(offset)) => {
                found.insert(partition.to_string(), (partition, offset));
            }
            Ok(None) => {}
            Err(exception) => print_error(format_args!(
                "Skip getting offsets for topic-partition {partition} due to error: {}",
                exception.in_execution_exception().text()
            )),
        }
    }

    let mut rows = Rows::default();
    for (partition, offset) in found.into_values() {
        if opts.json() {
            rows.row([
                ("topic", json!(*partition.topic)),
                ("partition", json!(partition.partition)),
                ("offset", json!(offset)),
            ]);
        } else {
            print_line(format_args!("{}:{}:{offset}", partition.topic, partition.partition));
        }
    }

    if opts.json() {
        rows.print();
    }
    Ok(())
}

pub(crate) type Offset = Result<Option<i64>, JavaException>;

/// Lists the offsets in one call. If a partition is refused, each is requested separately, so that the others still get
/// a result.
pub(crate) async fn list(
    admin: &Admin,
    partitions: &[TopicPartition],
    time: OffsetSpec,
) -> Vec<(TopicPartition, Offset)> {
    let requests: Vec<(TopicPartition, OffsetSpec)> =
        partitions.iter().map(|partition| (partition.clone(), time)).collect();
    match admin.client().list_offsets(&requests, Isolation::ReadUncommitted).await {
        Ok(listed) => partitions.iter().cloned().zip(listed.into_iter().map(|listed| Ok(listed.offset))).collect(),
        Err(error) if partitions.len() == 1 || !matches!(error, ListOffsetsError::Refused { .. }) => {
            let exception = JavaException::from(error);
            partitions.iter().map(|partition| (partition.clone(), Err(exception.clone()))).collect()
        }
        Err(_) => {
            let mut all = Vec::with_capacity(partitions.len());
            for one in partitions {
                all.extend(Box::pin(list(admin, std::slice::from_ref(one), time)).await);
            }
            all
        }
    }
}
