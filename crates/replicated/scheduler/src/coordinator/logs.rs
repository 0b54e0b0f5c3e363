//! The latest lines of a job's log, in records of at least a kilobyte.

use std::collections::BTreeMap;

use crate::api::Response;
use crate::job::Line;
use crate::limits::{LOG_BYTES_MAX, LOG_RECORD_BYTES_MIN};
use crate::record::{Lines, Record};

#[derive(Default)]
pub(super) struct Log {
    /// By the number of their first line.
    pub(super) records: BTreeMap<u64, Lines>,
}

fn bytes(lines: &[Line]) -> usize {
    lines.iter().map(Line::bytes).sum()
}

impl Log {
    pub(super) fn read(log: Option<&Log>, from: u64) -> Response {
        let records = log.into_iter().flat_map(|log| &log.records);
        let numbered = records.flat_map(|(first, record)| (*first..).zip(&record.lines));
        let next = numbered.clone().last().map_or(0, |(number, _)| number + 1);
        Response::Log {
            lines: numbered.filter(|(number, _)| *number >= from).map(|(_, line)| line.clone()).collect(),
            next,
        }
    }

    /// The records that add the new ones of a run's lines from `first_line` on, and drop the oldest.
    pub(super) fn append(
        log: Option<&Log>,
        job: &str,
        epoch: i64,
        first_line: u64,
        mut lines: Vec<Line>,
    ) -> Vec<Record> {
        let last = log.and_then(|log| log.records.last_key_value());
        let stored = last.filter(|(_, last)| last.epoch == epoch).map_or(0, |(_, last)| last.run_lines);
        let run_lines = first_line.saturating_add(lines.len() as u64);
        if lines.is_empty() || run_lines <= stored {
            return Vec::new();
        }
        match first_line.checked_sub(stored) {
            None => drop(lines.drain(..(stored - first_line) as usize)),
            Some(0) => {}
            Some(lost) => {
                lines.insert(0, Line { time_ms: lines[0].time_ms, text: format!("... {lost} lines omitted") })
            }
        }
        Log::store(log, job, Lines { epoch, run_lines, lines })
    }

    /// The records that add a line of the coordinator, which does not count among those of the run.
    pub(super) fn note(log: Option<&Log>, job: &str, line: Line) -> Vec<Record> {
        let last = log.and_then(|log| log.records.values().next_back());
        let epoch = last.map_or(-1, |last| last.epoch);
        let run_lines = last.map_or(0, |last| last.run_lines);
        Log::store(log, job, Lines { epoch, run_lines, lines: vec![line] })
    }

    fn store(log: Option<&Log>, job: &str, Lines { epoch, run_lines, mut lines }: Lines) -> Vec<Record> {
        let first = match log.and_then(|log| log.records.last_key_value()) {
            Some((first, last)) if bytes(&last.lines) < LOG_RECORD_BYTES_MIN => {
                lines.splice(..0, last.lines.iter().cloned());
                *first
            }
            Some((first, last)) => first + last.lines.len() as u64,
            None => 0,
        };
        let mut kept = bytes(&lines);
        let older = log.into_iter().flat_map(|log| log.records.range(..first).rev());
        let dropped = older.skip_while(|(_, record)| {
            kept += bytes(&record.lines);
            kept <= LOG_BYTES_MAX
        });
        let record = |first, value| Record::Log { job: job.to_owned(), first, value };
        let added = record(first, Some(Lines { epoch, run_lines, lines }));
        dropped.map(|(first, _)| record(*first, None)).chain([added]).collect()
    }
}
