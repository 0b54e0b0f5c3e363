//! Linear-time matching with `regex-automata`, for the patterns and texts on which it agrees with Java.

use regex_automata::meta;
use regex_syntax::hir::{Capture, Class, Hir, Look, Repetition};

use super::tree::{Assertion, Greed, Node, UNBOUNDED};

/// The size limit of an automaton. Counted repetitions of large classes exceed it, and are matched by backtracking.
const BYTES_MAX: usize = 2 << 20;

pub(super) struct Automaton {
    regex: meta::Regex,
    assumed: Assumptions,
    has_empty_loop: bool,
}

/// The conditions on a text under which the automaton's assertions mean the same as Java's.
#[derive(Default)]
struct Assumptions {
    is_ascii: bool,
    has_no_final_terminator: bool,
    /// The text is not empty and has no carriage return.
    has_plain_lines: bool,
}

/// How to match a loop whose body can match the empty string. An automaton ends such a loop elsewhere than Java does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EmptyLoops {
    Backtrack,
    /// The automaton decides whether there is a match, and only the bounds of matches need backtracking.
    Automaton,
}

impl Automaton {
    /// Returns `None` if the pattern needs backtracking.
    pub(super) fn new(root: &Node, empty_loops: EmptyLoops) -> Option<Self> {
        let has_empty_loop = has_empty_loop(root);
        if has_empty_loop && empty_loops == EmptyLoops::Backtrack {
            return None;
        }

        let mut assumed = Assumptions::default();
        let hir = translate(root, &mut assumed)?;
        let config = meta::Config::new().nfa_size_limit(Some(BYTES_MAX));
        Some(Self { regex: meta::Builder::new().configure(config).build_from_hir(&hir).ok()?, assumed, has_empty_loop })
    }

    pub(super) fn create_cache(&self) -> meta::Cache {
        self.regex.create_cache()
    }

    /// Whether the bounds of the matches and their groups are Java's.
    pub(super) fn has_exact_bounds(&self) -> bool {
        !self.has_empty_loop
    }

    /// Returns the automaton if it finds the same matches as Java in this text.
    #[inline]
    pub(super) fn for_text(&self, text: &str) -> Option<&meta::Regex> {
        let Assumptions { is_ascii, has_no_final_terminator, has_plain_lines } = self.assumed;
        let differs = (is_ascii && !text.is_ascii())
            || (has_no_final_terminator && text.ends_with(is_line_terminator))
            || (has_plain_lines && (text.is_empty() || text.contains('\r')));
        (!differs).then_some(&self.regex)
    }
}

#[inline]
fn is_line_terminator(c: char) -> bool {
    !c.is_ascii_graphic() && super::classes::line_terminators(false).contains(c)
}

fn has_empty_loop(node: &Node) -> bool {
    match node {
        Node::Sequence(nodes) | Node::Alternatives(nodes) => nodes.iter().any(has_empty_loop),
        Node::Capture(_, node) => has_empty_loop(node),
        Node::Repeat { node, max, .. } => *max == 0 || (*max > 1 && node.lengths().0 == 0) || has_empty_loop(node),
        _ => false,
    }
}

fn translate(node: &Node, assumed: &mut Assumptions) -> Option<Hir> {
    let mut all = |nodes: &[Node]| nodes.iter().map(|node| translate(node, assumed)).collect::<Option<Vec<_>>>();
    Some(match node {
        Node::Set(class) => Hir::class(Class::Unicode(class.clone())),
        Node::Sequence(nodes) => Hir::concat(all(nodes)?),
        Node::Alternatives(nodes) => Hir::alternation(all(nodes)?),
        Node::Capture(index, node) => Hir::capture(Capture {
            index: u32::try_from(*index).ok()?,
            name: None,
            sub: Box::new(translate(node, assumed)?),
        }),
        Node::Repeat { node, min, max, greed: greed @ (Greed::Greedy | Greed::Lazy) } => Hir::repetition(Repetition {
            min: u32::try_from(*min).ok()?,
            max: if *max == UNBOUNDED { None } else { Some(u32::try_from(*max).ok()?) },
            greedy: *greed == Greed::Greedy,
            sub: Box::new(translate(node, assumed)?),
        }),
        Node::Assert(assertion) => Hir::look(match assertion {
            Assertion::Start => Look::Start,
            Assertion::End => Look::End,
            Assertion::LastLineEnd { .. } => {
                assumed.has_no_final_terminator = true;
                Look::End
            }
            Assertion::LineStart { .. } | Assertion::LineEnd { .. } => {
                *assumed = Assumptions { is_ascii: true, has_no_final_terminator: true, has_plain_lines: true };
                if matches!(assertion, Assertion::LineStart { .. }) { Look::StartLF } else { Look::EndLF }
            }
            Assertion::WordBoundary { is_negated, .. } => {
                assumed.is_ascii = true;
                if *is_negated { Look::WordAsciiNegate } else { Look::WordAscii }
            }
            Assertion::PreviousMatchEnd | Assertion::GroupIsSet(_) => return None,
        }),
        Node::Repeat { .. }
        | Node::Look { .. }
        | Node::Atomic(_)
        | Node::Backreference(..)
        | Node::Conditional(_)
        | Node::MatchStart => return None,
    })
}
