//! Constructs of other dialects, which Java rejects or reads as literal text. Without `Syntax::is_extended` none of
//! these methods consumes anything.
//!
//! | construct | meaning |
//! | --- | --- |
//! | `(?P<name>x)`, `(?P=name)`, `\k'name'` | a named group, and references to it. A name has any letters, digits and `_`, and may be repeated |
//! | `\k<1>`, `\k<-1>` | a reference by number, and one that counts backwards |
//! | `(?#text)` | a comment |
//! | `(?(1)x\|y)`, `(?(<name>)x\|y)`, `(?(c)x\|y)` | `x` if the group is set or `c` matches, else `y` |
//! | `{` that begins no count | itself |
//! | `x{,n}`, `x+?+` | `x{0,n}`, `(?>x+?)` |
//! | `\K` | the match begins here |
//! | `\u{1F600}`, `\U0001F600`, `\U{1F600}` | a code point |
//! | `\p{Greek}`, `\p{Letter}`, `\p{sc:Greek}` | any Unicode property that `regex-syntax` knows |
//! | `[[:alpha:]]`, `[[:^alpha:]]` | a POSIX class |
//! | `[a-z--[aeiou]]`, `[a-c~~b-d]` | difference, symmetric difference |
//! | `[\b]`, `[\A\B\G\K\k\z]`, `(?x)[ #]` | a backspace; the letters; a space and `#` |

use regex_syntax::hir::ClassUnicode;

use super::{Assertion, Node, Parser, PatternError, any_of, classes};

/// The length of `[:^xdigit:]`, the longest POSIX class.
const POSIX_CLASS_CHARS_MAX: usize = 11;

type SetOperation = fn(&mut ClassUnicode, &ClassUnicode);

const SET_OPERATIONS: [(&str, SetOperation); 3] =
    [("&&", ClassUnicode::intersect), ("--", ClassUnicode::difference), ("~~", ClassUnicode::symmetric_difference)];

pub(super) fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || c == '_')
}

impl Parser {
    fn rest(&self) -> &[char] {
        self.chars.get(self.at..).unwrap_or_default()
    }

    pub(super) fn is_at_extension(&self, text: &str) -> bool {
        self.syntax.is_extended && self.rest().iter().copied().take(text.len()).eq(text.chars())
    }

    pub(super) fn take_extension(&mut self, text: &str) -> bool {
        let is_found = self.is_at_extension(text);
        self.at += if is_found { text.len() } else { 0 };
        is_found
    }

    /// Returns whether there was a comment.
    pub(super) fn skip_comments(&mut self) -> Result<bool, PatternError> {
        let mut is_found = false;
        while self.peek() == Some('(') && self.take_extension("(?#") {
            loop {
                match self.next_verbatim()? {
                    ')' => break,
                    '\\' => self.at += 1,
                    _ => {}
                }
            }
            is_found = true;
        }
        Ok(is_found)
    }

    pub(super) fn is_at_literal_brace(&self) -> bool {
        if !self.is_at_extension("{") {
            return false;
        }
        let is_in_count = |c: &&char| c.is_ascii_digit() || **c == ',' || (self.has('x') && c.is_whitespace());
        let count: String = self.rest()[1..].iter().take_while(is_in_count).collect();
        let is_closed = self.rest().get(1 + count.chars().count()) == Some(&'}');
        !is_closed || count.trim().is_empty() || count.matches(',').count() > 1
    }

    pub(super) fn extended_atom(&mut self) -> Result<Option<Node>, PatternError> {
        Ok(Some(if self.take_extension("{") {
            Node::Set(classes::range('{'.into(), '{'.into(), self.case()))
        } else if self.take_extension(r"\K") {
            Node::MatchStart
        } else if self.take_extension(r"\k'") {
            let group = self.group_reference('\'')?;
            self.backreference(group)
        } else if self.take_extension("(?P=") {
            let group = self.group_reference(')')?;
            self.backreference(group)
        } else {
            return Ok(None);
        }))
    }

    /// Parses a group after `(?`, up to its closing parenthesis.
    pub(super) fn extended_group(&mut self) -> Result<Option<Node>, PatternError> {
        if self.take_extension("P<") {
            let name = self.text_until('>')?;
            return self.capture(Some(name)).map(Some);
        }
        if !self.take_extension("(") {
            return Ok(None);
        }

        let condition = self.condition()?;
        self.expect(')')?;
        if self.peek() == Some(')') {
            return Ok(Some(condition));
        }
        let mut branches = self.branches()?;
        let if_true = branches.remove(0);
        let if_false = if branches.is_empty() { Node::Sequence(Vec::new()) } else { any_of(branches) };
        Ok(Some(Node::Conditional(Box::new([condition, if_true, if_false]))))
    }

    fn condition(&mut self) -> Result<Node, PatternError> {
        let group = if self.take('<') {
            self.group_reference('>')?
        } else if self.take('\'') {
            self.group_reference('\'')?
        } else if self.peek().is_some_and(|c| c.is_ascii_digit()) {
            self.number(10, 1, usize::MAX)? as usize
        } else {
            return self.alternatives();
        };
        self.has_backreference = true;
        Ok(Node::Assert(Assertion::GroupIsSet(group)))
    }

    /// The group that a number stands for. A negative one counts back from the last opened group.
    pub(super) fn numbered_group(&self, number: &str) -> Option<usize> {
        let number = isize::from(number.parse::<i16>().ok().filter(|_| self.syntax.is_extended)?);
        usize::try_from(number).ok().or_else(|| self.groups.len().checked_add_signed(number))
    }

    /// Parses the rest of an escape that stands for one code point. Outside a class, the assertions do not get here.
    pub(super) fn extended_escape(&mut self, letter: char) -> Result<Option<u32>, PatternError> {
        let code = match letter {
            _ if !self.syntax.is_extended => return Ok(None),
            'b' => 0x08,
            'A' | 'B' | 'G' | 'K' | 'k' | 'z' => letter.into(),
            'u' | 'U' if self.take_extension("{") => {
                let code = self.number(16, 1, 8)?;
                self.expect('}')?;
                code
            }
            'U' => self.number(16, 8, 8)?,
            _ => return Ok(None),
        };
        char::from_u32(code).map(|_| Some(code)).ok_or(PatternError::Invalid)
    }

    /// A class in the syntax of `regex-syntax`.
    pub(super) fn extended_class(&self, members: &str) -> Option<ClassUnicode> {
        let mut class = self.syntax.is_extended.then(|| classes::class_of(members))??;
        if self.has('i') {
            class.case_fold_simple();
        }
        Some(class)
    }

    /// Parses the rest of a class after `[` or `[^`. The set operations have one precedence and associate to the left.
    pub(super) fn extended_bracket(&mut self) -> Result<ClassUnicode, PatternError> {
        let outer_flags = self.flags.clone();
        self.flags.retain(|flag| flag != 'x');

        // The first character is a member even if it is `]` or begins an operator.
        let mut class = self.bracket_member()?;
        class.union(&self.operand()?);
        while let Some((_, operation)) = SET_OPERATIONS.iter().find(|(operator, _)| self.take_extension(operator)) {
            operation(&mut class, &self.operand()?);
        }

        self.expect(']')?;
        self.flags = outer_flags;
        Ok(class)
    }

    fn operand(&mut self) -> Result<ClassUnicode, PatternError> {
        let mut union = ClassUnicode::empty();
        while self.peek() != Some(']') && !SET_OPERATIONS.iter().any(|(operator, _)| self.is_at_extension(operator)) {
            union.union(&self.bracket_member()?);
        }
        Ok(union)
    }

    fn bracket_member(&mut self) -> Result<ClassUnicode, PatternError> {
        if let Some(class) = self.posix_class() {
            return Ok(class);
        }
        if self.take('[') { self.nested(Self::bracket) } else { self.range() }
    }

    fn posix_class(&mut self) -> Option<ClassUnicode> {
        if !self.is_at_extension("[:") {
            return None;
        }
        let text: String = self.rest().iter().take(POSIX_CLASS_CHARS_MAX).collect();
        let (written, _) = text.strip_prefix("[:")?.split_once(":]")?;
        let name = written.strip_prefix('^').unwrap_or(written);
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_lowercase()) {
            return None;
        }

        let class = self.extended_class(&format!("[:{name}:]"))?;
        self.at += written.len() + "[::]".len();
        Some(classes::negated_if(name != written, class))
    }
}
