//! A backtracking matcher that tries alternatives in the same order as Java. Its stack is on the heap and bounded.

use std::collections::HashSet;
use std::sync::LazyLock;

use regex_syntax::hir::ClassUnicode;

use super::classes::{Case, class_of, line_terminators};
use super::program::{CharSet, Instruction, Loop, Program, Run, Subpattern};
use super::tree::{Assertion, Greed, UNBOUNDED};

/// The maximum number of entries in the stack and in the memo: 64 MiB each. Java's stack overflows much earlier.
const ENTRIES_MAX: usize = 2 << 20;
/// The value of a register that holds no position.
const UNSET: usize = usize::MAX;

/// The limit that aborted a search.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exceeded {
    #[error("backtracking needs too many steps on this text")]
    Steps,
    #[error("backtracking needs too many repetitions of a group on this text")]
    Memory,
}

/// An action to take when backtracking. `next` is an instruction index, and `at` a byte offset in the text.
enum Entry {
    Resume {
        next: usize,
        at: usize,
    },
    Restore {
        register: usize,
        value: usize,
    },
    /// Removes a character from a greedy run, which must not end before `floor`.
    Shorten {
        next: usize,
        at: usize,
        floor: usize,
    },
    /// Extends a lazy run by one character, of at most `left` more.
    Lengthen {
        run: usize,
        at: usize,
        left: usize,
    },
}

/// The buffers of a search, which the next search reuses.
#[derive(Default)]
pub(super) struct Scratch {
    pub(super) registers: Vec<usize>,
    stack: Vec<Entry>,
    /// The loops and positions at which an iteration was tried.
    memo: HashSet<(usize, usize)>,
}

pub(super) struct Search<'a> {
    program: &'a Program,
    scratch: &'a mut Scratch,
    text: &'a str,
    previous_end: usize,
    steps: u64,
}

impl<'a> Search<'a> {
    pub(super) fn new(program: &'a Program, scratch: &'a mut Scratch, text: &'a str, previous_end: usize) -> Self {
        scratch.registers.clear();
        scratch.registers.resize(program.registers, UNSET);
        scratch.stack.clear();
        scratch.memo.clear();
        Self { program, scratch, text, previous_end, steps: 0 }
    }

    /// Finds the first match at or after `start`, and leaves its groups in the registers.
    pub(super) fn find(mut self, mut start: usize) -> Result<bool, Exceeded> {
        let program = self.program;
        let first = program.instructions.iter().find(|first| !matches!(first, Instruction::Mark(_)));
        loop {
            if let Some(end) = self.run(0, start, None)? {
                let start = match self.scratch.registers[0] {
                    UNSET => start,
                    moved => moved.max(start).min(end),
                };
                self.scratch.registers[..2].copy_from_slice(&[start, end]);
                return Ok(true);
            }

            match first {
                Some(Instruction::Assert(Assertion::Start)) => return Ok(false),
                // A match that began within a leading `x*` would have been found from its start.
                Some(Instruction::Run(Run { set, max: UNBOUNDED, .. })) if !program.has_backreference => {
                    start = self.scan(set, start, UNBOUNDED).0;
                }
                _ => {}
            }

            let Some(skipped) = self.after(start) else { return Ok(false) };
            start += skipped.len_utf8();
        }
    }

    fn after(&self, at: usize) -> Option<char> {
        self.text[at..].chars().next()
    }

    fn before(&self, at: usize) -> Option<char> {
        self.text[..at].chars().next_back()
    }

    /// Consumes at most `max` characters of a set. Returns the end position and their number.
    fn scan(&mut self, set: &CharSet, at: usize, max: usize) -> (usize, usize) {
        let members = self.text[at..].chars().take(max).take_while(|c| set.contains(*c));
        let (end, count) = members.fold((at, 0), |(end, count), c| (end + c.len_utf8(), count + 1));
        self.steps += count as u64;
        (end, count)
    }

    fn set(&mut self, register: usize, value: usize) {
        let value = std::mem::replace(&mut self.scratch.registers[register], value);
        self.scratch.stack.push(Entry::Restore { register, value });
    }

    /// Runs instructions until `Accept`, which must be reached at `end` if that is given. Returns the final position.
    fn run(&mut self, mut next: usize, mut at: usize, end: Option<usize>) -> Result<Option<usize>, Exceeded> {
        let (program, base) = (self.program, self.scratch.stack.len());
        loop {
            self.steps += 1;
            if self.steps > program.steps_max {
                return Err(Exceeded::Steps);
            }
            if self.scratch.stack.len() > ENTRIES_MAX {
                return Err(Exceeded::Memory);
            }

            next += 1;
            let reached = match &program.instructions[next - 1] {
                Instruction::Char(set) => self.after(at).filter(|c| set.contains(*c)).map(|c| at + c.len_utf8()),
                Instruction::Run(run) => self.begin_run(run, next, at),
                Instruction::Assert(assertion) => self.holds(*assertion, at).then_some(at),
                Instruction::Backreference(group, case) => self.match_backreference(*group, *case, at),
                Instruction::Subpattern { kind, next: after } => {
                    let body = std::mem::replace(&mut next, *after);
                    self.subpattern(*kind, body, at)?
                }
                Instruction::Condition { then, otherwise } => {
                    let matched = self.run(next, at, None)?;
                    next = if matched.is_some() { *then } else { *otherwise };
                    matched.or(Some(at))
                }
                Instruction::Accept if end.is_none_or(|end| end == at) => {
                    // As in Java, the groups that a subpattern has set are not restored when a later part fails.
                    self.scratch.stack.truncate(base);
                    return Ok(Some(at));
                }
                Instruction::Accept => None,
                control => {
                    next = self.control(control, next, at);
                    continue;
                }
            };

            (next, at) = match reached.map(|at| (next, at)).or_else(|| self.backtrack(base)) {
                Some(resumed) => resumed,
                None => return Ok(None),
            };
        }
    }

    /// Executes an instruction that neither consumes text nor fails, and returns the index of the next one.
    fn control(&mut self, instruction: &Instruction, next: usize, at: usize) -> usize {
        match *instruction {
            Instruction::Jump(target) => return target,
            Instruction::Loop(ref repetition) => return self.decide_loop(repetition, next, at),
            Instruction::Fork(other) => self.scratch.stack.push(Entry::Resume { next: other, at }),
            Instruction::Mark(register) => self.set(register, at),
            Instruction::Capture { group, mark } => {
                self.set(2 * group, self.scratch.registers[mark]);
                self.set(2 * group + 1, at);
            }
            Instruction::ResetLoop(counter) => {
                self.set(counter, 0);
                self.set(counter + 1, UNSET);
            }
            Instruction::BeginIteration(counter) => {
                self.set(counter, self.scratch.registers[counter] + 1);
                self.set(counter + 1, at);
            }
            _ => {}
        }
        next
    }

    fn decide_loop(&mut self, repetition: &Loop, body: usize, at: usize) -> usize {
        let Loop { counter, min, max, is_lazy, is_memoized, exit } = *repetition;
        let Scratch { registers, stack, memo } = &mut *self.scratch;
        // An iteration that matched the empty string ends the loop.
        if registers[counter + 1] == at || registers[counter] >= max {
            return exit;
        }
        if registers[counter] < min {
            return body;
        }
        if is_memoized && memo.len() < ENTRIES_MAX && !memo.insert((body, at)) {
            return exit;
        }

        let (first, second) = if is_lazy { (exit, body) } else { (body, exit) };
        stack.push(Entry::Resume { next: second, at });
        first
    }

    fn begin_run(&mut self, run: &Run, next: usize, at: usize) -> Option<usize> {
        let (floor, count) = self.scan(&run.set, at, run.min);
        if count < run.min {
            return None;
        }
        let left = run.max - run.min;
        if run.greed == Greed::Lazy {
            self.scratch.stack.push(Entry::Lengthen { run: next - 1, at: floor, left });
            return Some(floor);
        }

        let (end, _) = self.scan(&run.set, floor, left);
        if run.greed == Greed::Greedy && end > floor {
            self.scratch.stack.push(Entry::Shorten { next, at: end, floor });
        }
        Some(end)
    }

    /// Undoes everything up to the last choice above `base`, and returns the instruction and position of its
    /// alternative.
    fn backtrack(&mut self, base: usize) -> Option<(usize, usize)> {
        while self.scratch.stack.len() > base {
            match self.scratch.stack.pop()? {
                Entry::Resume { next, at } => return Some((next, at)),
                Entry::Restore { register, value } => self.scratch.registers[register] = value,
                Entry::Shorten { next, at, floor } => {
                    let at = at - self.before(at)?.len_utf8();
                    if at > floor {
                        self.scratch.stack.push(Entry::Shorten { next, at, floor });
                    }
                    return Some((next, at));
                }
                Entry::Lengthen { run, at, left } => {
                    if let Instruction::Run(Run { set, .. }) = &self.program.instructions[run]
                        && let Some(c) = self.after(at).filter(|c| left > 0 && set.contains(*c))
                    {
                        let at = at + c.len_utf8();
                        self.scratch.stack.push(Entry::Lengthen { run, at, left: left - 1 });
                        return Some((run + 1, at));
                    }
                }
            }
        }
        None
    }

    fn subpattern(&mut self, kind: Subpattern, body: usize, at: usize) -> Result<Option<usize>, Exceeded> {
        match kind {
            Subpattern::Atomic => self.run(body, at, None),
            Subpattern::Ahead { is_negated } => Ok((self.run(body, at, None)?.is_some() != is_negated).then_some(at)),
            Subpattern::Behind { is_negated, min, max } => {
                let text = self.text;
                let starts = std::iter::once(at).chain(text[..at].char_indices().rev().map(|(start, _)| start));
                for start in starts.take(max.saturating_add(1)).skip(min) {
                    if self.run(body, start, Some(at))?.is_some() {
                        return Ok((!is_negated).then_some(at));
                    }
                }
                Ok(is_negated.then_some(at))
            }
        }
    }

    fn match_backreference(&mut self, group: usize, case: Case, at: usize) -> Option<usize> {
        let bounds = self.scratch.registers[..2 * self.program.groups].get(2 * group..2 * group + 2)?;
        let mut rest = self.text[at..].chars();
        for wanted in self.text.get(bounds[0]..bounds[1])?.chars() {
            self.steps += 1;
            rest.next().filter(|found| match case {
                Case::Sensitive => *found == wanted,
                Case::Ascii => found.eq_ignore_ascii_case(&wanted),
                Case::Unicode => found.to_lowercase().eq(wanted.to_lowercase()),
            })?;
        }
        Some(self.text.len() - rest.as_str().len())
    }

    fn holds(&self, assertion: Assertion, at: usize) -> bool {
        let (before, rest) = (self.before(at), &self.text[at..]);
        let is_terminator = |c: char, is_unix: bool| line_terminators(is_unix).contains(c);
        let splits_crlf = |is_unix: bool| !is_unix && before == Some('\r') && rest.starts_with('\n');
        let ends_line =
            |is_unix: bool| self.after(at).is_none_or(|c| is_terminator(c, is_unix)) && !splits_crlf(is_unix);

        match assertion {
            Assertion::Start => at == 0,
            Assertion::End => rest.is_empty(),
            Assertion::PreviousMatchEnd => at == self.previous_end,
            Assertion::GroupIsSet(group) => group < self.program.groups && self.scratch.registers[2 * group] != UNSET,
            Assertion::LineStart { is_unix } => {
                !rest.is_empty() && before.is_none_or(|c| is_terminator(c, is_unix)) && !splits_crlf(is_unix)
            }
            Assertion::LineEnd { is_unix } => ends_line(is_unix),
            Assertion::LastLineEnd { is_unix } => {
                ends_line(is_unix) && (rest.chars().nth(1).is_none() || (rest == "\r\n" && !is_unix))
            }
            Assertion::WordBoundary { is_negated, is_unicode } => {
                let through_next = at + self.after(at).map_or(0, char::len_utf8);
                let is_word_next = !rest.is_empty() && ends_in_word(&self.text[..through_next], is_unicode);
                (ends_in_word(&self.text[..at], is_unicode) != is_word_next) != is_negated
            }
        }
    }
}

/// Whether the last character is a word character for `\b`. Java 17 counts the letters and digits of all scripts and
/// the marks that follow them, although its `\w` is ASCII.
fn ends_in_word(text: &str, is_unicode: bool) -> bool {
    static SETS: LazyLock<[CharSet; 3]> = LazyLock::new(|| {
        [r"\p{L}\d", r"\p{Mn}", r"\w"]
            .map(|members| CharSet::new(class_of(members).unwrap_or_else(ClassUnicode::empty)))
    });
    let [letters_and_digits, marks, unicode_word] = &*SETS;
    match text.chars().next_back() {
        None => false,
        Some('_') => true,
        Some(last) if is_unicode => unicode_word.contains(last),
        Some(_) => text.chars().rfind(|c| !marks.contains(*c)).is_some_and(|base| letters_and_digits.contains(base)),
    }
}
