//! Parses lists of optionally named values: `struct(a x, b AS y, t.*)` and `(a AS x, b y)`.

use sqlparser::{
    ast::Expr,
    keywords::Keyword as K,
    parser::{Parser, ParserError},
    tokenizer::Token,
};

use super::keywords::{is_column_alias, keyword};

/// Parses `struct(..)`, a row or a parenthesized expression. Returns `None` for anything else.
pub(super) fn parse(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let [first, second] = parser.peek_tokens_ref().map(|token| &token.token);
    if keyword(first) == K::STRUCT && *second == Token::LParen {
        parser.advance_token();
        return Some(fields(parser).map(|values| Expr::Struct { values, fields: Vec::new() }));
    }
    let is_row = *first == Token::LParen && !matches!(keyword(second), K::SELECT | K::WITH);
    (is_row && !begins_lambda(parser)).then(|| row(parser))
}

/// Whether the next parentheses enclose the parameters of a lambda.
fn begins_lambda(parser: &Parser) -> bool {
    let mut tokens = (parser.index()..)
        .map(|index| &parser.token_at(index).token)
        .filter(|token| !matches!(token, Token::Whitespace(_)))
        .skip(1)
        .skip_while(|token| matches!(token, Token::Word(_) | Token::Comma));
    tokens.next() == Some(&Token::RParen) && tokens.next() == Some(&Token::Arrow)
}

fn row(parser: &mut Parser) -> Result<Expr, ParserError> {
    let mut values = fields(parser)?;
    match values.as_slice() {
        [] | [Expr::Named { .. }] => parser.expected_ref("an expression or ','", parser.get_current_token()),
        [_] => Ok(Expr::Nested(Box::new(values.swap_remove(0)))),
        _ => Ok(Expr::Tuple(values)),
    }
}

fn fields(parser: &mut Parser) -> Result<Vec<Expr>, ParserError> {
    parser.expect_token(&Token::LParen)?;
    let values = parser.parse_comma_separated0(field, Token::RParen)?;
    parser.expect_token(&Token::RParen)?;
    Ok(values)
}

fn field(parser: &mut Parser) -> Result<Expr, ParserError> {
    let expr = parser.parse_wildcard_expr()?;
    let has_name = parser.parse_keyword(K::AS)
        || matches!(&parser.peek_token_ref().token, Token::Word(word) if is_column_alias(word.keyword));
    Ok(if has_name { Expr::Named { expr: Box::new(expr), name: parser.parse_identifier()? } } else { expr })
}
