//! `java.util.regex`. `syntax` parses a pattern, and `matcher` runs it as an automaton where that gives Java's matches,
//! and otherwise by backtracking. [`Regex`] is exactly Java's, for Spark's functions. [`Pattern`] is for settings,
//! schemas and requests: it accepts more syntax, and has lower limits.

mod automaton;
mod backtrack;
mod classes;
mod matcher;
mod pattern;
mod program;
mod syntax;
mod tree;

pub use backtrack::Exceeded;
pub use matcher::{Buffers, Match, Matches, Regex};
pub use pattern::Pattern;
pub use syntax::PatternError;
