//! A cursor over the tokens of a statement that sqlparser cannot parse as Spark does, and the clauses that these share.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::parse::{error_at, offset_of};
use crate::{PlanError, spec::StructField, types::schema_from_ddl};

/// Delta's metadata key for the expression of a generated column.
pub(crate) const GENERATED: &str = "delta.generationExpression";
/// Spark's metadata key for a column's default.
const DEFAULT: &str = "CURRENT_DEFAULT";
/// The words that end a column's type.
const COLUMN_CLAUSES: &[&str] = &["NOT", "NULL", "COMMENT", "GENERATED", "DEFAULT"];

pub(super) struct Clauses<'a> {
    pub(super) text: &'a str,
    pub(super) tokens: Vec<TokenWithSpan>,
    pub(super) at: usize,
}

impl<'a> Clauses<'a> {
    pub(super) fn new(text: &'a str, tokens: &[TokenWithSpan]) -> Self {
        let tokens = tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_)));
        Self { text, tokens: tokens.cloned().collect(), at: 0 }
    }

    pub(super) fn token(&self, at: usize) -> &Token {
        self.tokens.get(at).map_or(&Token::EOF, |token| &token.token)
    }

    pub(super) fn is(&self, at: usize, word: &str) -> bool {
        matches!(self.token(at), Token::Word(found) if found.quote_style.is_none() && found.value.eq_ignore_ascii_case(word))
    }

    pub(super) fn skip(&mut self, word: &str) -> bool {
        let found = self.is(self.at, word);
        self.at += usize::from(found);
        found
    }

    /// Skips all of the words or none.
    pub(super) fn skip_all(&mut self, words: &[&str]) -> bool {
        let found = (self.at..).zip(words).all(|(at, word)| self.is(at, word));
        self.at += if found { words.len() } else { 0 };
        found
    }

    pub(super) fn expect_all(&mut self, words: &[&str]) -> Result<(), PlanError> {
        if self.skip_all(words) { Ok(()) } else { self.error(&format!("expected {}", words.join(" "))) }
    }

    pub(super) fn is_at_end(&self) -> bool {
        matches!(self.token(self.at), Token::EOF | Token::SemiColon)
    }

    /// Parses items between commas, with or without parentheses around them.
    pub(super) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T, PlanError>) -> Result<Vec<T>, PlanError> {
        let is_enclosed = self.skip_token(&Token::LParen);
        let mut items = vec![item(self)?];
        while self.skip_token(&Token::Comma) {
            items.push(item(self)?);
        }
        if is_enclosed {
            self.expect(&Token::RParen)?;
        }
        Ok(items)
    }

    pub(super) fn skip_token(&mut self, token: &Token) -> bool {
        let found = self.token(self.at) == token;
        self.at += usize::from(found);
        found
    }

    pub(super) fn offset(&self, at: usize) -> usize {
        self.tokens.get(at).map_or(self.text.len(), |token| offset_of(self.text, token.span.start))
    }

    pub(super) fn error<T>(&self, hint: &str) -> Result<T, PlanError> {
        match self.tokens.get(self.at) {
            Some(token) => Err(error_at(self.text, token, hint)),
            None => Err(PlanError::syntax(self.text, self.text.len(), "end of input", format!(": {hint}"))),
        }
    }

    pub(super) fn expect(&mut self, token: &Token) -> Result<(), PlanError> {
        if self.skip_token(token) { Ok(()) } else { self.error(&format!("expected '{token}'")) }
    }

    pub(super) fn word(&mut self) -> Result<String, PlanError> {
        let Token::Word(word) = self.token(self.at) else { return self.error("expected a name") };
        let word = word.value.clone();
        self.at += 1;
        Ok(word)
    }

    pub(super) fn name(&mut self) -> Result<Vec<String>, PlanError> {
        let mut name = vec![self.word()?];
        while self.skip_token(&Token::Period) {
            name.push(self.word()?);
        }
        Ok(name)
    }

    pub(super) fn literal(&mut self) -> Result<String, PlanError> {
        let (Token::SingleQuotedString(text) | Token::DoubleQuotedString(text)) = self.token(self.at) else {
            return self.error("expected a string");
        };
        let text = text.clone();
        self.at += 1;
        Ok(text)
    }

    /// Parses a list such as `('a.b' = 'c', d = 1, e 'f')`.
    pub(super) fn properties(&mut self) -> Result<Vec<(String, String)>, PlanError> {
        if self.token(self.at) != &Token::LParen {
            return self.error("expected '('");
        }
        self.list(|clauses| {
            let key = clauses.key()?;
            clauses.skip_token(&Token::Eq);
            Ok((key, clauses.value()?))
        })
    }

    pub(super) fn key(&mut self) -> Result<String, PlanError> {
        match self.token(self.at) {
            Token::Word(_) => Ok(self.name()?.join(".")),
            _ => self.literal(),
        }
    }

    /// Parses a string, a number, or a word such as `true`.
    pub(super) fn value(&mut self) -> Result<String, PlanError> {
        let sign = if self.skip_token(&Token::Minus) { "-" } else { "" };
        match self.token(self.at).clone() {
            Token::Number(number, _) => {
                self.at += 1;
                Ok(format!("{sign}{number}"))
            }
            Token::Word(_) if sign.is_empty() => self.word(),
            _ => self.literal(),
        }
    }

    /// Parses column definitions and the closing parenthesis.
    pub(super) fn columns(&mut self) -> Result<Vec<StructField>, PlanError> {
        let mut columns = vec![self.definition(&[])?];
        while self.skip_token(&Token::Comma) {
            columns.push(self.definition(&[])?);
        }
        self.expect(&Token::RParen)?;
        Ok(columns)
    }

    /// Parses the definition of a column, which also ends before one of `end_words`.
    pub(super) fn definition(&mut self, end_words: &[&str]) -> Result<StructField, PlanError> {
        let (start, mut parentheses, mut angles) = (self.at, 0_i32, 0_i32);
        let mut clauses = Vec::new();
        while !self.is_at_end() {
            let is_outside = parentheses == 0 && angles <= 0;
            match self.token(self.at) {
                Token::Comma | Token::RParen if is_outside => break,
                Token::LParen => parentheses += 1,
                Token::RParen => parentheses -= 1,
                // Within parentheses, `<` and `>` are comparisons.
                Token::Lt if parentheses == 0 => angles += 1,
                Token::Gt if parentheses == 0 => angles -= 1,
                Token::ShiftRight if parentheses == 0 => angles -= 2,
                Token::Word(_) if is_outside && self.at > start + 1 => {
                    if end_words.iter().any(|word| self.is(self.at, word)) {
                        break;
                    }
                    let found = COLUMN_CLAUSES.iter().find(|clause| self.is(self.at, clause));
                    clauses.extend(found.map(|clause| (*clause, self.at)));
                }
                _ => {}
            }
            self.at += 1;
        }
        self.column(start, &clauses)
    }

    /// Builds the column whose tokens run from `start` to the current one. `clauses` are the keywords after its type,
    /// with their token indexes.
    fn column(&self, start: usize, clauses: &[(&str, usize)]) -> Result<StructField, PlanError> {
        let mut ddl = self.text[self.offset(start)..self.offset(clauses.first().map_or(self.at, |c| c.1))].to_owned();
        let (mut generated, mut default) = (None, None);
        for (i, (clause, at)) in clauses.iter().enumerate() {
            let end = clauses.get(i + 1).map_or(self.at, |next| next.1);
            let text = self.text[self.offset(*at)..self.offset(end)].trim();
            match *clause {
                "GENERATED" => generated = Some(self.generated(*at, end)?),
                "DEFAULT" => default = Some(text["DEFAULT".len()..].trim().to_owned()),
                // The NULL of DEFAULT NULL. That of NOT NULL goes to the DDL parser.
                "NULL" if i > 0 && clauses[i - 1].1 + 1 == *at && clauses[i - 1].0 == "DEFAULT" => {
                    default = Some("NULL".to_owned());
                }
                _ => {
                    ddl.push(' ');
                    ddl.push_str(text);
                }
            }
        }

        let mut fields = schema_from_ddl(&ddl)?.fields;
        let (Some(mut field), true) = (fields.pop(), fields.is_empty()) else { return self.error("expected a column") };
        for (key, sql) in [(GENERATED, generated), (DEFAULT, default)] {
            if let Some(sql) = sql {
                // Check the syntax of the expression.
                super::expression(&sql)?;
                field.metadata.insert(key.to_owned(), sql.into());
            }
        }
        Ok(field)
    }

    /// Returns the expression of `GENERATED ALWAYS AS (..)`.
    fn generated(&self, at: usize, end: usize) -> Result<String, PlanError> {
        let is_expression =
            self.is(at + 1, "ALWAYS") && self.is(at + 2, "AS") && self.token(at + 3) == &Token::LParen && end > at + 5;
        if !is_expression || self.token(end - 1) != &Token::RParen {
            return Err(PlanError::unsupported("identity columns"));
        }
        Ok(self.text[self.offset(at + 4)..self.offset(end - 1)].trim().to_owned())
    }
}
