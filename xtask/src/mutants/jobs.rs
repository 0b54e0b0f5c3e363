//! Mistakes in the leases and the placement of jobs. See docs/development/simulation.md.

use super::{Check, Mutant};

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a deposed coordinator of jobs renews leases",
        file: "crates/replicated/scheduler/src/coordinator/reports.rs",
        original: "(is_replicated && !is_idle)",
        mutated: "(is_replicated && !is_idle && false)",
        found_by: Check::Jobs,
    },
    Mutant {
        name: "a new coordinator of jobs does not wait for the leases of the last",
        file: "crates/replicated/scheduler/src/coordinator/members.rs",
        original: "now.saturating_add(run.timeout_ms)",
        mutated: "now",
        found_by: Check::Jobs,
    },
    Mutant {
        name: "the lease of jobs has no margin for clocks",
        file: "crates/replicated/scheduler/src/agent.rs",
        original: "self.member.timeout_ms / 10 * 9",
        mutated: "self.member.timeout_ms",
        found_by: Check::Jobs,
    },
    Mutant {
        name: "a query of a job writes before it is stored",
        file: "crates/replicated/scheduler/src/agent.rs",
        original: " && run.registered <= run.confirmed",
        mutated: "",
        found_by: Check::Jobs,
    },
    Mutant {
        name: "a version of a job that is on trial moves",
        file: "crates/replicated/scheduler/src/job.rs",
        original: "trial.earlier.as_deref().is_some_and(Job::is_movable)",
        mutated: "true",
        found_by: Check::Jobs,
    },
    Mutant {
        name: "a repeated line of a job's log is stored again",
        file: "crates/replicated/scheduler/src/coordinator/logs.rs",
        original: "None => drop(lines.drain(..(stored - first_line) as usize)),",
        mutated: "None => {}",
        found_by: Check::Jobs,
    },
    Mutant {
        name: "a job moves to a node that lacks its folders",
        file: "crates/replicated/scheduler/src/coordinator/moves.rs",
        original: "self.shares_folders(*node, name));\n        targets",
        mutated: "self.shares_folders(*node, name) || true);\n        targets",
        found_by: Check::Jobs,
    },
    Mutant {
        name: "jobs move back and forth between nodes that differ by one",
        file: "crates/replicated/scheduler/src/coordinator/moves.rs",
        original: "*runs > fewest + 1",
        mutated: "*runs > fewest",
        found_by: Check::Jobs,
    },
];
