//! `andiron dead-letters`: shows the records that queries could not decode, and sends them back.

mod replay;

use std::collections::BTreeMap;
use std::process::ExitCode;

use andiron_client::dead_letter::{DeadLetter, Reason};
use andiron_client::{Admin, Client, ConsumerRecord, MetadataError, TopicPartition};
use andiron_inspect::dead_letters::Pending;
use anyhow::bail;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::print::table::{Cell, table};
use crate::print::{print_json, print_line};

/// What `andiron mirror` appends to a topic's name for its dead letters.
pub const DEFAULT_SUFFIX: &str = ".dead-letters";

/// How much of a value `--records` shows in a table.
const VALUE_BYTES_SHOWN: usize = 60;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Count the letters that have not been replayed, by origin and reason
    List(List),
    /// Send the letters back to their topics and partitions, each once
    Replay(replay::Replay),
}

#[derive(Debug, Args)]
struct Selection {
    /// Dead-letter topic
    topic: String,
    /// Only the letters with this reason
    #[arg(long, value_parser = PossibleValuesParser::new(Reason::ALL.map(Reason::name)))]
    reason: Option<String>,
}

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    selection: Selection,
    /// Show the first N letters instead of counts
    #[arg(long, value_name = "N")]
    records: Option<usize>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Command {
    pub fn run(self, connect: &dyn Fn() -> anyhow::Result<Admin>) -> anyhow::Result<ExitCode> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let admin = connect()?;
            match self {
                Self::List(list) => list.run(&admin).await?,
                Self::Replay(replay) => replay.run(&admin).await?,
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}

impl Selection {
    async fn resolve(&self, admin: &Admin) -> anyhow::Result<andiron_inspect::dead_letters::Selection> {
        let partitions = partitions(admin.client(), &self.topic).await?;
        Ok(andiron_inspect::dead_letters::Selection {
            topic: self.topic.clone(),
            partitions,
            reason: self.reason.clone(),
        })
    }
}

impl List {
    async fn run(&self, admin: &Admin) -> anyhow::Result<()> {
        let mut pending = Pending::open(admin, &self.selection.resolve(admin).await?).await?;
        let (titles, (cells, objects)): (&[&str], (Vec<_>, Vec<_>)) = if let Some(limit) = self.records {
            let mut rows = Vec::new();
            while rows.len() < limit
                && let Some((record, letter)) = pending.next().await?
            {
                rows.push(letter_row(&record, &letter));
            }
            (&["ORIGIN", "PARTITION", "OFFSET", "REASON", "MESSAGE", "VALUE"], rows.into_iter().unzip())
        } else {
            let mut counts: BTreeMap<_, (u64, String)> = BTreeMap::new();
            while let Some((_, letter)) = pending.next().await? {
                counts.entry((letter.topic, letter.reason)).or_insert((0, letter.message)).0 += 1;
            }
            let rows = counts.into_iter().map(|((origin, reason), (count, example))| {
                let object = json!({"origin": origin, "reason": reason, "count": count, "example": example});
                (
                    vec![Cell::text(origin), Cell::text(reason), Cell::number(count.to_string()), Cell::text(example)],
                    object,
                )
            });
            (&["ORIGIN", "REASON", "LETTERS", "EXAMPLE"], rows.unzip())
        };

        if self.json {
            print_json(&objects.into());
        } else if cells.is_empty() {
            print_line(format_args!("No dead letters to replay in {}", self.selection.topic));
        } else {
            table(titles, &cells);
        }
        warn_of_other_records(&self.selection.topic, pending.other_records());
        Ok(())
    }
}

fn letter_row(record: &ConsumerRecord, letter: &DeadLetter) -> (Vec<Cell>, serde_json::Value) {
    let DeadLetter { topic, partition, offset, timestamp, reason, message, query_id, batch_id, .. } = letter;
    let value = record.value.as_deref().unwrap_or_default();
    let (shown, rest) = value.split_at(value.len().min(VALUE_BYTES_SHOWN));
    let shown = str::from_utf8(shown).map_or_else(|_| shown.escape_ascii().to_string(), str::to_owned);
    let cells = vec![
        Cell::text(topic),
        Cell::number(partition.to_string()),
        Cell::number(offset.to_string()),
        Cell::text(reason),
        Cell::text(message),
        Cell::text(shown + if rest.is_empty() { "" } else { "..." }),
    ];
    let [key, value] =
        [&record.key, &record.value].map(|bytes| bytes.as_ref().map(|bytes| BASE64_STANDARD.encode(bytes)));
    let object = json!({"origin": topic, "partition": partition, "offset": offset, "timestamp": timestamp,
        "reason": reason, "message": message, "queryId": query_id, "batchId": batch_id, "key": key, "value": value});
    (cells, object)
}

fn warn_of_other_records(topic: &str, count: u64) {
    if count > 0 {
        let records = counted(count, "record");
        eprintln!(
            "andiron: skipped {records} without the headers of a dead letter; a mirror of {topic} uses {topic}{DEFAULT_SUFFIX}"
        );
    }
}

pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

pub async fn partitions(client: &Client, topic: &str) -> anyhow::Result<Vec<TopicPartition>> {
    match client.topic(topic).await {
        Err(MetadataError::UnknownTopic { .. }) => {
            bail!("there is no topic {topic}; `andiron status` lists the topics")
        }
        found => Ok(found?.partitions.iter().map(|it| TopicPartition::new(topic, it.partition)).collect()),
    }
}
