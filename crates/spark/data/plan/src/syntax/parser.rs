//! A cursor over tokens, with the rules for names and lists, and the bounds on what a text may become.
//!
//! A *phrase* is one or more keywords or symbols between spaces, such as `"ORDER BY"` or `"FILTER ( WHERE"`.

use std::cell::Cell;

use super::{Dialect, Kind, Leniency, Token};
use crate::PlanError;
use crate::limits::{PLAN_DEPTH_MAX, SQL_COPIED_TOKENS_MAX};

pub(crate) type Parsed<T> = Result<T, PlanError>;

pub(crate) struct Parser<'a, S> {
    pub(crate) text: &'a str,
    pub(crate) dialect: Dialect,
    pub(crate) state: S,
    /// The index of the next token.
    pub(crate) at: usize,
    pub(crate) leniencies: Vec<Leniency>,
    /// See [`Self::before_default_collation`].
    pub(crate) keeps_binary_collation: bool,
    pub(super) tokens: Vec<Token<'a>>,
    /// The last word in the text that was taken for a keyword.
    pub(super) last_keyword: Cell<Option<usize>>,
    /// The last token at which a phrase broke off after its first part.
    broken_off: Cell<usize>,
    /// The first error that is not one of syntax. It counts only if the whole text can be parsed.
    pub(super) deferred: Option<PlanError>,
    /// The number of enclosing calls of [`Self::nested`].
    depth: usize,
    /// The height of the highest tree that the innermost of those calls has built.
    height: usize,
    /// The size of the copies in the result, in tokens.
    copied: usize,
}

impl<'a, S> Parser<'a, S> {
    pub(super) fn new(text: &'a str, mut tokens: Vec<Token<'a>>, dialect: Dialect, state: S) -> Self {
        let mut open = Vec::new();
        for at in 0..tokens.len() {
            match (tokens[at].kind, tokens[at].text.as_bytes()) {
                (Kind::Symbol, b"(") => open.push(at),
                (Kind::Symbol, b")") if let Some(opening) = open.pop() => tokens[opening].link = at - opening,
                _ => {}
            }
        }
        let (leniencies, last_keyword) = (Vec::new(), Cell::new(None));
        Self {
            text,
            dialect,
            state,
            at: 0,
            leniencies,
            keeps_binary_collation: false,
            tokens,
            last_keyword,
            broken_off: Cell::new(0),
            deferred: None,
            depth: 0,
            height: 0,
            copied: 0,
        }
    }

    /// Goes back to the first token, and keeps the state.
    pub(crate) fn restart(&mut self) {
        (self.at, self.height, self.copied, self.deferred) = (0, 0, 0, None);
    }

    pub(crate) fn peek(&self, ahead: usize) -> &Token<'a> {
        &self.tokens[(self.at + ahead).min(self.tokens.len() - 1)]
    }

    /// Takes the next token, whatever it is, and returns its value.
    pub(crate) fn take(&mut self) -> String {
        let text = self.peek(0).text.to_string();
        self.at = (self.at + 1).min(self.tokens.len() - 1);
        text
    }

    /// The number of tokens of the phrase, if it stands there.
    fn matched(&self, ahead: usize, phrase: &str) -> Option<usize> {
        let (mut rest, mut count, mut keyword) = (phrase.as_bytes(), 0, None);
        loop {
            let token = self.peek(ahead + count);
            let (word, after) = rest.split_at_checked(token.text.len())?;
            if !(matches!(token.kind, Kind::Word | Kind::Symbol) && word.eq_ignore_ascii_case(token.text.as_bytes())) {
                return None;
            }
            if token.kind == Kind::Word {
                keyword = Some(self.at + ahead + count);
            }
            count += 1;
            if after.is_empty() {
                self.last_keyword.set(self.last_keyword.get().max(keyword));
                return Some(count);
            }
            rest = after.strip_prefix(b" ")?;
            if ahead == 0 {
                self.broken_off.set(self.broken_off.get().max(self.at + count));
            }
        }
    }

    pub(crate) fn is(&self, phrase: &str) -> bool {
        self.is_at(0, phrase)
    }

    pub(crate) fn is_at(&self, ahead: usize, phrase: &str) -> bool {
        self.matched(ahead, phrase).is_some()
    }

    pub(crate) fn is_any(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.is(phrase))
    }

    /// Takes all of the phrase or nothing.
    pub(crate) fn eat(&mut self, phrase: &str) -> bool {
        self.matched(0, phrase).inspect(|count| self.at += count).is_some()
    }

    /// Takes the first phrase that stands there.
    pub(crate) fn eat_any<'p>(&mut self, phrases: &[&'p str]) -> Option<&'p str> {
        phrases.iter().copied().find(|phrase| self.eat(phrase))
    }

    /// Takes a phrase that Spark does not accept in this place.
    pub(crate) fn eat_lenient(&mut self, phrase: &str, leniency: Leniency) -> bool {
        self.eat(phrase).then(|| self.lenient(leniency)).is_some()
    }

    pub(crate) fn lenient(&mut self, leniency: Leniency) {
        if !self.leniencies.contains(&leniency) {
            self.leniencies.push(leniency);
        }
    }

    /// Takes the phrase, or fails at its first part that is missing.
    pub(crate) fn expect(&mut self, phrase: &str) -> Parsed<()> {
        match phrase.split(' ').find(|part| !self.eat(part)) {
            Some(missing) => Err(self.syntax_error(format!(": missing '{missing}'"))),
            None => Ok(()),
        }
    }

    pub(crate) fn expect_any<'p>(&mut self, phrases: &[&'p str]) -> Parsed<&'p str> {
        self.eat_any(phrases).map_or_else(|| self.error(), Ok)
    }

    /// Whether the statement ends here.
    pub(crate) fn is_at_end(&self) -> bool {
        self.peek(0).kind == Kind::End || self.is(";")
    }

    pub(super) fn expect_end(&self) -> Parsed<()> {
        if self.peek(0).kind == Kind::End { Ok(()) } else { self.error() }
    }

    /// Skips the rest of the statement, and returns it as it is written.
    pub(crate) fn rest(&mut self) -> &'a str {
        let (start, mut end) = (self.at, self.tokens.len() - 1);
        while end > start && self.tokens[end - 1].is(";") {
            end -= 1;
        }
        self.at = end;
        self.text_since(start)
    }

    /// The text from the token `start` to the last one that was taken.
    pub(crate) fn text_since(&self, start: usize) -> &'a str {
        if start < self.at { &self.text[self.tokens[start].start..self.tokens[self.at - 1].end] } else { "" }
    }

    /// The token after the parentheses that open `ahead` tokens on.
    pub(crate) fn after_parentheses(&self, ahead: usize) -> &Token<'a> {
        self.peek(ahead + self.peek(ahead).link + 1)
    }

    /// Whether a keyword stands directly within the parentheses that open `ahead` tokens on, and not first.
    pub(crate) fn encloses(&self, ahead: usize, keyword: &str) -> bool {
        let (mut at, end) = (ahead + 1, ahead + self.peek(ahead).link);
        while at < end {
            at += 1 + if self.peek(at).is("(") { self.peek(at).link } else { 0 };
            if at < end && self.peek(at).is(keyword) {
                return true;
            }
        }
        false
    }

    /// The first token that no rule has taken or begun a phrase with.
    pub(super) fn reached(&self) -> usize {
        self.at.max(self.broken_off.get())
    }

    /// A syntax error at the token that is [`Self::reached`].
    pub(crate) fn error<T>(&self) -> Parsed<T> {
        let follows_qualified_name = self.reached().checked_sub(2).is_some_and(|dot| self.tokens[dot].is("."));
        let ahead = self.reached() - self.at;
        let hint = match follows_qualified_name && self.peek(ahead).is("-") {
            true => ": a name with hyphens or dots goes in backticks, as in kafka.`page-views`",
            false => "",
        };
        Err(self.syntax_error_at(ahead, hint.to_owned()))
    }

    /// A syntax error at the next token. `hint` is empty or begins with a colon.
    pub(crate) fn syntax_error(&self, hint: impl Into<String>) -> PlanError {
        self.syntax_error_at(0, hint.into())
    }

    fn syntax_error_at(&self, ahead: usize, hint: String) -> PlanError {
        let token = self.peek(ahead);
        let near = match token.kind {
            Kind::End => "end of input".to_owned(),
            _ => format!("'{}'", &self.text[token.start..token.end]),
        };
        PlanError::syntax(self.text, token.start, near, hint)
    }

    /// Notes an error and goes on, since a syntax error further on comes first, as in Spark.
    pub(crate) fn defer(&mut self, error: PlanError) {
        self.deferred.get_or_insert(error);
    }

    /// Defers a `ParseException` of another class than syntax errors, at the token `start`.
    pub(crate) fn reject(&mut self, start: usize, class: &'static str, sql_state: &'static str, message: &str) {
        if self.deferred.is_none() {
            self.defer(PlanError::parse(class, sql_state, message, self.text, self.tokens[start].start));
        }
    }

    /// Defers the refusal of something that Spark has.
    pub(crate) fn refuse(&mut self, what: impl Into<String>) {
        self.defer(PlanError::unsupported(what));
    }

    /// One part of a name, where a minus may follow.
    pub(crate) fn name(&mut self) -> Parsed<String> {
        match self.peek(0).kind {
            Kind::Word | Kind::Name if !self.peek(0).text.is_ascii() => self.lenient(Leniency::UnicodeName),
            Kind::Word | Kind::Name | Kind::Quoted => {}
            Kind::String => self.lenient(Leniency::StringAsName),
            _ => return self.error(),
        }
        Ok(self.take())
    }

    /// One part of a name, where `a-b` can only be a name that lacks its backticks.
    pub(crate) fn identifier(&mut self) -> Parsed<String> {
        let (start, name) = (self.at, self.name()?);
        while self.is("-") && self.peek(1).is_name() {
            self.at += 2;
        }
        if self.at > start + 1 {
            let name = self.text_since(start);
            let message = format!("The unquoted identifier {name} is invalid and must be back quoted as: `{name}`.");
            self.reject(start, "INVALID_IDENTIFIER", "42602", &message);
        }
        Ok(name)
    }

    /// `a.b.c`.
    pub(crate) fn dotted_name(&mut self) -> Parsed<Vec<String>> {
        self.separated(".", Self::identifier)
    }

    /// `(a, b)`.
    pub(crate) fn identifiers(&mut self) -> Parsed<Vec<String>> {
        self.enclosed_list(Self::identifier)
    }

    pub(crate) fn is_string(&self) -> bool {
        self.peek(0).kind == Kind::String
    }

    /// Strings in a row are one.
    pub(crate) fn string(&mut self) -> Parsed<String> {
        let mut text = if self.is_string() { self.take() } else { return self.error() };
        while self.is_string() {
            text += &self.take();
        }
        Ok(text)
    }

    /// The same, without replacing escapes.
    pub(crate) fn string_as_written(&mut self) -> String {
        let mut text = String::new();
        while self.is_string() {
            let token = self.peek(0);
            let quoted = self.text[token.start..token.end].trim_start_matches(['r', 'R']);
            text += &quoted[1..quoted.len() - 1];
            self.at += 1;
        }
        text
    }

    /// A number without sign and suffix.
    pub(crate) fn number<T: std::str::FromStr>(&mut self) -> Parsed<T> {
        let Some(Ok(number)) = (self.peek(0).kind == Kind::Number).then(|| self.peek(0).text.parse()) else {
            return self.error();
        };
        self.at += 1;
        Ok(number)
    }

    /// What follows the phrase, if that stands there.
    pub(crate) fn after<T>(&mut self, phrase: &str, rule: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<Option<T>> {
        self.eat(phrase).then(|| rule(self)).transpose()
    }

    pub(crate) fn separated<T>(&mut self, by: &str, mut item: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(by) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// One or more items between commas.
    pub(crate) fn list<T>(&mut self, item: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        self.separated(",", item)
    }

    /// In parentheses.
    pub(crate) fn enclosed<T>(&mut self, rule: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        self.expect("(")?;
        let parsed = rule(self)?;
        self.expect(")")?;
        Ok(parsed)
    }

    pub(crate) fn enclosed_list<T>(&mut self, item: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        self.enclosed(|parser| parser.list(item))
    }

    /// Like [`Self::enclosed_list`], and the list may be empty.
    pub(crate) fn arguments<T>(&mut self, item: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        if self.eat("( )") { Ok(Vec::new()) } else { self.enclosed_list(item) }
    }

    /// Parses a subtree. Every recursion of the grammar passes through here.
    pub(crate) fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        let siblings = std::mem::take(&mut self.height);
        self.depth += 1;
        self.grow(0)?;
        let parsed = crate::with_stack(|| rule(self))?;
        self.depth -= 1;
        self.height = siblings.max(self.height + 1);
        Ok(parsed)
    }

    /// Counts the levels that a loop adds above what it has parsed.
    pub(crate) fn grow(&mut self, levels: usize) -> Parsed<()> {
        self.height += levels;
        if self.depth + self.height > PLAN_DEPTH_MAX {
            return Err(PlanError::TooDeep { depth_max: PLAN_DEPTH_MAX });
        }
        Ok(())
    }

    /// The size of the result so far, in tokens.
    pub(crate) fn size(&self) -> usize {
        self.at + self.copied
    }

    /// Counts a part of the result before it is copied.
    pub(crate) fn copy(&mut self, size: usize) -> Parsed<()> {
        self.copied = self.copied.saturating_add(size);
        if self.copied > SQL_COPIED_TOKENS_MAX {
            return Err(PlanError::unsupported(format!("SQL that repeats more than {SQL_COPIED_TOKENS_MAX} tokens")));
        }
        Ok(())
    }
}
