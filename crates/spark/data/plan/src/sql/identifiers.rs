//! `IDENTIFIER(..)`, which makes a name of a string wherever a name may stand. The parser joins constant strings and
//! parameters; any other argument is left to the session.

use super::{Parameters, Parser, name_parts, parse_tokens};
use crate::PlanError;
use crate::limits::SQL_RETRIES_MAX;
use crate::spec::{Expr, Literal, RoutineStatement};
use crate::syntax::{Dialect, Kind, Token};

/// Replaces each clause with a quoted name, so that a parameter cannot add anything else to the statement.
pub(super) fn replaced<'a>(
    tokens: Vec<Token<'a>>,
    text: &str,
    parameters: &Parameters,
) -> Result<Vec<Token<'a>>, PlanError> {
    if !tokens.iter().any(|token| token.is("IDENTIFIER")) {
        return Ok(tokens);
    }

    let (mut out, mut rest) = (Vec::with_capacity(tokens.len()), tokens.into_iter());
    while let Some(first) = rest.next() {
        let clause = if first.is("IDENTIFIER") { argument(rest.as_slice(), parameters)? } else { None };
        let Some((name, last)) = clause else {
            out.push(first);
            continue;
        };
        if name.trim().is_empty() {
            let message = "Syntax error, unexpected empty statement.";
            return Err(PlanError::parse("PARSE_EMPTY_STATEMENT", "42617", message, text, first.start));
        }
        let end = rest.nth(last).map_or(first.end, |last| last.end);
        let token = |kind, text: String| Token { kind, text: text.into(), start: first.start, end, link: 0 };
        let parts = name_parts(name.trim())?.into_iter();
        out.extend(parts.flat_map(|part| [token(Kind::Symbol, ".".to_owned()), token(Kind::Quoted, part)]).skip(1));
    }
    Ok(out)
}

/// The text of `('a' || :b)`, and the index of its last token. `None` if the tokens begin with anything else.
fn argument(tokens: &[Token<'_>], parameters: &Parameters) -> Result<Option<(String, usize)>, PlanError> {
    let mut tokens = tokens.iter().enumerate();
    if !tokens.next().is_some_and(|(_, first)| first.is("(")) {
        return Ok(None);
    }

    let (mut name, mut follows_value) = (String::new(), false);
    while let Some((at, token)) = tokens.next() {
        let value = match (token.kind, &*token.text) {
            (Kind::Symbol, ")") if follows_value => return Ok(Some((name, at))),
            (Kind::Symbol, "||") if std::mem::take(&mut follows_value) => continue,
            (Kind::String, text) => Expr::Literal(Literal::String(text.to_owned())),
            (Kind::Symbol, "?") => parameters.value(token)?,
            (Kind::Symbol, ":") if let Some((_, name)) = tokens.next() => parameters.value(name)?,
            _ => break,
        };
        let Expr::Literal(Literal::String(text)) = value else { break };
        name += &text;
        follows_value = true;
    }
    Ok(None)
}

/// Finds the last clause that [`replaced`] has left, and whose argument is an expression.
pub(super) fn computed(
    text: &str,
    tokens: &[Token<'_>],
    parameters: &Parameters,
    dialect: Dialect,
) -> Result<Option<RoutineStatement>, PlanError> {
    if matches!(tokens, [set, next, ..] if set.is("SET") && !next.is_spelled(&["VAR", "VARIABLE"])) {
        return Ok(None);
    }
    let starts = (1..tokens.len()).rev().filter(|at| tokens[*at].is("(") && tokens[at - 1].is("IDENTIFIER"));
    for open in starts.take(SQL_RETRIES_MAX) {
        let mut depth = 0;
        let is_closed = |token: &Token<'_>| {
            depth += i32::from(token.is("(")) - i32::from(token.is(")"));
            depth == 0
        };
        let Some(close) = tokens[open..].iter().position(is_closed).map(|length| open + length) else { continue };
        let inner = [&tokens[open + 1..close], &[Token { kind: Kind::End, ..tokens[close].clone() }]].concat();
        let argument = match parse_tokens(text, inner, parameters, dialect, Parser::expression) {
            Err(PlanError::Syntax { .. }) => continue,
            argument => argument?,
        };

        // Markers in clauses that were replaced are in the text too.
        let span = tokens[open - 1].start..tokens[close].end;
        let markers = |end: usize| super::positional_markers(&text[..end], dialect);
        let (used, mut parameters) = (markers(span.start)?..markers(span.end)?, parameters.clone());
        let positional = parameters.positional.into_iter().enumerate().filter(|(at, _)| !used.contains(at));
        parameters.positional = positional.map(|(_, value)| value).collect();
        return Ok(Some(RoutineStatement::WithIdentifier { text: text.to_owned(), argument, span, parameters }));
    }
    Ok(None)
}
