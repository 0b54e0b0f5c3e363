//! Finds the job that ends a node's engine again and again. All jobs of a node share that process, so its end does not show the
//! cause. Half of the suspects run while the others wait; the half that ends the engine is divided again.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits::{ENGINE_EXITS_MAX, ENGINE_EXITS_WINDOW_MS, PROBATION_MARGIN_MS, SOLE_SUSPECT_EXITS_MAX};

/// The jobs of an engine process, each with the time since its start.
pub(super) type Ages = BTreeMap<String, i64>;

#[derive(Default)]
pub(super) struct Searches {
    /// By the node on which they began.
    by_node: BTreeMap<i32, Search>,
    /// The jobs that were found, until they are set aside.
    pub(super) culprits: BTreeSet<String>,
}

#[derive(Default)]
struct Search {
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
}

impl Searches {
    pub(super) fn engine_ended(&mut self, now: i64, node: i32, running: &Ages) {
        if running.is_empty() {
            return;
        }
        // Suspects move if the next process of their node is late.
        let testing = self.by_node.iter().find(|(_, it)| it.tested.iter().any(|name| running.contains_key(name)));
        let node = testing.map_or(node, |(node, _)| *node);
        self.culprits.extend(self.by_node.entry(node).or_default().engine_ended(now, running));
    }

    pub(super) fn advance(&mut self, now: i64) {
        self.by_node.values_mut().for_each(|search| search.advance(now));
    }

    pub(super) fn holds_back(&self, name: &str) -> bool {
        self.by_node.values().flat_map(|search| &search.held_back).flatten().any(|held| held == name)
    }

    /// A new version does not wait for the suspicion of an earlier one.
    pub(super) fn release(&mut self, name: &str) {
        for search in self.by_node.values_mut() {
            search.held_back.iter_mut().for_each(|group| group.retain(|held| held != name));
            search.held_back.retain(|group| !group.is_empty());
        }
    }
}

impl Search {
    /// Returns the culprit, if this end shows it.
    fn engine_ended(&mut self, now: i64, running: &Ages) -> Option<String> {
        let mut suspects: Vec<_> = running.iter().filter(|(name, _)| self.tested.contains(name)).collect();
        if suspects.is_empty() {
            // No search is under way, or something else has ended the engine.
            let mut exits = std::mem::take(&mut self.exits);
            exits.retain(|at| now - at < ENGINE_EXITS_WINDOW_MS);
            exits.push(now);
            if exits.len() < ENGINE_EXITS_MAX {
                *self = Search { exits, ..Search::default() };
                return None;
            }
            suspects = running.iter().collect();
        } else if let [(name, _)] = suspects[..] {
            self.sole_exits += 1;
            if self.sole_exits >= SOLE_SUSPECT_EXITS_MAX {
                *self = Search::default();
                return Some(name.clone());
            }
        }

        let lifetime_ms = suspects.iter().map(|(_, age_ms)| **age_ms).max().unwrap_or(0);
        self.probation_ms = 2 * lifetime_ms.clamp(0, ENGINE_EXITS_WINDOW_MS) + PROBATION_MARGIN_MS;
        self.test(now, suspects.into_iter().map(|(name, _)| name.clone()).collect());
        None
    }

    /// Goes on to the next group when the tested one has run long enough.
    fn advance(&mut self, now: i64) {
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
        self.tested = group;
        self.cleared_at = now.saturating_add(self.probation_ms);
    }
}
