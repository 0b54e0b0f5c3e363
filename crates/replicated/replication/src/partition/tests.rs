//! Runs the directive files under `testdata/partition`: a directive, four dashes, what the machine says to it. UPDATE=1
//! writes down what it says now.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use super::*;

struct Directive<'a> {
    name: &'a str,
    values: BTreeMap<&'a str, &'a str>,
}

impl<'a> Directive<'a> {
    fn read(line: &'a str) -> Self {
        let mut words = line.split_whitespace();
        let name = words.next().unwrap();
        Self { name, values: words.map(|word| word.split_once('=').unwrap()).collect() }
    }

    fn number(&self, key: &str) -> i64 {
        self.values.get(key).map_or(0, |value| value.parse().unwrap())
    }

    fn ids(&self, key: &str) -> Vec<i32> {
        self.values[key].split(',').map(|id| id.parse().unwrap()).collect()
    }

    fn acks(&self) -> Acks {
        if self.values["acks"] == "all" { Acks::All } else { Acks::Leader }
    }
}

fn run(partition: &mut Option<ReplicaState<String>>, line: &str) -> String {
    let directive = Directive::read(line);
    if directive.name == "lead" && partition.is_none() {
        let durability = match directive.values.get("durability") {
            Some(&"appended") => Durability::Appended,
            Some(&"replicated") => Durability::Replicated,
            _ => Durability::Synced,
        };
        *partition = Some(ReplicaState::new(directive.number("node") as i32, durability));
    }
    let partition = partition.as_mut().unwrap();
    let replica = directive.number("replica") as i32;
    let position = FollowerPosition {
        broker_epoch: directive.number("broker_epoch"),
        log_start: 0,
        log_end: directive.number("offset"),
    };
    let event = match directive.name {
        "lead" => Event::Lead {
            leadership: Leadership {
                epoch: directive.number("epoch") as i32,
                partition_epoch: directive.number("partition_epoch") as i32,
                replicas: directive.ids("replicas"),
                isr: directive.ids("isr"),
                min_isr: directive.number("min") as usize,
                lag_time_ms_max: 30_000,
                recovering: directive.number("recovering") == 1,
            },
            log_end: directive.number("end"),
            durable: directive.number("durable"),
            high_watermark: directive.number("checkpoint"),
        },
        "append" => {
            let token = (directive.acks() == Acks::All).then(|| directive.values["id"].to_string());
            Event::Appended { end: partition.log_end() + directive.number("count"), token }
        }
        "synced" => Event::Synced { to: directive.number("to") },
        "fetch" => Event::FollowerFetch { replica, position, eligible: directive.number("fenced") == 0 },
        "follower-disk-full" => Event::FollowerDiskFull { replica, position },
        "ineligible" => Event::FollowerIneligible { replica },
        "await" => Event::AwaitCommit { end: directive.number("end"), token: directive.values["id"].to_string() },
        "replicated" => {
            Event::Replicated { log_end: directive.number("end"), high_watermark: directive.number("high_watermark") }
        }
        "isr-accepted" => Event::IsrAccepted {
            isr: directive.ids("isr"),
            partition_epoch: directive.number("partition_epoch") as i32,
        },
        "disk-full" => Event::DiskFull,
        "isr-refused" => Event::IsrRefused,
        "tick" => Event::Tick,
        "resign" => Event::Resign,
        "check" => {
            return match partition.check_append(directive.acks()) {
                Ok(epoch) => format!("may append in epoch {epoch}\n"),
                Err(refusal) => format!("{refusal}\n"),
            };
        }
        other => panic!("no directive {other}"),
    };
    let mut effects = Vec::new();
    partition.step(directive.number("now"), event, &mut effects);
    describe(partition, effects)
}

fn describe(partition: &ReplicaState<String>, effects: Vec<Effect<String>>) -> String {
    let mut said = String::new();
    for effect in effects {
        match effect {
            Effect::WakeFetchers => said.push_str("wake fetchers\n"),
            Effect::HighWatermark(offset) => _ = writeln!(said, "high_watermark={offset}"),
            Effect::Committed(offset) => _ = writeln!(said, "committed={offset}"),
            Effect::Reply { token } => _ = writeln!(said, "reply {token}"),
            Effect::Abandon { token } => _ = writeln!(said, "abandon {token}"),
            Effect::UnderReplicated { token } => _ = writeln!(said, "under-replicated {token}"),
            Effect::AlterIsr => {
                let IsrProposal { isr, partition_epoch, .. } = partition.proposal().unwrap();
                let isr: Vec<i32> = isr.iter().map(|(id, _)| *id).collect();
                _ = writeln!(said, "alter-isr isr={isr:?} partition_epoch={partition_epoch}");
            }
        }
    }
    _ = writeln!(
        said,
        "end={} high_watermark={} committed={} waiting={}",
        partition.log_end(),
        partition.high_watermark(),
        partition.committed(),
        partition.waiting()
    );
    said
}

/// The file as it would be if the machine were right.
fn rewritten(text: &str) -> String {
    let mut partition = None;
    let mut out = String::new();
    let mut expected = false;
    for line in text.lines() {
        if expected && !line.is_empty() {
            continue;
        }
        expected = false;
        let is_directive = !line.is_empty() && !line.starts_with('#') && line != "----";
        out.push_str(line);
        out.push('\n');
        if is_directive {
            out.push_str("----\n");
            out.push_str(&run(&mut partition, line));
            expected = true;
        }
    }
    out
}

#[test]
fn the_machine_says_what_the_files_say() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/partition");
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(!files.is_empty());
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let now = rewritten(&text);
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&file, now).unwrap();
        } else {
            assert_eq!(text, now, "{}: UPDATE=1 writes down what the machine says now", file.display());
        }
    }
}
