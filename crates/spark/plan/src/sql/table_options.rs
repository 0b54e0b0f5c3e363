//! `WITH (key = value, ...)` after the name of a table that is read. sqlparser expects it after the alias, so it is
//! rewritten to arguments of the table, like time travel.

use sqlparser::keywords::Keyword as K;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::keywords::keyword;
use super::query_tokens::parenthesized_row;
use super::time_travel::option_arguments;

pub(super) fn as_arguments(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in (0..tokens.len()).rev() {
        if keyword(&tokens[at].token) == K::WITH
            && ends_with_table(&tokens[..at])
            && let Some(open) = (at + 1..tokens.len()).find(|next| !is_blank(&tokens[*next].token))
            && let Some(length) = parenthesized_row(&tokens[open..])
            && let Some(options) = options(&tokens[open + 1..open + length - 1])
        {
            let span = tokens[at].span;
            let arguments = option_arguments(options).into_iter().map(|token| TokenWithSpan { token, span });
            tokens.splice(at..open + length, arguments);
        }
    }
    tokens
}

fn is_blank(token: &Token) -> bool {
    matches!(token, Token::Whitespace(_))
}

fn significant(tokens: &[TokenWithSpan]) -> impl DoubleEndedIterator<Item = &Token> {
    tokens.iter().map(|token| &token.token).filter(|token| !is_blank(token))
}

fn ends_with_table(tokens: &[TokenWithSpan]) -> bool {
    let mut earlier = significant(tokens).rev();
    while let (Some(Token::Word(_)), Some(before)) = (earlier.next(), earlier.next()) {
        if *before != Token::Period {
            return *before == Token::Comma || matches!(keyword(before), K::FROM | K::JOIN | K::USING);
        }
    }
    false
}

fn options(tokens: &[TokenWithSpan]) -> Option<Vec<(String, String)>> {
    let option = |tokens: &[TokenWithSpan]| {
        let tokens: Vec<&Token> = significant(tokens).collect();
        let (key, value) = match tokens.iter().position(|token| **token == Token::Eq) {
            Some(at) => (&tokens[..at], &tokens[at + 1..]),
            None => tokens.split_at(tokens.len().checked_sub(1)?),
        };
        let joined = |part: &[&Token]| part.iter().copied().map(text).collect::<Option<String>>();
        joined(key).filter(|key| !key.is_empty()).zip(joined(value))
    };
    tokens.split(|token| token.token == Token::Comma).map(option).collect()
}

fn text(token: &Token) -> Option<&str> {
    match token {
        Token::Word(word) => Some(&word.value),
        Token::Number(text, _) | Token::SingleQuotedString(text) | Token::DoubleQuotedString(text) => Some(text),
        Token::Period => Some("."),
        Token::Minus => Some("-"),
        _ => None,
    }
}
