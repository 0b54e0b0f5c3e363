//! `kafka-delete-records` (`org.apache.kafka.tools.DeleteRecordsCommand`).

use andiron_client::{Admin, TopicPartition};
use andiron_java::hash::{hash_order, partition_hash};
use serde_json::{Value, json};

use crate::args::options::{ParsedArgs, ToolSpec, value};
use crate::clients::session::{admin_of, block_on, read_file};
use crate::failure::{JavaException, ToolExit};
use crate::input::json;
use crate::print::{Rows, print_line};

const ADMIN_OPERATION: &str = "org.apache.kafka.tools.AdminOperationException";

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-delete-records",
    about: "This tool helps to delete records of the given partitions down to the specified offset.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required."),
        value(
            "offset-json-file",
            "file",
            "{\"partitions\": [{\"topic\": \"t\", \"partition\": 0, \"offset\": 5}], \"version\": 1}; offset -1 is the high watermark. Required.",
        ),
        value("command-config", "file", "Properties for the admin client."),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    SPEC.end(act(args), JavaException::report)
}

fn act(args: &[String]) -> Result<(), ToolExit> {
    let opts = SPEC.parse(args)?;
    SPEC.handle_help_and_version(&opts)?;
    opts.require(&["bootstrap-server", "offset-json-file"])?;
    let admin = admin_of(&opts)?;
    let text = read_file(opts.one("offset-json-file")?.unwrap_or_default())?;
    let offsets = parse_offsets(&text)?;
    block_on(delete(&opts, &admin, offsets))?
}

fn invalid(message: impl Into<String>) -> JavaException {
    JavaException::new(ADMIN_OPERATION, message)
}

fn parse_offsets(text: &str) -> Result<Vec<(TopicPartition, i64)>, JavaException> {
    let file: Value = serde_json::from_str(text).map_err(|_| invalid("The input string is not a valid JSON"))?;
    let version = match file.get("version") {
        None => 1,
        Some(version) => version.as_i64().ok_or_else(|| json::expected("int", version))?,
    };
    if version != 1 {
        return Err(invalid(format!("Not supported version field value {version}")));
    }

    let partitions = file.get("partitions").ok_or_else(|| invalid("Missing partitions field"))?;
    let mut offsets: Vec<(TopicPartition, i64)> = Vec::new();
    let mut duplicates = Vec::new();
    for entry in json::array(partitions)? {
        let partition = TopicPartition::new(json::text(entry, "topic")?, json::int(entry, "partition")?);
        let offset = json::long(entry, "offset")?;
        if offsets.iter().any(|(known, _)| *known == partition) {
            duplicates.push(partition);
        } else {
            offsets.push((partition, offset));
        }
    }

    if !duplicates.is_empty() {
        duplicates.dedup();
        let duplicates = hash_order(duplicates, |p| partition_hash(&p.topic, p.partition));
        let names: Vec<String> = duplicates.iter().map(TopicPartition::to_string).collect();
        return Err(JavaException::new(
            "org.apache.kafka.tools.AdminCommandFailedException",
            format!("Offset json file contains duplicate topic partitions: {}", names.join(",")),
        ));
    }
    Ok(hash_order(offsets, |(p, _)| partition_hash(&p.topic, p.partition)))
}

async fn delete(opts: &ParsedArgs, admin: &Admin, offsets: Vec<(TopicPartition, i64)>) -> Result<(), ToolExit> {
    let mut rows = Rows::default();
    if !opts.json() {
        print_line("Executing records delete operation");
        print_line("Records delete operation completed:");
    }
    for (partition, outcome) in admin.delete_records(&offsets).await? {
        let outcome = outcome.map_err(|code| JavaException::from_code(code, "").in_execution_exception());
        if opts.json() {
            let (low_watermark, error) = (outcome.as_ref().ok(), outcome.as_ref().err().map(JavaException::text));
            rows.row([
                ("topic", json!(*partition.topic)),
                ("partition", json!(partition.partition)),
                ("lowWatermark", json!(low_watermark)),
                ("error", json!(error)),
            ]);
            continue;
        }
        match outcome {
            Ok(low_watermark) => print_line(format_args!("partition: {partition}\tlow_watermark: {low_watermark}")),
            Err(exception) => print_line(format_args!("partition: {partition}\terror: {}", exception.text())),
        }
    }

    if opts.json() {
        rows.print();
    }
    Ok(())
}
