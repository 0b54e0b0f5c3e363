//! The stages of a plan in the output of `explain`.

use std::fmt;

use andiron_operators::codec::Plan;
use datafusion::physical_plan::DisplayFormatType;

use super::boundary::{Stage, is_stage_input};
use crate::message::Output;

/// Writes a line for each stage and operator, each after a line break.
pub(crate) fn describe(node: &Plan, depth: usize, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    write!(f, "\n| {}", "  ".repeat(depth))?;
    if !is_stage_input(node) {
        node.fmt_as(DisplayFormatType::Default, f)?;
        return node.children().into_iter().try_for_each(|input| describe(input, depth + 1, f));
    }
    let stage = Stage::below(node).map_err(|_| fmt::Error)?;
    let [input] = &stage.inputs[..] else { return write!(f, "Stage {}, read again", stage.number) };
    let task = |index: usize| {
        let partitions = stage.tasks.iter().filter(|task| **task == index).count();
        format!("{partitions} on {}", stage.workers[index].url.authority())
    };
    let tasks: Vec<String> = (0..stage.workers.len()).map(task).collect();
    let output = match stage.output {
        Output::Streamed => "streamed",
        Output::Stored => "broadcast",
        Output::Shuffled { .. } => "shuffled",
    };
    write!(f, "Stage {}, {output}: partitions=[{}]", stage.number, tasks.join(", "))?;
    describe(input, depth + 1, f)
}
