//! Patterns from settings, schemas and requests.

#[cfg(test)]
mod tests;

use std::fmt;

use super::automaton::EmptyLoops;
use super::backtrack::Exceeded;
use super::matcher::{Buffers, Matches, Regex};
use super::syntax::{self, DOLLAR_AT_END_ONLY, PatternError, Syntax};
use super::tree::{Assertion, Node, Tree};

/// Patterns and texts may come from the network, so the limits are lower than those of a query.
const STEPS_MAX: u64 = 20_000_000;
const JAVA: Syntax = Syntax { is_extended: false, nesting_max: 64, ranges_max: 1 << 20 };
const EXTENDED: Syntax = Syntax { is_extended: true, ..JAVA };

/// A pattern in Java's syntax. If Java rejects it, the constructs of `syntax/extensions.rs` are accepted too.
pub struct Pattern {
    text: String,
    regex: Regex,
}

impl Pattern {
    /// A pattern that matches anywhere in a text, as with `Matcher.find`.
    pub fn new(text: &str) -> Result<Self, PatternError> {
        Ok(Self::compile(text, parse(text, "")?))
    }

    /// A pattern that must match the whole text, as with `Matcher.matches`.
    pub fn whole(text: &str) -> Result<Self, PatternError> {
        let tree = parse(text, "")?;
        let root = Node::Sequence(vec![Node::Assert(Assertion::Start), tree.root, Node::Assert(Assertion::End)]);
        Ok(Self::compile(text, Tree { root, ..tree }))
    }

    /// Like [`Self::new`], but classes and case follow Unicode, only `\n` ends a line, and `$` is the end of the text.
    pub fn unicode(text: &str) -> Result<Self, PatternError> {
        Ok(Self::compile(text, parse(text, &format!("Uud{DOLLAR_AT_END_ONLY}"))?))
    }

    fn compile(text: &str, tree: Tree) -> Self {
        Self { text: text.to_owned(), regex: Regex::compile(tree, EmptyLoops::Automaton, STEPS_MAX) }
    }

    pub fn is_match(&self, text: &str) -> Result<bool, Exceeded> {
        self.regex.is_match(text, &mut Buffers::default())
    }

    /// Starts a search for all matches and their groups.
    pub fn matches<'a>(&'a self, text: &'a str, buffers: &'a mut Buffers) -> Matches<'a> {
        self.regex.matches(text, true, buffers)
    }

    /// Splits the text at the matches. Trailing empty parts are kept.
    pub fn split<'t>(&self, text: &'t str) -> Result<Vec<&'t str>, Exceeded> {
        self.regex.split(text, usize::MAX, &mut Buffers::default())
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

fn parse(text: &str, flags: &str) -> Result<Tree, PatternError> {
    // Java accepts `[[:alpha:]]` and `[a-z--[aeiou]]` as lists of characters, which is never what they mean.
    let is_misread = text.contains(":]") && text.contains("[:") || text.contains("--[") || text.contains("~~[");
    let (first, second) = if is_misread { (EXTENDED, JAVA) } else { (JAVA, EXTENDED) };
    syntax::parse(text, first, flags).or_else(|_| syntax::parse(text, second, flags))
}
