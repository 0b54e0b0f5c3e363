//! Prints the plan that the controller will follow, unless sizes or brokers change meanwhile.

use std::collections::BTreeSet;

use andiron_metadata::balance;
use andiron_metadata::balance::planner::{self, Change, Layout, Limit, Plan};
use andiron_metadata::balance::settings::{Run, list_value};
use andiron_metadata::config::BrokerConfig;
use anyhow::{Result, bail};

use super::survey::Survey;
use crate::print::print_line;
use crate::print::table::{Cell, bytes, table};

/// The changes that are listed, except in a dry run.
const LISTED_CHANGES_MAX: usize = 20;

/// Fails if the run could not begin, or could not end.
pub(super) fn show(survey: &Survey, run: Run, lists_all: bool) -> Result<()> {
    let mut settings = survey.settings();
    // While replicas move, the answers of the brokers may be of different times. The controller then reports the obstacle.
    if let Some(obstacle) = balance::obstacle(&survey.image, &settings).filter(|_| !settings.is_busy()) {
        bail!("nothing can move while {obstacle}");
    }
    settings.run = settings.run.max(Some(run));
    let layout = balance::layout(&survey.image, &BrokerConfig::default(), &settings, &survey.usage);
    let plan = planner::plan(&layout, settings.tolerance, Limit::NONE);
    if let Some(stranded) = plan.stranded.iter().find(|stranded| !stranded.lacks_room) {
        bail!("{stranded}; add a broker, or lower the replication factor with kafka-reassign-partitions");
    }

    print_brokers(&layout, &plan);
    print_line("");
    print_changes(&plan.changes, if lists_all { usize::MAX } else { LISTED_CHANGES_MAX });
    let racks = |ids: &[i32]| {
        let brokers = layout.brokers.iter().filter(|broker| ids.contains(&broker.id));
        brokers.map(|broker| &broker.rack).collect::<BTreeSet<_>>().len()
    };
    if let Some(Change { topic, index, .. }) = plan.changes.iter().find(|it| racks(&it.to) < racks(&it.from)) {
        print_line(format_args!("The plan leaves partitions in fewer racks than now, such as {topic}-{index}."));
    }
    if let Some(stranded) = plan.stranded.first() {
        print_line(format_args!("The plan is incomplete: {stranded}."));
    }
    Ok(())
}

#[derive(Clone, Copy, Default)]
struct Load {
    replicas: i64,
    leaders: i64,
    bytes: i64,
}

impl Load {
    fn add(&mut self, broker: i32, replicas: &[i32], bytes: u64, times: i64) {
        if replicas.contains(&broker) {
            self.replicas += times;
            self.leaders += times * i64::from(replicas[0] == broker);
            self.bytes += times * bytes as i64;
        }
    }
}

fn print_brokers(layout: &Layout, plan: &Plan) {
    let row = |broker: &planner::Broker| {
        let mut now = Load::default();
        for partition in &layout.partitions {
            now.add(broker.id, &partition.replicas, partition.bytes, 1);
        }
        let mut then = now;
        for change in &plan.changes {
            then.add(broker.id, &change.from, change.bytes, -1);
            then.add(broker.id, &change.to, change.bytes, 1);
        }
        vec![
            Cell::number(broker.id.to_string()),
            Cell::text(broker.rack.as_deref().unwrap_or("-")),
            transition(now.replicas.to_string(), then.replicas.to_string()),
            transition(now.leaders.to_string(), then.leaders.to_string()),
            transition(bytes(now.bytes), bytes(then.bytes)),
        ]
    };
    table(&["BROKER", "RACK", "REPLICAS", "LEADERS", "SIZE"], &layout.brokers.iter().map(row).collect::<Vec<_>>());
}

fn transition(now: String, then: String) -> Cell {
    Cell::number(if now == then { now } else { format!("{now} -> {then}") })
}

fn print_changes(changes: &[Change], listed_max: usize) {
    if changes.is_empty() {
        return print_line("No replica needs to move.");
    }
    let row = |change: &Change| {
        vec![
            Cell::text(format!("{}-{}", change.topic, change.index)),
            Cell::text(list_value(&change.from).unwrap_or_default()),
            Cell::text(list_value(&change.to).unwrap_or_default()),
            Cell::number(bytes(change.copied_bytes() as i64)),
        ]
    };
    table(&["PARTITION", "FROM", "TO", "COPIES"], &changes.iter().take(listed_max).map(row).collect::<Vec<_>>());
    if changes.len() > listed_max {
        print_line(format_args!("and {} more; --dry-run lists all", changes.len() - listed_max));
    }
    let copied: u64 = changes.iter().map(Change::copied_bytes).sum();
    print_line(format_args!("\nThe plan copies {}.", bytes(copied as i64)));
}
