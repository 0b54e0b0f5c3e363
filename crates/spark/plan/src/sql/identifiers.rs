//! `IDENTIFIER(..)`, which makes a name of strings and parameters wherever a name may stand.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::tokens::is_word;
use super::{Lower, name_parts};
use crate::PlanError;
use crate::spec::{Expr, Literal};

impl Lower<'_> {
    /// Replaces each clause with a quoted name, so that a parameter cannot add anything else to the statement.
    pub(super) fn with_identifiers(&mut self, tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, PlanError> {
        let (mut out, mut rest) = (Vec::with_capacity(tokens.len()), tokens.into_iter());
        while let Some(first) = rest.next() {
            let clause = if is_word(&first.token, "identifier") { self.identifier(rest.as_slice())? } else { None };
            let Some((name, last)) = clause else {
                out.push(first);
                continue;
            };
            rest.nth(last);
            let parts = name_parts(name.trim())?
                .into_iter()
                .flat_map(|part| [Token::Period, Token::make_word(&part, Some('`'))]);
            out.extend(parts.skip(1).map(|token| TokenWithSpan { token, span: first.span }));
        }
        Ok(out)
    }

    /// The text of `('a' || :b)`, and the index of its last token. `None` if the tokens begin with anything else.
    fn identifier(&mut self, tokens: &[TokenWithSpan]) -> Result<Option<(String, usize)>, PlanError> {
        let mut tokens = tokens
            .iter()
            .map(|token| &token.token)
            .enumerate()
            .filter(|(_, token)| !matches!(token, Token::Whitespace(_)));
        if !matches!(tokens.next(), Some((_, Token::LParen))) {
            return Ok(None);
        }

        let mut name = String::new();
        while let Some((at, token)) = tokens.next() {
            let value = match token {
                Token::RParen if !name.is_empty() => return Ok(Some((name, at))),
                Token::StringConcat => continue,
                Token::SingleQuotedString(text) | Token::DoubleQuotedString(text) => {
                    Expr::Literal(Literal::String(text.clone()))
                }
                Token::Placeholder(marker) if marker.starts_with('?') => self.parameter(marker)?,
                Token::Colon if let Some((_, Token::Word(word))) = tokens.next() => self.parameter(&word.value)?,
                _ => break,
            };
            let Expr::Literal(Literal::String(text)) = value else { break };
            name += &text;
        }
        Ok(None)
    }
}
