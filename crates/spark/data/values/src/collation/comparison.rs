//! How the strings of a collation are compared and searched.

use std::ops::Range;

use andiron_plan::types::collation::{INDETERMINATE, SUPPORTED};
use serde::{Deserialize, Serialize};

use crate::SparkError;

/// Which characters count as equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Case {
    Sensitive,
    /// Those with the same lower case, whatever their place in a word. `İ` equals the two characters `i̇`.
    Lower,
    /// Those that Java's regular expressions take for equal if they ignore case. `İ`, `ı` and `i` are among them.
    Regex,
}

impl Case {
    /// The one or two characters that stand for `c` and all that equal it.
    pub fn fold(self, c: char) -> impl Iterator<Item = char> {
        let (first, second) = match (self, c) {
            (Self::Sensitive, _) => (c, None),
            _ if c.is_ascii() => (c.to_ascii_lowercase(), None),
            (Self::Lower, 'İ') => ('i', Some('\u{307}')),
            (Self::Lower, 'ς') => ('σ', None),
            (Self::Lower, _) => (c.to_lowercase().next().unwrap_or(c), None),
            (Self::Regex, _) => {
                let upper = Some(c.to_uppercase()).filter(|upper| upper.len() == 1).and_then(|mut upper| upper.next());
                (upper.unwrap_or(c).to_lowercase().next().unwrap_or(c), None)
            }
        };
        std::iter::once(first).chain(second)
    }
}

/// The rules of a collation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Comparison {
    pub case: Case,
    pub ignores_trailing_spaces: bool,
}

impl Comparison {
    pub fn of(collation: &str) -> Result<Self, SparkError> {
        if collation == INDETERMINATE {
            let message = "Could not determine which collation to use for string operation. Use COLLATE clause to set \
                           the collation explicitly.";
            return Err(SparkError::analysis("INDETERMINATE_COLLATION", "42P22", message));
        }
        if !SUPPORTED.contains(&collation) {
            return Err(SparkError::unsupported(format!("the collation {collation}")));
        }
        let case = if collation.contains("_LCASE") { Case::Lower } else { Case::Sensitive };
        Ok(Self { case, ignores_trailing_spaces: collation.ends_with("_RTRIM") })
    }

    /// The part of a text that is compared.
    pub fn significant(self, text: &str) -> &str {
        if self.ignores_trailing_spaces { text.trim_end_matches(' ') } else { text }
    }

    /// A text whose bytes compare as `text` does in the collation. It is written to `buffer`.
    pub fn key<'b>(self, text: &str, buffer: &'b mut String) -> &'b str {
        buffer.clear();
        buffer.extend(self.significant(text).chars().flat_map(|c| self.case.fold(c)));
        buffer
    }
}

/// A text to search for. It matches only whole characters.
pub struct Pattern {
    case: Case,
    folded: Vec<char>,
}

impl Pattern {
    pub fn new(case: Case, text: &str) -> Self {
        Self { case, folded: text.chars().flat_map(|c| case.fold(c)).collect() }
    }

    /// The number of bytes that match at the start of a text.
    pub fn at_start(&self, text: &str) -> Option<usize> {
        let (mut wanted, mut rest) = (self.folded.iter(), text.chars());
        while wanted.len() > 0 {
            self.case.fold(rest.next()?).all(|c| wanted.next() == Some(&c)).then_some(())?;
        }
        Some(text.len() - rest.as_str().len())
    }

    /// The bytes of all matches, also of those that overlap.
    pub fn matches(&self, text: &str) -> impl DoubleEndedIterator<Item = Range<usize>> {
        let starts = text.char_indices().map(|(start, _)| start).chain([text.len()]);
        starts.filter_map(move |start| Some(start..start + self.at_start(&text[start..])?))
    }

    /// The parts between the matches. An empty pattern does not split.
    pub fn split<'t>(&self, text: &'t str) -> Vec<&'t str> {
        let (mut parts, mut start) = (Vec::new(), 0);
        for found in self.matches(text) {
            if found.start >= start && !found.is_empty() {
                parts.push(&text[start..found.start]);
                start = found.end;
            }
        }
        parts.push(&text[start..]);
        parts
    }
}
