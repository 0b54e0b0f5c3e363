//! Rewrites the table arguments of functions to forms that sqlparser accepts. `TABLE(..)` is parsed as a call, its query
//! as a subquery, and its partitioning as a window.

use sqlparser::keywords::Keyword as K;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::query_tokens::{keyword, parenthesized_row};

/// The tokens have no whitespace.
pub(super) fn rewrite(tokens: &mut Vec<TokenWithSpan>) {
    for at in (1..tokens.len()).rev() {
        let starts_argument = matches!(tokens[at - 1].token, Token::LParen | Token::Comma | Token::RArrow);
        let is_table = starts_argument && keyword(tokens.get(at)) == K::TABLE;
        let Some(length) = is_table.then(|| parenthesized_row(&tokens[at + 1..])).flatten() else { continue };
        let (span, end) = (tokens[at].span, at + 1 + length);
        let new = |token| TokenWithSpan { token, span };

        if let Some((clauses, length)) = partitioning(&tokens[end..]) {
            let over = [Token::make_keyword("OVER"), Token::LParen].map(new);
            tokens.splice(end..end + length, over.into_iter().chain(clauses).chain([new(Token::RParen)]));
        }

        let prefix = match keyword(tokens.get(at + 2)) {
            K::SELECT | K::WITH | K::VALUES => vec![Token::LParen],
            K::FROM => vec![Token::LParen, Token::make_keyword("SELECT"), Token::Mul],
            _ => continue,
        };
        tokens.insert(end, new(Token::RParen));
        tokens.splice(at + 2..at + 2, prefix.into_iter().map(new));
    }
}

/// The clauses of a window for a leading partitioning, and the number of its tokens. A single partition has no keys.
fn partitioning(tokens: &[TokenWithSpan]) -> Option<(Vec<TokenWithSpan>, usize)> {
    let (mut clauses, mut length) = match [0, 1, 2].map(|at| keyword(tokens.get(at))) {
        [K::WITH, _, K::PARTITION] if tokens[1].token.to_string().eq_ignore_ascii_case("SINGLE") => (Vec::new(), 3),
        [K::PARTITION | K::DISTRIBUTE, K::BY, _] => clause("PARTITION", tokens)?,
        _ => return None,
    };

    if starts_order(&tokens[length..]) {
        let (order, order_length) = clause("ORDER", &tokens[length..])?;
        clauses.extend(order);
        length += order_length;
    }
    Some((clauses, length))
}

fn starts_order(tokens: &[TokenWithSpan]) -> bool {
    matches!([0, 1].map(|at| keyword(tokens.get(at))), [K::ORDER | K::SORT, K::BY])
}

/// A leading clause of two keywords and one expression or a list in parentheses: its tokens with another first keyword
/// and without the parentheses, and its former length.
fn clause(name: &str, tokens: &[TokenWithSpan]) -> Option<(Vec<TokenWithSpan>, usize)> {
    let mut end = 2;
    while !matches!(tokens.get(end)?.token, Token::Comma | Token::RParen) && !starts_order(&tokens[end..]) {
        end += parenthesized_row(&tokens[end..]).unwrap_or(1);
    }

    let mut list = &tokens[2..end];
    if parenthesized_row(list) == Some(list.len()) && list.last()?.token == Token::RParen {
        list = &list[1..list.len() - 1];
    } else if tokens[end].token == Token::Comma && tokens.get(end + 2)?.token != Token::RArrow {
        // What follows could be a further key or the next argument. Spark refuses that too.
        return None;
    }

    let name = TokenWithSpan { token: Token::make_keyword(name), span: tokens[0].span };
    Some(([&[name], &tokens[1..2], list].concat(), end))
}
