//! The cells and columns of the tables about groups, as text and as JSON.

use std::collections::BTreeMap;

use andiron_client::TopicPartition;
use andiron_client::admin::GroupDescription;
use serde_json::{Value, json};

use crate::print::{Rows, pad, print_line};

/// The cell for a missing value.
pub(crate) const MISSING: &str = "-";

/// A column of a table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Column {
    heading: &'static str,
    width: usize,
    grows: bool,
    is_shown: bool,
}

/// A column whose longer cells shift the rest of their line.
pub(crate) const fn fixed(heading: &'static str, width: usize) -> Column {
    Column { heading, width, grows: false, is_shown: true }
}

/// A column that is as wide as its widest cell, and at least `width`.
pub(crate) const fn growing(heading: &'static str, width: usize) -> Column {
    Column { grows: true, ..fixed(heading, width) }
}

impl Column {
    pub(crate) const fn shown_if(self, is_shown: bool) -> Column {
        Column { is_shown, ..self }
    }
}

/// Prints the headings and the rows, with a blank between padded cells.
pub(crate) fn table<const N: usize>(columns: [Column; N], rows: impl IntoIterator<Item = [String; N]>) {
    let rows: Vec<[String; N]> = rows.into_iter().collect();
    let width = |at: usize, column: &Column| {
        widest(column.width, rows.iter().filter(|_| column.grows).map(|row| row[at].as_str()))
    };
    let shown = columns.iter().enumerate().filter(|(_, column)| column.is_shown);
    let widths: Vec<(usize, usize)> = shown.map(|(at, column)| (at, width(at, column))).collect();
    for row in [columns.map(|column| column.heading.to_owned())].iter().chain(&rows) {
        print_line(widths.iter().map(|(at, width)| pad(&row[*at], *width)).collect::<Vec<String>>().join(" "));
    }
}

pub(crate) fn or_missing(value: Option<impl ToString>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}

pub(crate) fn widest<'a>(min: usize, texts: impl Iterator<Item = &'a str>) -> usize {
    texts.map(|text| text.encode_utf16().count()).max().unwrap_or(0).max(min)
}

/// `t:0,1;u:2`, sorted.
pub(crate) fn assignment(partitions: &[TopicPartition]) -> String {
    if partitions.is_empty() {
        return MISSING.to_owned();
    }
    let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    partitions.iter().for_each(|p| by_topic.entry(&p.topic).or_default().push(p.partition));
    let text = |(topic, mut numbers): (&str, Vec<i32>)| {
        numbers.sort_unstable();
        let numbers: Vec<String> = numbers.iter().map(i32::to_string).collect();
        format!("{topic}:{}", numbers.join(","))
    };
    by_topic.into_iter().map(text).collect::<Vec<String>>().join(";")
}

pub(crate) fn json_members(rows: &mut Rows, group: &GroupDescription) {
    let partitions = |all: &[TopicPartition]| -> Value {
        all.iter().map(|p| json!({"topic": *p.topic, "partition": p.partition})).collect()
    };
    for member in &group.members {
        rows.row([
            ("group", json!(group.group)),
            ("consumerId", json!(member.member_id)),
            ("groupInstanceId", json!(member.instance_id)),
            ("host", json!(member.client_host)),
            ("clientId", json!(member.client_id)),
            ("currentEpoch", json!(member.epoch)),
            ("currentAssignment", partitions(&member.assignment)),
            ("targetEpoch", json!(group.target_assignment_epoch)),
            ("targetAssignment", member.target_assignment.as_deref().map_or(Value::Null, partitions)),
            ("upgraded", json!(member.upgraded)),
        ]);
    }
}

pub(crate) fn json_state(rows: &mut Rows, group: &GroupDescription) {
    rows.row([
        ("group", json!(group.group)),
        ("coordinator", json!(group.coordinator.address.to_string())),
        ("coordinatorId", json!(group.coordinator.id)),
        ("assignmentStrategy", json!(group.assignor)),
        ("state", json!(group.state)),
        ("groupEpoch", json!(group.epoch)),
        ("targetAssignmentEpoch", json!(group.target_assignment_epoch)),
        ("members", json!(group.members.len())),
    ]);
}
