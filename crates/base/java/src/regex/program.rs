//! Compiles a pattern to instructions for the backtracking matcher.

use regex_syntax::hir::ClassUnicode;

use super::classes::Case;
use super::tree::{Assertion, Greed, Node, Tree, UNBOUNDED};

pub struct CharSet {
    /// A bit for each ASCII character.
    ascii: u128,
    class: ClassUnicode,
}

impl CharSet {
    pub fn new(class: ClassUnicode) -> Self {
        let members = class.iter().flat_map(|range| range.start()..=range.end().min('\x7F'));
        Self { ascii: members.fold(0, |bits, c| bits | 1 << u32::from(c)), class }
    }

    #[inline]
    pub fn contains(&self, c: char) -> bool {
        if c.is_ascii() {
            return self.ascii >> u32::from(c) & 1 == 1;
        }
        let ranges = self.class.ranges();
        ranges.get(ranges.partition_point(|range| range.end() < c)).is_some_and(|range| range.start() <= c)
    }
}

/// A repetition of a single character set. It needs one stack entry regardless of its length.
pub struct Run {
    pub set: CharSet,
    pub min: usize,
    pub max: usize,
    pub(super) greed: Greed,
}

/// Any other repetition. Its body begins at the next instruction.
pub(super) struct Loop {
    /// The register that counts iterations. The next register holds the start position of the last iteration.
    pub(super) counter: usize,
    pub(super) min: usize,
    pub(super) max: usize,
    pub(super) is_lazy: bool,
    /// Whether an iteration that failed at a position fails there again, whatever came before.
    pub(super) is_memoized: bool,
    pub(super) exit: usize,
}

/// A part that is matched on its own and never backtracked into. It begins at the next instruction and ends with
/// `Accept`.
#[derive(Clone, Copy)]
pub(super) enum Subpattern {
    Atomic,
    Ahead { is_negated: bool },
    Behind { is_negated: bool, min: usize, max: usize },
}

/// Numbers are indices of instructions or of registers.
pub(super) enum Instruction {
    Char(CharSet),
    Run(Run),
    Assert(Assertion),
    Backreference(usize, Case),
    /// Continues with the next instruction, and on failure with the given one.
    Fork(usize),
    Jump(usize),
    /// Stores the current position in a register.
    Mark(usize),
    /// Sets a group to the range from a marked position to the current one.
    Capture {
        group: usize,
        mark: usize,
    },
    ResetLoop(usize),
    Loop(Loop),
    BeginIteration(usize),
    Subpattern {
        kind: Subpattern,
        next: usize,
    },
    /// The condition begins at the next instruction and ends with `Accept`.
    Condition {
        then: usize,
        otherwise: usize,
    },
    Accept,
}

pub(super) struct Program {
    pub(super) instructions: Vec<Instruction>,
    /// The first registers are the start and the end of each group.
    pub(super) registers: usize,
    pub(super) groups: usize,
    pub(super) has_backreference: bool,
    /// The maximum number of steps for one match.
    pub(super) steps_max: u64,
}

impl Program {
    pub(super) fn new(tree: Tree, steps_max: u64) -> Self {
        let Tree { root, groups, has_backreference } = tree;
        let groups = groups.len();
        let mut program =
            Self { instructions: Vec::new(), registers: 2 * groups, groups, has_backreference, steps_max };
        program.append(root, !has_backreference);
        program.instructions.push(Instruction::Accept);
        program
    }

    fn new_registers(&mut self, count: usize) -> usize {
        self.registers += count;
        self.registers - count
    }

    /// Leaves room for an instruction whose target is not known yet.
    fn placeholder(&mut self) -> usize {
        self.instructions.push(Instruction::Accept);
        self.instructions.len() - 1
    }

    /// `is_context_free`: whether the rest of the match depends on nothing but the position after the node.
    fn append(&mut self, node: Node, is_context_free: bool) {
        match node {
            Node::Set(class) => self.instructions.push(Instruction::Char(CharSet::new(class))),
            Node::Assert(assertion) => self.instructions.push(Instruction::Assert(assertion)),
            Node::Backreference(group, case) => self.instructions.push(Instruction::Backreference(group, case)),
            Node::Sequence(nodes) => nodes.into_iter().for_each(|node| self.append(node, is_context_free)),
            Node::Alternatives(nodes) => self.append_alternatives(nodes, is_context_free),
            Node::Capture(group, node) => {
                let mark = self.new_registers(1);
                self.instructions.push(Instruction::Mark(mark));
                self.append(*node, is_context_free);
                self.instructions.push(Instruction::Capture { group, mark });
            }
            Node::Repeat { node, min, max, greed } => self.append_repeat(*node, min, max, greed, is_context_free),
            Node::Conditional(parts) => self.append_conditional(*parts, is_context_free),
            // The first register is the start of the whole match.
            Node::MatchStart => self.instructions.push(Instruction::Mark(0)),
            Node::Atomic(node) => self.append_subpattern(Subpattern::Atomic, *node),
            Node::Look { node, is_behind: false, is_negated } => {
                self.append_subpattern(Subpattern::Ahead { is_negated }, *node);
            }
            Node::Look { node, is_behind: true, is_negated } => {
                let (min, max) = node.lengths();
                self.append_subpattern(Subpattern::Behind { is_negated, min, max }, *node);
            }
        }
    }

    fn append_alternatives(&mut self, mut nodes: Vec<Node>, is_context_free: bool) {
        let (last, mut jumps) = (nodes.pop(), Vec::new());
        for node in nodes {
            let fork = self.placeholder();
            self.append(node, is_context_free);
            jumps.push(self.placeholder());
            self.instructions[fork] = Instruction::Fork(self.instructions.len());
        }
        if let Some(node) = last {
            self.append(node, is_context_free);
        }
        for jump in jumps {
            self.instructions[jump] = Instruction::Jump(self.instructions.len());
        }
    }

    fn append_subpattern(&mut self, kind: Subpattern, node: Node) {
        let start = self.placeholder();
        self.append(node, false);
        self.instructions.push(Instruction::Accept);
        self.instructions[start] = Instruction::Subpattern { kind, next: self.instructions.len() };
    }

    fn append_conditional(&mut self, [condition, if_true, if_false]: [Node; 3], is_context_free: bool) {
        let start = self.placeholder();
        self.append(condition, false);
        self.instructions.push(Instruction::Accept);

        let then = self.instructions.len();
        self.append(if_true, is_context_free);
        let jump = self.placeholder();
        self.append(if_false, is_context_free);
        self.instructions[start] = Instruction::Condition { then, otherwise: jump + 1 };
        self.instructions[jump] = Instruction::Jump(self.instructions.len());
    }

    fn append_repeat(&mut self, node: Node, min: usize, max: usize, greed: Greed, is_context_free: bool) {
        match (node, greed) {
            (Node::Set(class), _) => {
                self.instructions.push(Instruction::Run(Run { set: CharSet::new(class), min, max, greed }));
            }
            (node, Greed::Possessive) => {
                let node = Box::new(Node::Atomic(Box::new(node)));
                self.append_subpattern(Subpattern::Atomic, Node::Repeat { node, min, max, greed: Greed::Greedy });
            }
            (node, _) => {
                let counter = self.new_registers(2);
                self.instructions.push(Instruction::ResetLoop(counter));
                let head = self.placeholder();
                self.instructions.push(Instruction::BeginIteration(counter));
                self.append(node, false);
                self.instructions.push(Instruction::Jump(head));

                let (is_lazy, exit) = (greed == Greed::Lazy, self.instructions.len());
                let is_memoized = is_context_free && !is_lazy && max == UNBOUNDED;
                self.instructions[head] = Instruction::Loop(Loop { counter, min, max, is_lazy, is_memoized, exit });
            }
        }
    }
}
