//! Finds the job that ends a node's engine again and again. All jobs of a node share that process, so its end does not show the
//! cause. Half of the suspects run while the others wait; the half that ends the engine is divided again.

use crate::limits::{ENGINE_EXITS_MAX, ENGINE_EXITS_WINDOW_MS, PROBATION_MARGIN_MS, SOLE_SUSPECT_EXITS_MAX};

#[derive(Default)]
pub(super) struct Search {
    /// The recent ends of the engine, until a search begins.
    exits: Vec<i64>,
    /// The suspects that run. Empty without a search.
    tested: Vec<String>,
    /// The groups of suspects that wait; the last is next.
    held_back: Vec<Vec<String>>,
    /// How long a group must run, and when the tested one has done so.
    probation_ms: i64,
    cleared_at: i64,
    /// How often the engine has ended with only one suspect running.
    sole_exits: u32,
    /// The last result: the incarnation that ended, and the job.
    found: Option<(String, String)>,
}

impl Search {
    /// `running` has the engine's jobs, each with the time since its start.
    pub(super) fn engine_ended(&mut self, now: i64, incarnation: &str, running: &[(String, i64)]) {
        let mut suspects: Vec<_> = running.iter().filter(|(name, _)| self.tested.contains(name)).collect();
        if suspects.is_empty() {
            // No search is under way, or something else has ended the engine.
            let mut exits = std::mem::take(&mut self.exits);
            exits.retain(|at| now - at < ENGINE_EXITS_WINDOW_MS);
            exits.push(now);
            if exits.len() < ENGINE_EXITS_MAX {
                *self = Search { exits, ..Search::default() };
                return;
            }
            suspects = running.iter().collect();
        } else if let [(name, _)] = suspects[..] {
            self.sole_exits += 1;
            if self.sole_exits >= SOLE_SUSPECT_EXITS_MAX {
                *self = Search { found: Some((incarnation.to_owned(), name.clone())), ..Search::default() };
                return;
            }
        }

        let lifetime_ms = suspects.iter().map(|(_, age_ms)| *age_ms).max().unwrap_or(0);
        self.probation_ms = 2 * lifetime_ms.clamp(0, ENGINE_EXITS_WINDOW_MS) + PROBATION_MARGIN_MS;
        self.test(now, suspects.into_iter().map(|(name, _)| name.clone()).collect());
    }

    /// Goes on to the next group when the tested one has run long enough.
    pub(super) fn advance(&mut self, now: i64) {
        if !self.tested.is_empty() && now >= self.cleared_at {
            self.sole_exits = 0;
            let next = self.held_back.pop().unwrap_or_default();
            self.test(now, next);
        }
    }

    /// Runs the first half of a group.
    fn test(&mut self, now: i64, mut group: Vec<String>) {
        if group.len() > 1 {
            self.held_back.push(group.split_off(group.len() / 2));
        }
        (self.tested, self.cleared_at) = (group, now.saturating_add(self.probation_ms));
    }

    pub(super) fn holds_back(&self, name: &str) -> bool {
        self.held_back.iter().flatten().any(|held| held == name)
    }

    /// Whether the end of this process has shown the job to be the cause.
    pub(super) fn has_found(&self, incarnation: &str, name: &str) -> bool {
        self.found.as_ref().is_some_and(|(ended, job)| ended == incarnation && job == name)
    }
}
