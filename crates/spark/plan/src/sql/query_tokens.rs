//! Rewrites the tokens of query forms that Spark accepts and sqlparser does not.

use sqlparser::keywords::Keyword as K;
use sqlparser::tokenizer::{Token, TokenWithSpan};

pub(super) fn keyword(token: Option<&TokenWithSpan>) -> K {
    token.map_or(K::NoKeyword, |token| super::keywords::keyword(&token.token))
}

/// Rewrites `TABLE t` to `SELECT * FROM t` and `VALUES 1, 2` to `VALUES (1), (2)`. Also handles DESCRIBE QUERY, the
/// modes of EXPLAIN, and the table arguments of functions.
pub(super) fn rewritten(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens
        .iter()
        .any(|token| matches!(keyword(Some(token)), K::DESCRIBE | K::QUERY | K::EXPLAIN | K::TABLE | K::VALUES))
    {
        return tokens;
    }

    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    super::table_arguments::rewrite(&mut tokens);
    let (mut out, mut at) = (Vec::with_capacity(tokens.len()), 0);
    while let Some(token) = tokens.get(at) {
        let with_span = |new: Token| TokenWithSpan { token: new, span: token.span };
        at += 1;
        let starts_query = out.last().is_none_or(|last: &TokenWithSpan| last.token == Token::LParen)
            || matches!(keyword(out.last()), K::AS | K::UNION | K::ALL);
        if starts_query && keyword(Some(token)) == K::VALUES && has_alias(&tokens[at..]) {
            out.extend([Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")].map(with_span));
        }

        match (keyword(out.last()), keyword(Some(token))) {
            (K::DESCRIBE | K::DESC, K::QUERY) | (K::EXPLAIN, K::FORMATTED) if at == 2 => {}
            (K::EXPLAIN, K::EXTENDED) if at == 2 => out.push(with_span(Token::make_keyword("VERBOSE"))),
            (_, K::TABLE) if at == 1 => {
                out.extend([Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")].map(with_span))
            }
            (before, K::VALUES) if at == 1 || matches!(before, K::FROM | K::JOIN) => {
                out.push(token.clone());
                while let Some(length) = bare_row(&tokens[at..]) {
                    out.push(with_span(Token::LParen));
                    out.extend_from_slice(&tokens[at..at + length]);
                    out.push(with_span(Token::RParen));
                    at += length;
                    let Some(comma) = tokens.get(at).filter(|next| next.token == Token::Comma) else { break };
                    out.push(comma.clone());
                    at += 1;
                }
            }
            _ => out.push(token.clone()),
        }
    }
    out
}

/// Numbers each `?` in the order of the text, which is not the order in which clauses are lowered.
pub(super) fn with_numbered_markers(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let markers = tokens.iter_mut().filter(|token| matches!(&token.token, Token::Placeholder(text) if text == "?"));
    for (number, marker) in markers.enumerate() {
        marker.token = Token::Placeholder(format!("?{number}"));
    }
    tokens
}

/// Whether the tokens are rows of VALUES followed by an alias.
fn has_alias(mut tokens: &[TokenWithSpan]) -> bool {
    // `values - 1` is arithmetic on a column.
    if tokens.first().is_some_and(|first| first.token == Token::Minus) {
        return false;
    }
    while let Some(length) = bare_row(tokens).or_else(|| parenthesized_row(tokens)) {
        match tokens.get(length).map(|next| &next.token) {
            Some(Token::Comma) => tokens = &tokens[length + 1..],
            Some(Token::Word(word)) => return super::keywords::is_table_alias(word),
            _ => break,
        }
    }
    false
}

/// Returns the number of tokens in a leading parenthesized group, including its parentheses.
pub(super) fn parenthesized_row(tokens: &[TokenWithSpan]) -> Option<usize> {
    let mut depth = 0;
    let end = tokens.iter().position(|next| {
        depth += i32::from(next.token == Token::LParen) - i32::from(next.token == Token::RParen);
        depth <= 0
    })?;
    (end > 0).then_some(end + 1)
}

/// Returns the number of tokens in a leading literal.
fn bare_row(tokens: &[TokenWithSpan]) -> Option<usize> {
    let first = keyword(tokens.first());
    let prefix = usize::from(tokens.first()?.token == Token::Minus || matches!(first, K::DATE | K::TIMESTAMP));
    match tokens.get(prefix)?.token {
        Token::Number(..) | Token::SingleQuotedString(_) | Token::DoubleQuotedString(_) | Token::Placeholder(_) => {
            Some(prefix + 1)
        }
        _ => matches!(first, K::NULL | K::TRUE | K::FALSE).then_some(1),
    }
}
