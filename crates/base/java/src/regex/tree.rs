//! A parsed pattern. Flags are resolved, so the tree has only character sets and assertions.

use regex_syntax::hir::ClassUnicode;

use super::classes::Case;

/// The upper bound of a repetition or length that has none.
pub(super) const UNBOUNDED: usize = usize::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Greed {
    Greedy,
    Lazy,
    Possessive,
}

/// `is_unix` is the flag `d`: only `\n` ends a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assertion {
    Start,
    End,
    LineStart {
        is_unix: bool,
    },
    LineEnd {
        is_unix: bool,
    },
    /// At the end or before a final line terminator.
    LastLineEnd {
        is_unix: bool,
    },
    WordBoundary {
        is_negated: bool,
        is_unicode: bool,
    },
    PreviousMatchEnd,
    GroupIsSet(usize),
}

#[derive(Debug)]
pub enum Node {
    Set(ClassUnicode),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    Capture(usize, Box<Node>),
    Repeat {
        node: Box<Node>,
        min: usize,
        max: usize,
        greed: Greed,
    },
    Assert(Assertion),
    Look {
        node: Box<Node>,
        is_behind: bool,
        is_negated: bool,
    },
    Atomic(Box<Node>),
    Backreference(usize, Case),
    /// A condition, what follows if it matches, and the alternative.
    Conditional(Box<[Node; 3]>),
    /// `\K`: the reported match begins here.
    MatchStart,
}

impl Node {
    /// The minimum and maximum number of characters that the node matches.
    pub fn lengths(&self) -> (usize, usize) {
        match self {
            Self::Set(_) => (1, 1),
            Self::Sequence(nodes) => {
                nodes.iter().map(Self::lengths).fold((0, 0), |a, b| (a.0.saturating_add(b.0), a.1.saturating_add(b.1)))
            }
            Self::Alternatives(nodes) => {
                nodes.iter().map(Self::lengths).fold((UNBOUNDED, 0), |a, b| (a.0.min(b.0), a.1.max(b.1)))
            }
            Self::Capture(_, node) | Self::Atomic(node) => node.lengths(),
            Self::Repeat { node, min, max, .. } => {
                let (shortest, longest) = node.lengths();
                (shortest.saturating_mul(*min), longest.saturating_mul(*max))
            }
            Self::Assert(_) | Self::Look { .. } | Self::MatchStart => (0, 0),
            Self::Backreference(..) | Self::Conditional(_) => (0, UNBOUNDED),
        }
    }

    /// Whether Java finds the "obvious maximum length" that a look-behind needs. `a*` has one for Java.
    pub(super) fn fits_look_behind(&self) -> bool {
        match self {
            Self::Set(_) | Self::Assert(_) | Self::Look { .. } | Self::MatchStart => true,
            Self::Sequence(nodes) | Self::Alternatives(nodes) => nodes.iter().all(Self::fits_look_behind),
            Self::Capture(_, node) | Self::Atomic(node) => node.fits_look_behind(),
            Self::Repeat { node, max, .. } => {
                let (shortest, longest) = node.lengths();
                node.fits_look_behind() && (*max <= 1 || (shortest == longest && (longest <= 1 || *max != UNBOUNDED)))
            }
            Self::Backreference(..) | Self::Conditional(_) => false,
        }
    }
}

pub struct Tree {
    pub root: Node,
    /// The names of the groups; the first group is the whole match.
    pub groups: Vec<Option<String>>,
    pub(super) has_backreference: bool,
}
