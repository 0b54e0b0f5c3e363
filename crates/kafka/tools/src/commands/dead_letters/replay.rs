//! `andiron dead-letters replay`.

use andiron_client::dead_letter::DeadLetter;
use andiron_client::{Admin, Client, ClientConfig};
use andiron_inspect::dead_letters::{Caller, Obstacle, Remedy, Report};
use anyhow::bail;
use clap::Args;

use super::{Selection, counted, partitions, warn_of_other_records};
use crate::print::print_line;
use crate::print::table::printable;

#[derive(Debug, Args)]
pub struct Replay {
    #[command(flatten)]
    selection: Selection,
    /// Send them to this topic instead
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Only show what would be sent
    #[arg(long)]
    dry_run: bool,
    /// Also send to a compacted topic, where a letter replaces any newer value of its key
    #[arg(long)]
    force: bool,
}

/// Connects over TCP, and leaves permissions to the brokers.
struct CommandLine;

impl Caller for CommandLine {
    fn client(&self, config: ClientConfig) -> Client {
        Client::new(config)
    }

    fn may_write(&self, _: &str) -> bool {
        true
    }
}

impl Replay {
    pub async fn run(&self, admin: &Admin) -> anyhow::Result<()> {
        if let Some(topic) = &self.to {
            partitions(admin.client(), topic).await?;
        }
        let replay = andiron_inspect::dead_letters::Replay {
            selection: self.selection.resolve(admin).await?,
            to: self.to.clone(),
            is_dry_run: self.dry_run,
            force: self.force,
            budget: None,
            caller: Box::new(CommandLine),
        };
        let (topic, mut report) = (&self.selection.topic, Report::default());
        let outcome = replay.run(admin, &mut report).await;

        report.unsendable.iter().for_each(|(letter, obstacle)| print_unsendable(letter, obstacle));
        warn_of_other_records(topic, report.other_records);
        let verb = if self.dry_run { "Would send" } else { "Sent" };
        for (destination, count) in &report.sent {
            print_line(format_args!("{verb} {} to {destination}", counted(*count, "record")));
        }
        outcome?;
        if report.kept() > 0 {
            let letters = counted(report.kept(), "letter");
            bail!("cannot replay {letters}; `andiron dead-letters list {topic}` still has them");
        }

        if report.sent.is_empty() {
            print_line(format_args!("No dead letters to replay in {topic}"));
        }
        Ok(())
    }
}

fn print_unsendable(DeadLetter { topic, partition, offset, .. }: &DeadLetter, Obstacle { reason, remedy }: &Obstacle) {
    let remedy = match remedy {
        Some(Remedy::Force) => "; use --force, or --to another topic".to_owned(),
        Some(Remedy::AnyPartition) => format!("; use --to {topic}"),
        None => String::new(),
    };
    let line = format!("cannot send the letter of {topic}-{partition} at offset {offset}: {reason}{remedy}");
    eprintln!("andiron: {}", printable(&line));
}
