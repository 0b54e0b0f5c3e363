//! A compiled `java.util.regex` pattern and its matches.

use std::ops::Range;

use andiron_values::{Exception, SparkError};
use regex_automata::Input;
use regex_automata::util::primitives::NonMaxUsize;

use super::automaton::Automaton;
use super::backtrack::{Exceeded, Scratch, Search};
use super::program::Program;
use super::syntax::{self, PatternError};

pub struct Regex {
    automaton: Option<Automaton>,
    program: Program,
    /// The names of the groups; the first group is the whole match.
    groups: Vec<Option<String>>,
    scratch: Scratch,
    /// The start and the end of each group in the last match.
    slots: Vec<Option<NonMaxUsize>>,
}

pub(super) struct Match<'a> {
    text: &'a str,
    names: &'a [Option<String>],
    slots: &'a [Option<NonMaxUsize>],
}

impl Match<'_> {
    fn bounds(&self, group: usize) -> Option<Range<usize>> {
        Some((*self.slots.get(2 * group)?)?.get()..(*self.slots.get(2 * group + 1)?)?.get())
    }

    pub(super) fn range(&self) -> Range<usize> {
        self.bounds(0).unwrap_or_default()
    }

    /// The text of a group; empty if the group did not participate in the match.
    pub(super) fn group(&self, index: usize) -> &str {
        self.bounds(index).map_or("", |bounds| &self.text[bounds])
    }

    /// The number of groups, including the whole match.
    pub(super) fn group_count(&self) -> usize {
        self.names.len()
    }

    pub(super) fn group_index(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|known| known.as_deref() == Some(name))
    }
}

impl Regex {
    /// `function` is the name used in error messages.
    pub fn new(function: &str, pattern: &str) -> Result<Self, SparkError> {
        let tree = syntax::parse(pattern).map_err(|error| match error {
            PatternError::Invalid => SparkError::new(
                Exception::Runtime,
                "INVALID_PARAMETER_VALUE.PATTERN",
                "22023",
                format!("The value of parameter(s) `regexp` in `{function}` is invalid: '{pattern}'."),
            ),
            PatternError::Unsupported(feature) => SparkError::unsupported(format!("{feature} in a regular expression")),
        })?;
        let (automaton, groups) = (Automaton::new(&tree.root), tree.groups.clone());
        Ok(Self { automaton, program: Program::new(tree), groups, scratch: Scratch::default(), slots: Vec::new() })
    }

    pub fn is_match(&mut self, text: &str) -> Result<bool, SparkError> {
        match self.automaton.as_ref().and_then(|automaton| automaton.for_text(text)) {
            Some(automaton) => Ok(automaton.is_match(text)),
            None => Search::new(&self.program, &mut self.scratch, text, 0).find(0).map_err(limit_exceeded),
        }
    }

    /// Visits the matches in the order of Java's `Matcher.find`: an empty match may directly follow another match, and
    /// the next search then begins one character later. `visit` returns whether to continue. Groups are captured only
    /// if `with_groups` is set.
    pub(super) fn each_match(
        &mut self,
        text: &str,
        with_groups: bool,
        mut visit: impl FnMut(&Match<'_>) -> Result<bool, SparkError>,
    ) -> Result<(), SparkError> {
        let automaton = self.automaton.as_ref().and_then(|automaton| automaton.for_text(text));
        let (mut from, mut previous_end) = (0, 0);
        while from <= text.len() {
            self.slots.clear();
            self.slots.resize(if with_groups { 2 * self.groups.len() } else { 2 }, None);
            let is_found = if let Some(automaton) = automaton {
                automaton.search_slots(&Input::new(text).range(from..), &mut self.slots).is_some()
            } else {
                let is_found = Search::new(&self.program, &mut self.scratch, text, previous_end).find(from);
                self.slots.iter_mut().zip(&self.scratch.registers).for_each(|(slot, at)| *slot = NonMaxUsize::new(*at));
                is_found.map_err(limit_exceeded)?
            };

            let found = Match { text, names: &self.groups, slots: &self.slots };
            if !is_found || !visit(&found)? {
                break;
            }

            (from, previous_end) = (found.range().end, found.range().end);
            if found.range().is_empty() {
                from += text[from..].chars().next().map_or(1, char::len_utf8);
            }
        }
        Ok(())
    }
}

fn limit_exceeded(exceeded: Exceeded) -> SparkError {
    let resource = match exceeded {
        Exceeded::Steps => "steps",
        Exceeded::Memory => "repetitions of a group",
    };
    let message =
        format!("A regular expression could not be matched: backtracking needs too many {resource} on this text.");
    SparkError::plain(Exception::Runtime, message)
}
