//! A compiled pattern and its matches.

use std::ops::Range;

use regex_automata::util::primitives::NonMaxUsize;
use regex_automata::{Input, meta};

use super::automaton::{Automaton, EmptyLoops};
use super::backtrack::{Exceeded, Scratch, Search};
use super::program::Program;
use super::syntax::{self, PatternError, Syntax};
use super::tree::Tree;

/// The maximum number of steps for one match. A query cannot be cancelled within a row, so a search must terminate.
const STEPS_MAX: u64 = 4_000_000_000;

/// A pattern with exactly the syntax and meaning of `java.util.regex.Pattern`.
pub struct Regex {
    automaton: Option<Automaton>,
    program: Program,
    /// The names of the groups; the first group is the whole match.
    groups: Vec<Option<String>>,
}

/// The memory of a search, which the next search reuses.
#[derive(Default)]
pub struct Buffers {
    scratch: Scratch,
    /// The states of one pattern's automaton. Without them, each search borrows some under a lock.
    cache: Option<Box<meta::Cache>>,
    /// The start and the end of each group in the last match.
    slots: Vec<Option<NonMaxUsize>>,
}

impl Regex {
    pub fn new(pattern: &str) -> Result<Self, PatternError> {
        Ok(Self::compile(syntax::parse(pattern, Syntax::JAVA, "")?, EmptyLoops::Backtrack, STEPS_MAX))
    }

    pub(super) fn compile(tree: Tree, empty_loops: EmptyLoops, steps_max: u64) -> Self {
        let (automaton, groups) = (Automaton::new(&tree.root, empty_loops), tree.groups.clone());
        Self { automaton, program: Program::new(tree, steps_max), groups }
    }

    /// Creates buffers that serve only this pattern, and make its searches faster.
    pub fn buffers(&self) -> Buffers {
        let cache = self.automaton.as_ref().map(|automaton| Box::new(automaton.create_cache()));
        Buffers { cache, ..Buffers::default() }
    }

    /// Whether the pattern matches anywhere in the text.
    #[inline]
    pub fn is_match(&self, text: &str, buffers: &mut Buffers) -> Result<bool, Exceeded> {
        match self.automaton.as_ref().and_then(|automaton| automaton.for_text(text)) {
            Some(automaton) => Ok(match &mut buffers.cache {
                Some(cache) => automaton.search_half_with(cache, &Input::new(text).earliest(true)).is_some(),
                None => automaton.is_match(text),
            }),
            None => Search::new(&self.program, &mut buffers.scratch, text, 0).find(0),
        }
    }

    /// Starts a search for all matches. Groups are captured only if `with_groups` is set.
    #[inline]
    pub fn matches<'a>(&'a self, text: &'a str, with_groups: bool, buffers: &'a mut Buffers) -> Matches<'a> {
        buffers.slots.resize(if with_groups { 2 * self.groups.len() } else { 2 }, None);
        let automaton = self.automaton.as_ref().filter(|automaton| automaton.has_exact_bounds());
        let automaton = automaton.and_then(|automaton| automaton.for_text(text));
        Matches { regex: self, automaton, text, buffers, from: 0, previous_end: 0 }
    }

    /// Splits the text at the matches, into at most `parts_max` parts. Trailing empty parts are kept.
    pub fn split<'t>(&self, text: &'t str, parts_max: usize, buffers: &mut Buffers) -> Result<Vec<&'t str>, Exceeded> {
        let (mut parts, mut from) = (Vec::new(), 0);
        let mut matches = self.matches(text, false, buffers);
        while parts.len() + 1 < parts_max
            && let Some(found) = matches.find()?
        {
            // An empty match at the start does not split.
            if found.range().end > 0 {
                parts.push(&text[from..found.range().start]);
                from = found.range().end;
            }
        }
        parts.push(&text[from..]);
        Ok(parts)
    }
}

/// A search for the successive matches in one text: Java's `Matcher`.
pub struct Matches<'a> {
    regex: &'a Regex,
    automaton: Option<&'a meta::Regex>,
    text: &'a str,
    buffers: &'a mut Buffers,
    from: usize,
    previous_end: usize,
}

impl Matches<'_> {
    /// `Matcher.find`: an empty match may directly follow another match, and the next search then begins one character
    /// later.
    #[inline]
    pub fn find(&mut self) -> Result<Option<Match<'_>>, Exceeded> {
        let (text, Buffers { scratch, cache, slots }) = (self.text, &mut *self.buffers);
        if self.from > text.len() {
            return Ok(None);
        }

        slots.fill(None);
        let is_found = if let Some(automaton) = self.automaton {
            let input = Input::new(text).range(self.from..);
            match cache {
                Some(cache) => automaton.search_slots_with(cache, &input, slots).is_some(),
                None => automaton.search_slots(&input, slots).is_some(),
            }
        } else {
            let is_found = Search::new(&self.regex.program, scratch, text, self.previous_end).find(self.from)?;
            slots.iter_mut().zip(&scratch.registers).for_each(|(slot, at)| *slot = NonMaxUsize::new(*at));
            is_found
        };
        if !is_found {
            return Ok(None);
        }

        let found = Match { text, names: &self.regex.groups, slots };
        (self.from, self.previous_end) = (found.range().end, found.range().end);
        if found.range().is_empty() {
            self.from += text[self.from..].chars().next().map_or(1, char::len_utf8);
        }
        Ok(Some(found))
    }
}

pub struct Match<'a> {
    text: &'a str,
    names: &'a [Option<String>],
    slots: &'a [Option<NonMaxUsize>],
}

impl Match<'_> {
    #[inline]
    fn bounds(&self, group: usize) -> Option<Range<usize>> {
        Some((*self.slots.get(2 * group)?)?.get()..(*self.slots.get(2 * group + 1)?)?.get())
    }

    #[inline]
    pub fn range(&self) -> Range<usize> {
        self.bounds(0).unwrap_or_default()
    }

    /// The text of a group; empty if the group did not participate in the match.
    #[inline]
    pub fn group(&self, index: usize) -> &str {
        self.bounds(index).map_or("", |bounds| &self.text[bounds])
    }

    /// The number of groups, including the whole match.
    pub fn group_count(&self) -> usize {
        self.names.len()
    }

    pub fn group_index(&self, name: &str) -> Option<usize> {
        self.names.iter().rposition(|known| known.as_deref() == Some(name))
    }
}
