//! `WITH (key = value, ...)` after the name of a table that is read. sqlparser expects it after the alias, so it is
//! rewritten to arguments of the table, like time travel.

use sqlparser::keywords::Keyword as K;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::clauses::Clauses;
use super::keywords::keyword;
use super::query_tokens::parenthesized_row;
use super::time_travel::option_arguments;
use crate::PlanError;

pub(super) fn as_arguments(text: &str, mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, PlanError> {
    for at in (0..tokens.len()).rev() {
        if keyword(&tokens[at].token) == K::WITH
            && ends_with_table(&tokens[..at])
            && let Some(open) = (at + 1..tokens.len()).find(|next| !is_blank(&tokens[*next].token))
            && let Some(length) = parenthesized_row(&tokens[open..])
        {
            let options = Clauses::new(text, &tokens[open..open + length]).properties()?;
            let span = tokens[at].span;
            let arguments = option_arguments(options).into_iter().map(|token| TokenWithSpan { token, span });
            tokens.splice(at..open + length, arguments);
        }
    }
    Ok(tokens)
}

fn is_blank(token: &Token) -> bool {
    matches!(token, Token::Whitespace(_))
}

fn ends_with_table(tokens: &[TokenWithSpan]) -> bool {
    let mut earlier = tokens.iter().map(|token| &token.token).filter(|token| !is_blank(token)).rev().peekable();
    while let Some(Token::Word(_)) = earlier.next() {
        if earlier.next_if_eq(&&Token::Period).is_none() {
            let before = earlier.find(|token| **token != Token::LParen);
            return before.is_some_and(|it| *it == Token::Comma || matches!(keyword(it), K::FROM | K::JOIN | K::USING));
        }
    }
    false
}
