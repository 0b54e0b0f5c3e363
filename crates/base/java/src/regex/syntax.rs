//! Parses the syntax of `java.util.regex`.

mod extensions;

use regex_syntax::hir::ClassUnicode;

use super::classes::{self, Case};
use super::tree::{Assertion, Greed, Node, Tree, UNBOUNDED};

/// A flag that only callers can set: `$` does not match before a final line terminator.
pub(super) const DOLLAR_AT_END_ONLY: char = '$';

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// Java rejects the pattern too.
    #[error("invalid regular expression")]
    Invalid,
    #[error("{0} in a regular expression is not supported")]
    Unsupported(String),
}

/// What the parser accepts.
#[derive(Clone, Copy)]
pub(super) struct Syntax {
    /// Whether the constructs of `extensions` are accepted.
    pub(super) is_extended: bool,
    /// The maximum nesting of groups and classes. It bounds the recursion of every traversal of the tree.
    pub(super) nesting_max: usize,
    /// The maximum number of ranges in all character sets. A Unicode class has hundreds.
    pub(super) ranges_max: usize,
}

impl Syntax {
    pub(super) const JAVA: Self = Self { is_extended: false, nesting_max: 200, ranges_max: usize::MAX };
}

/// `flags` has the letters of the flags that are on at the start.
pub(super) fn parse(pattern: &str, syntax: Syntax, flags: &str) -> Result<Tree, PatternError> {
    let (chars, flags) = (without_quotations(pattern), flags.to_owned());
    let mut parser =
        Parser { syntax, chars, at: 0, flags, depth: 0, ranges: 0, groups: vec![None], has_backreference: false };
    let root = parser.alternatives()?;
    if parser.peek().is_some() {
        return Err(PatternError::Invalid);
    }
    Ok(Tree { root, groups: parser.groups, has_backreference: parser.has_backreference })
}

/// Replaces the text between `\Q` and `\E` with escapes.
fn without_quotations(mut pattern: &str) -> Vec<char> {
    let mut chars = Vec::with_capacity(pattern.len());
    while let Some((before, after)) = pattern.split_once('\\') {
        chars.extend(before.chars());
        if let Some(after) = after.strip_prefix('Q') {
            let (quoted, rest) = after.split_once("\\E").unwrap_or((after, ""));
            quoted.chars().for_each(|c| chars.extend(format!("\\x{{{:x}}}", u32::from(c)).chars()));
            pattern = rest;
        } else {
            let mut rest = after.chars();
            chars.extend(std::iter::once('\\').chain(rest.next()));
            pattern = rest.as_str();
        }
    }
    chars.extend(pattern.chars());
    chars
}

fn any_of(mut branches: Vec<Node>) -> Node {
    if branches.len() == 1 { branches.swap_remove(0) } else { Node::Alternatives(branches) }
}

/// The meaning of an escape or a character, inside or outside a class.
enum Member {
    /// A code point, which may be half of a surrogate pair.
    Code(u32),
    Class(ClassUnicode),
}

struct Parser {
    syntax: Syntax,
    chars: Vec<char>,
    at: usize,
    /// The letters of the flags that are on.
    flags: String,
    depth: usize,
    /// The number of ranges in the character sets so far.
    ranges: usize,
    groups: Vec<Option<String>>,
    has_backreference: bool,
}

impl Parser {
    fn has(&self, flag: char) -> bool {
        self.flags.contains(flag)
    }

    fn case(&self) -> Case {
        match (self.has('i'), self.has('u')) {
            (false, _) => Case::Sensitive,
            (true, false) => Case::Ascii,
            (true, true) => Case::Unicode,
        }
    }

    /// Returns the next character, skipping whitespace and comments if the flag `x` is on.
    fn peek(&mut self) -> Option<char> {
        let mut in_comment = false;
        loop {
            match *self.chars.get(self.at)? {
                c if !self.has('x') => return Some(c),
                '#' => in_comment = true,
                '\n' | '\r' => in_comment = false,
                ' ' | '\t' | '\x0B' | '\x0C' => {}
                c if !in_comment => return Some(c),
                _ => {}
            }
            self.at += 1;
        }
    }

    fn next(&mut self) -> Result<char, PatternError> {
        self.peek();
        self.next_verbatim()
    }

    fn next_verbatim(&mut self) -> Result<char, PatternError> {
        self.at += 1;
        self.chars.get(self.at - 1).copied().ok_or(PatternError::Invalid)
    }

    fn take(&mut self, c: char) -> bool {
        let found = self.peek() == Some(c);
        self.at += usize::from(found);
        found
    }

    fn expect(&mut self, c: char) -> Result<(), PatternError> {
        if self.take(c) { Ok(()) } else { Err(PatternError::Invalid) }
    }

    /// Parses a number of `min` to `max` digits.
    fn number(&mut self, radix: u32, min: usize, max: usize) -> Result<u32, PatternError> {
        let (mut value, mut digits) = (0_i32, 0);
        while digits < max
            && let Some(digit) = self.peek().and_then(|c| c.to_digit(radix))
        {
            let longer = value.checked_mul(radix.cast_signed()).and_then(|v| v.checked_add(digit.cast_signed()));
            (value, digits, self.at) = (longer.ok_or(PatternError::Invalid)?, digits + 1, self.at + 1);
        }
        if digits < min { Err(PatternError::Invalid) } else { Ok(value.cast_unsigned()) }
    }

    fn text_until(&mut self, end: char) -> Result<String, PatternError> {
        let mut text = String::new();
        while !self.take(end) {
            text.push(self.next()?);
        }
        Ok(text)
    }

    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T, PatternError>) -> Result<T, PatternError> {
        if self.depth == self.syntax.nesting_max {
            return Err(PatternError::Unsupported(format!("more than {} levels of groups", self.depth)));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn alternatives(&mut self) -> Result<Node, PatternError> {
        self.branches().map(any_of)
    }

    fn branches(&mut self) -> Result<Vec<Node>, PatternError> {
        let mut branches = vec![self.sequence()?];
        while self.take('|') {
            branches.push(self.sequence()?);
        }
        Ok(branches)
    }

    fn sequence(&mut self) -> Result<Node, PatternError> {
        let mut nodes = Vec::new();
        while self.peek().is_some_and(|c| c != '|' && c != ')') {
            if let Some(atom) = self.atom()? {
                self.ranges += if let Node::Set(class) = &atom { class.ranges().len() } else { 0 };
                if self.ranges > self.syntax.ranges_max {
                    return Err(PatternError::Unsupported("such a number of characters and classes".to_owned()));
                }
                nodes.push(self.repeated(atom)?);
            }
        }
        Ok(if nodes.len() == 1 { nodes.swap_remove(0) } else { Node::Sequence(nodes) })
    }

    /// Returns `None` for a comment, and for a group that only changes flags.
    fn atom(&mut self) -> Result<Option<Node>, PatternError> {
        if self.skip_comments()? {
            return Ok(None);
        }
        if let Some(node) = self.extended_atom()? {
            return Ok(Some(node));
        }

        // Java allows a count without an operand: `a{2}{3}` is `a{2}`.
        if self.peek() == Some('{') {
            return Ok(Some(Node::Sequence(Vec::new())));
        }
        let is_unix = self.has('d');
        Ok(Some(match self.next()? {
            '(' => return self.nested(Self::group),
            '[' => Node::Set(self.nested(Self::bracket)?),
            '\\' => self.escape()?,
            '^' if self.has('m') => Node::Assert(Assertion::LineStart { is_unix }),
            '^' => Node::Assert(Assertion::Start),
            '$' if self.has('m') => Node::Assert(Assertion::LineEnd { is_unix }),
            '$' if self.has(DOLLAR_AT_END_ONLY) => Node::Assert(Assertion::End),
            '$' => Node::Assert(Assertion::LastLineEnd { is_unix }),
            '.' => Node::Set(classes::dot(self.has('s'), is_unix)),
            '*' | '+' | '?' => return Err(PatternError::Invalid),
            c => Node::Set(self.set_of(Member::Code(c.into()))),
        }))
    }

    fn repeated(&mut self, node: Node) -> Result<Node, PatternError> {
        self.skip_comments()?;
        let (min, max) = if !self.is_at_literal_brace() && self.take('{') {
            let min = self.number(10, usize::from(!self.syntax.is_extended), UNBOUNDED)? as usize;
            let max = match self.take(',') {
                false => min,
                true if self.peek() == Some('}') => UNBOUNDED,
                true => self.number(10, 1, UNBOUNDED)? as usize,
            };
            self.expect('}')?;
            (min, max)
        } else {
            let bounds = match self.peek() {
                Some('?') => (0, 1),
                Some('*') => (0, UNBOUNDED),
                Some('+') => (1, UNBOUNDED),
                _ => return Ok(node),
            };
            self.at += 1;
            bounds
        };

        let greed = match self.peek() {
            Some('?') => Greed::Lazy,
            Some('+') => Greed::Possessive,
            _ => Greed::Greedy,
        };
        self.at += usize::from(greed != Greed::Greedy);
        if min > max {
            return Err(PatternError::Invalid);
        }
        let repeat = Node::Repeat { node: Box::new(node), min, max, greed };
        Ok(if greed == Greed::Lazy && self.take_extension("+") { Node::Atomic(Box::new(repeat)) } else { repeat })
    }

    /// Parses the rest of a group after `(`. Returns `None` if it only changes flags, which then apply until the end of
    /// the enclosing group.
    fn group(&mut self) -> Result<Option<Node>, PatternError> {
        let outer_flags = self.flags.clone();
        let node = if !self.take('?') {
            self.capture(None)?
        } else if let Some(node) = self.extended_group()? {
            node
        } else if self.take('>') {
            Node::Atomic(Box::new(self.alternatives()?))
        } else {
            let is_behind = self.take('<');
            let is_negated = self.take('!');
            if is_negated || self.take('=') {
                let node = Box::new(self.alternatives()?);
                if is_behind && !node.fits_look_behind() {
                    return Err(PatternError::Invalid);
                }
                Node::Look { node, is_behind, is_negated }
            } else if is_behind {
                let name = self.text_until('>')?;
                self.capture(Some(name))?
            } else {
                self.change_flags()?;
                if self.take(')') {
                    return Ok(None);
                }
                self.expect(':')?;
                self.alternatives()?
            }
        };

        self.expect(')')?;
        self.flags = outer_flags;
        Ok(Some(node))
    }

    fn capture(&mut self, name: Option<String>) -> Result<Node, PatternError> {
        if let Some(text) = &name {
            let is_word =
                text.starts_with(|c: char| c.is_ascii_alphabetic()) && text.chars().all(|c| c.is_ascii_alphanumeric());
            let is_valid = if self.syntax.is_extended {
                extensions::is_name(text)
            } else {
                is_word && !self.groups.contains(&name)
            };
            if !is_valid {
                return Err(PatternError::Invalid);
            }
        }
        let index = self.groups.len();
        self.groups.push(name);
        Ok(Node::Capture(index, Box::new(self.alternatives()?)))
    }

    fn change_flags(&mut self) -> Result<(), PatternError> {
        let mut is_on = true;
        loop {
            match self.peek() {
                Some('-') if is_on => is_on = false,
                Some('c') if is_on => return Err(PatternError::Unsupported("the flag c".to_owned())),
                Some(flag @ ('i' | 'm' | 's' | 'd' | 'u' | 'x' | 'U' | 'c')) => {
                    let changed = [flag, flag.to_ascii_lowercase()];
                    self.flags.retain(|known| !changed.contains(&known));
                    self.flags.extend(changed.into_iter().filter(|_| is_on));
                }
                _ => return Ok(()),
            }
            self.at += 1;
        }
    }

    /// Parses the rest of an escape outside a class.
    fn escape(&mut self) -> Result<Node, PatternError> {
        let (is_unix, is_unicode) = (self.has('d'), self.has('U'));
        Ok(match self.next_verbatim()? {
            'A' => Node::Assert(Assertion::Start),
            'z' => Node::Assert(Assertion::End),
            'Z' => Node::Assert(Assertion::LastLineEnd { is_unix }),
            'G' => Node::Assert(Assertion::PreviousMatchEnd),
            'b' if self.chars[self.at..].starts_with(&['{', 'g']) => {
                return Err(PatternError::Unsupported(r"\b{g}".to_owned()));
            }
            'X' => return Err(PatternError::Unsupported(r"\X".to_owned())),
            c @ ('b' | 'B') => Node::Assert(Assertion::WordBoundary { is_negated: c == 'B', is_unicode }),
            'R' => {
                let pair = ['\r', '\n'].map(|c| Node::Set(self.set_of(Member::Code(c.into()))));
                let single = classes::predefined('v', false).ok_or(PatternError::Invalid)?;
                let line_break = Node::Alternatives(vec![Node::Sequence(pair.into()), Node::Set(single)]);
                // Java does not backtrack into an iteration of `\R`.
                if matches!(self.peek(), Some('*' | '+' | '?' | '{')) {
                    Node::Atomic(Box::new(line_break))
                } else {
                    line_break
                }
            }
            'k' => {
                self.expect('<')?;
                let group = self.group_reference('>')?;
                self.backreference(group)
            }
            first @ '1'..='9' => {
                // Further digits extend the number as long as that group exists.
                let mut group = first as usize - '0' as usize;
                while let Some(digit) = self.peek().and_then(|c| c.to_digit(10))
                    && group * 10 + (digit as usize) < self.groups.len()
                {
                    (group, self.at) = (group * 10 + digit as usize, self.at + 1);
                }
                self.backreference(group)
            }
            c => {
                let member = self.escaped_member(c)?;
                Node::Set(self.set_of(member))
            }
        })
    }

    /// Parses the name of an earlier group, up to and including `end`, and returns the group's index.
    fn group_reference(&mut self, end: char) -> Result<usize, PatternError> {
        let name = self.text_until(end)?;
        let group = self.groups.iter().rposition(|known| known.as_ref() == Some(&name));
        group.or_else(|| self.numbered_group(&name)).ok_or(PatternError::Invalid)
    }

    fn backreference(&mut self, group: usize) -> Node {
        self.has_backreference = true;
        Node::Backreference(group, self.case())
    }

    fn escaped_member(&mut self, c: char) -> Result<Member, PatternError> {
        if let Some(code) = self.extended_escape(c)? {
            return Ok(Member::Code(code));
        }

        Ok(Member::Code(match c {
            'p' | 'P' => {
                let name = if self.take('{') { self.text_until('}')? } else { self.next()?.to_string() };
                let class = classes::property(&name, self.has('i'), self.has('U'))
                    .or_else(|error| self.extended_class(&format!(r"\p{{{name}}}")).ok_or(error))?;
                return Ok(Member::Class(classes::negated_if(c == 'P', class)));
            }
            'N' => return Err(PatternError::Unsupported(r"\N{name}".to_owned())),
            'a' => 0x07,
            'e' => 0x1B,
            'f' => 0x0C,
            'n' => 0x0A,
            'r' => 0x0D,
            't' => 0x09,
            'c' => u32::from(self.next()?) ^ 64,
            '0' => {
                let digits_max = if matches!(self.peek(), Some('0'..='3')) { 3 } else { 2 };
                self.number(8, 1, digits_max)?
            }
            'x' if self.take('{') => {
                let code = self.number(16, 1, UNBOUNDED)?;
                self.expect('}')?;
                Some(code).filter(|code| *code <= u32::from(char::MAX)).ok_or(PatternError::Invalid)?
            }
            'x' => self.number(16, 2, 2)?,
            'u' => self.utf16_escape()?,
            c if c.is_ascii_alphanumeric() => {
                return classes::predefined(c, self.has('U')).map(Member::Class).ok_or(PatternError::Invalid);
            }
            c => c.into(),
        }))
    }

    /// Parses the digits of `\u`, and those of a second escape if the two form a surrogate pair.
    fn utf16_escape(&mut self) -> Result<u32, PatternError> {
        let first = self.number(16, 4, 4)?;
        let before = self.at;
        if (0xD800..0xDC00).contains(&first) && self.take('\\') && self.take('u') {
            let second = self.number(16, 4, 4)?;
            if (0xDC00..0xE000).contains(&second) {
                return Ok(0x10000 + ((first - 0xD800) << 10) + (second - 0xDC00));
            }
        }
        self.at = before;
        Ok(first)
    }

    fn set_of(&self, member: Member) -> ClassUnicode {
        match member {
            Member::Code(code) => classes::range(code, code, self.case()),
            Member::Class(class) => class,
        }
    }

    /// Parses the rest of a class after `[`.
    fn bracket(&mut self) -> Result<ClassUnicode, PatternError> {
        let is_negated = self.chars.get(self.at) == Some(&'^');
        self.at += usize::from(is_negated);
        if self.syntax.is_extended {
            return Ok(classes::negated_if(is_negated, self.extended_bracket()?));
        }

        // The operands of `&&`, each a union of members.
        let (mut operands, mut union) = (Vec::new(), None::<ClassUnicode>);
        loop {
            // A `]` directly after the opening bracket is a literal.
            if (union.is_some() || !operands.is_empty()) && self.take(']') {
                break;
            }
            if self.peek() == Some('&') && self.chars.get(self.at + 1) == Some(&'&') {
                self.at += 2;
                if union.is_none() && self.peek() == Some('&') {
                    return Err(PatternError::Invalid);
                }
                operands.push(union.take());
                continue;
            }
            let class = if self.take('[') { self.nested(Self::bracket)? } else { self.range()? };
            union.get_or_insert_with(ClassUnicode::empty).union(&class);
        }

        let class = operands.into_iter().flatten().chain(union).reduce(|mut all, operand| {
            all.intersect(&operand);
            all
        });
        Ok(classes::negated_if(is_negated, class.ok_or(PatternError::Invalid)?))
    }

    fn member(&mut self) -> Result<Member, PatternError> {
        match self.next()? {
            '\\' => match self.next_verbatim()? {
                'v' if self.chars.get(self.at) == Some(&'-') => Ok(Member::Code(0x0B)),
                c => self.escaped_member(c),
            },
            c => Ok(Member::Code(c.into())),
        }
    }

    fn range(&mut self) -> Result<ClassUnicode, PatternError> {
        match self.member()? {
            Member::Code(first)
                if self.peek() == Some('-')
                    && !matches!(self.chars.get(self.at + 1), Some('[' | ']'))
                    && !self.is_at_extension("--") =>
            {
                self.at += 1;
                match self.member()? {
                    Member::Code(last) if first <= last => Ok(classes::range(first, last, self.case())),
                    _ => Err(PatternError::Invalid),
                }
            }
            member => Ok(self.set_of(member)),
        }
    }
}
